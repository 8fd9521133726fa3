//! The evidence on an invoice: the Kafka offset ranges and the Merkle root behind it. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use clicktally_database::billing::{ArchivedStream, BooksEvidence, IMPORTS, LogPartition, NIGHTLY_VERDICTS};
use clicktally_database::{DatabaseError, Day};
use clicktally_forms::{Evidence, LogRange};
use clicktally_proof::Checkpoint;
use clicktally_proto::click_log::{RAW_CLICKS, VERDICTS};

use crate::bill::METHODOLOGY;

/// # Errors
/// `Damaged` for a stored checkpoint that cannot be read.
pub(super) fn evidence_of(books: &BooksEvidence, days: &BTreeSet<Day>) -> Result<Evidence, DatabaseError> {
    let mut offsets: BTreeMap<LogPartition, Range<u64>> = BTreeMap::new();
    for (partition, of_day) in days.iter().filter_map(|day| books.days.get(day)).flat_map(|day| &day.offsets) {
        let all = offsets.entry(*partition).or_insert_with(|| of_day.clone());
        *all = all.start.min(of_day.start)..all.end.max(of_day.end);
    }
    let are_proven = days.iter().all(|day| books.days.get(day).is_some_and(|day| day.is_proven));
    let checkpoint = books.checkpoint.clone().filter(|_| are_proven);
    let signed = checkpoint.as_deref().map(Checkpoint::unverified).transpose();
    let signed =
        signed.map_err(|error| DatabaseError::Damaged { table: "billing.proven_run", detail: error.to_string() })?;
    Ok(Evidence {
        merkle_root: signed.map(|signed| hex::encode(signed.root)),
        checkpoint,
        methodology: METHODOLOGY.to_owned(),
        log: offsets.into_iter().map(range_of).collect(),
    })
}

fn range_of(((stream, generation, shard), offsets): (LogPartition, Range<u64>)) -> LogRange {
    assert!(offsets.start < offsets.end, "a file covers at least one offset");
    let (topic, generation) = match (stream, generation) {
        (ArchivedStream::Clicks, IMPORTS) => ("imports", 0),
        (ArchivedStream::Clicks, _) => (RAW_CLICKS, generation),
        (ArchivedStream::Verdicts, NIGHTLY_VERDICTS) => ("nightly_verdicts", 0),
        (ArchivedStream::Verdicts, _) => (VERDICTS, generation),
        (ArchivedStream::Conversions, _) => unreachable!("a billing run reads no conversions"),
    };
    let (first_offset, last_offset) = (offsets.start, offsets.end - 1);
    LogRange { topic: topic.to_owned(), generation, partition: shard.0.into(), first_offset, last_offset }
}
