//! Each node reports that PostgreSQL has lost commits, once. A crash loses none, and is not reported.

use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;

/// Waits until each node has sent three more heartbeats, and returns how often the nodes have reported a loss.
async fn losses_reported(trial: &Trial) -> usize {
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let numbers = async || {
        eventually("each node has a heartbeat", HANG_MAX, async || {
            let read = sqlx::query_scalar("SELECT number FROM audit.heartbeat ORDER BY node");
            let numbers: Vec<i64> = read.fetch_all(&pool).await?;
            anyhow::ensure!(numbers.len() == trial.cluster.nodes.len(), "{numbers:?}");
            Ok(numbers)
        })
        .await
    };
    let before = numbers().await.unwrap();
    eventually("the heartbeats go on", HANG_MAX, async || {
        let now = numbers().await?;
        anyhow::ensure!(now.iter().zip(&before).all(|(now, before)| *now >= before + 3), "{now:?} after {before:?}");
        Ok(())
    })
    .await
    .unwrap();
    trial.metric("clicktally_postgres_older_copies_total", "").await.unwrap() as usize
}

#[tokio::test]
#[ignore = "long"]
async fn every_node_reports_an_older_copy_of_postgres_and_none_a_crash() {
    let mut trial = Trial::start().await.unwrap();
    assert_eq!(losses_reported(&trial).await, 0);
    trial.services.make_standby().await.unwrap();
    trial.services.postgres.kill().await;
    trial.services.postgres.restart().await.unwrap();
    assert_eq!(losses_reported(&trial).await, 0);

    trial.services.fail_over_to_standby().await.unwrap();
    assert_eq!(losses_reported(&trial).await, trial.cluster.nodes.len());
    for node in &trial.cluster.nodes {
        assert!(node.has_logged("PostgreSQL is an older copy").unwrap());
        assert!(node.has_logged("complete_until=\"20").unwrap());
    }
}
