//! The disk of this node, on which clicks wait for the log.

use async_trait::async_trait;
use clicktally_proto::click_log::OutRecord;

#[async_trait]
pub trait ClickSpool: Send + Sync {
    /// Returns once these records of the raw log survive a power cut. They reach the log later, at least once.
    ///
    /// # Errors
    /// Why they may not be kept, for people.
    async fn keep(&self, records: &[OutRecord]) -> Result<(), String>;

    /// False while the spool is full or its disk fails.
    async fn has_room(&self) -> bool;
}
