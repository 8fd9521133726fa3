//! The arguments of `clicktally watch`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_runtime::whole_file::folder_of;

use super::listing::{has_wildcard, whole_pattern};
use super::marks::hash_of;
use super::positions;
use crate::foreign_log::LogOptions;
use crate::token::TokenOptions;

/// Where Linux keeps the name of the machine.
const HOSTNAME: &str = "/proc/sys/kernel/hostname";

#[derive(Debug, Clone, Args)]
pub struct WatchOptions {
    /// The log files to follow. Their rotated files are included, such as FILE.1 and FILE-20261222.gz.
    ///
    /// A pattern in quotes, such as '/var/log/nginx/*.log', also takes logs that appear later. With --once,
    /// FILE may be a pipe or -.
    #[arg(value_name = "FILE", required = true)]
    pub from: Vec<String>,
    /// Base URL of a node; repeat it for failover. Default: CLICKTALLY_URL, or the node of --config.
    #[arg(long = "url", value_name = "URL", required_unless_present = "into_log", conflicts_with = "into_log")]
    pub urls: Vec<String>,
    /// Writes directly to Kafka instead, using [log] and [cluster] groups of this node configuration file. Each click
    /// must then name its campaign.
    #[arg(long, value_name = "CONFIG")]
    pub into_log: Option<PathBuf>,
    /// With --into-log: the source of the clicks. Use the token's name in [[sources]], so that a line gets the same
    /// click id over HTTP and over Kafka.
    #[arg(long, default_value = ANONYMOUS, conflicts_with = "urls", requires = "into_log")]
    pub source: String,
    /// The file that stores the read positions. Default: .clicktally-watch.json in the folder of the first log.
    #[arg(long, value_name = "FILE")]
    pub positions: Option<PathBuf>,
    /// The folder for rows that are not counted. Default: that of their log. Each log has a file LOG.set-aside.jsonl
    /// there, with a JSON line for each row: {"log", "line", "reason", "detail", …}.
    #[arg(long, value_name = "FOLDER")]
    pub set_aside: Option<PathBuf>,
    /// Deletes set-aside rows after this many days, because they hold personal data. Default: they are kept.
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..))]
    pub set_aside_days: Option<u32>,
    /// Distinguishes this ad server from others that use the same token. It is part of the click id of lines without an
    /// event_id. Default: the host name.
    #[arg(long)]
    pub name: Option<String>,
    /// Sends a click once if a batch has it several times, with the same event_id and the same fields. The counts stay
    /// the same, and the raw log lacks these duplicates.
    #[arg(long)]
    pub merge_repeats: bool,
    /// Exits at the end of the logs, instead of waiting for more lines.
    #[arg(long)]
    pub once: bool,
    /// Serves metrics for Prometheus at /metrics on this address, such as 127.0.0.1:9464.
    #[arg(long, value_name = "ADDRESS")]
    pub metrics_listen: Option<SocketAddr>,
    #[command(flatten)]
    pub token: TokenOptions,
    #[command(flatten)]
    pub log: LogOptions,
}

impl WatchOptions {
    /// `None` while no folder of a log exists. If that of the first log is late, the positions are kept for good in
    /// that of another, under a name that no other watcher has.
    ///
    /// # Errors
    /// None is given, and the folder of the first log is a pattern.
    pub(super) fn positions_path(&self) -> anyhow::Result<Option<PathBuf>> {
        if let Some(path) = &self.positions {
            return Ok(Some(path.clone()));
        }
        let first = self.from.first().context("no log is named")?;
        let folder = folder_of(Path::new(first));
        ensure!(!has_wildcard(&folder.to_string_lossy()), "name the file of positions by --positions");
        let name = format!("{}-{:016x}.json", positions::NAME, hash_of(whole_pattern(first)?.as_bytes()));
        let mut paths = vec![folder.join(format!("{}.json", positions::NAME))];
        paths.extend(self.from[1..].iter().map(|log| folder_of(Path::new(log)).join(&name)));
        let used = paths[1..].iter().find(|path| path.exists());
        Ok(used.or_else(|| paths.iter().find(|path| folder_of(path).is_dir())).cloned())
    }

    /// # Errors
    /// None is given, and the machine does not tell its own.
    pub(super) fn watcher_name(&self) -> anyhow::Result<String> {
        match &self.name {
            Some(name) => Ok(name.clone()),
            None => {
                let name = std::fs::read_to_string(HOSTNAME).context("name this ad server by --name")?;
                Ok(name.trim().to_owned())
            }
        }
    }
}
