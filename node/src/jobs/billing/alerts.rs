//! Tells a webhook of each reconciliation that pages, from one node of the cluster.
//!
//! *Reads* `billing.reconciled_day`, and the file with the URL for each alert. *Writes* which ones were taken.
//! *Promises*: the last reconciliation of a day is posted until the webhook takes it. *On restart* one may come twice.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::billing::{ReconciledDay, days_to_alert, note_alerted};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::text::time::format_time;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use serde_json::{Value, json};

use crate::jobs::cluster_job::ClusterJob;
use crate::jobs::webhooks::post::{client, send, url_in};

const PART: Part = Part::Job { name: "alerts", consequence: "reconciliation alerts are not sent to the webhook" };

pub(crate) struct Alerts {
    pub url_file: String,
}

#[async_trait]
impl ClusterJob for Alerts {
    const LOCK: AdvisoryLock = AdvisoryLock::Alerts;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        // A mistake in the file shows before the day on which it matters.
        url_in(&self.url_file).map_err(halt)?;
        Ok(!days_to_alert(database).await?.is_empty())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let url = url_in(&self.url_file).map_err(halt)?;
        let client = client().map_err(halt)?;
        for day in days_to_alert(database).await? {
            send(client.post(url.clone()).json(&alert_of(&day))).await.map_err(halt)?;
            note_alerted(database, &day).await?;
        }
        Ok(Progress::Done)
    }
}

/// An alert that does not arrive must show elsewhere at once, even if the next try may succeed.
fn halt(error: anyhow::Error) -> JobError {
    JobError::halt(format!("billing.alert_url_file: {error:#}"))
}

/// Chats show `text`. Programs tell repeats by `day` and `reconciled_at`.
fn alert_of(reconciled: &ReconciledDay) -> Value {
    let ReconciledDay { day, reconciled_at_ms, batch_clicks, unexplained, unexplained_amounts, .. } = *reconciled;
    let text = format!(
        "clicktally: stream and batch differ on {day} without a cause, by {unexplained} of {batch_clicks} clicks and in the \
         amounts of {unexplained_amounts} campaigns. See /v1/reconciliation?day={day}."
    );
    json!({
        "alert": "reconciliation_pages", "text": text, "day": day, "reconciled_at": format_time(reconciled_at_ms),
        "batch_clicks": batch_clicks, "unexplained_clicks": unexplained, "unexplained_campaigns": unexplained_amounts,
    })
}
