//! Takes a backup through a node's HTTP interface, for `clicktally backup` and for the daily backup of `up`.

use clicktally_node::backup::{self, Included, Taken};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::GroupId;
use reqwest::{Client, Url};

use crate::answer::{accepted, address};

/// `client` has an operator's key for the node at `node`.
///
/// # Errors
/// As [`backup::take`].
pub async fn take_backup(
    config: &Config,
    to: &str,
    included: Included,
    client: &Client,
    node: &Url,
) -> anyhow::Result<Taken> {
    let download = async |group: GroupId| -> anyhow::Result<Vec<u8>> {
        let url = address(node, &["v1", "cluster", "groups", &group.0.to_string(), "state"])?;
        Ok(accepted(client.get(url).send().await?).await?.bytes().await?.into())
    };
    backup::take(config, to, included, SystemClock.now_ms(), download).await
}
