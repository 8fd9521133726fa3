//! Three of five nodes vote. Two voters die one after the other, and the count stays exact.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;

/// Waits until the only group has three voters, none of them in `dead`, and every shard has an owner that lives.
async fn until_three_vote(trial: &Trial, dead: &[u64]) -> Vec<u64> {
    trial
        .until("three living nodes vote and the living own all shards", async || {
            let view = trial.cluster.client.cluster().await?;
            let voters = view.groups[0].voters.clone();
            anyhow::ensure!(voters.len() == 3 && !voters.iter().any(|voter| dead.contains(voter)), "{voters:?} vote");
            let is_owned = |owner: Option<u64>| owner.is_some_and(|owner| !dead.contains(&owner));
            anyhow::ensure!(view.shards().values().all(|shard| is_owned(shard.owner)), "shards have no living owner");
            Ok(voters)
        })
        .await
        .unwrap()
}

/// Without the replacement of the first, the second death would leave one voter of three.
#[tokio::test]
#[ignore = "long"]
async fn two_of_three_voters_die_one_after_the_other_and_the_count_is_exact() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 5, ..ClusterOptions::default() }).await.unwrap();
    trial.cluster.start().await.unwrap();
    let founding = until_three_vote(&trial, &[]).await;
    let load = trial.start_load(&[]).unwrap();
    eventually("every shard has counted", HANG_MAX, async || {
        let view = trial.cluster.client.cluster().await?;
        let idle = view.shards().values().filter(|shard| shard.committed_offset == 0).count();
        anyhow::ensure!(idle == 0, "{idle} shards have counted nothing");
        Ok(())
    })
    .await
    .unwrap();
    let mut dead = Vec::new();
    for voter in &founding[..2] {
        trial.cluster.node(*voter).unwrap().kill().await;
        dead.push(*voter);
        until_three_vote(&trial, &dead).await;
    }
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
}
