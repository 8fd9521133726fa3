//! Another program writes clicks in a transaction, and aborts it. No shard may count them.

use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use futures::future::try_join_all;
use rdkafka::producer::{FutureRecord, Producer};
use serde_json::json;

use crate::eventually::HANG_MAX;
use crate::own_cluster::OwnCluster;
use crate::traffic::BEHIND_S;

const CODECS: [&str; 3] = ["gzip", "snappy", "zstd"];
/// No load has this ad.
const AD: u64 = 9_000_009;
const PARTITIONS: i32 = 16;

/// Returns when every partition has a click of the open transaction.
pub(super) async fn inject(own: &mut OwnCluster, draw: u64) -> anyhow::Result<()> {
    let codec = CODECS[usize::try_from(draw % CODECS.len() as u64)?];
    let producer = own.services.log().transactional_producer(codec)?;
    let begin =
        move || producer.init_transactions(HANG_MAX).and_then(|()| producer.begin_transaction()).map(|()| producer);
    let producer = tokio::task::spawn_blocking(begin).await??;
    let timestamp = SystemClock.now_ms() / 1_000 - BEHIND_S;
    let click = |number| {
        let event_id = format!("aborted-{draw}-{number}");
        json!({ "event_id": event_id, "timestamp": timestamp, "campaign_id": AD, "ad_id": AD }).to_string()
    };
    let clicks: Vec<String> = (0..PARTITIONS).map(click).collect();
    let record = |(partition, click)| FutureRecord::<(), String>::to(RAW_CLICKS).partition(partition).payload(click);
    let sends = (0..).zip(&clicks).map(|placed| producer.send(record(placed), HANG_MAX));
    try_join_all(sends).await.map_err(|(error, _)| error)?;
    own.transaction = Some(producer);
    Ok(())
}

pub(super) async fn undo(own: &mut OwnCluster) -> anyhow::Result<()> {
    let Some(producer) = own.transaction.take() else { return Ok(()) };
    Ok(tokio::task::spawn_blocking(move || producer.abort_transaction(HANG_MAX)).await??)
}
