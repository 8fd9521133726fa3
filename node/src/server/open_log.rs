//! Connects a starting node to Kafka, and checks its topics.

use std::sync::Arc;
use std::time::Duration;

use clicktally_kafka::{KafkaLog, KafkaLogSettings};
use clicktally_proto::click_log::{ClickLog, LogError};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;

use crate::config::Config;

const LOG_DEADLINE: Duration = Duration::from_secs(30);
const LOG_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns the log, and whether its topics are checked. A node that has used its spool starts without the log, because
/// its senders count on it just then. `is_outage`: the node must not write to the log.
///
/// # Errors
/// Fails if the log is unreachable for the whole deadline, or if its topics do not fit this cluster.
pub(super) async fn open_log(config: &Config, is_outage: bool) -> anyhow::Result<(Arc<KafkaLog>, bool)> {
    let settings = KafkaLogSettings {
        connection: config.log.connection(),
        partitioner: Partitioner::new(config.cluster.groups),
        replication: config.log.copies(),
        fetch: config.log.fetch,
    };
    let log = KafkaLog::connect(settings)?.keeping_windows(config.log.window_counts_days);
    if is_outage {
        log.set_foreign(true);
        return Ok((Arc::new(log), false));
    }
    if config.spool_folder().exists()
        && let Err(error @ LogError::Unavailable(_)) = log.log_id().await
    {
        tracing::warn!(%error, brokers = config.log.brokers, "starting without Kafka, to accept clicks into the spool");
        return Ok((Arc::new(log), false));
    }
    let ready = async {
        loop {
            match log.ensure_topics().await {
                Err(error) if error.next_move() == NextMove::Retry => {
                    tracing::warn!(%error, brokers = config.log.brokers, "Kafka does not answer yet");
                    tokio::time::sleep(LOG_RETRY_PAUSE).await;
                }
                decided => return decided,
            }
        }
    };
    match tokio::time::timeout(LOG_DEADLINE, ready).await {
        Ok(Ok(())) => Ok((Arc::new(log), true)),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => anyhow::bail!(
            "Kafka does not answer at {}: start it, or correct [log] brokers in the configuration",
            config.log.brokers
        ),
    }
}
