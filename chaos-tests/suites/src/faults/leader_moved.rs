//! A second broker joins, and Kafka's own tool moves the raw log to it, as before the maintenance of a broker.

use anyhow::Context;
use clicktally_embedded::{Kafka, KafkaOptions};
use clicktally_proto::click_log::RAW_CLICKS;
use rdkafka::consumer::Consumer;
use serde_json::json;

use crate::eventually::{HANG_MAX, eventually};
use crate::own_cluster::OwnCluster;

const TOOL: &str = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";

pub(super) async fn inject(own: &mut OwnCluster) -> anyhow::Result<()> {
    add_broker(own, &[2]).await
}

/// Starts the second broker, and gives the raw log these replicas.
pub(super) async fn add_broker(own: &mut OwnCluster, replicas: &[i32]) -> anyhow::Result<()> {
    let options = KafkaOptions::for_tests(own.folder().join("second-broker"));
    own.second_broker = Some(own.services.kafka.start_second(options).await?);
    move_to(own, replicas).await
}

pub(super) async fn undo(own: &mut OwnCluster) -> anyhow::Result<()> {
    move_to(own, &[1]).await?;
    Ok(own.second_broker.take().context("there is no second broker")?.stop().await?)
}

/// Returns when these brokers alone have every partition, in sync.
async fn move_to(own: &OwnCluster, replicas: &[i32]) -> anyhow::Result<()> {
    let reader = own.services.log().metadata_reader()?;
    let elsewhere = || {
        let metadata = reader.fetch_metadata(Some(RAW_CLICKS), HANG_MAX)?;
        let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
        let elsewhere =
            partitions.filter(|partition| partition.replicas() != replicas || partition.isr().len() != replicas.len());
        anyhow::Ok(elsewhere.map(|partition| partition.id()).collect::<Vec<i32>>())
    };
    let placed = |partition| json!({ "topic": RAW_CLICKS, "partition": partition, "replicas": replicas });
    let plan = json!({ "version": 1, "partitions": elsewhere()?.into_iter().map(placed).collect::<Vec<_>>() });
    let file = own.folder().join("reassignment.json");
    std::fs::write(&file, plan.to_string())?;
    let mut tool = Kafka::tool(TOOL)?;
    tool.args(["--bootstrap-server", &own.services.kafka.bootstrap(), "--execute", "--reassignment-json-file"]);
    let output = tool.arg(file).output().await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    eventually(&format!("brokers {replicas:?} have the raw log"), HANG_MAX, async || {
        let left = elsewhere()?;
        anyhow::ensure!(left.is_empty(), "it lacks the partitions {left:?}");
        Ok(())
    })
    .await
}
