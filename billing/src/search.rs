//! Counts clicks one by one, for questions that go by more than the counts know.
//!
//! Reads: the archive's files that can hold clicks of the range. Writes: nothing. Promises: each distinct valid click
//! is counted once, also one that came too late for its window, as on an invoice.

use std::collections::BTreeMap;

use clicktally_archive::ArchiveStore;
use clicktally_database::Database;
use clicktally_database::billing::files_between;
use clicktally_database::catalog::texts_without_id;
use clicktally_database::privacy::load_hidden;
use clicktally_proto::click::click_rule::RawQuestion;
use clicktally_proto::identity::ids::AdId;

use crate::batch::{BatchOptions, RunFiles, by_shard};
use crate::error::BillingError;

/// A node that answers questions has other work as well. Sorting beyond this goes to disk.
const MEMORY_BYTES_MAX: usize = 128 << 20;

/// The clicks of each ad that the question is about. Ads without any are left out.
///
/// # Errors
/// A file cannot be read, or PostgreSQL does not answer.
#[clicktally_proto::boxed]
pub async fn count_chosen(
    database: &Database,
    store: &ArchiveStore,
    question: &RawQuestion,
) -> Result<BTreeMap<AdId, u64>, BillingError> {
    let options = BatchOptions {
        memory_bytes_max: MEMORY_BYTES_MAX,
        max_ahead_ms: question.max_ahead_ms,
        ..BatchOptions::default()
    };
    let span = question.from_ms..question.to_ms;
    let _held = database.hold_archive_files().await?;
    let files = RunFiles::of(files_between(database, span.clone(), options.margin_ms).await?);
    let verdicts = files.read_verdicts(store, &options).await?;
    let erased = load_hidden(database).await?.erased();
    let mut by_text: BTreeMap<(AdId, String), u64> = BTreeMap::new();
    for (_, files) in by_shard(&files.clicks) {
        let mut query = options.query(store, &files, span.clone()).await?;
        query.hide(&erased).await?;
        query.judge_by(&verdicts).await?;
        for (ad, found) in query.chosen(question.ad_id, &question.rule).await? {
            *by_text.entry(ad).or_default() += found;
        }
    }
    // Two texts may have one id. Only the text that the id belongs to counts.
    let texts: Vec<(i64, String)> = by_text
        .keys()
        .filter(|(_, text)| !text.is_empty())
        .map(|(id, text)| (id.cast_signed(), text.clone()))
        .collect();
    for (id, text) in texts_without_id(database, &texts).await? {
        by_text.remove(&(id.cast_unsigned(), text));
    }
    let mut clicks: BTreeMap<AdId, u64> = BTreeMap::new();
    for ((ad_id, _), found) in by_text {
        *clicks.entry(ad_id).or_default() += found;
    }
    Ok(clicks)
}
