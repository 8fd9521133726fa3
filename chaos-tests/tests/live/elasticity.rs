//! Several groups, nodes that are drained and stopped in order, shards that move: under load, and the count stays
//! exact.

use std::collections::BTreeSet;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::cluster_client::ClusterView;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;

/// Far longer than a busy machine delays a heartbeat, and short enough for the first election of a new cluster, which
/// waits as long.
const PATIENT_LEASE_MS: u64 = 10_000;

/// A cluster in which no lease runs out because the machine is slow. With the default lease, a busy machine may delay
/// heartbeats beyond it, and the product rightly takes that for a dead node.
async fn start_patient(groups: u16) -> Trial {
    let patient = ClusterOptions { groups, node_lease_ms: Some(PATIENT_LEASE_MS), ..ClusterOptions::default() };
    let mut trial = Trial::prepare(patient).await.unwrap();
    trial.cluster.start().await.unwrap();
    trial
}

async fn start(groups: u16) -> Trial {
    let mut trial = Trial::prepare(ClusterOptions { groups, ..ClusterOptions::default() }).await.unwrap();
    trial.cluster.start().await.unwrap();
    trial
}

async fn until(trial: &Trial, what: &str, is_so: impl Fn(&ClusterView) -> bool) -> ClusterView {
    trial
        .until(what, async || {
            let view = trial.cluster.client.cluster().await?;
            anyhow::ensure!(is_so(&view), "nodes {:?}, leaders {:?}", view.nodes, leaders(&view));
            Ok::<_, anyhow::Error>(view)
        })
        .await
        .unwrap()
}

fn leaders(view: &ClusterView) -> Vec<Option<u64>> {
    view.groups.iter().map(|group| group.leader).collect()
}

/// Each of `nodes` leads as many groups as any other of them, give or take one. No other node leads any.
fn is_spread(view: &ClusterView, nodes: &[u64]) -> bool {
    let led: Vec<usize> = nodes.iter().filter_map(|&node| Some(view.node(node)?.groups_led)).collect();
    let (most, least) = (led.iter().max().copied().unwrap_or(0), led.iter().min().copied().unwrap_or(0));
    led.len() == nodes.len() && led.iter().sum::<usize>() == view.groups.len() && most - least <= 1
}

/// Whether any node but `gone` has ever logged this.
fn has_logged(trial: &Trial, gone: u64, text: &str) -> bool {
    trial.cluster.nodes.iter().any(|node| node.id != gone && node.has_logged(text).unwrap())
}

/// A new owner says how it got its shard with its first checkpoint, which comes after the assignment a view shows.
async fn until_logged(trial: &Trial, gone: u64, text: &str) {
    trial
        .until(text, async || {
            anyhow::ensure!(has_logged(trial, gone, text), "no node but {gone} has logged it");
            Ok(())
        })
        .await
        .unwrap();
}

async fn until_archivers_hold(trial: &Trial, groups: &[i64]) {
    trial
        .until("the archivers share the groups", async || {
            let held = trial.database.archiver_shares().await?;
            anyhow::ensure!(held == groups, "they hold {held:?}");
            Ok(())
        })
        .await
        .unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn four_groups_spread_their_leaders_and_count_exactly_when_a_node_is_killed() {
    let mut trial = start(4).await;
    until(&trial, "leaders are spread", |view| is_spread(view, &[1, 2, 3])).await;
    until_archivers_hold(&trial, &[2, 1, 1]).await;
    let load = trial.start_load(&[]).unwrap();
    until(&trial, "every shard has counted", |view| view.shards().values().all(|shard| shard.committed_offset > 0))
        .await;
    let led = until(&trial, "the first group has a leader", |view| leaders(view)[0].is_some()).await;
    let victim = leaders(&led)[0].unwrap();
    trial.cluster.node(victim).unwrap().kill().await;
    until(&trial, "the others own and lead everything", |view| {
        let others: Vec<u64> = [1, 2, 3].into_iter().filter(|node| *node != victim).collect();
        view.owned_by(victim) == 0 && is_spread(view, &others)
    })
    .await;
    // The trial of a planned stop requires that this line is absent. Here it must be present, or the other trial proves
    // nothing.
    until_logged(&trial, victim, "counting resumed after a failover move").await;
    until_archivers_hold(&trial, &[2, 2]).await;
    trial.cluster.node(victim).unwrap().start(&[]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    until_archivers_hold(&trial, &[2, 1, 1]).await;
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    trial.check_archive().await.unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_stopped_in_order_hands_over_what_it_leads_and_owns_before_any_lease_runs_out() {
    let mut trial = start_patient(2).await;
    let spread = |view: &ClusterView| is_spread(view, &[1, 2, 3]) && view.nodes.iter().all(|node| node.shards > 0);
    until(&trial, "leaders and shards are spread", spread).await;
    let load = trial.start_load(&[]).unwrap();
    let before = until(&trial, "every shard has counted, and none moves", |view| {
        view.shards().values().all(|shard| shard.committed_offset > 0 && shard.heir.is_none())
    })
    .await;
    let leaver = leaders(&before)[0].unwrap();
    trial.cluster.node(leaver).unwrap().stop().await.unwrap();
    // The node is gone, and other nodes have all it had. A replica that answers may be some entries behind.
    let after = until(&trial, "the other nodes own and lead everything", |view| {
        view.owned_by(leaver) == 0 && leaders(view).iter().all(|leader| leader.is_some_and(|leader| leader != leaver))
    })
    .await;
    for (group, (before, after)) in before.groups.iter().zip(&after.groups).enumerate() {
        // A hand-over costs exactly one term. An election after a lost leader would cost more, or come without a
        // hand-over.
        assert_eq!(after.term, before.term + u64::from(before.leader == Some(leaver)), "group {group}");
    }
    until_logged(&trial, leaver, "counting resumed after a planned move").await;
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    // Once all is settled: every new owner has said by then how its shard came to it.
    let failover = has_logged(&trial, leaver, "counting resumed after a failover move");
    assert!(!failover, "a shard was taken as from a dead node");
}

#[tokio::test]
async fn a_drained_node_is_emptied_under_load_stays_so_over_a_restart_and_comes_back() {
    let mut trial = start_patient(2).await;
    let load = trial.start_load(&[]).unwrap();
    let asked = trial.cluster.client.urls[0].clone();
    until(&trial, "node 3 owns shards", |view| view.owned_by(3) > 0).await;
    trial.cluster.command(&asked, &["drain", "3", "--wait"]).await.unwrap();
    let is_empty = |view: &ClusterView| {
        let says_so = view.node(3).is_some_and(|node| node.draining && node.safe_to_stop);
        says_so && view.owned_by(3) == 0 && !leaders(view).contains(&Some(3))
    };
    let ask = || trial.cluster.client.cluster_as_seen_by(&asked);
    let view = eventually("the node that was asked answers", HANG_MAX, ask).await.unwrap();
    assert!(is_empty(&view), "the command came back before the node was empty: {:?}", view.nodes);

    trial.cluster.node(3).unwrap().stop().await.unwrap();
    trial.cluster.node(3).unwrap().start(&[]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let view = trial.view().await.unwrap();
    assert!(is_empty(&view), "{:?}", view.nodes);

    trial.cluster.command(&asked, &["drain", "3", "--undo"]).await.unwrap();
    trial.cluster.command(&asked, &["rebalance"]).await.unwrap();
    until(&trial, "node 3 has its share again", |view| view.owned_by(3) > 0).await;
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_whose_shards_are_hot_gives_some_of_them_away_and_the_count_stays_exact() {
    let trial = start_patient(1).await;
    let before = until(&trial, "every node owns shards, and none moves", |view| {
        view.nodes.iter().all(|node| node.shards >= 5) && view.shards().values().all(|shard| shard.heir.is_none())
    })
    .await;
    let of_first = before.shards().into_iter().filter(|(_, shard)| shard.owner == Some(1));
    let hot: Vec<u16> = of_first.map(|(shard, _)| shard).collect();
    // Each hot shard weighs as much as two and a half idle ones, and the other nodes own idle shards only. All nodes
    // own equally many shards, so the load is far from even.
    let salts: Vec<String> = hot.iter().map(u16::to_string).collect();
    let load = trial.start_log_load(&[&format!("--salts={}", salts.join(",")), "--rate=9000"]).unwrap();
    let owners = |view: &ClusterView| hot.iter().map(|shard| view.shards()[shard].owner).collect::<BTreeSet<_>>();
    let after = until(&trial, "hot shards are with every node", |view| {
        owners(view) == BTreeSet::from([Some(1), Some(2), Some(3)])
            && view.shards().values().all(|shard| shard.heir.is_none())
    })
    .await;
    // The load goes on until here, so it was the load that moved them.
    let moved = hot.iter().filter(|shard| after.shards()[*shard].owner != Some(1)).count();
    assert!((2..hot.len()).contains(&moved), "{moved} of {hot:?} have moved");
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    until_logged(&trial, 0, "counting resumed after a planned move").await;
    assert!(!has_logged(&trial, 0, "counting resumed after a failover move"), "nobody was taken for dead");
}
