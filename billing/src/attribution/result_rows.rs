//! Where a task puts the rows of a day's result: credits by ad and paths into files, and sums into records.

use clicktally_archive::work::Context;
use clicktally_archive::{ATTRIBUTION_FOLDER, ArchiveError, encode_rows, sha256_of};
use clicktally_archive_file::records::Label;
use clicktally_database::Day;
use clicktally_database::attribution::{AttributionFile, CreditRow, PathRow, RowKind, TotalRow, without_goal_key};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The output labels of totals and of per-campaign sums. Each record is a tuple for PostgreSQL.
pub(super) const TOTALS: Label = (0, 0);
pub(super) const CAMPAIGN_SUMS: Label = (1, 0);

/// Size limit of one file's tuples. A report holds the tuples of several files in memory at once.
const FILE_BYTES_MAX: usize = 16 << 20;
const FILE_BYTES_MIN: usize = 16 << 10;

/// The sum of the hashes of rows. It depends neither on their order nor on how tasks divided them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RowsHash(u128);

impl RowsHash {
    pub(super) fn add(&mut self, tuple: &[u8]) {
        let [before, after] = without_goal_key(tuple);
        let hash = Sha256::new().chain_update(before).chain_update(after).finalize();
        self.0 = self.0.wrapping_add(u128::from_be_bytes(std::array::from_fn(|byte| hash[byte])));
    }

    pub(super) fn to_text(self) -> String {
        format!("{:064x}", self.0)
    }

    /// Parses a stored hash. `None` if an earlier release stored it: that hash has 256 bits and is computed
    /// differently.
    pub(super) fn of_text(text: &str) -> Option<RowsHash> {
        u128::from_str_radix(text, 16).ok().map(RowsHash)
    }
}

/// The summary of a task's rows that is returned to the coordinator.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Written {
    pub(super) files: Vec<AttributionFile>,
    pub(super) hash: RowsHash,
    pub(super) conversions: i64,
    pub(super) unattributed_conversions: i64,
}

impl Written {
    pub(super) fn and(mut self, more: Written) -> Written {
        self.files.extend(more.files);
        self.hash.0 = self.hash.0.wrapping_add(more.hash.0);
        self.conversions += more.conversions;
        self.unattributed_conversions += more.unattributed_conversions;
        self
    }
}

/// Cuts the rows of one kind into files. Advertisers come in order.
struct FileWriter {
    day: Day,
    kind: RowKind,
    tuples: Vec<u8>,
    rows: u64,
    first_id: u64,
    last_id: u64,
    files: Vec<AttributionFile>,
}

impl FileWriter {
    fn add(&mut self, context: &mut Context<'_>, advertiser_id: u64, tuple: &[u8]) -> Result<(), ArchiveError> {
        let is_full = self.tuples.len() >= (context.memory_bytes_max() / 16).clamp(FILE_BYTES_MIN, FILE_BYTES_MAX);
        // After an advertiser that spans several files, start a new file for the next advertiser. A lost file then
        // affects few advertisers.
        let is_divided = self.files.last().is_some_and(|file| file.last_id == self.last_id);
        if is_full || (is_divided && advertiser_id != self.last_id) {
            self.write(context)?;
        }
        if self.rows == 0 {
            self.first_id = advertiser_id;
        }
        self.last_id = advertiser_id;
        self.rows += 1;
        self.tuples.extend_from_slice(tuple);
        Ok(())
    }

    fn write(&mut self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        if self.rows == 0 {
            return Ok(());
        }
        let content = encode_rows(&self.kind.columns(), &std::mem::take(&mut self.tuples))?;
        let sha256 = sha256_of(&content);
        let bytes = content.len() as u64;
        let kind = self.kind.name().to_owned();
        let file = format!("{ATTRIBUTION_FOLDER}/day={}/{kind}-{}.parquet", self.day, &sha256[..32]);
        context.put_file(&file, content)?;
        // Verify the stored file, because the day's previous result is deleted once this file replaces it.
        if context.block_on(context.store.sha256(&file))? != sha256 {
            return Err(ArchiveError::WorkLost { object: file });
        }
        let rows = std::mem::take(&mut self.rows);
        let FileWriter { first_id, last_id, .. } = *self;
        self.files.push(AttributionFile { file, kind, first_id, last_id, rows, bytes, sha256 });
        Ok(())
    }
}

pub(super) struct ResultRows {
    /// The advertiser whose rows are being added.
    pub(super) advertiser_id: u64,
    credits: FileWriter,
    paths: FileWriter,
    written: Written,
}

impl ResultRows {
    pub(super) fn new(day: Day) -> ResultRows {
        let [credits, paths] = [RowKind::Credit, RowKind::Path].map(|kind| FileWriter {
            day,
            kind,
            tuples: Vec::new(),
            rows: 0,
            first_id: 0,
            last_id: 0,
            files: Vec::new(),
        });
        ResultRows { advertiser_id: 0, credits, paths, written: Written::default() }
    }

    pub(super) fn add_total(&mut self, context: &mut Context<'_>, row: &TotalRow<'_>) -> Result<(), ArchiveError> {
        if row.goal.is_empty() {
            self.written.conversions += row.conversions;
            self.written.unattributed_conversions += row.unattributed_conversions;
        }
        let tuple = row.tuple(self.advertiser_id);
        self.written.hash.add(&tuple);
        context.outputs.of(TOTALS).push(self.advertiser_id, |fields| fields.extend(tuple));
        context.write_if_full()
    }

    pub(super) fn add_campaign_sum(&self, context: &mut Context<'_>, row: &CreditRow<'_>) -> Result<(), ArchiveError> {
        context.outputs.of(CAMPAIGN_SUMS).push(row.campaign_id, |fields| fields.extend(row.tuple(self.advertiser_id)));
        context.write_if_full()
    }

    pub(super) fn add_credit(&mut self, context: &mut Context<'_>, row: &CreditRow<'_>) -> Result<(), ArchiveError> {
        let tuple = row.tuple(self.advertiser_id);
        self.written.hash.add(&tuple);
        self.credits.add(context, self.advertiser_id, &tuple)
    }

    pub(super) fn add_path(&mut self, context: &mut Context<'_>, row: &PathRow<'_>) -> Result<(), ArchiveError> {
        let tuple = row.tuple(self.advertiser_id);
        self.written.hash.add(&tuple);
        self.paths.add(context, self.advertiser_id, &tuple)
    }

    pub(super) fn finish(mut self, context: &mut Context<'_>) -> Result<Written, ArchiveError> {
        for mut writer in [self.credits, self.paths] {
            writer.write(context)?;
            self.written.files.extend(writer.files);
        }
        Ok(self.written)
    }
}
