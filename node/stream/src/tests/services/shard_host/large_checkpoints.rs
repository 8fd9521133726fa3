//! A shard that catches up cuts compact checkpoints.

use std::collections::BTreeSet;
use std::sync::Arc;

use clicktally_embedded::{Kafka, KafkaOptions};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{Minute, WINDOW_MS};
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::ids::SnowflakeMinter;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_state::group_state::GroupState;

use super::clicks::{raw, total};
use super::stage::{OFTEN, connect, halts, one_node, owned_group, start_host, until};

const SHARD: ShardId = ShardId(3);

/// One click of each of 500 ads in each of four minutes.
fn clicks_of_one_shard() -> Vec<Click> {
    let (now_ms, mut minter) = (SystemClock.now_ms(), SnowflakeMinter::new(1));
    let ids = std::iter::repeat_with(|| minter.mint(now_ms)).filter(|id| Partitioner::new(1).shard(0, *id) == SHARD);
    let click = |(n, click_id): (u64, _)| Click {
        click_id,
        campaign_text: format!("campaign_{}", n % 5),
        ad_text: format!("ad_{}", n % 500),
        event_time_ms: now_ms - n / 500 * WINDOW_MS,
        country: "PT".to_owned(),
        ..Click::default()
    };
    (0..2_000).zip(ids.map(|id| id.0)).map(click).collect()
}

fn cells(state: &GroupState) -> BTreeSet<(Minute, CellId, u64)> {
    let windows = state.windows().iter();
    windows.flat_map(|(minute, window)| window.cells().map(|(id, cell)| (*minute, id, cell.clicks()))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_cell_of_a_compact_checkpoint_is_counted() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path().join("kafka"))).await.unwrap();
    let (log, clicks) = (connect(&kafka), clicks_of_one_shard());
    log.ensure_topics().await.unwrap();
    // One record is never split between checkpoints.
    log.publish(vec![raw(SHARD, encode_record(&clicks))]).await.unwrap();
    let dimensions = Dimensions::of([b"", b"PT", b"", b""]);
    let cell_of = |click: &Click| {
        let [campaign_id, ad_id] = [&click.campaign_text, &click.ad_text].map(|text| id_of(text).unwrap());
        (Minute::of(click.event_time_ms), CellId { campaign_id, ad_id, dimensions }, 1)
    };

    let store = one_node(&dir.path().join("raft")).await;
    let group = owned_group(&store).await;
    let host = start_host(&group, Arc::clone(&log) as _, &halts(), OFTEN);
    until(&group, |state| total(state, |o| o.read) == clicks.len() as u64).await;
    assert!(group.read(cells) == clicks.iter().map(cell_of).collect());
    host.stop().await;
    store.shutdown().await;
}
