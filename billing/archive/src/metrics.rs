//! The archive's metrics. They are registered once, in the process's registry.

use std::sync::Arc;

use prometheus::{Gauge, IntCounter, IntGauge, Registry};
use tokio::sync::Notify;

#[derive(Debug, Clone)]
pub struct ArchiveMetrics {
    /// `None` for a stream whose backlog is not reported.
    pub(crate) archive_backlog_seconds: Option<Gauge>,
    pub(crate) archive_lag_offsets: IntGauge,
    pub(crate) archive_stalled_seconds: Gauge,
    pub(crate) archived_records: IntCounter,
    pub(crate) archive_files: IntCounter,
    /// Notified when a file is committed. Each stream has its own notifier.
    pub(crate) committed: Arc<Notify>,
}

impl ArchiveMetrics {
    /// # Errors
    /// When the registry holds metrics of these names already.
    pub fn register(registry: &Registry) -> Result<ArchiveMetrics, prometheus::Error> {
        let backlog_seconds = Gauge::new(
            "clicktally_archive_backlog_seconds",
            "Age of the oldest click read from the log and not yet in the archive",
        )?;
        let metrics = ArchiveMetrics {
            archive_backlog_seconds: Some(backlog_seconds.clone()),
            archive_lag_offsets: IntGauge::new(
                "clicktally_archive_lag_offsets",
                "Offsets of the raw log that are readable and not in the archive, over all shards",
            )?,
            archive_stalled_seconds: Gauge::new(
                "clicktally_archive_stalled_seconds",
                "Longest time that a shard has had offsets to archive and has got no file",
            )?,
            archived_records: IntCounter::new("clicktally_archive_records_total", "Records committed to the archive")?,
            archive_files: IntCounter::new("clicktally_archive_files_total", "Files committed to the archive")?,
            committed: Arc::default(),
        };
        registry.register(Box::new(backlog_seconds))?;
        registry.register(Box::new(metrics.archive_lag_offsets.clone()))?;
        registry.register(Box::new(metrics.archive_stalled_seconds.clone()))?;
        registry.register(Box::new(metrics.archived_records.clone()))?;
        registry.register(Box::new(metrics.archive_files.clone()))?;
        Ok(metrics)
    }

    /// For the archiver of another stream, which adds to the same counters.
    #[must_use]
    pub fn without_backlog(&self) -> ArchiveMetrics {
        ArchiveMetrics { archive_backlog_seconds: None, committed: Arc::default(), ..self.clone() }
    }

    /// Ends when the archiver with these metrics commits its next file.
    #[clicktally_proto::boxed]
    pub async fn until_committed(&self) {
        self.committed.notified().await;
    }
}
