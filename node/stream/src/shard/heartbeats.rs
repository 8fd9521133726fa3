//! The heartbeats of regions that a shard has read, as runs for its next checkpoint. No I/O.

use std::collections::BTreeSet;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::region::{Heartbeat, HeartbeatRun, REGIONS_MAX};

/// Number of heartbeat runs at which the shard cuts a checkpoint.
const RUNS_MAX: usize = 4 * REGIONS_MAX;

#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// The runs, in the order in which they began.
    runs: Vec<HeartbeatRun>,
    has_news: bool,
}

impl Heartbeats {
    pub(super) fn note(&mut self, heartbeat: Heartbeat, arrived_ms: UnixMillis) {
        let next = HeartbeatRun::begin(heartbeat, arrived_ms);
        match self.runs.iter_mut().rev().find(|run| run.newest.region == next.newest.region) {
            // The mirror has resent this heartbeat.
            Some(run) if next.first_ms <= run.newest.written_ms => return,
            Some(run) if next.follows(run.newest.topic, run.newest.written_ms) => {
                let complete_to_ms = run.newest.complete_to_ms.max(next.newest.complete_to_ms);
                (run.newest, run.arrived_ms) = (Heartbeat { complete_to_ms, ..next.newest }, arrived_ms);
            }
            _ => self.runs.push(next),
        }
        self.has_news = true;
    }

    pub(super) fn is_full(&self) -> bool {
        self.runs.len() >= RUNS_MAX
    }

    /// Takes the runs for a checkpoint. The newest run of each region continues after the cut.
    pub(super) fn cut(&mut self) -> Vec<HeartbeatRun> {
        if !std::mem::take(&mut self.has_news) {
            return Vec::new();
        }
        let runs = std::mem::take(&mut self.runs);
        let mut regions = BTreeSet::new();
        let newest = runs.iter().rev().filter(|run| regions.insert(run.newest.region.clone()));
        self.runs = newest.take(REGIONS_MAX).cloned().collect();
        self.runs.reverse();
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut_after(heartbeats: &mut Heartbeats, times: &[(u64, u64)]) -> Vec<(u64, u64, u64)> {
        for &(previous_ms, written_ms) in times {
            let (region, complete_to_ms) = ("us".to_owned(), written_ms);
            heartbeats.note(Heartbeat { region, previous_ms, written_ms, complete_to_ms, ..Heartbeat::default() }, 85);
        }
        heartbeats.cut().iter().map(|run| (run.previous_ms, run.first_ms, run.newest.complete_to_ms)).collect()
    }

    #[test]
    fn a_run_ends_only_where_heartbeats_are_missing() {
        let heartbeats = &mut Heartbeats::default();
        assert_eq!(
            cut_after(heartbeats, &[(0, 10), (10, 20), (0, 10), (20, 30), (50, 60)]),
            [(0, 10, 30), (50, 60, 60)]
        );
        assert!(cut_after(heartbeats, &[(50, 60)]).is_empty());
        assert_eq!(cut_after(heartbeats, &[(60, 70)]), [(50, 60, 70)]);
        assert_eq!(cut_after(heartbeats, &[(70, 900)]), [(50, 60, 85)], "no region is complete beyond the arrival");
    }
}
