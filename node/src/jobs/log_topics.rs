//! Watches the settings of the log's topics: an operator may change them while nodes run.
//!
//! *Reads* the settings of the topics. *Writes* nothing. *Promises*: a setting under which clicks would be lost, or
//! counts would seem fresher than they are, is shown as a halted part within seconds. Partitions and their copies are
//! checked once an hour. *On restart* the node itself checks them before it counts, unless it has a spool and the log
//! is away.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_kafka::{FoundSettings, KafkaLog};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use tokio::time::Instant;

const PART: Part =
    Part::Job { name: "log topics", consequence: "clicks may be lost, or counts may seem fresher than they are" };
/// A broker deletes by a shorter retention within five minutes, so a changed setting cannot wait for the next check.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// After a check that failed, so that an operator soon sees whether the fix has worked.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

pub struct LogTopics {
    log: Arc<KafkaLog>,
    /// The topics were made and checked once.
    is_made: bool,
    /// The last check, which holds until the next.
    checked: Result<Progress, JobError>,
    check_at: Instant,
    settings: Option<FoundSettings>,
}

impl LogTopics {
    /// `is_made`: the node has made and checked the topics at its start.
    pub fn new(log: Arc<KafkaLog>, is_made: bool) -> LogTopics {
        LogTopics { log, is_made, checked: Ok(Progress::Done), check_at: Instant::now(), settings: None }
    }
}

#[async_trait]
impl Job for LogTopics {
    fn plan(&self) -> Plan {
        Plan::every(LOOK_INTERVAL, PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        // Other parts report a log that does not answer.
        let settings = self.log.topic_settings().await.ok();
        let has_changed = settings.is_some() && settings != self.settings;
        if has_changed {
            self.settings = settings;
        }
        if has_changed || self.check_at <= Instant::now() {
            let checked = if self.is_made { self.log.check_topics().await } else { self.log.ensure_topics().await };
            self.is_made |= checked.is_ok();
            self.check_at = Instant::now() + if checked.is_ok() { CHECK_INTERVAL } else { RECHECK_INTERVAL };
            self.checked = checked.map(|()| Progress::Done).map_err(JobError::from);
        }
        self.checked.clone()
    }
}
