//! The arguments of `clicktally watch`.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_runtime::whole_file::folder_of;

use super::listing::has_wildcard;
use crate::foreign_log::LogOptions;
use crate::token::TokenOptions;

/// The name of the file of positions, in the folder of the first log.
const POSITIONS: &str = ".clicktally-watch.json";

/// Where Linux keeps the name of the machine.
const HOSTNAME: &str = "/proc/sys/kernel/hostname";

#[derive(Debug, Clone, Args)]
pub struct WatchOptions {
    /// The log files to follow. Their rotated files are included, such as FILE.1 and FILE-20261222.gz.
    ///
    /// A pattern in quotes, such as '/var/log/nginx/*.log', also takes logs that appear later.
    #[arg(value_name = "FILE", required = true)]
    pub from: Vec<String>,
    /// Base URL of a node; repeat it for failover.
    #[arg(long = "url", value_name = "URL", required_unless_present = "into_log", conflicts_with = "into_log")]
    pub urls: Vec<String>,
    /// Writes directly to Kafka instead, using [log] and [cluster] groups of this node configuration file. Each click
    /// must then name its campaign.
    #[arg(long, value_name = "CONFIG")]
    pub into_log: Option<PathBuf>,
    /// With --into-log: the source of the clicks. Use the token's name in [[sources]], so that a line gets the same
    /// click id over HTTP and over Kafka.
    #[arg(long, default_value = ANONYMOUS, conflicts_with = "urls")]
    pub source: String,
    /// The file that stores the read positions. Default: .clicktally-watch.json in the folder of the first log.
    #[arg(long, value_name = "FILE")]
    pub positions: Option<PathBuf>,
    /// The folder for rows that are not counted. Default: that of their log. Each log has a file LOG.set-aside.jsonl
    /// there, with a JSON line for each row: {"log", "line", "reason", "detail", …}.
    #[arg(long, value_name = "FOLDER")]
    pub set_aside: Option<PathBuf>,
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
    #[command(flatten)]
    pub token: TokenOptions,
    #[command(flatten)]
    pub log: LogOptions,
}

impl WatchOptions {
    /// # Errors
    /// None is given, and the folder of the first log is a pattern.
    pub(super) fn positions_path(&self) -> anyhow::Result<PathBuf> {
        if let Some(path) = &self.positions {
            return Ok(path.clone());
        }
        let folder = folder_of(Path::new(self.from.first().context("no log is named")?));
        ensure!(!has_wildcard(&folder.to_string_lossy()), "name the file of positions by --positions");
        Ok(folder.join(POSITIONS))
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
