//! The common part of both doors: a bounded queue of batches, and an end that waits for every acknowledgement.

use std::collections::VecDeque;

use anyhow::Context;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::plan::PlannedClick;

/// Batches that may wait for a door. Beyond this the load slows down to the rate of acknowledgements.
pub(super) const QUEUE_BATCHES_MAX: usize = 16;

pub(super) type Batch = Vec<PlannedClick>;

pub(super) struct Door {
    name: &'static str,
    batch_clicks_max: usize,
    /// A load that the cluster holds up has a second of its clicks here.
    waiting: VecDeque<PlannedClick>,
    queue: mpsc::Sender<Batch>,
    sender: JoinHandle<anyhow::Result<()>>,
}

impl Door {
    pub(super) fn new(
        name: &'static str,
        batch_clicks_max: usize,
        queue: mpsc::Sender<Batch>,
        sender: JoinHandle<anyhow::Result<()>>,
    ) -> Door {
        Door { name, batch_clicks_max, waiting: VecDeque::new(), queue, sender }
    }

    pub(super) fn push(&mut self, click: PlannedClick) {
        self.waiting.push_back(click);
    }

    /// Hands over full batches, and with `everything` also a partial one. Waits while the queue is full.
    pub(super) async fn flush(&mut self, everything: bool) -> anyhow::Result<()> {
        while self.waiting.len() >= self.batch_clicks_max || (everything && !self.waiting.is_empty()) {
            let batch = self.waiting.drain(..self.waiting.len().min(self.batch_clicks_max)).collect();
            if self.queue.send(batch).await.is_err() {
                return self.failure().await;
            }
        }
        Ok(())
    }

    /// Sends the remaining clicks and returns once everything is acknowledged.
    pub(super) async fn finish(mut self) -> anyhow::Result<()> {
        self.flush(true).await?;
        drop(self.queue);
        self.sender.await.with_context(|| format!("the {} sender panicked", self.name))?
    }

    async fn failure(&mut self) -> anyhow::Result<()> {
        (&mut self.sender).await.with_context(|| format!("the {} sender panicked", self.name))??;
        anyhow::bail!("the {} sender closed early", self.name)
    }
}
