//! The findings of this node that PostgreSQL does not have yet, by minute and source.
//!
//! A node recognises only the repeats of its own clicks. So it also keeps a sample of their ids, which PostgreSQL
//! compares with those of the other nodes. The sample has the ids that end in `level` zero bits, so all nodes choose
//! the same clicks (Gibbons, "Distinct Sampling", VLDB 2001). Only the level of busy sources rises above 0.

use std::collections::BTreeMap;

use clicktally_database::quality::{ACCEPTED, LinkDoubt, QualityBatch, QualityCount, RECEIVED, SampledClick};
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::ClickId;
use parking_lot::Mutex;

use super::doubt::{Cause, Doubt, LinkKind};
use super::findings::Findings;
use super::shared_ids::SharedIds;

/// Pairs of minute and source, of some 700 bytes each. They pile up only while PostgreSQL is unreachable.
const CELLS_MAX: usize = 20_000;
/// Ids between two writes. PostgreSQL inserts and later deletes each, whatever the rate. The five minutes of a ratio
/// still have some 20,000 ids from each busy node, which its sources share. For a single source, that
/// measures 1 % of duplicates to within 0.1 %.
const SAMPLE_IDS_MAX: usize = 512;
const LEVEL_MAX: u8 = 32;
/// Different doubts between two writes. Anybody can invent parameters, so unknown ones get only half of the room.
const DOUBTS_MAX: usize = 2_000;

#[derive(Debug, Default)]
pub struct QualityTally {
    cells: Mutex<Cells>,
    pub(crate) shared_ids: SharedIds,
}

#[derive(Debug, Default)]
struct Cells {
    by_minute: BTreeMap<(UnixMillis, String), Cell>,
    sampled_ids: usize,
    dropped_clicks: u64,
    /// By link, cause and parameter.
    doubts: BTreeMap<(LinkKind, String, Cause, String), LinkDoubt>,
}

#[derive(Debug, Default)]
struct Cell {
    /// Its ids are the sample.
    sum: Findings,
    level: u8,
}

fn is_sampled(id: ClickId, level: u8) -> bool {
    id.0.trailing_zeros() >= u32::from(level)
}

impl QualityTally {
    pub(crate) fn add(&self, source: &str, arrival_ms: UnixMillis, findings: Findings) {
        let key = (arrival_ms - arrival_ms % WINDOW_MS, source.to_owned());
        let mut cells = self.cells.lock();
        let Cell { sum, level } = cells.by_minute.entry(key).or_default();
        sum.received += findings.received;
        sum.accepted += findings.accepted;
        for ((measure, cause), clicks) in findings.faults {
            sum.note(measure, cause, clicks);
        }
        let before = sum.new_ids.len();
        sum.new_ids.extend(findings.new_ids.into_iter().filter(|id| is_sampled(*id, *level)));
        let added = sum.new_ids.len() - before;
        cells.sampled_ids += added;
        if cells.sampled_ids > SAMPLE_IDS_MAX {
            cells.thin();
        }
        if cells.by_minute.len() > CELLS_MAX
            && let Some((_, oldest)) = cells.by_minute.pop_first()
        {
            cells.sampled_ids -= oldest.sum.new_ids.len();
            cells.dropped_clicks += oldest.sum.received;
        }
    }

    /// `name`: the ad of a tracker or a link, or the advertiser of a postback. It is empty if the token is bad.
    pub(crate) fn add_doubts(&self, kind: LinkKind, name: &str, now_ms: UnixMillis, doubts: Vec<Doubt>) {
        for Doubt { cause, parameter, example } in doubts {
            let (known, key) = (&mut self.cells.lock().doubts, (kind, name.to_owned(), cause, parameter));
            if known.len() < DOUBTS_MAX >> usize::from(cause == Cause::Unknown) || known.contains_key(&key) {
                let sum = known.entry(key).or_insert_with_key(|(.., parameter)| LinkDoubt {
                    kind: kind.as_str().to_owned(),
                    name: name.to_owned(),
                    cause: cause.as_str().to_owned(),
                    parameter: parameter.clone(),
                    ..LinkDoubt::default()
                });
                (sum.requests, sum.last_ms, sum.example) = (sum.requests + 1, now_ms, example);
            }
        }
    }

    /// Empties the tally. Also returns the number of clicks that it had to drop since the previous call.
    pub fn take(&self) -> (QualityBatch, u64) {
        let cells = std::mem::take(&mut *self.cells.lock());
        let mut batch = QualityBatch { doubts: cells.doubts.into_values().collect(), ..QualityBatch::default() };
        for ((minute_ms, source), Cell { sum, level }) in cells.by_minute {
            let count = |measure: &str, cause: String, clicks: u64| QualityCount {
                begins_ms: minute_ms,
                source: source.clone(),
                measure: measure.to_owned(),
                cause,
                clicks,
            };
            batch.counts.push(count(RECEIVED, String::new(), sum.received));
            batch.counts.push(count(ACCEPTED, String::new(), sum.accepted));
            for ((measure, (word, field)), clicks) in sum.faults {
                batch.counts.push(count(measure.as_str(), format!("{word}{field}"), clicks));
            }
            let sampled = |id| SampledClick { minute_ms, source: source.clone(), id, level };
            batch.sample.extend(sum.new_ids.into_iter().map(sampled));
        }
        (batch, cells.dropped_clicks)
    }
}

impl Cells {
    /// Halves the larger samples. They have at least half of all ids, so a call frees about a quarter or more.
    fn thin(&mut self) {
        let small = self.sampled_ids / (2 * self.by_minute.len());
        for Cell { sum, level } in self.by_minute.values_mut().filter(|cell| cell.sum.new_ids.len() > small) {
            *level = LEVEL_MAX.min(*level + 1);
            sum.new_ids.retain(|id| is_sampled(*id, *level));
        }
        self.sampled_ids = self.by_minute.values().map(|cell| cell.sum.new_ids.len()).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(ids: std::ops::Range<u64>) -> Findings {
        let clicks = ids.end - ids.start;
        Findings { received: clicks, accepted: clicks, new_ids: ids.map(ClickId).collect(), ..Findings::default() }
    }

    #[test]
    fn a_busy_source_is_sampled_and_a_small_one_keeps_every_id() {
        let tally = QualityTally::default();
        tally.add("small", 61_000, accepted(1..101));
        for request in 0..64 {
            tally.add("busy", 62_000, accepted(request * 1_024..(request + 1) * 1_024));
        }
        let (batch, dropped) = tally.take();
        let represented = |source: &str| -> u64 {
            batch.sample.iter().filter(|click| click.source == source).map(|click| 1_u64 << click.level).sum()
        };
        assert_eq!((represented("small"), represented("busy"), dropped), (100, 65_536, 0));
        assert!(batch.sample.len() <= SAMPLE_IDS_MAX);
        assert!(batch.sample.iter().all(|click| click.source == "busy" || click.level == 0));
        assert_eq!((batch.counts[0].begins_ms, batch.counts[0].clicks), (60_000, 65_536));
        assert_eq!(tally.take().0, QualityBatch::default());
    }

    #[test]
    fn invented_parameters_leave_room_for_refusals() {
        let tally = QualityTally::default();
        let invented = (0..DOUBTS_MAX).map(|n| Doubt { parameter: n.to_string(), ..Doubt::of_request(Cause::Unknown) });
        tally.add_doubts(LinkKind::Postback, "acme", 1, invented.collect());
        tally.add_doubts(LinkKind::Postback, "acme", 2, vec![Doubt::of_request(Cause::Refused); 3]);
        let doubts = tally.take().0.doubts;
        assert_eq!((doubts.len(), doubts[0].cause.as_str(), doubts[0].requests), (DOUBTS_MAX / 2 + 1, "refused", 3));
    }

    #[test]
    fn a_full_tally_drops_its_oldest_minute_and_reports_it() {
        let tally = QualityTally::default();
        for minute in 0..=CELLS_MAX as u64 {
            tally.add("shop", minute * WINDOW_MS, Findings::of_unread("unreadable_body"));
        }
        let (batch, dropped) = tally.take();
        assert_eq!((batch.counts[0].begins_ms, dropped), (WINDOW_MS, 1));
    }
}
