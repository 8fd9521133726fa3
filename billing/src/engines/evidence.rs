//! The reasons for which only the stream or only the batch counts a click.

use clicktally_database::billing::LogGap;
use clicktally_database::reports::tiering::LateRecord;
use clicktally_proto::event_time::UnixMillis;

/// Why a side counts a click, or a copy of one, that the other does not.
#[derive(Debug, Clone, Copy)]
pub enum Evidence<'a> {
    /// The batch counts the click from one of these records, which the stream declared late. A late *copy* of a click
    /// counted in time explains nothing and is left out.
    Late(&'a [LateRecord]),
    /// The batch counts the click from a record in one of these gaps of the shard, and the stream has counted no copy
    /// of it.
    Skipped(&'a [LogGap]),
    /// The batch counts the click from an import.
    Imported,
    /// The stream still remembered another click with the same id, and dropped this click as a duplicate.
    Collision,
    /// Only a verdict makes the click valid.
    MadeValid,
    /// Only a verdict makes the click invalid.
    MadeInvalid,
    /// The stream no longer knew the click, or never did, and so counts a copy in another window.
    Strayed,
}

/// One kind of evidence, excluding the clicks that earlier kinds cover. Each click gets only one cause, because a
/// second one could hide another click that was lost.
#[derive(Debug, Clone, Copy)]
pub struct FurtherEvidence<'a> {
    pub evidence: Evidence<'a>,
    pub earlier: &'a [Evidence<'a>],
    /// Allowed lateness: the stream remembers a click id for this long after the end of its minute.
    pub allowed_lateness_ms: u64,
}

impl<'a> FurtherEvidence<'a> {
    pub(crate) fn in_turn(all: &'a [Evidence<'a>], allowed_lateness_ms: u64) -> impl Iterator<Item = Self> {
        let further = move |(place, &evidence)| Self { evidence, earlier: &all[..place], allowed_lateness_ms };
        all.iter().enumerate().map(further)
    }
}

/// A click, and the record that it was taken from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvidentClick {
    pub click_id: u64,
    pub event_time_ms: UnixMillis,
    /// The campaign's id and, in the next field, the ad's, as users write them.
    pub campaign: String,
    pub ad: String,
    pub partition: u16,
    pub offset: u64,
}
