//! Nodes come and go by the commands of an operator: one replaces a lost one, or a fourth stays for a while.

use anyhow::Context;

use crate::eventually::eventually;
use crate::newcomer::joining_config;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

pub(super) async fn lose(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let node = own.cluster.node(node)?;
    node.kill().await;
    node.delete_data()
}

/// Returns when the new node votes, so that the next fault may take another node away.
pub(super) async fn replace(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let member = own.new_member();
    let lost = own.members.insert(node, member).context("the node was no member")?;
    own.operate(&["remove", "--node", &lost.to_string()], Some(node)).await?;
    let (door, _) = own.cluster.peer_ports(node);
    let process = own.cluster.node(node)?;
    std::fs::write(process.config(), joining_config(process.config(), member, &[])?)?;
    process.start(&[]).await?;
    own.operate(&["add", "--node", &member.to_string(), "--peer", &format!("127.0.0.1:{door}")], Some(node)).await?;
    until_all_vote(own).await?;
    own.cluster.wait_ready().await
}

/// Returns when the fourth node has a shard.
pub(super) async fn invite(own: &mut OwnCluster) -> anyhow::Result<()> {
    let member = own.new_member();
    let (mut guest, peer) = own.cluster.prepare_newcomer(member)?;
    own.links.admit(&guest);
    guest.start(&[]).await?;
    own.guest = Some(guest);
    own.operate(&["add", "--node", &member.to_string(), "--peer", &peer.to_string()], None).await?;
    eventually("the fourth node has a shard", NODE_DEADLINE, async || {
        anyhow::ensure!(own.cluster.client.cluster().await?.owned_by(member) > 0, "it has none");
        Ok(())
    })
    .await
}

pub(super) async fn dismiss(own: &mut OwnCluster) -> anyhow::Result<()> {
    let Some(mut guest) = own.guest.take() else { return Ok(()) };
    own.operate(&["remove", "--node", &guest.id.to_string()], None).await?;
    guest.stop().await?;
    until_all_vote(own).await
}

async fn until_all_vote(own: &OwnCluster) -> anyhow::Result<()> {
    eventually("the three nodes are the voters", NODE_DEADLINE, async || {
        for group in own.cluster.client.cluster().await?.groups {
            let are_voters = own.members.values().all(|member| group.voters.contains(member));
            anyhow::ensure!(are_voters && group.voters.len() == own.members.len(), "{:?} vote", group.voters);
        }
        Ok(())
    })
    .await
}
