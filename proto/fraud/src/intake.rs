//! Turns clicks into a scorer's rows. That needs none of its tables, so several threads can do it at once.

use clicktally_proto::event_time::UnixMillis;

use crate::evidence::observed;
use crate::lists::Lists;
use crate::seen::{Reader, Seen};
use crate::sighting::{Sighting, publisher_of};

/// 30 MB. That is half a second of the peak, on one thread.
const ROWS_MAX: usize = 250_000;

/// Clicks that wait for a scorer to take them, with hashes in place of personal data.
#[derive(Default)]
pub struct Intake {
    reader: Reader,
    /// With their ingest times.
    pub(crate) rows: Vec<(UnixMillis, Seen)>,
}

impl Intake {
    /// The click's `attributes` replace its `publisher` and `suspected`.
    pub fn see(&mut self, click: &Sighting<'_>, attributes: &str, lists: &Lists) {
        let publisher = publisher_of(attributes);
        let click = Sighting { publisher: &publisher, suspected: observed(attributes), ..*click };
        self.rows.push((click.ingest_time_ms, self.reader.read(&click, click.subject(), lists)));
    }

    /// The caller then begins no further record.
    pub fn is_full(&self) -> bool {
        self.rows.len() >= ROWS_MAX
    }
}
