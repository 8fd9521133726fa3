//! Watches that Kafka keeps personal data no longer than `[privacy] log_days_max`.
//!
//! *Reads* the settings of the topics. *Writes* nothing. *Promises*: a cluster that deletes personal data shows a longer
//! retention as a halted part. A cluster that keeps all of it in the archive is not degraded by Kafka's copy.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_billing_privacy::log_lifetime::faults;
use clicktally_kafka::KafkaLog;
use clicktally_privacy::Hidden;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use crate::config::Config;

const PART: Part = Part::Job { name: "log retention", consequence: "erased personal data stays in Kafka for too long" };
const INTERVAL: Duration = Duration::from_secs(10);

pub struct LogRetention {
    pub config: Config,
    pub log: Arc<KafkaLog>,
    pub hidden: Hidden,
}

#[async_trait]
impl Job for LogRetention {
    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let Config { privacy, log, .. } = &self.config;
        if privacy.personal_days == 0 && privacy.archive_days == 0 && self.hidden.erased().is_empty() {
            return Ok(Progress::Done);
        }
        // Other parts report a log that does not answer.
        let settings = self.log.topic_settings().await.map_err(JobError::retry)?;
        let found = faults(&settings, privacy.log_days_max, &log.connection());
        if found.is_empty() { Ok(Progress::Done) } else { Err(JobError::halt(found.join("; "))) }
    }
}
