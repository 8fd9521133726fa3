//! [`Unwritten`] for all threads of a node. While no click waits, captures and budget checks take no lock for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_budget::{Unwritten, WaitingPlace};
use clicktally_proto::clock::Clock;
use parking_lot::Mutex;

pub struct UnwrittenClicks {
    clock: Arc<dyn Clock>,
    has_any: AtomicBool,
    waits: Mutex<Unwritten>,
}

impl UnwrittenClicks {
    pub fn new(clock: Arc<dyn Clock>) -> UnwrittenClicks {
        UnwrittenClicks { clock, has_any: AtomicBool::new(false), waits: Mutex::default() }
    }

    /// As [`Unwritten::note`].
    pub fn note(&self, places: impl IntoIterator<Item = WaitingPlace>, waited: Duration) {
        if !waited.is_zero() || self.has_any.load(Ordering::Relaxed) {
            self.with(|waits, now| places.into_iter().for_each(|place| waits.note(place, waited, now)));
        }
    }

    pub fn longest(&self) -> Duration {
        if self.has_any.load(Ordering::Relaxed) { self.with(Unwritten::longest) } else { Duration::ZERO }
    }

    pub fn longest_here(&self) -> Duration {
        self.with(Unwritten::longest_here)
    }

    fn with<T>(&self, work: impl FnOnce(&mut Unwritten, Duration) -> T) -> T {
        let mut waits = self.waits.lock();
        let done = work(&mut waits, self.clock.monotonic());
        self.has_any.store(!waits.is_empty(), Ordering::Relaxed);
        done
    }
}
