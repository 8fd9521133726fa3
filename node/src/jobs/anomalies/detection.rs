//! Checks each final interval of five minutes for anomalies, on one node of the cluster.
//!
//! *Reads* minutes and hours in PostgreSQL, and the campaigns of its replicas. *Writes* `reports.anomaly`. *Promises*:
//! an episode is raised once. The detectors are in memory, so the node keeps the lock between runs. *On restart* the
//! next owner learns from the hour sums, and resumes the open episodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_anomaly::{HISTORY_S, HOUR_S};
use clicktally_database::anomalies::counts::{Complete, complete, counts_of_hours, counts_of_minutes, history};
use clicktally_database::anomalies::episodes::{checked_before_s, open_since, record};
use clicktally_database::anomalies::{Series, outages::outages};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use clicktally_stream::budget::holds::held_campaigns;
use clicktally_stream::sink::postgres_tables::OwnCluster;

use super::watchlist::{RECOVERY_S, STEP_S, Watchlist};

const PART: Part = Part::Job { name: "anomalies", consequence: "spikes and drops of clicks are not found" };
const INTERVAL: Duration = Duration::from_secs(10);
/// Each takes about 2 KB.
const SERIES_MAX: usize = 250_000;
const SERIES_PER_QUERY: usize = 200;
const STEPS_PER_RUN: usize = 12;
const HOLDS_EVERY_S: i64 = 60;
/// How far back an owner checks: in a cluster that was never checked, and at most.
const FIRST_CATCH_UP_S: i64 = 2 * HOUR_S;
const CATCH_UP_MAX_S: i64 = 24 * HOUR_S;

pub(super) struct Detection {
    database: Database,
    groups: Arc<[Group]>,
    own: OwnCluster,
    clock: Arc<dyn Clock>,
    owner: Option<Owner>,
}

/// What the node has while it holds the lock.
struct Owner {
    session: LockSession,
    list: Watchlist,
    /// The begin of the next interval.
    next_s: i64,
    holds_sampled_s: i64,
}

impl Detection {
    pub(super) fn new(database: Database, groups: Arc<[Group]>, own: OwnCluster, clock: Arc<dyn Clock>) -> Detection {
        Detection { database, groups, own, clock, owner: None }
    }
}

#[async_trait]
impl Job for Detection {
    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART).with_backoff(Backoff::growing(INTERVAL, Duration::from_secs(300)))
    }

    /// An error drops the owner, because its detectors may be ahead of the tables.
    async fn run(&mut self) -> Result<Progress, JobError> {
        let owner = match self.owner.take() {
            Some(owner) => Some(owner),
            None => Owner::take_over(&self.database, self.groups.len()).await?,
        };
        let Some(mut owner) = owner else { return Ok(Progress::Done) };
        let now_ms = self.clock.now_ms();
        let (lost, cluster) = (owner.session.lost(), (self.own)());
        let progress = tokio::select! {
            biased;
            () = lost => return Err(JobError::retry("the lock was lost with the connections to PostgreSQL")),
            progress = owner.advance(&self.groups, cluster, now_ms) => progress?,
        };
        self.owner = Some(owner);
        Ok(progress)
    }
}

impl Owner {
    async fn take_over(database: &Database, groups: usize) -> Result<Option<Owner>, JobError> {
        let Some(mut session) = database.try_lock(AdvisoryLock::Anomalies).await? else { return Ok(None) };
        let Some(Complete { minutes_before_s, minutes_since_s, .. }) = complete(&mut session, groups).await? else {
            return Ok(None);
        };
        let checked_s = checked_before_s(database).await?;
        let from_s = checked_s.unwrap_or(minutes_before_s - FIRST_CATCH_UP_S).max(minutes_before_s - CATCH_UP_MAX_S);
        // A new cluster reports the first minute of all until its watermarks move.
        if from_s < HISTORY_S {
            return Ok(None);
        }
        let next_s = (from_s - from_s % HOUR_S).max(minutes_since_s);
        let open = open_since(&mut session, next_s).await?.into_iter().map(|open| (open.series, open.episode));
        let list = Watchlist::resuming(open.collect(), checked_s.unwrap_or(0));
        tracing::info!("this node now looks for anomalies");
        Ok(Some(Owner { session, list, next_s, holds_sampled_s: 0 }))
    }

    async fn advance(
        &mut self,
        groups: &[Group],
        cluster: Option<ClusterId>,
        now_ms: u64,
    ) -> Result<Progress, JobError> {
        let now_s = i64::try_from(now_ms / 1_000).unwrap_or(0);
        if (now_s - self.holds_sampled_s).abs() >= HOLDS_EVERY_S {
            self.list.note_held(held_campaigns(groups, now_ms).await, now_s);
            self.holds_sampled_s = now_s;
        }
        let Some(bounds) = complete(&mut self.session, groups.len()).await? else { return Ok(Progress::Done) };
        if self.next_s < bounds.minutes_since_s {
            return Err(JobError::retry("unchecked minutes have left PostgreSQL; the check goes on behind them"));
        }
        for _ in 0..STEPS_PER_RUN {
            if self.next_s + STEP_S > bounds.minutes_before_s {
                return Ok(Progress::Done);
            }
            self.check_next(cluster, bounds.hours_before_s).await?;
        }
        Ok(Progress::Behind)
    }

    async fn check_next(&mut self, cluster: Option<ClusterId>, hours_before_s: i64) -> Result<(), JobError> {
        let (begins_s, ends_s) = (self.next_s, self.next_s + STEP_S);
        let counts = counts_of_minutes(&mut self.session, begins_s..ends_s).await?;
        let mut new: BTreeSet<Series> = counts.keys().filter(|series| !self.list.has(series)).cloned().collect();
        // A series that has stopped is in no interval. Once an hour, look for those of the last day.
        if begins_s % HOUR_S == 0 {
            let recent = counts_of_hours(&mut self.session, begins_s - 24 * HOUR_S..begins_s).await?;
            new.extend(recent.into_keys().filter(|series| !self.list.has(series)));
        }
        self.learn(new.into_iter().collect(), hours_before_s.min(begins_s - begins_s % HOUR_S)).await?;
        let gaps = outages(&mut self.session, begins_s - RECOVERY_S..ends_s).await?;
        let mut list = std::mem::take(&mut self.list);
        let judged = tokio::task::spawn_blocking(move || (list.judge(begins_s, &counts, &gaps), list));
        let (changed, list) = judged.await.map_err(JobError::retry)?;
        record(&mut self.session, cluster, &changed, ends_s).await?;
        (self.list, self.next_s) = (list, ends_s);
        Ok(())
    }

    async fn learn(&mut self, mut new: Vec<Series>, before_s: i64) -> Result<(), JobError> {
        let room = SERIES_MAX.saturating_sub(self.list.len());
        if new.len() > room {
            tracing::warn!(
                unwatched = new.len() - room,
                SERIES_MAX,
                "too many campaigns: some are not checked for anomalies"
            );
            new.truncate(room);
        }
        if new.is_empty() {
            return Ok(());
        }
        let span_s = before_s - HISTORY_S..before_s;
        let gaps = outages(&mut self.session, span_s.clone()).await?;
        for some in new.chunks(SERIES_PER_QUERY) {
            let hours = history(&mut self.session, some, span_s.clone()).await?;
            for series in some {
                self.list.add(series.clone(), hours.get(series).map_or(&[][..], Vec::as_slice), before_s, &gaps);
            }
        }
        Ok(())
    }
}
