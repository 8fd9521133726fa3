//! The verb `load`: its summary, and for a playback a table of what became of the rows.

use std::process::ExitCode;

use anyhow::bail;
use clicktally_agent::load::playback::totals::PlaybackTotals;
use clicktally_agent::load::playback_table::playback_table;
use clicktally_agent::load::{self, LoadOptions};

use super::{Output, result, say};

/// Fails, after it has printed the summary, if not all of a playback happened.
pub(super) async fn run(options: LoadOptions, output: Output) -> anyhow::Result<ExitCode> {
    let campaign_id = options.playback.campaign.campaign_id.clone().unwrap_or_else(|| "of their ad".to_owned());
    let summary = load::run_for_totals(options).await?;
    match &summary.playback {
        Some(totals) if output == Output::Table => say(&playback_table(&summary, totals, &campaign_id)),
        _ => result::show(&summary, output)?,
    }
    if let Some(shortfall) = summary.playback.as_ref().and_then(PlaybackTotals::shortfall) {
        bail!(shortfall);
    }
    Ok(ExitCode::SUCCESS)
}
