//! PostgreSQL fails over to a standby that is behind. The copy is made when the fault begins, and takes over at its
//! end.

use std::path::PathBuf;

use crate::own_cluster::OwnCluster;

/// The files of a frozen server are as those of one that has crashed.
pub(super) async fn copy(own: &OwnCluster) -> anyhow::Result<()> {
    let (data, standby) = folders(own);
    own.services.postgres.pause();
    let copied = tokio::process::Command::new("cp").arg("-a").args([data, standby]).output().await;
    own.services.postgres.resume();
    let copied = copied?;
    anyhow::ensure!(copied.status.success(), "cp: {}", String::from_utf8_lossy(&copied.stderr));
    Ok(())
}

pub(super) async fn fail_over(own: &mut OwnCluster) -> anyhow::Result<()> {
    let (data, standby) = folders(own);
    own.services.postgres.kill().await;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(standby, data)?;
    Ok(own.services.postgres.restart().await?)
}

fn folders(own: &OwnCluster) -> (PathBuf, PathBuf) {
    (own.services.postgres.cluster_dir(), own.folder().join("standby"))
}
