//! Sends a batch until each of its clicks is durable or refused, for as long as that takes.

use std::time::Duration;

use clicktally_proto::next_move::NextMove;
use clicktally_runtime::retry::{Backoff, pause};
use tokio::sync::watch;

use super::batch::Batch;
use super::log_door::{LogDoor, LogTarget};
use super::options::WatchOptions;
use crate::capture_client::{Attempt, CaptureClient, RefusedItem};
use crate::token::TokenOptions;

const REPEAT_PAUSE_MIN: Duration = Duration::from_millis(100);
const REPEAT_PAUSE_MAX: Duration = Duration::from_secs(10);

pub(super) struct Sender {
    door: Door,
    pub(super) repeats: u64,
}

enum Door {
    Nodes(Nodes),
    Log(Box<LogDoor>),
}

impl Sender {
    /// # Errors
    /// The token cannot be read, or Kafka's settings cannot be used.
    pub(super) fn new(options: &WatchOptions, log: Option<LogTarget>) -> anyhow::Result<Sender> {
        let door = match log {
            Some(log) => Door::Log(Box::new(LogDoor::open(log, &options.source)?)),
            None => Door::Nodes(Nodes::new(&options.urls, &options.token)?),
        };
        Ok(Sender { door, repeats: 0 })
    }

    /// Returns the clicks that the cluster refuses, in the order of the batch. All others are durable then. `None` if
    /// stopped before an answer: the cluster may have the clicks, and a repeat does no harm.
    pub(super) async fn deliver(
        &mut self,
        batch: &Batch,
        stop: &mut watch::Receiver<bool>,
    ) -> Option<Vec<RefusedItem>> {
        if batch.clicks() == 0 {
            return Some(Vec::new());
        }
        let mut backoff = Backoff::growing(REPEAT_PAUSE_MIN, REPEAT_PAUSE_MAX);
        loop {
            // An attempt has a deadline, so a stop can wait for its answer.
            let attempt = match &mut self.door {
                Door::Nodes(nodes) => nodes.attempt(batch).await,
                Door::Log(log) => log.attempt(batch.body()).await,
            };
            let wait = match attempt {
                Ok(Attempt::Answered(refused)) => return Some(refused),
                Ok(Attempt::Busy(wait)) => wait.min(REPEAT_PAUSE_MAX),
                Ok(Attempt::Unclear(reason)) => {
                    let wait = backoff.after(NextMove::Retry);
                    tracing::warn!(reason, ?wait, "a batch is not acknowledged; sending it again");
                    wait
                }
                Err(error) => {
                    tracing::error!("the cluster takes no clicks until this is corrected: {error:#}");
                    backoff.after(NextMove::Halt)
                }
            };
            self.repeats += 1;
            pause(wait, stop).await?;
        }
    }
}

struct Nodes {
    urls: Vec<String>,
    token: TokenOptions,
    capture: CaptureClient,
    /// The node that answered last.
    node: usize,
}

impl Nodes {
    fn new(urls: &[String], token: &TokenOptions) -> anyhow::Result<Nodes> {
        Ok(Nodes { urls: urls.to_owned(), token: token.clone(), capture: CaptureClient::new(urls, token)?, node: 0 })
    }

    /// After an unclear answer, the next attempt goes to the next node.
    async fn attempt(&mut self, batch: &Batch) -> anyhow::Result<Attempt> {
        let attempt = self.capture.attempt(self.node, batch.body(), batch.clicks()).await;
        match attempt {
            Ok(Attempt::Answered(_) | Attempt::Busy(_)) => {}
            Ok(Attempt::Unclear(_)) => self.node = (self.node + 1) % self.urls.len(),
            Err(_) => self.read_token_again(),
        }
        attempt
    }

    /// An operator may have replaced the token in its file.
    fn read_token_again(&mut self) {
        match CaptureClient::new(&self.urls, &self.token) {
            Ok(capture) => self.capture = capture,
            Err(error) => tracing::error!("{error:#}"),
        }
    }
}
