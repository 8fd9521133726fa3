//! Stores the impressions that this node's pixels have counted.
//!
//! *Reads* the node's tally. *Writes* batches: to the archive, or in a secondary region to the primary. *Promises*: each
//! count is stored once, and no pixel waits for it. *On restart* after a kill, the counts of the last interval are lost.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::impressions::items::{ImpressionItem, pixel_batch};
use clicktally_api::impressions::post_impressions::store_in_time;
use clicktally_api::state::pixel_tally::{PixelBatch, PixelTally};
use clicktally_database::reports::ReportStore;
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use serde_json::json;

use crate::secondary::PrimaryClient;

const PART: Part = Part::Job { name: "pixels", consequence: "reports lack the impressions of this node's pixels" };
const INTERVAL: Duration = Duration::from_secs(15);
const STOP_DEADLINE: Duration = Duration::from_secs(10);
/// The node names the part as halted after so many failed runs in a row, because its tally is filling up.
const FAILURES_MAX: u32 = 8;

#[derive(Clone)]
pub(crate) struct PixelWriter {
    pub(crate) tally: Arc<PixelTally>,
    pub(crate) reports: ReportStore,
    /// Only a secondary region has it.
    pub(crate) primary: Option<Arc<PrimaryClient>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) failures: u32,
}

impl PixelWriter {
    /// Stores the batches that earlier runs have left, and then what was counted since.
    async fn store_all(&self) -> Result<(), String> {
        self.store_waiting().await?;
        self.tally.close(draw_id);
        self.store_waiting().await
    }

    async fn store_waiting(&self) -> Result<(), String> {
        while let Some(batch) = self.tally.oldest_batch() {
            self.store(&batch).await?;
            self.tally.note_stored(&batch);
        }
        Ok(())
    }

    async fn store(&self, batch: &PixelBatch) -> Result<(), String> {
        let Some(primary) = &self.primary else {
            return store_in_time(&self.reports, &pixel_batch(batch), self.clock.now_ms()).await.map(drop);
        };
        let items = Vec::from_iter(batch.counts.iter().map(|(key, count)| ImpressionItem::of(key, *count)));
        primary.send_impressions(&json!({ "batch_id": batch.id, "items": items })).await
    }

    /// Call it after the node's last answer.
    pub(crate) async fn finish(self) {
        let stored = tokio::time::timeout(STOP_DEADLINE, self.store_all()).await;
        if let Err(reason) = stored.unwrap_or_else(|_| Err("the node had to stop".to_owned())) {
            tracing::error!(reason, "the newest impressions of this node's pixels are lost");
        }
    }
}

#[allow(clippy::disallowed_methods)] // Two nodes, or two lives of one node, must not draw the same id.
fn draw_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

#[async_trait]
impl Job for PixelWriter {
    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART).delayed()
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let stored = self.store_all().await;
        self.failures = if stored.is_ok() { 0 } else { self.failures.saturating_add(1) };
        let error =
            |reason| if self.failures < FAILURES_MAX { JobError::retry(reason) } else { JobError::halt(reason) };
        stored.map(|()| Progress::Done).map_err(error)
    }
}
