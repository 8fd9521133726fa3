//! A crash that delivers a block of final rows twice.

use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::node_process::NodeProcess;

use super::calendar::{self, SECOND_DAY};
use super::installation::Journey;
use super::reports;

/// A leader dies when Kafka has its block, and before its Raft group has recorded that. Every node starts with this.
pub(super) const FAIL_POINT: (&str, &str) = ("CLICKTALLY_FAIL_AT", "sink.after_records");

pub(super) async fn a_leader_dies_while_it_writes_a_block(journey: &mut Journey) {
    calendar::advance_to(SECOND_DAY).await;
    journey.trial.cluster.first_to_exit(HANG_MAX).await.unwrap();
    // The window writer would merge two copies that it reads at once. So every new leader dies at the same point until
    // PostgreSQL has the block, and the next copy is sure to meet its rows there.
    let is_written = async || {
        if !journey.trial.cluster.nodes.iter().any(NodeProcess::is_running) {
            journey.trial.cluster.start_nodes(&[FAIL_POINT]).await?;
        }
        anyhow::ensure!(journey.select("SELECT count(*) FROM reports.ad_minute").await != 0, "it has no row");
        Ok(())
    };
    eventually("PostgreSQL has the block", HANG_MAX, is_written).await.unwrap();
    journey.trial.cluster.kill().await;
    journey.trial.cluster.start().await.unwrap();
}

/// This comes before the nightly run, which would replace wrong counts.
pub(super) async fn reports_count_the_block_once(journey: &mut Journey) {
    reports::until_summed_before(journey, SECOND_DAY).await;
    reports::assert_as_modelled(journey).await;
}
