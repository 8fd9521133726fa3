//! The wall clock of a running node jumps ahead, and later back. The node starts again with libfaketime for it, which
//! reads the difference from a file. Its monotonic clock stays true.

use std::path::{Path, PathBuf};

use super::impossible::Impossible;
use crate::eventually::eventually;
use crate::observer::names_of_halted;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

/// In seconds. Never behind the true time: libfaketime does not reach the timed waits of librdkafka, which would all
/// end at once.
const JUMP: &str = "+60";

/// Returns when the node has noticed.
pub(super) async fn inject(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let library = library().ok_or_else(|| Impossible("libfaketime is not installed".to_owned()))?;
    let file = set_clock(own, node, "+0")?;
    let (library, file) = (library.to_string_lossy(), file.to_string_lossy());
    let files = [("LD_PRELOAD", &*library), ("FAKETIME_TIMESTAMP_FILE", &*file)];
    let settings = [("FAKETIME_CACHE_DURATION", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
    own.cluster.node(node)?.stop().await?;
    own.start_again(node, &[files, settings].concat()).await?;
    set_clock(own, node, JUMP)?;
    let noticed = until_halted_is(own, node, true).await;
    if noticed.is_err() {
        set_clock(own, node, "+0")?;
    }
    noticed
}

pub(super) async fn undo(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    set_clock(own, node, "+0")?;
    until_halted_is(own, node, false).await
}

/// Where Debian, Fedora and its own installation put it.
fn library() -> Option<PathBuf> {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let folders = [debian.as_str(), "/usr/lib64", "/usr/local/lib"];
    folders.into_iter().map(|folder| Path::new(folder).join("faketime/libfaketimeMT.so.1")).find(|file| file.exists())
}

fn set_clock(own: &mut OwnCluster, node: u64, difference_s: &str) -> anyhow::Result<PathBuf> {
    let file = own.cluster.node(node)?.config().with_extension("clock");
    // The node must never find half a file.
    let partial = file.with_extension("partial");
    std::fs::write(&partial, difference_s)?;
    std::fs::rename(partial, &file)?;
    Ok(file)
}

async fn until_halted_is(own: &mut OwnCluster, node: u64, expected: bool) -> anyhow::Result<()> {
    let url = own.cluster.node(node)?.url.clone();
    eventually("the node says how its clock is", NODE_DEADLINE, async || {
        let halted = names_of_halted(&own.cluster.client.get_from(&url, "/readyz").await?);
        anyhow::ensure!(halted.iter().any(|part| part.contains("log clock")) == expected, "it reports {halted:?}");
        Ok(())
    })
    .await
}
