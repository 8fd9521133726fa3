//! A disk that is slow, fails or is full, below a running node. `strace` changes what its system calls do, so the node
//! needs no switch for it, and no mount is needed.

use std::process::Stdio;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::impossible::Impossible;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

/// The calls, and what becomes of them, in the words of `strace`. Only the Raft log writes by `pwrite64`.
pub(super) const SLOW: (&str, &str) = ("fsync,fdatasync", "delay_enter=50ms");
pub(super) const FAILING: (&str, &str) = ("fsync,fdatasync", "error=EIO");
pub(super) const FULL: (&str, &str) = ("pwrite64", "error=ENOSPC");

/// The code with which a node ends to protect the cluster.
const FAIL_STOP: i32 = 70;

pub(super) async fn inject(own: &mut OwnCluster, node: u64, (calls, effect): (&str, &str)) -> anyhow::Result<()> {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-o/dev/null", &format!("--trace={calls}"), &format!("--inject={calls}:{effect}")]);
    strace.arg(format!("-p{}", own.cluster.node(node)?.pid()?)).stderr(Stdio::piped()).kill_on_drop(true);
    let mut strace = strace.spawn().map_err(|error| Impossible(format!("strace cannot be started: {error}")))?;
    let mut said = BufReader::new(strace.stderr.take().context("strace has no output")?).lines();
    let first = said.next_line().await?.unwrap_or_default();
    if !first.contains("attached") {
        return Err(Impossible(format!("strace may not trace the node: {first}")).into());
    }
    // It names each new thread, and would end at a closed pipe.
    tokio::spawn(async move { while let Ok(Some(_)) = said.next_line().await {} });
    own.tracer = Some(strace);
    Ok(())
}

/// The disk is as fast as before.
pub(super) async fn undo(own: &mut OwnCluster) -> anyhow::Result<()> {
    let Some(mut strace) = own.tracer.take() else { return Ok(()) };
    if let Some(pid) = strace.id() {
        // It leaves the node running only if it ends in order.
        kill(Pid::from_raw(i32::try_from(pid)?), Signal::SIGTERM)?;
    }
    strace.wait().await?;
    Ok(())
}

/// The node must have stopped by itself: it cannot know what a failed write has left on the disk.
pub(super) async fn undo_after_stop(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let ended = own.cluster.node(node)?.exited(NODE_DEADLINE).await;
    undo(own).await?;
    own.start_again(node, &[]).await?;
    let code = ended.context("it went on after a write had failed")?.and_then(|status| status.code());
    anyhow::ensure!(code == Some(FAIL_STOP), "node {node} ended with {code:?} instead of the code {FAIL_STOP}");
    Ok(())
}
