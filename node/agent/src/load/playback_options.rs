//! The arguments of a playback.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;
use clicktally_foreign_logs::log_reader::LogRules;
use clicktally_foreign_logs::time_format::{END_MS, FIRST_MS};

use crate::foreign_log::{CampaignIfNone, LogOptions};

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Playback of a real log")]
pub struct PlaybackOptions {
    /// Plays a real log instead of generated clicks. Every row is played, or reported with its line and a reason. The
    /// exit code is 0 only if no row was faulty or refused and at least one was played. Rows that --where excludes, or
    /// that are not clicks, are not faulty.
    ///
    /// A row without an event_id gets one derived from its line and its bytes, so a rerun sends duplicates. Duplicates
    /// are detected within the allowed lateness. To finish a playback that was interrupted longer ago, repeat it with
    /// its --anchor-ms: rows that were played are then too late to be counted again.
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
    /// How many times faster than real time to play it.
    #[arg(long, default_value_t = 1.0, requires = "from")]
    pub speed: f64,
    /// The event time of the first row, in milliseconds since the Unix epoch. Default: now.
    #[arg(long, value_name = "MILLISECONDS", requires = "from")]
    pub anchor_ms: Option<u64>,
    /// Writes every row that was not played: a JSON line each, {"line", "reason", "detail", "file"}.
    #[arg(long, value_name = "FILE", requires = "from")]
    pub skipped: Option<PathBuf>,
    #[command(flatten)]
    pub log: LogOptions,
    #[command(flatten)]
    pub campaign: CampaignIfNone,
}

impl PlaybackOptions {
    /// Checks everything that can be checked without the file.
    pub(super) fn rules(&self, run_id: Option<&str>) -> anyhow::Result<LogRules> {
        ensure!(self.speed.is_finite() && self.speed > 0.0, "--speed must be more than 0");
        let anchor_ms = self.anchor_ms.unwrap_or(FIRST_MS);
        ensure!((FIRST_MS..END_MS).contains(&anchor_ms), "--anchor-ms must be within the years 2000 to 2099");
        self.campaign.id()?;
        self.log.rules(run_id)
    }
}
