//! How many clicks of a minute were invalid, by source, campaign and publisher.

use clicktally_proto::event_time::UnixMillis;
use foldhash::HashMap;

use crate::reason::Reason;
use crate::seen::{Origin, Seen, Standing};
use crate::settings::Mode;

/// A minute of a slice has so many names in each dimension. Further ones are counted under [`OTHER_NAME`].
pub const NAMES_MAX: usize = 200;
pub const OTHER_NAME: &str = "(other)";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dimension {
    Source,
    Campaign,
    Publisher,
}

impl Dimension {
    pub const ALL: [Dimension; 3] = [Dimension::Source, Dimension::Campaign, Dimension::Publisher];

    pub fn as_str(self) -> &'static str {
        match self {
            Dimension::Source => "source",
            Dimension::Campaign => "campaign",
            Dimension::Publisher => "publisher",
        }
    }
}

/// Each click is in one row of each dimension, except that a click without a publisher has no row there. All rows of a
/// minute and slice come together, and replace earlier ones.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tally {
    /// The start of the minute, in event time.
    pub minute_ms: UnixMillis,
    pub slice: u16,
    pub dimension: Dimension,
    /// A campaign's name is its id in digits.
    pub name: String,
    /// `None`: nothing was found.
    pub reason: Option<Reason>,
    /// The clicks are off the bill.
    pub enforced: bool,
    pub clicks: u64,
}

/// Counts the clicks of one slice. The first names get rows of their own, so clicks must come in a fixed order.
#[derive(Default)]
pub(crate) struct Tallier {
    names: HashMap<(UnixMillis, Dimension, u64), usize>,
    name_counts: HashMap<(UnixMillis, Dimension), usize>,
    /// Rows without a slice. `names` has the first row of each name, and each row the next one of its name.
    rows: Vec<(Tally, Option<usize>)>,
}

impl Tallier {
    pub(crate) fn count(&mut self, click: &Seen, mode: Mode) {
        let outcome = match click.standing {
            Standing::Open | Standing::Allowed => (click.suspected, false),
            Standing::Captured(reason) => (Some(reason), true),
            Standing::Found(reason) => (Some(reason), mode == Mode::Enforce),
            Standing::Suspect => (click.suspected.or(Some(Reason::Model)), false),
        };
        let (minute_ms, Origin { source, publisher }) = (click.minute_ms(), &*click.origin);
        self.add((minute_ms, Dimension::Source, source.hash), &source.text, outcome);
        self.add((minute_ms, Dimension::Campaign, click.campaign_id), &click.campaign_id, outcome);
        if publisher.hash != 0 {
            self.add((minute_ms, Dimension::Publisher, publisher.hash), &publisher.text, outcome);
        }
    }

    fn add(&mut self, key: (UnixMillis, Dimension, u64), name: &dyn ToString, outcome: (Option<Reason>, bool)) {
        let ((minute_ms, dimension, _), (reason, enforced)) = (key, outcome);
        let row = |name| (Tally { minute_ms, slice: 0, dimension, name, reason, enforced, clicks: 1 }, None);
        let Some(mut at) = self.names.get(&key).copied() else {
            let names = self.name_counts.entry((minute_ms, dimension)).or_default();
            let other = (minute_ms, dimension, u64::MAX);
            let name = name.to_string();
            if key != other && (*names >= NAMES_MAX || name == OTHER_NAME) {
                return self.add(other, &OTHER_NAME, outcome);
            }
            *names += 1;
            self.names.insert(key, self.rows.len());
            return self.rows.push(row(name));
        };
        loop {
            let end = self.rows.len();
            let (tally, next) = &mut self.rows[at];
            if (tally.reason, tally.enforced) == outcome {
                return tally.clicks += 1;
            }
            at = *next.get_or_insert(end);
            if at == end {
                let name = tally.name.clone();
                return self.rows.push(row(name));
            }
        }
    }

    /// Hands out the rows, and begins anew.
    pub(crate) fn finish(&mut self, slice: u16, into: &mut Vec<Tally>) {
        self.names.clear();
        self.name_counts.clear();
        into.extend(self.rows.drain(..).map(|(tally, _)| Tally { slice, ..tally }));
    }
}
