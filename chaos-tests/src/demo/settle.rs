//! After the last click: waits until the stream is final, the archive is complete, and the batch has run.

use std::time::Duration;

use clicktally_agent::load::LoadSummary;
use clicktally_chaos::books;
use clicktally_proto::click_log::{RAW_CLICKS, VERDICTS};

use super::bots;
use super::screen::Screen;
use super::stage::Stage;
use crate::checks::{self, ct2_offset_chain};
use crate::eventually::eventually;
use crate::oracle;

/// The time beyond the lateness: to read a backlog, and to publish and write its windows.
const SLACK: Duration = Duration::from_secs(180);
/// A minute that has just begun when the load ends must still pass.
const MINUTE: Duration = Duration::from_secs(60);

/// Waits until all shards have read to the end of the log, and all windows in PostgreSQL are final.
pub(super) async fn stream(stage: &Stage, summary: &LoadSummary, screen: &Screen) -> anyhow::Result<()> {
    let (sent, counted) = (summary.sent + bots::CLICKS, summary.counted + bots::CLICKS);
    screen.say(&format!("All {sent} clicks are acknowledged. Waiting until every window is final …"));
    let ends = end_offsets(stage).await?;
    eventually("all shards have read to the end of the log", SLACK, async || {
        let view = stage.cluster.client.cluster().await?;
        checks::require_none(&ct2_offset_chain::check_read_to_end(&view, &ends))
    })
    .await?;
    let lateness = Duration::from_millis(stage.cluster.options.allowed_lateness_ms);
    eventually("all windows are final in PostgreSQL", lateness + MINUTE + SLACK, async || {
        let final_before = stage.database.complete_before(stage.cluster.options.groups.into()).await?;
        let clicks = stage.database.clicks_before(Some(final_before)).await?;
        // Too few rows: some are still on their way. Too many: the verdict reports them.
        anyhow::ensure!(clicks >= counted, "{clicks} of {counted} clicks are there");
        Ok(())
    })
    .await
}

/// Waits until every partition is archived to its end.
pub(super) async fn archive(stage: &Stage, screen: &Screen) -> anyhow::Result<()> {
    screen.say("Waiting for the archive …");
    let ends = end_offsets(stage).await?;
    eventually("the archive reaches the end of the log", SLACK, async || {
        let archived = stage.database.archived_to().await?;
        for (shard, end) in (0_u16..).zip(&ends) {
            let to = archived.get(&shard).copied().unwrap_or(0);
            anyhow::ensure!(to >= *end, "shard {shard} is archived up to {to} of {end}");
        }
        let bootstrap = stage.services.kafka.bootstrap();
        let ends = tokio::task::spawn_blocking(move || oracle::end_offsets(&bootstrap, VERDICTS)).await??;
        let (archived, written) = (stage.database.archived_verdicts().await?, ends.iter().sum::<u64>());
        anyhow::ensure!(archived >= written, "{archived} of {written} verdicts are archived");
        Ok(())
    })
    .await
}

/// Runs, reconciles and finalises every day the archive has, through the command line.
pub(super) async fn batch(stage: &Stage, screen: &Screen) -> anyhow::Result<()> {
    books::bill_all(&stage.cluster, &stage.database, "demo", |text| screen.say(text)).await
}

pub(super) async fn end_offsets(stage: &Stage) -> anyhow::Result<Vec<u64>> {
    let bootstrap = stage.services.kafka.bootstrap();
    tokio::task::spawn_blocking(move || oracle::end_offsets(&bootstrap, RAW_CLICKS)).await?
}
