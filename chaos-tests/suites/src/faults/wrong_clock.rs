//! The wall clock of a running node jumps or drifts ahead, and is later set back. The node starts again with
//! libfaketime for it, which reads the difference from a file.

use std::path::{Path, PathBuf};

use clicktally_proto::clock::{Clock, SystemClock};

use super::impossible::Impossible;
use crate::eventually::eventually;
use crate::faketime;
use crate::observer::names_of_halted;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};
use crate::recovery::elapsed_ms;

const JUMP_S: u64 = 60;

/// Returns when the node has noticed.
pub(super) async fn jump(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let noticed_ms = run_ahead(own, node, |_| JUMP_S).await?;
    own.halts_noticed_ms.push(noticed_ms);
    Ok(())
}

/// The clock gains a second in every second, until the node has noticed.
pub(super) async fn drift(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    run_ahead(own, node, |since_s| since_s).await.map(drop)
}

pub(super) async fn undo(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    set_until_halted_is(own, node, |_| 0, false).await.map(drop)
}

async fn run_ahead(own: &mut OwnCluster, node: u64, ahead_s: impl Fn(u64) -> u64) -> anyhow::Result<u64> {
    let mut environment = faketime::environment().ok_or_else(|| Impossible(faketime::MISSING.to_owned()))?.to_vec();
    let file = clock_file(own, node)?;
    set_clock(&file, 0)?;
    let path = file.to_string_lossy();
    environment.extend([("FAKETIME_TIMESTAMP_FILE", &*path), ("FAKETIME_CACHE_DURATION", "1")]);
    own.cluster.node(node)?.stop().await?;
    own.start_again(node, &environment).await?;
    let noticed = set_until_halted_is(own, node, ahead_s, true).await;
    if noticed.is_err() {
        set_clock(&file, 0)?;
    }
    noticed
}

/// `ahead_s`: by the seconds since the call. Returns how long the node took, in milliseconds.
async fn set_until_halted_is(
    own: &mut OwnCluster,
    node: u64,
    ahead_s: impl Fn(u64) -> u64,
    expected: bool,
) -> anyhow::Result<u64> {
    let (file, url, since) = (clock_file(own, node)?, own.cluster.node(node)?.url.clone(), SystemClock.monotonic());
    eventually("the node says how its clock is", NODE_DEADLINE, async || {
        set_clock(&file, ahead_s(elapsed_ms(since) / 1_000))?;
        let halted = names_of_halted(&own.cluster.client.get_from(&url, "/readyz").await?);
        anyhow::ensure!(halted.iter().any(|part| part.contains("log clock")) == expected, "it reports {halted:?}");
        Ok(elapsed_ms(since))
    })
    .await
}

fn clock_file(own: &mut OwnCluster, node: u64) -> anyhow::Result<PathBuf> {
    Ok(own.cluster.node(node)?.config().with_extension("clock"))
}

fn set_clock(file: &Path, ahead_s: u64) -> std::io::Result<()> {
    // The node must never find half a file.
    let partial = file.with_extension("partial");
    std::fs::write(&partial, format!("+{ahead_s}"))?;
    std::fs::rename(partial, file)
}
