//! Clicks that are written. New clicks take over their buffers, so that capture allocates no text for them.

use clicktally_proto::click::record::Click;
use parking_lot::Mutex;

/// The most clicks that are kept for reuse. Each holds about a kilobyte. Fewer are in flight, unless Kafka is slow.
const CLICKS_MAX: usize = 16_384;
/// A click with longer texts is rare, and its buffers are freed.
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct SpareClicks(Mutex<Vec<Click>>);

impl SpareClicks {
    /// Up to so many.
    pub(crate) fn take(&self, clicks: usize) -> Vec<Click> {
        let mut spares = self.0.lock();
        let kept = spares.len().saturating_sub(clicks);
        spares.drain(kept..).collect()
    }

    pub(crate) fn give(&self, written: impl Iterator<Item = Click>) {
        let mut spares = self.0.lock();
        let room = CLICKS_MAX - spares.len();
        spares.extend(written.filter(|click| click.text_bytes() <= TEXT_BYTES_MAX).take(room));
    }
}
