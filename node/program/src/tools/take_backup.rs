//! Takes a backup through a node's HTTP interface, for `clicktally backup` and for the daily backup of `up`.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clicktally_node::backup::{self, Included, Series, Taken};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::GroupId;
use reqwest::{Client, Url};

use crate::answer::{accepted, address};

/// The file in which `up` names the location of its daily backups. If that location has no backup any more, its disk is
/// not mounted, and a new backup would be written to the disk below the mount point.
pub(super) struct KnownLocation {
    pub(super) file: PathBuf,
}

impl KnownLocation {
    pub(super) fn of(config: &Config) -> KnownLocation {
        KnownLocation { file: config.node.data_dir.join("backup-location") }
    }

    fn is(&self, to: &str) -> bool {
        std::fs::read_to_string(&self.file).is_ok_and(|known| Path::new(&known) == absolute(to))
    }

    pub(super) fn note(&self, to: &str) -> anyhow::Result<()> {
        if !self.is(to) {
            let written = std::fs::write(&self.file, absolute(to).as_os_str().as_encoded_bytes());
            written.with_context(|| format!("writing {}", self.file.display()))?;
        }
        Ok(())
    }

    pub(super) async fn require_backups(&self, to: &str) -> anyhow::Result<()> {
        ensure!(
            !self.is(to) || Series::read(to).await?.has_backup(),
            "{to} has lost its backups: mount their disk. If this is a new one, delete {}",
            self.file.display()
        );
        Ok(())
    }
}

fn absolute(location: &str) -> PathBuf {
    backup::local(location).and_then(|folder| std::path::absolute(folder).ok()).unwrap_or_else(|| location.into())
}

/// `client` has an operator's key for the node at `node`.
///
/// # Errors
/// As [`backup::take`].
pub async fn take_backup(
    config: &Config,
    to: &str,
    included: Included,
    client: &Client,
    node: &Url,
) -> anyhow::Result<Taken> {
    KnownLocation::of(config).require_backups(to).await?;
    let download = async |group: GroupId| -> anyhow::Result<Vec<u8>> {
        let url = address(node, &["v1", "cluster", "groups", &group.0.to_string(), "state"])?;
        Ok(accepted(client.get(url).send().await?).await?.bytes().await?.into())
    };
    backup::take(config, to, included, SystemClock.now_ms(), download).await
}
