//! A counting node and a capture node join the cluster while it holds many counters.

use anyhow::Context;
use clicktally_chaos::trial_load::TrialLoad;
use clicktally_node::server::READY_LINE;
use clicktally_proto::clock::{Clock, SystemClock};

use super::full_restart::counters_of;
use super::report::NewNode;
use crate::cluster::Cluster;
use crate::eventually::{HANG_MAX, eventually};
use crate::node_process::NodeProcess;

const CLICKS: [&str; 6] = [
    "--clicks=20000",
    "--rate=0",
    "--http-percent=100",
    "--late-percent=0",
    "--beyond-horizon-percent=0",
    "--behind-s=0",
];

/// Each node is killed once it is measured, so that it takes no time from the next.
pub(super) async fn measure(cluster: &mut Cluster, kafka: &str) -> anyhow::Result<Vec<NewNode>> {
    let mut measured = Vec::new();
    for (id, kind, only_captures) in [(4, "counting", false), (5, "capture", true)] {
        let counters = counters_of(cluster).await?;
        let mut node = cluster.prepare_auto_joiner(id, only_captures)?;
        let began = SystemClock.monotonic();
        node.start(&[]).await?;
        until_ready(&node).await?;
        let ready_ms = SystemClock.monotonic().saturating_sub(began).as_millis();
        if only_captures {
            let target = cluster.load_target(vec![node.url.clone()], kafka.to_owned());
            TrialLoad::start(&target, &CLICKS)?.end().await?;
        }
        measured.push(NewNode { kind, counters, ready_ms, peak_mib: peak_mib(&node)? });
        node.kill().await;
    }
    Ok(measured)
}

/// Fails at once if the node ends.
async fn until_ready(node: &NodeProcess) -> anyhow::Result<()> {
    let settled = eventually("the new node is ready", HANG_MAX, async || {
        anyhow::ensure!(!node.is_running() || node.has_logged(READY_LINE)?, "{}", node.log_tail());
        Ok::<_, anyhow::Error>(())
    });
    settled.await?;
    anyhow::ensure!(node.is_running(), "the new node has ended:\n{}", node.log_tail());
    Ok(())
}

fn peak_mib(node: &NodeProcess) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid()?))?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    Ok(kib.context("procfs shows no peak memory of the node")?.trim().parse::<u64>()? / 1024)
}
