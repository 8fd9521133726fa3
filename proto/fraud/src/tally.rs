//! Counts the invalid clicks of a minute by source, campaign and publisher.

pub use clicktally_fraud_marks::tally::{Dimension, OTHER_NAME, Tally};
use clicktally_proto::event_time::UnixMillis;
use foldhash::HashMap;

use crate::reason::Reason;
use crate::seen::{Origin, Seen, Standing};
use crate::settings::Mode;

/// A minute of a slice has so many names in each dimension. Further ones are counted under [`OTHER_NAME`].
pub const NAMES_MAX: usize = 200;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::Judges;
    use crate::review::DayReview;
    use crate::sighting::Sighting;

    #[test]
    fn an_observed_mark_is_in_the_rates_and_never_becomes_a_verdict() {
        let mut review = DayReview::new(Judges { mode: Mode::Enforce, ..Judges::default() }, 64 << 20);
        let suspected = Some(Reason::MissingToken);
        review.see(&Sighting { click_id: 1, campaign_id: 1, event_time_ms: 60_000, suspected, ..Sighting::default() });
        let judged = review.end_pass();
        assert!(judged.findings.is_empty() && !judged.tallies.is_empty());
        assert!(judged.tallies.iter().all(|tally| (tally.reason, tally.enforced) == (suspected, false)));
    }
}
