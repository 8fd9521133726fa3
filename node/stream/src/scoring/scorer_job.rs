//! The scorer of one node. While it has the lease, it judges all clicks and writes the results. Otherwise it stands by,
//! and reads nothing from Kafka.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::fraud::scorers::{LEASE_S, claim_scoring, report_slices, settled_ms};
use clicktally_database::fraud::write_minute_rates;
use clicktally_fraud::finding::Finding;
use clicktally_fraud::judges::{Judged, Judges, RULES_JUDGE, model_judge};
use clicktally_fraud::reason::Reason;
use clicktally_fraud::scorer::{Scorer, WARM_UP_MS};
use clicktally_fraud::sighting::SLICES;
use clicktally_kafka::{KafkaLog, Pace, TopicReaders};
use clicktally_metrics::clamped;
use clicktally_proto::click_log::{ClickLog, LogError, OutRecord, RAW_CLICKS, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, SALTS, ShardId};
use clicktally_proto::text::time::format_time;
use clicktally_proto::verdict::{Verdict, VerdictTier};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use futures::future::{join, try_join_all};
use prost::Message;
use tokio_util::task::AbortOnDropHandle;

use super::metrics::METRICS;
use super::sweep::{Start, Sweep};
use crate::log_clock::LogClock;

const PART: Part = Part::Job { name: "scorer", consequence: "this node judges no clicks" };

/// A scorer resumes at most this far in the past, so that new clicks do not wait behind old clicks.
const CATCH_UP_MAX_MS: u64 = 60 * WINDOW_MS;
/// How often progress is reported while the settled time stays in one minute. Also the minimum interval at which an
/// idle scorer asks Kafka for end offsets.
const REPORT_EVERY_MS: u64 = 5_000;
/// Buffer size for each partition. Partitions that wait for their turn must leave room for the partition being read.
const HELD_BYTES_PER_PARTITION: usize = 4 << 20;
const VERDICTS_PER_WRITE_MAX: usize = 5_000;
/// Number of writes after which the lease is renewed, because a flood can get millions of verdicts in one turn.
const WRITES_PER_CLAIM: usize = 10;
/// The first turn of a [`Shift`] renews the lease at this interval. Renewals end after five minutes, so that a hung
/// scorer loses the lease.
const RENEW_EVERY: Duration = Duration::from_secs(2);
const RENEWALS_MAX: usize = 150;

/// The judges in force; `None` until they are known.
pub type JudgesInForce = Box<dyn Fn() -> Option<Judges> + Send + Sync>;

/// What a scorer needs of its node.
pub struct Scoring {
    pub node: NodeId,
    pub log: Arc<KafkaLog>,
    pub partitioner: Partitioner,
    pub database: Database,
    pub clock: Arc<dyn Clock>,
    pub log_clock: Arc<LogClock>,
    pub event_time: EventTimeRules,
    /// How many clicks of a minute each slice judges.
    pub slice_clicks_max: usize,
    pub judges: JudgesInForce,
}

pub struct ScorerJob {
    scoring: Scoring,
    /// An error drops the shift, because its results may be unwritten. The next shift resumes at the last reported
    /// progress.
    shift: Option<Shift>,
}

/// The state of a scorer from taking the lease until it loses the lease or fails.
struct Shift {
    sweep: Sweep,
    /// The raw topic that the sweep reads.
    topic: Option<LogId>,
    /// A scorer that is behind writes the results of a turn during the next one.
    unwritten: Option<Results>,
    /// The log's time and the settled time at the last report.
    reported: (UnixMillis, UnixMillis),
}

/// What one turn has decided.
struct Results {
    judged: Judged,
    judges: Judges,
    /// The log's time when the turn began.
    now_ms: UnixMillis,
    settled_ms: UnixMillis,
    read_to_ms: UnixMillis,
}

impl ScorerJob {
    pub fn new(scoring: Scoring) -> ScorerJob {
        ScorerJob { scoring, shift: None }
    }

    /// Returns whether the scorer has caught up.
    async fn turn(&mut self) -> Result<bool, JobError> {
        let scoring = &self.scoring;
        // A node that cannot judge does not renew its lease, so another one takes over.
        let (Some(judges), Some(now)) = ((scoring.judges)(), scoring.log_clock.reached()) else { return Ok(true) };
        let now_ms = now.0;
        let has_lease = claim_scoring(&scoring.database, scoring.node).await?;
        METRICS.slices.set(if has_lease { SLICES.into() } else { 0 });
        if !has_lease {
            if self.shift.take().is_some() {
                tracing::info!("another node scores; this one stands by");
            }
            METRICS.clicks_held.set(0);
            return Ok(true);
        }
        // Start over if the settled time is in the future, as after a clock that was ahead. Otherwise every new click
        // would count as already judged.
        self.shift.take_if(|shift| shift.sweep.scorer.settled_ms() > scoring.event_time.newest_ms(now_ms));
        if let Some(Shift { sweep, unwritten: None, reported, .. }) = &mut self.shift
            && now_ms.abs_diff(reported.0) < REPORT_EVERY_MS
            && sweep.is_idle()
        {
            return Ok(true);
        }
        let ends = scoring.log.written_ends().await?;
        // Starting a shift may take longer than the lease. Without renewals, nodes would take the lease from each other
        // before any of them had judged a click.
        let renew = || AbortOnDropHandle::new(tokio::spawn(keep_lease(scoring.database.clone(), scoring.node)));
        let _renewal = self.shift.is_none().then(renew);
        let Shift { mut sweep, topic, mut unwritten, mut reported } = match self.shift.take() {
            Some(shift) => shift,
            None => scoring.begin(judges.clone(), now_ms).await?,
        };
        sweep.prove(now_ms, &ends);
        let (clock, in_force) = (Arc::clone(&scoring.clock), judges.clone());
        let turn =
            tokio::task::spawn_blocking(move || sweep.turn(&in_force, clock.as_ref()).map(|turned| (sweep, turned)));
        let (turned, written) = join(turn, scoring.write(unwritten.take(), topic, &mut reported)).await;
        written?;
        let (sweep, (judged, is_caught_up)) = turned.map_err(JobError::retry)??;
        METRICS.clicks_held.set(clamped(sweep.scorer.clicks_held() as u64));
        let (settled_ms, read_to_ms) = (sweep.scorer.settled_ms(), sweep.read_to_ms());
        unwritten = Some(Results { judged, judges, now_ms, settled_ms, read_to_ms });
        if is_caught_up {
            scoring.write(unwritten.take(), topic, &mut reported).await?;
        }
        self.shift = Some(Shift { sweep, topic, unwritten, reported });
        Ok(is_caught_up)
    }
}

#[async_trait]
impl Job for ScorerJob {
    /// A scorer that keeps failing pauses for longer than its lease, so that another node tries.
    fn plan(&self) -> Plan {
        let second = Duration::from_secs(1);
        Plan::every(second, PART).with_backoff(Backoff::growing(second, u32::from(LEASE_S + 2) * second))
    }

    /// A new sweep finds its offsets by time, so it skips lost records and follows a recreated topic. No error halts
    /// this job: every node reports scorers that stay behind.
    async fn run(&mut self) -> Result<Progress, JobError> {
        while !self.turn().await.map_err(|error| JobError::retry(error.reason))? {}
        Ok(Progress::Done)
    }
}

impl Scoring {
    async fn begin(&self, judges: Judges, now_ms: UnixMillis) -> Result<Shift, JobError> {
        let slices = Vec::from_iter(0..SLICES);
        let settled_ms = settled_ms(&self.database, &slices).await?.filter(|settled_ms| *settled_ms <= now_ms);
        let from_ms = resume_ms(settled_ms, now_ms);
        let from = format_time(from_ms);
        if let Some(since) = settled_ms.filter(|settled_ms| *settled_ms < from_ms).map(format_time) {
            tracing::warn!(%since, until = %from, "no scorer has judged these clicks; they are left to the nightly run");
        }
        tracing::info!(%from, "this node scores");
        // Start one minute earlier, to include clicks that arrived before their event time.
        let arrival_ms = from_ms.saturating_sub(WARM_UP_MS + WINDOW_MS);
        let shards = self.partitioner.groups() * SALTS;
        let held_bytes_max = usize::from(shards) * HELD_BYTES_PER_PARTITION;
        let readers = self.log.topic_readers_holding(RAW_CLICKS, held_bytes_max, Pace::Bulk)?;
        let topic = readers.topic_id().await?;
        let mut offsets = Vec::new();
        // Look up one group's partitions concurrently, because 256 sequential lookups would be slow.
        for first in (0..shards).step_by(SALTS.into()) {
            let starts = (first..first + SALTS).map(|shard| start_of(&readers, ShardId(shard), arrival_ms));
            offsets.extend(try_join_all(starts).await?);
        }
        let open = Arc::new(move |shard: ShardId, offset: u64| readers.open(shard, offset, topic));
        let start = Start { open, arrival_ms, offsets };
        let scorer = Scorer::new(judges, &slices, from_ms, self.slice_clicks_max);
        let threads_max = std::thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        let sweep = Sweep::new(&start, scorer, self.partitioner, self.event_time, threads_max)?;
        Ok(Shift { sweep, topic, unwritten: None, reported: (0, 0) })
    }

    /// 1. Writes the verdicts and the rates, 2. reports the progress, if that is due.
    async fn write(
        &self,
        results: Option<Results>,
        topic: Option<LogId>,
        reported: &mut (UnixMillis, UnixMillis),
    ) -> Result<(), JobError> {
        let Some(Results { judged, judges, now_ms, settled_ms, read_to_ms }) = results else { return Ok(()) };
        for (earlier, findings) in judged.findings.chunks(VERDICTS_PER_WRITE_MAX).enumerate() {
            self.log.publish(records_of(findings, &judges, topic, &self.event_time)).await?;
            METRICS.verdicts.inc_by(findings.len() as u64);
            if (earlier + 1).is_multiple_of(WRITES_PER_CLAIM) {
                claim_scoring(&self.database, self.node).await?;
            }
        }
        write_minute_rates(&self.database, &judged.tallies).await?;
        METRICS.judged.inc_by(judged.clicks);
        METRICS.uncounted.inc_by(judged.uncounted);
        METRICS.dropped.inc_by(judged.dropped);
        if judged.dropped > 0 {
            tracing::warn!(
                clicks = judged.dropped,
                "a scorer's table is full; the clicks are left to the nightly run: raise [fraud] slice_clicks_max"
            );
        }
        if now_ms.abs_diff(reported.0) >= REPORT_EVERY_MS || Minute::of(settled_ms) != Minute::of(reported.1) {
            let lag_ms = now_ms.saturating_sub(read_to_ms.max(settled_ms));
            report_slices(&self.database, self.node, &Vec::from_iter(0..SLICES), settled_ms, lag_ms).await?;
            *reported = (now_ms, settled_ms);
        }
        Ok(())
    }
}

async fn keep_lease(database: Database, node: NodeId) {
    for _ in 0..RENEWALS_MAX {
        tokio::time::sleep(RENEW_EVERY).await;
        if let Err(error) = claim_scoring(&database, node).await {
            tracing::debug!(%error, "the scorer's lease was not renewed");
        }
    }
}

/// The shard, with its first offset that arrived at this time or later.
async fn start_of(readers: &TopicReaders, shard: ShardId, arrival_ms: UnixMillis) -> Result<(ShardId, u64), LogError> {
    // Read the end first: if no record is that recent, the search returns the end, which may have advanced meanwhile.
    let end = readers.end_offset(shard).await?;
    Ok((shard, end.min(readers.offset_at(shard, arrival_ms).await?)))
}

/// The key puts all verdicts on a click into one partition.
fn records_of(findings: &[Finding], judges: &Judges, topic: Option<LogId>, rules: &EventTimeRules) -> Vec<OutRecord> {
    let has_model = findings.iter().any(|finding| finding.reason == Reason::Model);
    let [model, candidate] =
        [&judges.model, &judges.candidate].map(|model| model.as_deref().filter(|_| has_model).map(model_judge));
    let record = |finding: &Finding| {
        let model = if finding.is_candidate { &candidate } else { &model };
        let judge = model.as_deref().filter(|_| finding.reason == Reason::Model).unwrap_or(RULES_JUDGE);
        let verdict = finding.verdict(judges.mode, VerdictTier::Scoring, judge);
        let charge = finding.charge.filter(|_| finding.is_enforced(judges.mode));
        let charge = charge.map(|charge| verdict.note_of(charge, topic, rules));
        let value = Verdict { charge, ..verdict }.encode_to_vec();
        OutRecord { topic: VERDICTS, partition: None, key: finding.click_id.to_be_bytes().to_vec(), value }
    };
    findings.iter().map(record).collect()
}

/// The start of the minute at which a scorer resumes. The very first scorer starts one minute back, and leaves older
/// clicks to the nightly run.
fn resume_ms(settled_ms: Option<UnixMillis>, now_ms: UnixMillis) -> UnixMillis {
    let from_ms = settled_ms.unwrap_or(now_ms.saturating_sub(WINDOW_MS));
    Minute::of(from_ms.clamp(now_ms.saturating_sub(CATCH_UP_MAX_MS), now_ms)).start_ms()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scorer_resumes_where_the_last_one_stopped_but_not_in_the_distant_past() {
        let minute = |number: u64| number * WINDOW_MS;
        let resumed = [None, Some(minute(990)), Some(minute(5)), Some(minute(2_000))]
            .map(|settled_ms| resume_ms(settled_ms, minute(1_000) + 7));
        assert_eq!(resumed, [999, 990, 940, 1_000].map(minute));
    }
}
