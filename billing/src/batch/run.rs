//! One run over one day, from the manifest to the committed documents.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Work;
use clicktally_database::billing::day_accounts::archived_to;
use clicktally_database::billing::rewrites::as_first_written;
use clicktally_database::billing::{ManifestFile, NewRun};
use clicktally_database::catalog::written;
use clicktally_database::{Database, Day};
use clicktally_proto::assignment::Assignments;
use clicktally_proto::clock::Clock;
use clicktally_proto::money::{Currency, Micros, Money};
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::count::CountedDay;
use super::day_clicks::DayClicks;
use super::options::{BatchOptions, Counting};
use super::queried_day::query_day;
use super::verdicts::RunFiles;
use super::write_results::write_results;
use crate::bill::{BilledUsage, TermsTimeline, UnbilledCause};
use crate::error::BillingError;

/// Maximum number of campaigns without terms that a summary lists.
pub const CAMPAIGNS_NAMED_MAX: usize = 10;

/// The result of a batch run. Click counts are of distinct clicks, unless a field states otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BatchSummary {
    pub day: Day,
    /// Revision of the day: 1 for its invoices, and higher for memos on top of finalised documents.
    pub revision: i32,
    /// The day is final, and neither its files nor its bill have changed: there is no new run.
    pub is_unchanged: bool,
    pub manifest_sha256: String,
    pub files: usize,
    pub rows_read: u64,
    pub unique_valid_clicks: u64,
    pub invalid_clicks: u64,
    /// Clicks that have a verdict.
    pub judged_clicks: u64,
    /// Verdicts that are dated on the day but match no click, or name the wrong campaign or shard.
    pub stray_verdicts: u64,
    /// Clicks that have the `click_id` of an earlier click, but another `source` or `event_id`. They count as distinct
    /// clicks.
    pub collisions: u64,
    /// Copies after the first.
    pub duplicates: u64,
    pub conflicts: u64,
    pub quarantined: u64,
    pub misrouted: u64,
    pub malformed: u64,
    pub billed_clicks: u64,
    /// Valid clicks that are not billed, whatever the cause.
    pub unbilled_clicks: u64,
    /// Unbilled clicks whose campaign had no terms at the time of the click.
    pub clicks_without_terms: u64,
    /// The unbilled clicks that came long after their campaign was stopped.
    pub stopped_clicks: u64,
    /// The campaigns of the clicks without terms, at most [`CAMPAIGNS_NAMED_MAX`].
    pub campaigns_without_terms: Vec<String>,
    /// What the whole day costs before tax, in each currency. A memo has only the difference.
    pub billed: Vec<Money>,
    /// Documents written by this run, all drafts.
    pub documents: usize,
}

/// Computes a day and replaces its draft results. A rerun over the same files and terms gives the same rows; a run of a
/// finalised day writes memos of the difference, and nothing if neither its files nor its bill have changed.
///
/// The archive must already be complete for the day: see [`clicktally_archive::wait_until_archived`].
///
/// # Errors
/// `FileChanged` when a file is not the one in the manifest; any error leaves the earlier results as they were.
#[clicktally_proto::boxed]
pub async fn run(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<BatchSummary, BillingError> {
    let work = options.open(database, store).await?;
    let summary = run_in(&work, day, options, clock).await?;
    work.close().await;
    Ok(summary)
}

/// As [`run`], but reuses the tasks that earlier steps of `work` have finished.
///
/// # Errors
/// As [`run`].
#[clicktally_proto::boxed]
pub async fn run_in(
    work: &Work,
    day: Day,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<BatchSummary, BillingError> {
    let database = &work.database;
    let read_to = archived_to(database).await?;
    let (files, terms) = (RunFiles::of_day(work, day).await?, work.terms_since(day).await?);
    let counted = match options.counting {
        Counting::Scan => CountedDay::of(work, day, &DayClicks::of(work, day, &files, true).await?, &terms).await?,
        Counting::Sql => query_day(work, day, &files, &terms, options).await?,
    };
    let CountedDay { totals, set_aside, claimed_clicks, .. } = counted;

    let RunFiles { clicks, verdicts, assignments } = files;
    let mut files: Vec<ManifestFile> = clicks.into_iter().chain(verdicts).collect();
    as_first_written(database, &mut files).await?;
    let record = NewRun {
        day,
        manifest_sha256: manifest_hash(&files, &assignments),
        assignments,
        files: files.iter().map(|file| file.file.clone()).collect(),
        rows_read: set_aside.rows_read,
        unique_valid_clicks: totals.clicks,
        invalid_clicks: totals.invalid_clicks,
        collisions: totals.collisions,
        duplicates: totals.duplicates,
        conflicts: totals.conflicts,
        quarantined: set_aside.quarantined,
        misrouted: set_aside.misrouted,
        malformed: set_aside.malformed,
        computed_at_ms: clock.now_ms(),
        regions_complete_to: options.regions_complete_to.clone(),
        read_to,
    };
    let committed = write_results(work, &counted, &record, &terms).await?;
    if totals.conflicts > 0 {
        tracing::warn!(%day, conflicts = totals.conflicts, "duplicates of one click disagree; the first log offset \
            was billed, and `clicktally billing conflicts` names the others");
    }
    // A verdict near midnight may be on a click of the next day.
    let stray_verdicts = claimed_clicks.saturating_sub(totals.judged_clicks);
    if stray_verdicts > 0 {
        tracing::warn!(%day, stray_verdicts, "verdicts dated on this day match none of its clicks: send them with the \
            click_id and the timestamp of their clicks, and with no other campaign or shard");
    }
    assert!(committed.revision >= 1, "revisions count from 1");
    let billed_clicks: u64 = committed.bill.billed.iter().map(|b| b.billed_clicks).sum();
    assert!(billed_clicks <= record.unique_valid_clicks, "only valid clicks are billed, each once");
    let has_no_terms = |billed: &&BilledUsage| billed.unbilled_cause == Some(UnbilledCause::UnknownCampaign);
    let is_stopped = |billed: &&BilledUsage| billed.unbilled_cause == Some(UnbilledCause::Stopped);
    let without_terms: Vec<&BilledUsage> = committed.bill.billed.iter().filter(has_no_terms).collect();
    let campaigns: BTreeSet<i64> = without_terms.iter().map(|billed| billed.usage.campaign_id).collect();
    let mut campaigns_without_terms = Vec::new();
    for campaign in campaigns.into_iter().take(CAMPAIGNS_NAMED_MAX) {
        campaigns_without_terms.push(written(database, campaign).await?);
    }
    let summary = BatchSummary {
        day,
        revision: committed.revision,
        is_unchanged: committed.bill.is_unchanged,
        manifest_sha256: record.manifest_sha256,
        files: files.len(),
        rows_read: record.rows_read,
        unique_valid_clicks: record.unique_valid_clicks,
        invalid_clicks: record.invalid_clicks,
        judged_clicks: totals.judged_clicks,
        stray_verdicts,
        collisions: record.collisions,
        duplicates: record.duplicates,
        conflicts: record.conflicts,
        quarantined: record.quarantined,
        misrouted: record.misrouted,
        malformed: record.malformed,
        billed_clicks,
        unbilled_clicks: record.unique_valid_clicks - billed_clicks,
        clicks_without_terms: without_terms.iter().map(|billed| billed.usage.clicks).sum(),
        stopped_clicks: committed.bill.billed.iter().filter(is_stopped).map(|billed| billed.usage.clicks).sum(),
        campaigns_without_terms,
        billed: by_currency(&committed.bill.billed, &terms),
        documents: committed.bill.documents.len(),
    };
    tracing::info!(%day, revision = summary.revision, clicks = summary.unique_valid_clicks, billed_clicks, "batch run");
    Ok(summary)
}

/// Sums the billed amounts by currency. Overflow saturates instead of failing, because the run is already committed and
/// the sums are only displayed.
fn by_currency(billed: &[BilledUsage], terms: &TermsTimeline) -> Vec<Money> {
    let mut sums: BTreeMap<Currency, Micros> = BTreeMap::new();
    for billed in billed {
        if let Some(terms) = terms.get(billed.usage.campaign_id, billed.usage.terms_revision) {
            let sum = sums.entry(terms.currency).or_default();
            *sum = sum.saturating_add(billed.amount_micros);
        }
    }
    sums.into_iter().map(|(currency, amount_micros)| Money { amount_micros, currency }).collect()
}

/// SHA-256 over the lines `file sha256\n`, in order of stream, shard and offset, and then over the assignments.
fn manifest_hash(files: &[ManifestFile], assignments: &Assignments) -> String {
    assert!(
        files.is_sorted_by_key(|file| (file.stream, file.shard, file.log_generation, file.offset_from)),
        "the hash names the same files in the same order at every run"
    );
    let mut hasher = Sha256::new();
    for file in files {
        hasher.update(format!("{} {}\n", file.file, file.sha256));
    }
    for assignment in &assignments.0 {
        hasher.update(format!("assigned {} {}\n", assignment.from, assignment.to));
    }
    hex::encode(hasher.finalize())
}
