//! The scorer of one node: it takes its share of the slices, judges their clicks, and writes the results.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::fraud::scorers::{announce_scorer, report_slices, settled_ms};
use clicktally_database::fraud::write_minute_rates;
use clicktally_fraud::finding::Finding;
use clicktally_fraud::judges::{Judged, Judges, RULES_JUDGE, model_judge};
use clicktally_fraud::reason::Reason;
use clicktally_fraud::scorer::{Scorer, WARM_UP_MS};
use clicktally_fraud::sighting::SLICES;
use clicktally_kafka::{KafkaLog, Pace};
use clicktally_metrics::clamped;
use clicktally_proto::click_log::{ClickLog, OutRecord, RAW_CLICKS, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::{Partitioner, SALTS, ShardId};
use clicktally_proto::text::time::format_time;
use clicktally_proto::verdict::VerdictTier;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use futures::future::try_join_all;
use prost::Message;

use super::metrics::METRICS;
use super::ordered_log::OrderedLog;
use super::sweep::Sweep;
use crate::log_clock::LogClock;

const PART: Part = Part::Job { name: "scorer", consequence: "this node judges no clicks" };

/// A scorer resumes at most so far back, so that new clicks do not wait behind old ones.
const CATCH_UP_MAX_MS: u64 = 60 * WINDOW_MS;
/// How often progress is reported while it stays in one minute.
const REPORT_EVERY_MS: u64 = 5_000;
/// Fetched bytes for each partition. Partitions that wait for their turn must leave room for the one that has it.
const HELD_BYTES_PER_PARTITION: usize = 4 << 20;
const VERDICTS_PER_WRITE_MAX: usize = 5_000;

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
    /// An error drops it, because its results may be unwritten. The next one resumes at the last report.
    sweep: Option<Sweep>,
    /// The log's time and the settled time at the last report of this sweep.
    reported: (UnixMillis, UnixMillis),
}

impl ScorerJob {
    pub fn new(scoring: Scoring) -> ScorerJob {
        ScorerJob { scoring, sweep: None, reported: (0, 0) }
    }

    /// Returns whether the scorer has caught up.
    async fn turn(&mut self) -> Result<bool, JobError> {
        let scoring = &self.scoring;
        // A node that cannot judge does not announce itself, so the others take its slices.
        let (Some(judges), Some(now)) = ((scoring.judges)(), scoring.log_clock.reached()) else { return Ok(true) };
        let now_ms = now.0;
        let slices = slices_of(scoring.node, &announce_scorer(&scoring.database, scoring.node).await?);
        METRICS.slices.set(clamped(slices.len() as u64));
        let ends = (0..scoring.shards()).map(|shard| scoring.log.written_end(ShardId(shard)));
        let ends = try_join_all(ends).await?;
        let kept = self.sweep.take().filter(|sweep| sweep.slices == slices);
        let mut sweep = match kept {
            Some(sweep) => sweep,
            None if slices.is_empty() => return Ok(true),
            None => {
                self.reported = (0, 0);
                scoring.begin(slices, judges.clone(), now_ms).await?
            }
        };
        sweep.scorer.set_judges(judges.clone());
        sweep.log.prove(now_ms, &ends);
        let clock = Arc::clone(&scoring.clock);
        let turn = tokio::task::spawn_blocking(move || sweep.turn(clock.as_ref()).map(|turned| (sweep, turned)));
        let (sweep, (judged, is_caught_up)) = turn.await.map_err(JobError::retry)??;
        scoring.write(&judged, &judges).await?;
        METRICS.clicks_held.set(clamped(sweep.scorer.clicks_held() as u64));
        let settled_ms = sweep.scorer.settled_ms();
        if now_ms.abs_diff(self.reported.0) >= REPORT_EVERY_MS || Minute::of(settled_ms) != Minute::of(self.reported.1)
        {
            let lag_ms = now_ms.saturating_sub(sweep.log.read_to_ms().max(settled_ms));
            report_slices(&scoring.database, scoring.node, &sweep.slices, settled_ms, lag_ms).await?;
            self.reported = (now_ms, settled_ms);
        }
        self.sweep = Some(sweep);
        Ok(is_caught_up)
    }
}

#[async_trait]
impl Job for ScorerJob {
    fn plan(&self) -> Plan {
        let second = Duration::from_secs(1);
        Plan::every(second, PART).with_backoff(Backoff::growing(second, 5 * second))
    }

    /// A new sweep finds its offsets by time, so it passes lost records and a new topic. No error halts this job:
    /// every node reports scorers that stay behind.
    async fn run(&mut self) -> Result<Progress, JobError> {
        while !self.turn().await.map_err(|error| JobError::retry(error.reason))? {}
        Ok(Progress::Done)
    }
}

impl Scoring {
    fn shards(&self) -> u16 {
        self.partitioner.groups() * SALTS
    }

    async fn begin(&self, slices: Vec<u16>, judges: Judges, now_ms: UnixMillis) -> Result<Sweep, JobError> {
        let settled_ms = settled_ms(&self.database, &slices).await?;
        let from_ms = resume_ms(settled_ms, now_ms);
        let from = format_time(from_ms);
        if let Some(since) = settled_ms.filter(|settled_ms| *settled_ms < from_ms).map(format_time) {
            tracing::warn!(%since, until = %from, "no scorer has judged these clicks; they are left to the nightly run");
        }
        tracing::info!(?slices, %from, "this node scores these slices");
        // One more minute has the clicks that arrived before their event time.
        let arrival_ms = from_ms.saturating_sub(WARM_UP_MS + WINDOW_MS);
        let held_bytes_max = usize::from(self.shards()) * HELD_BYTES_PER_PARTITION;
        let readers = self.log.topic_readers_holding(RAW_CLICKS, held_bytes_max, Pace::Bulk)?;
        let log = OrderedLog::open(readers, self.shards(), arrival_ms).await?;
        let scorer = Scorer::new(judges, &slices, from_ms, self.slice_clicks_max).with_event_time(self.event_time);
        Ok(Sweep { slices, log, scorer, partitioner: self.partitioner })
    }

    async fn write(&self, judged: &Judged, judges: &Judges) -> Result<(), JobError> {
        for findings in judged.findings.chunks(VERDICTS_PER_WRITE_MAX) {
            self.log.publish(records_of(findings, judges)).await?;
            METRICS.verdicts.inc_by(findings.len() as u64);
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
        Ok(())
    }
}

/// The key puts all verdicts on a click into one partition.
fn records_of(findings: &[Finding], judges: &Judges) -> Vec<OutRecord> {
    let has_model = findings.iter().any(|finding| finding.reason == Reason::Model);
    let [model, candidate] =
        [&judges.model, &judges.candidate].map(|model| model.as_deref().filter(|_| has_model).map(model_judge));
    let record = |finding: &Finding| {
        let model = if finding.is_candidate { &candidate } else { &model };
        let judge = model.as_deref().filter(|_| finding.reason == Reason::Model).unwrap_or(RULES_JUDGE);
        let value = finding.verdict(judges.mode, VerdictTier::Scoring, judge).encode_to_vec();
        OutRecord { topic: VERDICTS, partition: None, key: finding.click_id.to_be_bytes().to_vec(), value }
    };
    findings.iter().map(record).collect()
}

/// Deals the slices to the living scorers, in the order of their ids.
fn slices_of(node: NodeId, others: &[NodeId]) -> Vec<u16> {
    let rank = others.iter().filter(|other| **other < node).count();
    (0..SLICES).skip(rank).step_by(others.len() + 1).collect()
}

/// The minute with which a scorer begins. The first one leaves the past to the nightly run.
fn resume_ms(settled_ms: Option<UnixMillis>, now_ms: UnixMillis) -> UnixMillis {
    let from_ms = settled_ms.unwrap_or(now_ms.saturating_sub(WINDOW_MS));
    Minute::of(from_ms.clamp(now_ms.saturating_sub(CATCH_UP_MAX_MS), now_ms)).start_ms()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slice_has_one_scorer_and_the_shares_are_even() {
        for scorers in 1..=20 {
            let nodes: Vec<NodeId> = (1..=scorers).map(|number| number * 37 % 101).collect();
            let others = |node| nodes.iter().copied().filter(|other| *other != node).collect::<Vec<_>>();
            let shares: Vec<Vec<u16>> = nodes.iter().map(|node| slices_of(*node, &others(*node))).collect();
            assert!(shares.iter().all(|share| share.len().abs_diff(usize::from(SLICES) / nodes.len()) <= 1));
            let mut all = shares.concat();
            all.sort_unstable();
            assert_eq!(all, (0..SLICES).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_scorer_resumes_where_the_last_one_stopped_but_not_in_the_distant_past() {
        let minute = |number: u64| number * WINDOW_MS;
        let resumed = [None, Some(minute(990)), Some(minute(5)), Some(minute(2_000))]
            .map(|settled_ms| resume_ms(settled_ms, minute(1_000) + 7));
        assert_eq!(resumed, [999, 990, 940, 1_000].map(minute));
    }
}
