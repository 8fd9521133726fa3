//! The rows of one transaction: the newest revision of each window, and late clicks by id. Pure.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use clicktally_database::audit::REVISION_END;
use clicktally_proto::click_log::{LATE_CLICKS, WINDOW_COUNTS};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::DENSE_BYTES;
use clicktally_proto::counts::window_block::WindowBlock;
use clicktally_proto::counts::window_count::{LateClick, WindowCount, WindowState};
use clicktally_proto::identity::cluster_id::ClusterId;
use prost::Message;

/// Rows in one transaction.
const ROWS_MAX: usize = 50_000;
/// Bytes of user sketches in one transaction. A sketch of a hot ad has 2 KiB.
const SKETCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a row may wait for others after it was read. Steady traffic adds this to the age of a row in PostgreSQL.
const ROW_AGE_MAX: Duration = Duration::from_millis(250);

/// (minute, ad, campaign, dimensions), and the cluster that counted the row: its revisions mean nothing to another
/// cluster.
pub type WindowKey = (u32, u64, u64, Dimensions, Option<ClusterId>);

/// (topic, partition) → the next offset to read.
pub type OutProgress = BTreeMap<(&'static str, i32), i64>;

/// The records read from the outbound topics since the last transaction.
#[derive(Debug, Default)]
pub struct WindowRows {
    /// The newest revision of each window row.
    pub windows: BTreeMap<WindowKey, WindowCount>,
    /// For each row, the first revision that a later one with other counts has replaced.
    pub superseded: BTreeMap<WindowKey, WindowCount>,
    /// Rows with out-of-range values, which our publishers never write. They are kept apart so that they cannot replace
    /// a valid row.
    pub doubtful: Vec<WindowCount>,
    /// The first record of each late click, by click id.
    pub late: BTreeMap<u64, LateClick>,
    /// (topic, partition) → (first offset read, next offset).
    pub progress: BTreeMap<(&'static str, i32), (i64, i64)>,
    /// Some rows came in a block, so the table has no earlier revision of them.
    pub has_blocks: bool,
    /// Records that were skipped.
    pub undecodable: u64,
    /// The bytes of all sketches taken, including those that a newer revision replaced.
    sketch_bytes: usize,
}

impl WindowRows {
    /// True if nothing was read.
    pub fn is_empty(&self) -> bool {
        self.progress.is_empty()
    }

    /// Counts the rows that correct a window which had already fired.
    pub fn corrections(&self) -> u64 {
        self.windows.values().filter(|row| row.state() == WindowState::Corrected).count() as u64
    }

    /// Decides whether to write the rows now. `is_quiet`: no further record has arrived. `age`: time since the first
    /// record was read.
    pub fn are_due(&self, is_quiet: bool, age: Duration) -> bool {
        let are_many = self.windows.len() + self.doubtful.len() + self.late.len() >= ROWS_MAX
            || self.sketch_bytes >= SKETCH_BYTES_MAX;
        !self.is_empty() && (is_quiet || age >= ROW_AGE_MAX || are_many)
    }

    /// Takes the next record of an outbound topic. Records of one partition come in the order of their offsets.
    pub fn take(&mut self, topic: &str, partition: i32, offset: i64, value: &[u8]) {
        let topic = if topic == LATE_CLICKS { LATE_CLICKS } else { WINDOW_COUNTS };
        let range = self.progress.entry((topic, partition)).or_insert((offset, offset));
        range.1 = offset + 1;
        if topic == LATE_CLICKS {
            match LateClick::decode(value) {
                Ok(click) => {
                    self.late.entry(click.click_id).or_insert(click);
                }
                Err(_) => self.undecodable += 1,
            }
            return;
        }
        if let Some(block) = WindowBlock::of_record(value) {
            self.has_blocks = true;
            match block.into_rows() {
                Some(rows) => rows.into_iter().for_each(|row| self.take_row(row)),
                None => self.undecodable += 1,
            }
            return;
        }
        match WindowCount::decode(value) {
            Ok(row) => self.take_row(row),
            Err(_) => self.undecodable += 1,
        }
    }

    fn take_row(&mut self, row: WindowCount) {
        self.sketch_bytes += row.user_sketch.len();
        if !is_possible(&row) {
            self.doubtful.push(row);
            return;
        }
        let cluster = ClusterId::from_bytes(&row.cluster);
        let key = (row.minute, row.ad_id, row.campaign_id, row.dimensions(), cluster);
        let counts = |row: &WindowCount| (row.clicks, row.invalid_clicks);
        match self.windows.entry(key) {
            Entry::Occupied(held) if held.get().revision >= row.revision => {}
            Entry::Occupied(mut held) if counts(held.get()) != counts(&row) => {
                self.superseded.entry(key).or_insert(held.insert(row));
            }
            entry => {
                entry.insert_entry(row);
            }
        }
    }
}

/// Whether every value of the row fits the columns of `reports.ad_minute`.
fn is_possible(row: &WindowCount) -> bool {
    let counts = [row.clicks, row.invalid_clicks, row.unique_users, row.cost_count];
    counts.iter().all(|count| i64::try_from(*count).is_ok())
        && row.cost_sum_micros >= 0
        && row.revision < REVISION_END
        && row.user_sketch.len() <= DENSE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_revision_of_a_corrected_window_is_kept_beside_the_newest() {
        let mut rows = WindowRows::default();
        for (offset, (ad_id, revision, clicks)) in (0..).zip([(1, 5, 10), (2, 5, 3), (1, 6, 11), (1, 7, 12), (2, 9, 3)])
        {
            let row = WindowCount { ad_id, revision, clicks, ..WindowCount::default() };
            rows.take(WINDOW_COUNTS, 0, offset, &row.encode_to_vec());
        }
        let revisions =
            |rows: &BTreeMap<WindowKey, WindowCount>| rows.values().map(|row| row.revision).collect::<Vec<_>>();
        assert_eq!((revisions(&rows.superseded), revisions(&rows.windows)), (vec![5], vec![7, 9]));
    }

    #[test]
    fn the_newest_revision_of_a_window_wins_in_any_order() {
        for revisions in [[1, 2, 3], [3, 1, 2]] {
            let mut rows = WindowRows::default();
            for (offset, revision) in revisions.into_iter().enumerate() {
                let row = WindowCount {
                    ad_id: 1,
                    campaign_id: 1,
                    minute: 5,
                    clicks: revision,
                    revision,
                    ..Default::default()
                };
                rows.take(WINDOW_COUNTS, 0, offset as i64, &row.encode_to_vec());
            }
            assert_eq!(rows.windows[&(5, 1, 1, Dimensions::NONE, None)].clicks, 3);
            assert_eq!(rows.progress[&(WINDOW_COUNTS, 0)], (0, 3));
        }
    }

    #[test]
    fn rows_leave_when_it_is_quiet_when_one_has_waited_long_enough_and_when_they_are_many() {
        let mut rows = WindowRows::default();
        assert!(!rows.are_due(true, ROW_AGE_MAX), "there is nothing to write");
        let take = |rows: &mut WindowRows, offset: i64| {
            let row =
                WindowCount { ad_id: offset.unsigned_abs(), minute: 5, clicks: 1, revision: 1, ..Default::default() };
            rows.take(WINDOW_COUNTS, 0, offset, &row.encode_to_vec());
        };
        take(&mut rows, 0);
        assert!(rows.are_due(true, Duration::ZERO));
        assert!(!rows.are_due(false, ROW_AGE_MAX / 2));
        assert!(rows.are_due(false, ROW_AGE_MAX), "steady traffic is never quiet");
        for offset in 1..ROWS_MAX as i64 {
            take(&mut rows, offset);
        }
        assert!(rows.are_due(false, Duration::ZERO));
        let mut rows = WindowRows::default();
        let row = WindowCount { ad_id: 1, user_sketch: vec![0; SKETCH_BYTES_MAX], ..Default::default() };
        rows.take(WINDOW_COUNTS, 0, 0, &row.encode_to_vec());
        assert!(rows.are_due(false, Duration::ZERO), "few rows may be many bytes");
    }

    #[test]
    fn an_impossible_row_takes_no_other_rows_place() {
        let mut rows = WindowRows::default();
        let row = WindowCount { ad_id: 1, campaign_id: 1, minute: 5, clicks: 7, revision: 3, ..Default::default() };
        let impossible = [
            WindowCount { clicks: u64::MAX, revision: 9, ..row.clone() },
            WindowCount { revision: REVISION_END, ..row.clone() },
            WindowCount { revision: 9, cost_sum_micros: -1, ..row.clone() },
            WindowCount { revision: 9, user_sketch: vec![0; DENSE_BYTES + 1], ..row.clone() },
        ];
        for (offset, row) in impossible.iter().chain([&row]).enumerate() {
            rows.take(WINDOW_COUNTS, 0, offset as i64, &row.encode_to_vec());
        }
        assert_eq!((rows.windows.into_values().collect(), rows.doubtful), (vec![row], impossible.to_vec()));
    }

    #[test]
    fn garbage_is_counted_and_passed() {
        let mut rows = WindowRows::default();
        rows.take(WINDOW_COUNTS, 0, 7, b"\xff\xff");
        assert_eq!((rows.undecodable, rows.progress[&(WINDOW_COUNTS, 0)]), (1, (7, 8)));
        let damaged = WindowBlock { cells: vec![5, 1], spend_micros: vec![1], ..WindowBlock::default() };
        rows.take(WINDOW_COUNTS, 0, 8, &damaged.encode_to_vec());
        assert_eq!((rows.undecodable, rows.windows.len()), (2, 0));
    }
}
