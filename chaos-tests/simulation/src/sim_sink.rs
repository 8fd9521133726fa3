//! A model of PostgreSQL as the window writer sees it: rows by revision and the offsets they came from, in one
//! transaction.
//!
//! The writer's own [`WindowRows`] puts the rows of a transaction together. The model covers the SQL behind it
//! (`billing/database/src/reports/write/window_batch.rs`), and a server that is down, slow, silent about a commit, or
//! restored to an older state.

use std::collections::BTreeMap;

use clicktally_database::error::DatabaseError;
use clicktally_database::pieces::Pieces;
use clicktally_proto::counts::window_count::{LateClick, WindowCount};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::id_text::TextId;
use clicktally_state::group_state::GroupState;
use clicktally_stream::sink::window_rows::{OutProgress, WindowRows};

use super::edition::{Edition, Story};
use super::sim_log::SimLog;
use clicktally_chaos::checks::ct4_published_is_held::{RowKey, keyed};

/// Records of one partition read at a time.
const RECORDS_PER_READ: usize = 200;

/// The keys of a batch's windows.
pub fn keys(batch: &WindowRows) -> impl Iterator<Item = RowKey> {
    batch.windows.keys().map(|&(minute, ad, campaign, dimensions, _)| (minute, ad, campaign, dimensions))
}

/// The next records of the outbound topics. Advances `positions`.
pub fn read_rows(log: &SimLog, positions: &mut OutProgress) -> WindowRows {
    let mut rows = WindowRows::default();
    for ((topic, partition), _) in log.outbound_ends() {
        let position = positions.entry((topic, partition)).or_default();
        for record in log.read_out(topic, partition, *position, RECORDS_PER_READ) {
            rows.take(topic, partition, *position, &record.value);
            *position += 1;
        }
    }
    rows
}

/// The rows that the replicas hold name no cluster and no texts.
fn plain(row: &WindowCount) -> WindowCount {
    let (cluster, ad_text, campaign_text) = Default::default();
    WindowCount { cluster, ad_text, campaign_text, ..row.clone() }
}

/// The rows of a replica, as they would be in the tables.
pub fn rows_held(state: &GroupState) -> BTreeMap<RowKey, WindowCount> {
    keyed(state.windows().iter().flat_map(|(minute, window)| window.rows_after(*minute, 0)))
}

/// The content of the tables.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SinkTables {
    pub rows: BTreeMap<RowKey, WindowCount>,
    /// Rows that were set aside, so that the others could be written.
    pub refused: BTreeMap<RowKey, WindowCount>,
    pub late: BTreeMap<u64, LateClick>,
    /// (topic, partition) → the next offset to read.
    pub progress: OutProgress,
}

/// The outcome of one transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionFate {
    Committed,
    /// Committed, but the answer is lost.
    CommittedUnknown,
    RolledBack,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteError {
    /// Another writer has read past this position.
    Overtaken,
    /// Down, rolled back, or silent.
    Unavailable,
}

/// Which rows PostgreSQL refuses, as it refuses a number that is out of range.
#[derive(Debug, Clone, Copy, Default)]
pub struct Refusals {
    /// One row in so many; 0 for none.
    one_in: u64,
}

impl Refusals {
    pub fn draw(story: Story) -> Refusals {
        let mut random = story.seed.stream("refused rows");
        let has_some = story.edition >= Edition::REFUSED_ROWS && random.permille(500);
        Refusals { one_in: if has_some { random.between(2, 100) } else { 0 } }
    }

    fn refuses(self, (minute, ad, campaign, _): &RowKey) -> bool {
        let row = ad.wrapping_add(*campaign).wrapping_add(u64::from(*minute));
        self.one_in > 0 && row.is_multiple_of(self.one_in)
    }
}

#[derive(Debug, Clone, Default)]
pub struct SimSink {
    refusals: Refusals,
    tables: SinkTables,
    /// Backups, oldest first.
    backups: Vec<SinkTables>,
}

/// Backups kept: enough to go back some minutes.
const BACKUPS_MAX: usize = 4;

impl SimSink {
    pub fn that_refuses(refusals: Refusals) -> SimSink {
        SimSink { refusals, ..SimSink::default() }
    }

    /// The rows that are where they belong: in their table, or set aside because the table refuses them.
    pub fn rows_in_place(&self) -> BTreeMap<RowKey, WindowCount> {
        let refused = self.tables.refused.iter().filter(|(key, _)| self.refusals.refuses(key));
        self.tables.rows.iter().chain(refused).map(|(key, row)| (*key, row.clone())).collect()
    }

    /// Those that the table takes, and those that it refuses.
    fn offer<'b>(&self, batch: &'b WindowRows) -> Result<[Vec<(RowKey, &'b WindowCount)>; 2], DatabaseError> {
        let rows: Vec<(RowKey, &WindowCount)> = keys(batch).zip(batch.windows.values()).collect();
        let (mut pieces, mut taken) = (Pieces::new(&rows), Vec::new());
        while let Some(piece) = pieces.next() {
            match piece.iter().any(|(key, _)| self.refusals.refuses(key)) {
                true => pieces.refuse(piece, DatabaseError::OutOfRange("a simulated row"))?,
                false => taken.extend_from_slice(piece),
            }
        }
        let refused = pieces.into_refused().into_iter().map(|(row, _)| *row).collect();
        Ok([taken, refused])
    }

    pub fn tables(&self) -> &SinkTables {
        &self.tables
    }

    /// Writes a batch as one transaction. Returns the keys of the rows that changed.
    pub fn write(&mut self, batch: &WindowRows, fate: TransactionFate) -> Result<Vec<RowKey>, WriteError> {
        let found = |at: &(&'static str, i32)| self.tables.progress.get(at).copied().unwrap_or(0);
        if batch.progress.iter().any(|(at, (first, _))| found(at) > *first) {
            return Err(WriteError::Overtaken);
        }
        if is_broken("sink-offsets-first") {
            self.move_on(batch);
        }
        if fate == TransactionFate::RolledBack {
            return Err(WriteError::Unavailable);
        }
        let [taken, refused] = self.offer(batch).map_err(|_| WriteError::Unavailable)?;
        for (key, row) in refused {
            let kept = self.tables.refused.entry(key).or_default();
            if row.revision > kept.revision {
                *kept = plain(row);
            }
        }
        let mut changed = Vec::new();
        for (key, row) in taken {
            let before = self.tables.rows.get(&key);
            let is_newer = before.is_none_or(|before| row.revision > before.revision);
            for (id, text) in [(row.ad_id, &row.ad_text), (row.campaign_id, &row.campaign_text)] {
                assert!(
                    text.is_empty() || TextId::of(text).is_ok_and(|own| own.id == id),
                    "{text} is not the text of {id}"
                );
            }
            let mut row = plain(row);
            if is_broken("sink") {
                row.clicks += before.map_or(0, |before| before.clicks);
            } else if !is_newer && !is_broken("upsert-unversioned") {
                continue;
            }
            self.tables.rows.insert(key, row);
            changed.push(key);
        }
        for (id, click) in &batch.late {
            self.tables.late.entry(*id).or_insert_with(|| click.clone());
        }
        self.move_on(batch);
        match fate {
            TransactionFate::Committed => Ok(changed),
            TransactionFate::CommittedUnknown | TransactionFate::RolledBack => Err(WriteError::Unavailable),
        }
    }

    fn move_on(&mut self, batch: &WindowRows) {
        self.tables.progress.extend(batch.progress.iter().map(|(at, (_, next))| (*at, *next)));
    }

    pub fn back_up(&mut self) {
        if self.backups.len() == BACKUPS_MAX {
            self.backups.remove(0);
        }
        self.backups.push(self.tables.clone());
    }

    /// Restores one of the backups, `age` 0 being the newest. Returns false if there is none so old.
    pub fn restore(&mut self, age: usize) -> bool {
        let Some(index) = self.backups.len().checked_sub(age + 1) else { return false };
        self.backups.truncate(index + 1);
        self.tables = self.backups[index].clone();
        true
    }
}
