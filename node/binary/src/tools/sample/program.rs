//! The two ways in which the sample uses the product: its subcommands, and a node's HTTP interface.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use reqwest::{Method, StatusCode};
use serde_json::Value;

/// A new cluster answers 503 until it has a leader.
const ATTEMPTS_MAX: u32 = 120;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const ANSWER_DEADLINE: Duration = Duration::from_secs(30);

/// Runs a subcommand, and returns what it prints. No argument in `line` may have a space, and `$DATA` is the folder. The
/// working directory stays, because the settings may have relative paths.
pub(super) async fn run(folder: &Path, line: &str) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new(std::env::current_exe().context("finding this program's own file")?);
    command.arg("--output=json").args(line.split(' ').map(|word| word.replace("$DATA", &folder.to_string_lossy())));
    command.env("CLICKTALLY_LOG", "warn").env_remove("CLICKTALLY_TOKEN").env_remove("CLICKTALLY_CLIENT_CERTIFICATE");
    // Ctrl-C goes to `up` alone, which then ends the subcommand.
    let output = command.process_group(0).kill_on_drop(true).output().await?;
    let (printed, complaint) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let cause = if complaint.trim().is_empty() { printed.trim() } else { complaint.trim() };
    ensure!(output.status.success(), "`clicktally {line}` ended with {}: {cause}", output.status);
    Ok(printed.into_owned())
}

pub(super) struct Caller {
    client: reqwest::Client,
    url: String,
    key: String,
}

impl Caller {
    pub(super) fn new(url: &str, key: &str) -> anyhow::Result<Caller> {
        let client = reqwest::Client::builder().no_proxy().timeout(ANSWER_DEADLINE).build()?;
        Ok(Caller { client, url: url.to_owned(), key: key.to_owned() })
    }

    /// The request must be safe to repeat. A `body` of null is not sent.
    pub(super) async fn call(&self, method: Method, path: &str, body: &Value) -> anyhow::Result<Value> {
        let url = format!("{}{path}", self.url);
        let mut attempts = 0;
        let response = loop {
            let request = self.client.request(method.clone(), &url).bearer_auth(&self.key);
            let sent = if body.is_null() { request } else { request.json(body) }.send().await;
            attempts += 1;
            let is_answered = sent.as_ref().is_ok_and(|response| response.status() != StatusCode::SERVICE_UNAVAILABLE);
            if is_answered || attempts == ATTEMPTS_MAX {
                break sent?;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        };
        let status = response.status();
        let answer = response.text().await?;
        ensure!(status.is_success(), "{method} {path} answers {status}: {answer}");
        Ok(serde_json::from_str(&answer)?)
    }
}
