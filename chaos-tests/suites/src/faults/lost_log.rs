//! The raw log loses records, or is deleted and made again. Shards must halt and say so, and the command of the runbook
//! must let them go on.
//!
//! The traffic rests meanwhile, and all of it is counted and archived first. So every click must still be found.

use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::identity::shard_key::Partitioner;
use rdkafka::admin::AdminOptions;
use rdkafka::producer::FutureRecord;
use rdkafka::{Offset, TopicPartitionList};

use super::{Stage, halts};
use crate::eventually::{HANG_MAX, eventually};

const SIGNED: [&str; 4] = ["--by", "chaos", "--reason", "a fault of a chaos run"];

/// Retention overtakes a shard while no node runs.
pub(super) async fn truncate(stage: &mut Stage, draw: u64) -> anyhow::Result<()> {
    let shard = shard_of(stage, draw)?;
    stage.traffic.rest().await?;
    stage.audit.secure(move |partition| partition == shard).await?;
    let own = stage.own()?;
    own.cluster.kill().await;
    let lost = FutureRecord::<(), str>::to(RAW_CLICKS).partition(shard).payload("never read");
    own.services.log().probe_producer()?.send(lost, HANG_MAX).await.map_err(|(error, _)| error)?;
    let mut all = TopicPartitionList::new();
    all.add_partition_offset(RAW_CLICKS, shard, Offset::End)?;
    own.services.log().admin()?.delete_records(&all, &AdminOptions::new()).await?;
    own.cluster.start_nodes(&[]).await?;
    own.cluster.wait_ready().await?;
    halts::until_reported(own, &format!("shard {shard}")).await
}

pub(super) async fn skip(stage: &mut Stage, draw: u64) -> anyhow::Result<()> {
    let shard = shard_of(stage, draw)?;
    let start = stage.audit.end_offsets().await?[usize::try_from(shard)?];
    cure(stage, &["skip", &shard.to_string(), &start.to_string()]).await
}

pub(super) async fn make_again(stage: &mut Stage) -> anyhow::Result<()> {
    stage.traffic.rest().await?;
    stage.audit.secure(|_| true).await?;
    let own = stage.own()?;
    own.services.delete_topics(&[RAW_CLICKS]).await?;
    let make = async || own.services.make_topics(own.cluster.options.groups).await;
    eventually("the topic is there again", HANG_MAX, make).await?;
    halts::until_reported(own, "shard 0").await
}

pub(super) async fn adopt(stage: &mut Stage) -> anyhow::Result<()> {
    cure(stage, &["adopt-log"]).await
}

async fn cure(stage: &mut Stage, command: &[&str]) -> anyhow::Result<()> {
    stage.own()?.operate(&[command, &SIGNED].concat(), None).await?;
    stage.traffic.go_on()?;
    halts::until_all_work(stage.own()?).await
}

fn shard_of(stage: &mut Stage, draw: u64) -> anyhow::Result<i32> {
    let partitions = Partitioner::new(stage.own()?.cluster.options.groups).partitions();
    Ok(i32::try_from(draw % u64::try_from(partitions)?)?)
}
