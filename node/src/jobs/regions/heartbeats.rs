//! Writes the heartbeats of a secondary region.
//!
//! *Reads* the log's time, and how long clicks have waited outside the log. *Writes* a heartbeat every second into each
//! partition of the groups that this node leads. *Promises*: a heartbeat follows every click that it calls complete.
//! Two writers at once do no harm. *On restart* the chain continues from the newest heartbeat that the shards have read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_proto::click_log::{ClickLog, OutRecord, RAW_CLICKS};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::region::{Heartbeat, SETTINGS_BYTES_MAX};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::group_state::GroupState;
use clicktally_stream::budget::UnwrittenClicks;
use clicktally_stream::cluster::member::Member;
use clicktally_stream::log_clock::LogClock;

use crate::config::RegionSection;

const PART: Part =
    Part::Job { name: "region heartbeats", consequence: "the primary pauses all budgets, and finalises no day" };

/// Returns what the primary compares with its own settings.
pub type RegionSettings = Arc<dyn Fn() -> String + Send + Sync>;

pub struct RegionHeartbeats {
    region: RegionSection,
    settings: RegionSettings,
    groups: Arc<[Group]>,
    log: Arc<dyn ClickLog>,
    log_clock: Arc<LogClock>,
    unwritten: Arc<UnwrittenClicks>,
    topic: Option<u64>,
    /// The newest heartbeat of this node that all partitions of a group have acknowledged.
    acknowledged_ms: BTreeMap<GroupId, UnixMillis>,
}

impl RegionHeartbeats {
    pub fn new(
        region: RegionSection,
        settings: RegionSettings,
        member: &Member,
        log: Arc<dyn ClickLog>,
        unwritten: Arc<UnwrittenClicks>,
    ) -> RegionHeartbeats {
        let (groups, log_clock, acknowledged_ms) = (Arc::clone(member.groups()), member.log_clock(), BTreeMap::new());
        RegionHeartbeats { region, settings, groups, log, log_clock, unwritten, topic: None, acknowledged_ms }
    }

    fn records_of(&self, state: &GroupState, shared: &Heartbeat) -> Vec<OutRecord> {
        let acknowledged_ms = self.acknowledged_ms.get(&state.group()).copied().unwrap_or(0);
        let records = state.shards().iter().map(|(shard, entry)| {
            let previous_ms = acknowledged_ms.max(state.heartbeat_ms(&shared.region, *shard));
            let value = Heartbeat { previous_ms, clicks: entry.outcomes.read, ..shared.clone() }.to_record();
            OutRecord { topic: RAW_CLICKS, partition: Some(shard.partition()), key: Vec::new(), value }
        });
        records.collect()
    }
}

#[async_trait]
impl Job for RegionHeartbeats {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(1), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let led: Vec<Group> = self.groups.iter().filter(|group| group.is_leader()).cloned().collect();
        if led.is_empty() {
            return Ok(Progress::Done);
        }
        let topic = match self.topic {
            Some(topic) => topic,
            None => self.log.log_id().await?.map_or(0, |id| (u128::from_be_bytes(id.0) >> 64) as u64),
        };
        self.topic = Some(topic);
        // The time is taken before the write, because the heartbeat does not cover later clicks.
        let Some(LogMillis(written_ms)) = self.log_clock.reached() else {
            return Err(JobError::retry("Kafka has not reported its time yet"));
        };
        let waited_ms = u64::try_from(self.unwritten.longest().as_millis()).unwrap_or(u64::MAX);
        let shared = Heartbeat {
            region: self.region.name.clone(),
            number: self.region.number.into(),
            groups: self.groups.len() as u32,
            settings: Some((self.settings)()).filter(|text| text.len() <= SETTINGS_BYTES_MAX).unwrap_or_default(),
            topic,
            written_ms,
            complete_to_ms: written_ms.saturating_sub(waited_ms),
            ..Heartbeat::default()
        };
        let records: Vec<OutRecord> =
            led.iter().flat_map(|group| group.read(|state| self.records_of(state, &shared))).collect();
        self.log.publish_clicks(records).await?;
        self.acknowledged_ms.extend(led.iter().map(|group| (group.id(), written_ms)));
        Ok(Progress::Done)
    }
}
