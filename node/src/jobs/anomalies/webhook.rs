//! Posts each episode to a webhook when it begins and when it becomes critical, from one node of the cluster.
//!
//! *Reads* `reports.anomaly`, and the files with the URL and the secrets. *Writes* which episodes were taken.
//! *Promises*: an episode is tried for three days, and one that fails holds up no other. *On restart* one may come
//! twice, with the same `webhook-id`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::anomalies::list_anomalies::Anomaly;
use clicktally_database::anomalies::posts::{due_posts, give_up_posts, note_post, waiting_post};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use serde_json::json;

use crate::config::AnomaliesSection;
use crate::jobs::cluster_job::ClusterJob;
use crate::jobs::webhooks::post::{Endpoint, body_of, client};

const PART: Part = Part::Job { name: "anomaly webhook", consequence: "episodes are not sent to the webhook" };
const POSTS_PER_RUN: u32 = 100;

pub(super) struct Webhook {
    pub(super) settings: AnomaliesSection,
    pub(super) clock: Arc<dyn Clock>,
}

#[async_trait]
impl ClusterJob for Webhook {
    const LOCK: AdvisoryLock = AdvisoryLock::AnomalyWebhook;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        // A mistake in a file shows before the first episode.
        self.endpoint()?;
        Ok(waiting_post(database).await?.is_some())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let (endpoint, client) = (self.endpoint()?, client().map_err(JobError::halt)?);
        let episodes = give_up_posts(database).await?;
        if episodes > 0 {
            tracing::error!(episodes, "the webhook has not taken these episodes in three days: read /v1/anomalies");
        }
        let due = due_posts(database, POSTS_PER_RUN).await?;
        let is_full = due.len() >= POSTS_PER_RUN as usize;
        for anomaly in due.into_iter().map(Anomaly::from) {
            let body = body_of("anomaly.began", &anomaly.raised_at, &anomaly.summary, &json!(anomaly));
            // A receiver drops a repeated id.
            let id = if anomaly.escalated { format!("{}-critical", anomaly.id) } else { anomaly.id.clone() };
            let posted = endpoint.post(&client, &id, body, self.clock.now_ms()).await;
            let error = posted.err().map(|error| format!("{error:#}"));
            note_post(database, &anomaly.id, anomaly.severity, error.as_deref()).await?;
            if error.is_some() {
                break;
            }
        }
        match waiting_post(database).await?.flatten() {
            Some(error) => Err(JobError::halt(format!("anomalies.webhook_url_file: {error}; retrying"))),
            None => Ok(if is_full { Progress::Behind } else { Progress::Done }),
        }
    }
}

impl Webhook {
    fn endpoint(&self) -> Result<Endpoint, JobError> {
        let AnomaliesSection { webhook_url_file, webhook_secret_file, .. } = &self.settings;
        Endpoint::from_files("anomalies.webhook_", webhook_url_file, webhook_secret_file)
            .map_err(|error| JobError::halt(format!("{error:#}")))
    }
}
