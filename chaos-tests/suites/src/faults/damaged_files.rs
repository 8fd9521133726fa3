//! What a disk does to the files of a node that is down: a write that was torn, and a bit that has flipped.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::own_cluster::OwnCluster;

/// The last bytes of a record's checksum may be zeros, and must stay.
const CHECKSUM_BYTES: usize = 4;

/// The node had begun an append, and had not acknowledged it.
pub(super) async fn tear_write(own: &mut OwnCluster, node: u64, draw: u64) -> anyhow::Result<()> {
    let log = newest_log(&killed(own, node).await?)?;
    change(&log, |bytes| {
        let begin = used(bytes) + CHECKSUM_BYTES;
        let half = draw.to_le_bytes().repeat(8);
        bytes.resize(bytes.len().max(begin + half.len()), 0);
        bytes[begin..begin + half.len()].copy_from_slice(&half);
    })
}

pub(super) async fn flip_bit(own: &mut OwnCluster, node: u64, draw: u64) -> anyhow::Result<()> {
    let folder = killed(own, node).await?;
    let group = folder.join("group-0");
    let files = [Some(newest_log(&folder)?), newest(&group, "clicktally")?, Some(group.join("promises"))];
    let files: Vec<PathBuf> = files.into_iter().flatten().collect();
    change(&files[usize::try_from(draw % files.len() as u64)?], |bytes| {
        let middle = used(bytes) / 2;
        bytes[middle] ^= 0x10;
    })
}

/// Returns the folder of its replicas.
async fn killed(own: &mut OwnCluster, node: u64) -> anyhow::Result<PathBuf> {
    let node = own.cluster.node(node)?;
    node.kill().await;
    Ok(node.config().with_extension("").join("raft"))
}

fn newest_log(folder: &Path) -> anyhow::Result<PathBuf> {
    newest(&folder.join("log"), "raftlog")?.context("the node has no Raft log")
}

/// Names sort by age.
fn newest(folder: &Path, extension: &str) -> anyhow::Result<Option<PathBuf>> {
    let files = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<PathBuf>>>()?;
    Ok(files.into_iter().filter(|file| file.extension().is_some_and(|found| found == extension)).max())
}

/// Files of the log get their room ahead of time, as zeros.
fn used(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn change(file: &Path, damage: impl FnOnce(&mut Vec<u8>)) -> anyhow::Result<()> {
    let mut bytes = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    anyhow::ensure!(!bytes.is_empty(), "{} is empty", file.display());
    damage(&mut bytes);
    fs::write(file, bytes).with_context(|| format!("cannot write {}", file.display()))
}
