//! Copies nightly verdicts to the topic `verdicts`, for other programs that read it, and for the Raft groups.
//!
//! A group needs only the verdicts of a rescore on a day whose windows are not all final, because no bill can hand such
//! a day over. These verdicts are always copied.
//!
//! *Reads* the files of nightly verdicts in their order. *Writes* records with `is_copy`, then the end of their file.
//! *Promises*: each verdict reaches the topic at least once. *On restart* it repeats the file that it had begun.

use clicktally_archive::Reader;
use clicktally_archive_file::rows::{ArchivedVerdict, Selection};
use clicktally_database::billing::nightly_verdicts::{next_unpublished, note_published};
use clicktally_database::catalog::exports;
use clicktally_kafka::{KafkaConnection, log_error};
use clicktally_proto::click_log::{OutRecord, VERDICTS};
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::verdict::Verdict;
use futures::TryStreamExt;
use prost::Message;

use crate::error::FraudError;

/// Copies the next file; without `copies_all`, only the verdicts that groups need. Returns whether there was a file.
///
/// # Errors
/// `Archive`; `Database`; `Log`.
#[clicktally_proto::boxed]
pub async fn copy_next_verdicts(reader: &Reader, log: &KafkaConnection, copies_all: bool) -> Result<bool, FraudError> {
    let Some(file) = next_unpublished(&reader.database).await? else { return Ok(false) };
    let lateness_ms = exports(&reader.database).await?.iter().map(|of| of.allowed_lateness_ms).max().unwrap_or(0);
    let rules = EventTimeRules { allowed_lateness_ms: lateness_ms, ..EventTimeRules::default() };
    let is_wanted = |ArchivedVerdict { ranked, .. }: &ArchivedVerdict<'_>| {
        copies_all || rules.is_day_open(ranked.event_time_ms, ranked.decided_at_ms)
    };
    let producer = log.durable_producer().map_err(log_error)?;
    let mut read = reader.files(std::slice::from_ref(&file), Selection::ALL);
    while let Some(rows) = read.try_next().await? {
        let wanted = rows.verdicts()?.filter(|verdict| is_wanted(&verdict.value));
        let copies = Vec::from_iter(wanted.map(|verdict| copy_of(&verdict.value)));
        producer.write(&copies).await?;
    }
    note_published(&reader.database, &file).await?;
    Ok(true)
}

fn copy_of(archived: &ArchivedVerdict<'_>) -> OutRecord {
    let ranked = archived.ranked;
    let copy = Verdict {
        click_id: ranked.click_id,
        event_time_ms: ranked.event_time_ms,
        traffic: ranked.traffic.into(),
        tier: ranked.tier.into(),
        decided_at_ms: ranked.decided_at_ms,
        reason: archived.reason.to_owned(),
        judge: archived.judge.to_owned(),
        campaign_id: ranked.campaign_id.unwrap_or(0),
        shard: ranked.shard,
        offset: archived.click_offset,
        charge: None,
        is_copy: true,
    };
    // The key keeps all verdicts on a click in one partition.
    OutRecord {
        topic: VERDICTS,
        partition: None,
        key: ranked.click_id.to_be_bytes().to_vec(),
        value: copy.encode_to_vec(),
    }
}
