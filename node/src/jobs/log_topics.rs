//! Watches the settings of the log's topics: an operator may change them while nodes run.
//!
//! *Reads* the settings of the topics. *Writes* nothing. *Promises*: a setting under which clicks would be lost, or
//! counts would seem fresher than they are, is shown as a halted part within seconds. Partitions, copies and rights are
//! checked once an hour, and in every run while a fault lasts. *On restart* the node itself checks them before it counts, unless it has a spool and the log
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

pub struct LogTopics {
    log: Arc<KafkaLog>,
    /// The topics were made and checked once.
    is_made: bool,
    check_at: Instant,
    settings: Option<FoundSettings>,
}

impl LogTopics {
    /// `is_made`: the node has made and checked the topics at its start.
    pub fn new(log: Arc<KafkaLog>, is_made: bool) -> LogTopics {
        LogTopics { log, is_made, check_at: Instant::now(), settings: None }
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
            (self.settings, self.check_at) = (settings, Instant::now());
        }
        if self.check_at <= Instant::now() {
            if !self.is_made {
                self.log.ensure_topics().await?;
                self.is_made = true;
            }
            self.log.check_topics().await?;
            self.check_at = Instant::now() + CHECK_INTERVAL;
        }
        Ok(Progress::Done)
    }
}
