//! One reconciliation of one day.

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::known_files::lost_clicks;
use clicktally_database::billing::{Reconciliation, may_have_counted_copies};
use clicktally_database::catalog::all_terms;
use clicktally_database::reports::kept;
use clicktally_database::{Database, Day};
use clicktally_proto::identity::shard_key::Partitioner;

use super::compare::{OneSided, campaigns_that_differ};
use super::day_evidence::DayEvidence;
use super::judgement::ComparedDay;
use super::summary::{ReconciliationSummary, report};
use crate::batch::{BatchOptions, Evidence, FurtherEvidence, by_shard};
use crate::error::BillingError;

/// Compares the newest batch run of a day with what the stream reported of it, and replaces the day's differences.
/// `partitioner` is the cluster's.
///
/// # Errors
/// `NotRun` before the first batch run of the day; `StreamExpired`.
#[clicktally_proto::boxed]
pub async fn reconcile(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
    partitioner: Partitioner,
) -> Result<ReconciliationSummary, BillingError> {
    let _held = database.hold_archive_files().await?;
    let evidence = DayEvidence::open(database, store, day, options).await?;
    let one_sided = one_sided(&evidence, may_have_counted_copies(database, day).await?).await?;
    let mut reconciliation = Reconciliation::begin(database, day).await?;
    let windows = reconciliation.differing_windows().await?;
    let unbilled = reconciliation.unbilled_clicks().await?;
    let campaigns = campaigns_that_differ(&windows, &unbilled);
    let compared = ComparedDay {
        day,
        one_sided,
        gaps: [evidence.gaps, lost_clicks(database, day).await?].concat(),
        final_windows: reconciliation.newest_final_windows().await?,
        campaign_totals: reconciliation.campaign_totals(&campaigns).await?.into_iter().collect(),
        totals: reconciliation.day_totals().await?,
        terms: all_terms(database).await?,
        batch_amounts: reconciliation.batch_amounts().await?.into_iter().collect(),
        clicks: reconciliation.priced_clicks().await?,
        windows,
        unbilled,
    };
    let judgement = compared.judge(partitioner, options.max_ahead_ms)?;
    // Imported history needs no rows of the stream. Other clicks would look lost, and page for nothing.
    let is_expired = kept(database).await?.minutes_since.start_ms() > day.start_ms();
    if is_expired && (judgement.summary.pages() || !judgement.summary.is_whole()) {
        return Err(BillingError::StreamExpired(day));
    }
    reconciliation.replace(&judgement.differences, &judgement.amounts, &judgement.verdict).await?;
    report(&judgement.summary);
    Ok(judgement.summary)
}

/// The clicks that only one side counts, as far as it is known why.
async fn one_sided(evidence: &DayEvidence<'_>, asks_for_copies: bool) -> Result<OneSided, BillingError> {
    let mut found = OneSided::default();
    for (shard, files) in by_shard(&evidence.files) {
        let known = evidence.of_shard(shard, &files).await?;
        let asked = known.list(asks_for_copies);
        if asked.is_empty() {
            continue;
        }
        let query = evidence.query(&files).await?;
        for further in FurtherEvidence::in_turn(&asked, evidence.allowed_lateness_ms) {
            let clicks = match further.evidence {
                Evidence::Late(_) => &mut found.late,
                Evidence::Skipped(_) => &mut found.skipped,
                Evidence::Imported => &mut found.imported,
                Evidence::Collision => &mut found.collisions,
                Evidence::MadeValid => &mut found.made_valid,
                Evidence::MadeInvalid => &mut found.made_invalid,
                Evidence::Strayed => &mut found.strayed_copies,
            };
            for cell in query.evident_cells(further).await? {
                let window = (cell.campaign_id.cast_signed(), cell.ad_id.cast_signed(), cell.minute);
                *clicks.entry(window).or_insert(0) += i64::from(cell.clicks);
            }
        }
    }
    Ok(found)
}
