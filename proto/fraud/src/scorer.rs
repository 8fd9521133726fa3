//! Judges the clicks of some slices within seconds.

use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};

use crate::judges::{Judged, Judges};
use crate::sighting::Sighting;

/// A scorer needs the clicks of so much event time before its `from_ms`.
pub const WARM_UP_MS: u64 = 2 * WINDOW_MS;
/// A bound for [`Scorer::new`]. A click takes about 170 bytes, and stays for two to three minutes.
pub const SLICE_CLICKS_MAX: usize = 250_000;

pub struct Scorer {
    judges: Judges,
    from_ms: UnixMillis,
}

impl Scorer {
    /// Reports on the clicks of `slices` from the minute of `from_ms` on. The caller shows it all clicks from
    /// [`WARM_UP_MS`] before that minute. A slice holds at most `slice_clicks_max` clicks for each minute.
    pub fn new(judges: Judges, slices: &[u16], from_ms: UnixMillis, slice_clicks_max: usize) -> Scorer {
        let _ = (slices, slice_clicks_max);
        Scorer { judges, from_ms }
    }

    /// New lists or models apply from now on.
    pub fn set_judges(&mut self, judges: Judges) {
        self.judges = judges;
    }

    /// Takes any click of any partition, in any order. It ignores those of other slices.
    pub fn see(&mut self, click: &Sighting<'_>) {
        let _ = click;
    }

    /// Judges the clicks whose event time is below `watermark_ms`. How often it is called changes no result.
    pub fn advance(&mut self, watermark_ms: UnixMillis) -> Judged {
        let _ = watermark_ms;
        Judged::default()
    }

    /// All findings and tallies of earlier clicks have been handed out. The next scorer takes this as its `from_ms`.
    pub fn settled_ms(&self) -> UnixMillis {
        self.from_ms
    }

    /// The clicks in memory.
    pub fn clicks_held(&self) -> usize {
        0
    }
}
