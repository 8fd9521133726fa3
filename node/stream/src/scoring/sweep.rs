//! Feeds the raw log to the scorer, a turn at a time. A turn blocks its thread, and starts others if there is much to do.
//!
//! Each second of the log takes three steps. 1. The lanes read and decode their partitions, at once. 2. The scorer takes
//! their clicks in the order of the partitions. 3. The slices judge, at once. So no result depends on the threads.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use clicktally_fraud::intake::Intake;
use clicktally_fraud::judges::{Judged, Judges};
use clicktally_fraud::scorer::Scorer;
use clicktally_proto::click_log::LogError;
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

use super::lane::{Lane, LaneTerms};
use super::metrics::METRICS;
use super::ordered_log::{Open, OrderedLog};

/// A turn ends after this time, so that the scorer renews its lease in time.
const TURN_MAX: Duration = Duration::from_secs(1);
/// A turn also ends once it has this many findings and tallies.
const TURN_RESULTS_MAX: usize = 20_000;
/// Minimum number of clicks in a second for each thread. A thread starts with empty caches, so it would not speed up a
/// smaller share.
const CLICKS_PER_THREAD: usize = if cfg!(test) { 10 } else { 25_000 };

pub(super) struct Sweep {
    lanes: Vec<Lane>,
    pub(super) scorer: Scorer,
    partitioner: Partitioner,
    event_time: EventTimeRules,
    /// The clicks that the scorer has taken of the second that is being read.
    clicks: usize,
    /// Number of threads: as many as the last second needed, and at most one for each lane.
    threads: usize,
}

/// Where a sweep begins to read.
pub(super) struct Start {
    pub(super) open: Arc<Open>,
    /// The arrival time at which reading begins; a whole second.
    pub(super) arrival_ms: UnixMillis,
    /// Every partition, with its first offset that arrived then or later.
    pub(super) offsets: Vec<(ShardId, u64)>,
}

impl Sweep {
    pub(super) fn new(
        start: &Start,
        scorer: Scorer,
        partitioner: Partitioner,
        event_time: EventTimeRules,
        threads_max: usize,
    ) -> Result<Sweep, LogError> {
        let mut lanes = Vec::new();
        for offsets in start.offsets.chunks(start.offsets.len().div_ceil(threads_max)) {
            let log = OrderedLog::at(Arc::clone(&start.open), offsets, start.arrival_ms)?;
            lanes.push(Lane { log, intake: Intake::default() });
        }
        Ok(Sweep { lanes, scorer: scorer.with_event_time(event_time), partitioner, event_time, clicks: 0, threads: 1 })
    }

    /// The scorer has taken every click that arrived before this time.
    pub(super) fn read_to_ms(&self) -> UnixMillis {
        self.lanes.iter().map(|lane| lane.log.read_to_ms()).min().unwrap_or(0)
    }

    /// See [`OrderedLog::prove`].
    pub(super) fn prove(&mut self, time_ms: UnixMillis, ends: &[u64]) {
        self.lanes.iter_mut().for_each(|lane| lane.log.prove(time_ms, ends));
    }

    fn is_caught_up(&self) -> bool {
        self.lanes.iter().all(|lane| lane.log.is_caught_up())
    }

    /// Whether newer end offsets would change nothing, because no click is held or fetched. Sends no request to a
    /// broker.
    pub(super) fn is_idle(&mut self) -> bool {
        self.is_caught_up() && self.scorer.clicks_held() == 0 && !self.lanes.iter_mut().any(|lane| lane.log.has_news())
    }

    /// Returns the results, and whether the sweep has read everything up to the proven time.
    pub(super) fn turn(&mut self, judges: &Judges, clock: &dyn Clock) -> Result<(Judged, bool), LogError> {
        self.scorer.set_judges(judges.clone());
        let (partitioner, event_time) = (self.partitioner, self.event_time);
        let (mut all, deadline) = (Judged::default(), clock.monotonic() + TURN_MAX);
        while !self.is_caught_up()
            && clock.monotonic() < deadline
            && all.findings.len() + all.tallies.len() < TURN_RESULTS_MAX
        {
            let second_ms = self.read_to_ms();
            let terms = LaneTerms { second_ms, partitioner, event_time, lists: &judges.lists, clock, deadline };
            spread(&mut self.lanes, self.threads, |lane| lane.fill(&terms)).into_iter().collect::<Result<(), _>>()?;
            let (begun, mut shared) = (clock.monotonic(), Duration::ZERO);
            if self.take_clicks(second_ms) {
                all.append(self.judge(clock, &mut shared));
            }
            METRICS.serial_seconds.inc_by(clock.monotonic().saturating_sub(begun + shared).as_secs_f64());
        }
        Ok((all, self.is_caught_up()))
    }

    /// Passes the lanes' clicks to the scorer in lane order, and stops at the first lane that has not finished the
    /// second. Returns whether the scorer has the whole second.
    fn take_clicks(&mut self, second_ms: UnixMillis) -> bool {
        for lane in &mut self.lanes {
            self.clicks += self.scorer.take(&mut lane.intake);
            if !lane.has_read(second_ms) {
                return false;
            }
        }
        true
    }

    /// Judges the clicks up to the watermark. Sets `shared` to the time spent in the parallel step, which more threads
    /// would shorten.
    fn judge(&mut self, clock: &dyn Clock, shared: &mut Duration) -> Judged {
        let threads = (std::mem::take(&mut self.clicks) / CLICKS_PER_THREAD).clamp(1, self.lanes.len());
        self.threads = threads;
        let watermark_ms = self.read_to_ms().saturating_sub(self.scorer.delay_ms());
        self.scorer.advance_by(watermark_ms, |works| {
            let begun = clock.monotonic();
            spread(works, threads, |work| work.run());
            *shared = clock.monotonic().saturating_sub(begun);
        })
    }
}

/// Does `work` on every item, on this thread and at most `threads - 1` others. The results are in the order of the items.
fn spread<T: Send, R: Send>(items: &mut [T], threads: usize, work: impl Fn(&mut T) -> R + Sync) -> Vec<R> {
    let work = &work;
    let share_len = items.len().div_ceil(threads).max(1);
    let mut shares = items.chunks_mut(share_len);
    let own = shares.next().unwrap_or_default();
    std::thread::scope(|scope| {
        let others: Vec<_> =
            shares.map(|share| scope.spawn(move || share.iter_mut().map(work).collect::<Vec<R>>())).collect();
        let mut results: Vec<R> = own.iter_mut().map(work).collect();
        for other in others {
            results.extend(other.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        results
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use clicktally_fraud::settings::Mode;
    use clicktally_fraud::sighting::SLICES;
    use clicktally_proto::charge::Charge;
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::click_log::{LogRecord, ShardReader};
    use clicktally_proto::clock::SystemClock;
    use clicktally_proto::counts::dimensions::Dimensions;
    use clicktally_proto::event_time::WINDOW_MS;
    use clicktally_proto::identity::ids::ClickId;

    use super::*;

    const START_MS: UnixMillis = 1_800_000_000_000;
    const CLICKS: u64 = 2_000;

    /// A click every 10 ms, in 256 partitions. Every fifth is of one robot.
    fn partitions(partitioner: Partitioner) -> Vec<Vec<Click>> {
        let mut partitions = vec![Vec::new(); 256];
        for number in 0..CLICKS {
            let campaign_id = number + 1;
            let id = ClickId::foreign("shop", campaign_id, "event");
            partitions[usize::from(partitioner.shard(campaign_id, id).0)].push(Click {
                click_id: id.0,
                campaign_id,
                ad_id: 9,
                event_time_ms: START_MS + number * 10,
                user_id: if number.is_multiple_of(5) { "robot-1".to_owned() } else { format!("person-{number}") },
                ..Click::default()
            });
        }
        partitions
    }

    struct CountingReader {
        clicks: Vec<Click>,
        position: u64,
        reads: Arc<AtomicU64>,
    }

    impl ShardReader for CountingReader {
        fn drain(&mut self, _: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
            let Some(click) = self.clicks.get(self.position as usize) else { return Ok(0) };
            let value = encode_record(std::slice::from_ref(click));
            take(LogRecord { offset: self.position, arrival_ms: click.event_time_ms, value: &value });
            self.position += 1;
            self.reads.fetch_add(1, Ordering::Relaxed);
            Ok(1)
        }

        fn position(&self) -> u64 {
            self.position
        }
    }

    /// Returns what was decided, and how many records were read.
    fn sweep(threads_max: usize) -> (Judged, u64) {
        let partitioner = Partitioner::new(16);
        let partitions = partitions(partitioner);
        let ends: Vec<u64> = partitions.iter().map(|clicks| clicks.len() as u64).collect();
        let reads = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&reads);
        let open = move |shard: ShardId, position: u64| -> Result<Box<dyn ShardReader>, LogError> {
            let clicks = partitions[usize::from(shard.0)].clone();
            Ok(Box::new(CountingReader { clicks, position, reads: Arc::clone(&counted) }))
        };
        let offsets = (0..256).map(|shard| (ShardId(shard), 0)).collect();
        let start = Start { open: Arc::new(open), arrival_ms: START_MS, offsets };
        let judges = Judges { mode: Mode::Enforce, ..Judges::default() };
        let scorer = Scorer::new(judges.clone(), &Vec::from_iter(0..SLICES), START_MS, 10_000);
        let mut sweep = Sweep::new(&start, scorer, partitioner, EventTimeRules::default(), threads_max).unwrap();
        assert!(!sweep.is_idle(), "a record is fetched");
        let mut all = Judged::default();
        for (proven_ms, is_idle) in [(START_MS + WINDOW_MS, false), (START_MS + 3 * WINDOW_MS, true)] {
            sweep.prove(proven_ms, &ends);
            while !sweep.is_caught_up() {
                all.append(sweep.turn(&judges, &SystemClock).unwrap().0);
            }
            assert_eq!(sweep.is_idle(), is_idle);
        }
        (all, reads.load(Ordering::Relaxed))
    }

    #[test]
    fn a_sweep_reads_each_click_once_and_judges_alike_on_any_number_of_threads() {
        let (judged, reads) = sweep(1);
        assert_eq!((judged.clicks, judged.findings.len() as u64, reads), (CLICKS, CLICKS / 5, CLICKS));
        let charge = Charge::new(9, Dimensions::NONE, None, ["", ""]);
        assert!(judged.findings.iter().all(|finding| finding.charge == Some(charge)));
        assert_eq!(sweep(7), (judged, CLICKS));
    }
}
