//! How many captures may be in flight at once. Beyond that a node refuses at once instead of queueing.

use clicktally_capture::pack_wait::PACK_SLOTS;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Each capture may hold a body of up to 1 MiB and the records made of it: the limit bounds the memory of capture to
/// some hundreds of MiB.
pub const CAPTURES_IN_FLIGHT_MAX: usize = 128;

/// A request with a body of at most this size takes one slot. Many of them wait together for their pack.
const SMALL_BODY_BYTES_MAX: usize = 4 * 1024;
/// A small body has room for fewer valid clicks. More items are errors, which take far more memory than their bytes.
pub(crate) const SMALL_ITEMS_MAX: usize = 100;
/// Any other request takes so many.
const LARGE_SLOTS: u32 = 32;
const SLOTS: usize = CAPTURES_IN_FLIGHT_MAX * LARGE_SLOTS as usize;
const _: () = assert!(4 * PACK_SLOTS <= SLOTS, "the wait of a pack never makes a node refuse requests");

#[derive(Debug)]
pub struct CaptureSlots(Semaphore);

impl Default for CaptureSlots {
    fn default() -> Self {
        CaptureSlots(Semaphore::new(SLOTS))
    }
}

impl CaptureSlots {
    /// For a request of any size. `None` if too many slots are taken.
    pub fn take(&self) -> Option<SemaphorePermit<'_>> {
        self.take_for(usize::MAX)
    }

    /// The same for a body of a known size.
    pub(crate) fn take_for(&self, body_bytes: usize) -> Option<SemaphorePermit<'_>> {
        self.0.try_acquire_many(if body_bytes <= SMALL_BODY_BYTES_MAX { 1 } else { LARGE_SLOTS }).ok()
    }

    pub(crate) fn are_all_taken(&self) -> bool {
        self.0.available_permits() == 0
    }
}
