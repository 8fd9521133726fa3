//! The id of every row with its file, for the search for repeats. These records are small, because a week is read.

use arrow_array::RecordBatch;
use clicktally_archive_file::records::{Put, Take, click_key};
use clicktally_archive_file::rows::{Fields, Filter, Origin, Rows, Selection};
use clicktally_archive_file::scan::day_number;
use clicktally_database::billing::ManifestFile;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::work::{Context, Task};

/// The output kind for click ids. The second part of its label is the day's number.
pub(super) const IDS: u8 = 0;
/// The key of an id begins with its shard in this many bits. The key bits that it displaces are stored in the record.
const SHARD_BITS: u32 = u16::BITS;

pub(super) fn put_ids(rows: RecordBatch, file: &ManifestFile, context: &mut Context<'_>) -> Result<(), ArchiveError> {
    let shard = u64::from(file.shard.0) << (u64::BITS - SHARD_BITS);
    for (time_ms, id) in Rows::new(Origin::default(), rows).times_and_ids()? {
        let key = click_key(id);
        context.outputs.of((IDS, day_number(time_ms))).push(shard | key >> SHARD_BITS, |fields| {
            fields.number(u64::from(file.log_generation) << SHARD_BITS | u64::from(key as u16));
            fields.number(file.offset_from);
        });
    }
    context.write_if_full()
}

pub(super) struct IdRecord {
    pub(super) click_key: u64,
    pub(super) shard: u16,
    pub(super) generation: u32,
    /// The first offset of its file.
    pub(super) offset_from: u64,
}

impl IdRecord {
    pub(super) fn take(key: u64, mut fields: Take<'_>) -> IdRecord {
        let generation_and_key = fields.number();
        IdRecord {
            click_key: key << SHARD_BITS | u64::from(generation_and_key as u16),
            shard: (key >> (u64::BITS - SHARD_BITS)) as u16,
            generation: (generation_and_key >> SHARD_BITS) as u32,
            offset_from: fields.number(),
        }
    }
}

/// The task that extracts the click ids of files. `pack` writes them as a by-product, so this task runs only for files
/// that no run has packed recently.
#[derive(Serialize, Deserialize)]
pub(super) struct Ids(pub(super) Vec<ManifestFile>);

impl Task for Ids {
    const STAGE: &'static str = "ids";
    const IS_KEPT: bool = true;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let selection = Selection { filter: Filter::All, fields: Fields::Ids };
        context.each_file(&self.0, &mut |context, file, content| {
            selection.of_file(content)?.try_for_each(|rows| put_ids(rows?, file, context))
        })
    }
}
