//! Gives each trial the files of a PostgreSQL that has all tables. Making them takes two seconds, so a process makes
//! them once. It keeps them in memory, which leaves nothing to clean up.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use clicktally_database::Database;
use clicktally_embedded::{Postgres, PostgresOptions};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::OnceCell;

static ARCHIVE: OnceCell<Vec<u8>> = OnceCell::const_new();

/// Fills the data directory of a server that has not started yet.
pub(crate) async fn unpack_into(data_dir: &Path) -> anyhow::Result<()> {
    let archive = ARCHIVE.get_or_try_init(make_archive).await?;
    std::fs::create_dir_all(data_dir)?;
    let mut tar = Command::new("tar").args(["-xmpf", "-", "-C"]).arg(data_dir).stdin(Stdio::piped()).spawn()?;
    tar.stdin.take().context("tar has no input")?.write_all(archive).await?;
    ensure!(tar.wait().await?.success(), "tar cannot unpack the files of PostgreSQL into {}", data_dir.display());
    Ok(())
}

async fn make_archive() -> anyhow::Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let mut postgres = Postgres::start(PostgresOptions::for_tests(folder.path())).await?;
    Database::connect_and_migrate(&postgres.url()).await?;
    postgres.stop().await?;
    let tar = Command::new("tar").args(["-cf", "-", "cluster", "password"]).current_dir(&folder).output().await?;
    ensure!(tar.status.success(), "tar: {}", String::from_utf8_lossy(&tar.stderr));
    Ok(tar.stdout)
}
