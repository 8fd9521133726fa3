//! An operator limits the size of the raw log. A node must say so long before a record is lost.

use clicktally_proto::click_log::RAW_CLICKS;
use rdkafka::admin::{AdminOptions, AlterConfig, ConfigSource, ResourceSpecifier};

use super::halts;
use crate::own_cluster::OwnCluster;

pub(super) async fn inject(own: &mut OwnCluster) -> anyhow::Result<()> {
    limit_size(own, 1 << 40).await?;
    halts::until_reported(own, "log topics").await
}

pub(super) async fn undo(own: &OwnCluster) -> anyhow::Result<()> {
    limit_size(own, -1).await?;
    halts::until_all_work(own).await
}

async fn limit_size(own: &OwnCluster, bytes: i64) -> anyhow::Result<()> {
    let (admin, topic, options) =
        (own.services.log().admin()?, ResourceSpecifier::Topic(RAW_CLICKS), AdminOptions::new());
    let described = admin.describe_configs(&[topic], &options).await?.into_iter().collect::<Result<Vec<_>, _>>()?;
    // The request replaces all settings of the topic.
    let set =
        described.iter().flat_map(|topic| &topic.entries).filter(|entry| entry.source == ConfigSource::DynamicTopic);
    let kept = set.filter_map(|entry| Some((&entry.name, entry.value.as_ref()?)));
    let bytes = bytes.to_string();
    let settings = kept.fold(AlterConfig::new(topic), |all, (key, value)| all.set(key, value));
    for altered in admin.alter_configs(&[settings.set("retention.bytes", &bytes)], &options).await? {
        altered.map_err(|(_, code)| code)?;
    }
    Ok(())
}
