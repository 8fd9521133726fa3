//! Posts each episode to a webhook when it begins and when it becomes critical, from one node of the cluster.
//! Signatures follow the Standard Webhooks specification.
//!
//! *Reads* `reports.anomaly`, and the files with the URL and the secrets. *Writes* which episodes were taken.
//! *Promises*: an episode is tried for three days, and one that fails holds up no other. *On restart* one may come
//! twice, with the same `webhook-id`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_api::anomalies::list_anomalies::Anomaly;
use clicktally_database::anomalies::posts::{due_posts, give_up_posts, note_post, waiting_post};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use ring::hmac;
use serde_json::json;

use crate::config::AnomaliesSection;
use crate::jobs::billing::alerts::{client, send, url_in};
use crate::jobs::cluster_job::ClusterJob;

const PART: Part = Part::Job { name: "anomaly webhook", consequence: "episodes are not sent to the webhook" };
const POSTS_PER_RUN: u32 = 100;
const SECRET_BYTES_MIN: usize = 24;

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
        self.target()?;
        Ok(waiting_post(database).await?.is_some())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let ((url, keys), client) = (self.target()?, client().map_err(JobError::halt)?);
        let episodes = give_up_posts(database).await?;
        if episodes > 0 {
            tracing::error!(episodes, "the webhook has not taken these episodes in three days: read /v1/anomalies");
        }
        let due = due_posts(database, POSTS_PER_RUN).await?;
        let is_full = due.len() >= POSTS_PER_RUN as usize;
        for anomaly in due.into_iter().map(Anomaly::from) {
            let (body, time_s) = (body_of(&anomaly), self.clock.now_ms() / 1_000);
            // A receiver drops a repeated id.
            let id = if anomaly.escalated { format!("{}-critical", anomaly.id) } else { anomaly.id.clone() };
            let request = client
                .post(url.clone())
                .header("content-type", "application/json")
                .header("webhook-id", id.as_str())
                .header("webhook-timestamp", time_s.to_string())
                .header("webhook-signature", signatures(&keys, &format!("{id}.{time_s}.{body}")));
            let error = send(request.body(body)).await.err().map(|error| format!("{error:#}"));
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
    fn target(&self) -> Result<(url::Url, Vec<hmac::Key>), JobError> {
        let halt = |key: &str, error: anyhow::Error| JobError::halt(format!("anomalies.{key}: {error:#}"));
        let url = url_in(&self.settings.webhook_url_file).map_err(|error| halt("webhook_url_file", error))?;
        let file = &self.settings.webhook_secret_file;
        let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"));
        Ok((url, text.and_then(|text| keys_in(&text)).map_err(|error| halt("webhook_secret_file", error))?))
    }
}

/// No error quotes a secret.
fn keys_in(text: &str) -> anyhow::Result<Vec<hmac::Key>> {
    const REMEDY: &str = "write one with: echo whsec_$(openssl rand -base64 32)";
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..);
    let mut keys = Vec::new();
    for (line, number) in lines.filter(|(line, _)| !line.is_empty()) {
        let secret = STANDARD.decode(line.strip_prefix("whsec_").unwrap_or(line)).unwrap_or_default();
        ensure!(
            secret.len() >= SECRET_BYTES_MIN,
            "line {number} is not {SECRET_BYTES_MIN} or more bytes in Base64; {REMEDY}"
        );
        keys.push(hmac::Key::new(hmac::HMAC_SHA256, &secret));
    }
    ensure!(!keys.is_empty(), "the file has no secret; {REMEDY}");
    Ok(keys)
}

fn signatures(keys: &[hmac::Key], content: &str) -> String {
    let signature = |key: &hmac::Key| format!("v1,{}", STANDARD.encode(hmac::sign(key, content.as_bytes())));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

/// Chats show `text`, and would read an id in angle brackets as a link or a mention.
fn body_of(anomaly: &Anomaly) -> String {
    let text = anomaly.summary.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let text = format!("clicktally: {text}");
    json!({"type": "anomaly.began", "timestamp": anomaly.raised_at, "text": text, "data": anomaly}).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_secret_signs_and_a_weak_one_is_refused_by_its_line() {
        let secret = STANDARD.encode([7; 32]);
        let keys = keys_in(&format!("\u{feff}whsec_{secret}\r\n\r\n{secret}\r\n")).unwrap();
        // By Python's hmac module.
        let signature = "v1,WV7h4qrFpwqWOSO9BYyqj7gItg4BNbsWG7rxmGMgGKA=";
        assert_eq!(signatures(&keys, "id.1.{}"), format!("{signature} {signature}"));
        let error = keys_in(&format!("whsec_{secret}\nhunter22")).unwrap_err().to_string();
        assert!(error.starts_with("line 2") && !error.contains("hunter22"), "{error}");
        assert!(keys_in("\n").is_err());
    }
}
