//! The stages that read files of reports: to turn them into records, or to find the damaged ones.

use clicktally_archive::work::{Context, Dataset, Planned, Task, Work, pieces_of};
use clicktally_archive::{ArchiveError, ReportFiles, batches};
use clicktally_archive_file::records::{Put, Records, Take, click_id_of, click_key, window_key};
use clicktally_database::day_files::{DayFiles, Wanted};
use clicktally_database::reports::files::{AdRow, Kind, ReportFile};
use clicktally_database::reports::sums::quarters::is_kept_by_quarter;
use clicktally_database::reports::tiering::{DaySource, HeldDays, LateClicks, LateRecord};
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::next_move::NextMove;
use serde::{Deserialize, Serialize};

use super::record::{RowRecord, Tag};

/// A task reads as many rows as its memory has room for at this size.
const ROW_BYTES: usize = 256;

#[derive(Serialize, Deserialize)]
pub(super) struct ReadRows {
    files: Vec<ReportFile>,
    /// Sums by quarter hour take the place of their hours.
    has_quarters: bool,
    /// The rows are sums, of which only the users are needed.
    are_users: bool,
}

impl Task for ReadRows {
    const STAGE: &'static str = "rows";
    const IS_KEPT: bool = false;
    type Output = Seen;

    fn run(self, context: &mut Context<'_>) -> Result<Seen, ArchiveError> {
        let store = ReportFiles::in_task(context.store);
        let mut seen = Seen::default();
        for ReportFile { kind, stored, .. } in self.files {
            let tuples = context.block_on(store.read(stored, Wanted::default()))?;
            let records = context.outputs.of((0, 0));
            if kind == Kind::LateClick {
                LateRecord::all_in(&tuples).for_each(|late| put_late_click(late, records));
            } else if self.are_users {
                let tag = match kind {
                    Kind::Quarter => Tag::AdQuarter,
                    Kind::Hour => Tag::AdHour,
                    _ => Tag::AdDay,
                };
                AdRow::all_in(&tuples, kind).for_each(|(sum, _)| RowRecord::put_sum(records, tag, &sum, [""; 2]));
            } else {
                let tag = if kind == Kind::Overruled { Tag::Overruled } else { Tag::Shown };
                let is_split = |row: &AdRow| kind == Kind::Hour && self.has_quarters && is_kept_by_quarter(row.begins);
                for (row, labels) in AdRow::all_in(&tuples, kind).filter(|(row, _)| !is_split(row)) {
                    seen =
                        seen.and(Seen { revision: row.revision, lacks_users: tag == Tag::Shown && row.lacks_users() });
                    let key = window_key(row.campaign_id, row.begins);
                    RowRecord::put(records, key, tag, &row, [labels.campaign_text, labels.ad_text]);
                }
            }
            context.write_if_full()?;
        }
        Ok(seen)
    }
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Seen {
    /// The highest one.
    revision: i64,
    /// Some row does not know its users.
    lacks_users: bool,
}

impl Seen {
    fn and(self, other: Seen) -> Seen {
        Seen { revision: self.revision.max(other.revision), lacks_users: self.lacks_users || other.lacks_users }
    }
}

/// Returns the names of the files that are missing or damaged.
#[derive(Serialize, Deserialize)]
pub(super) struct CheckRows {
    files: Vec<ReportFile>,
    /// A file may be put back, so no later attempt reuses the task.
    at_ms: UnixMillis,
}

impl Task for CheckRows {
    const STAGE: &'static str = "check";
    const IS_KEPT: bool = false;
    type Output = Vec<String>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<String>, ArchiveError> {
        let store = ReportFiles::in_task(context.store);
        let mut lost = Vec::new();
        for file in self.files {
            match context.block_on(store.read(file.stored, Wanted::default())) {
                Err(DatabaseError::DayFileLost { file, .. }) => lost.push(file),
                read => drop(read?),
            }
        }
        Ok(lost)
    }
}

fn tasks_of<T>(work: &Work, day: Day, files: Vec<ReportFile>, task: impl Fn(Vec<ReportFile>) -> T) -> Vec<Planned<T>> {
    let rows_max = (work.options.memory_bytes_max / ROW_BYTES) as u64;
    let planned = |files| Planned { task: task(files), inputs: Vec::new(), day, place: "0".to_owned() };
    batches(files, rows_max, |file| file.stored.rows.unsigned_abs(), |_, _| true).into_iter().map(planned).collect()
}

/// The names of the files that are missing or damaged at this time.
pub(crate) async fn unreadable_files(
    work: &Work,
    day: Day,
    files: Vec<ReportFile>,
    at_ms: UnixMillis,
) -> Result<Vec<String>, ArchiveError> {
    let checked = work.run(tasks_of(work, day, files, |files| CheckRows { files, at_ms })).await?;
    Ok(checked.into_iter().flat_map(|task| task.output).collect())
}

async fn read(
    work: &Work,
    day: Day,
    files: Vec<ReportFile>,
    has_quarters: bool,
    are_users: bool,
) -> Result<(Dataset, Seen), ArchiveError> {
    let read = work.run(tasks_of(work, day, files, |files| ReadRows { files, has_quarters, are_users })).await?;
    Ok((pieces_of(&read, (0, 0)), read.iter().map(|task| task.output).fold(Seen::default(), Seen::and)))
}

/// Why the rows of a day are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    Compare,
    /// The rows keep their counts, and get billed amounts.
    Price,
    /// New counts replace the rows. With `skips_lost`, the rows of a lost file are left out instead of causing an
    /// error.
    Count {
        skips_lost: bool,
    },
}

impl Reading {
    fn kinds(self) -> &'static [Kind] {
        use Kind::{Hour, LateClick, Minute, Overruled, Quarter, Restatement};
        match self {
            Reading::Compare => &[Minute, Overruled, LateClick],
            Reading::Price => &[Minute, Overruled, Restatement, LateClick, Quarter, Hour],
            Reading::Count { .. } => &[Minute, Overruled, Restatement, LateClick],
        }
    }
}

/// What reports show of a day.
pub(crate) struct ShownRows {
    pub(crate) source: DaySource,
    /// [`RowRecord`]s by window: the minutes and what the stream said of them, or else, to price them, the finest sums.
    pub(crate) records: Dataset,
    pub(crate) revision: i64,
    /// Whether the day's minutes have expired, or some are lost.
    pub(crate) lacks_minutes: bool,
    /// The stored sums, if only they may still count the users that are erased.
    pub(crate) stored_users: Option<Dataset>,
}

impl ShownRows {
    #[clicktally_proto::boxed]
    pub(crate) async fn of(
        work: &Work,
        held: &mut HeldDays,
        day: Day,
        reading: Reading,
    ) -> Result<ShownRows, ArchiveError> {
        let is_counted = matches!(reading, Reading::Count { .. });
        let step = work.options.progress.step("read reports", 1);
        let mut source = held.source(day, reading.kinds(), false).await?;
        step.finish_task();
        drop(step);
        let (mut lacks_minutes, mut may_be_damaged) = (!source.has_minutes, source.lacks_files);
        let (records, seen) = loop {
            for (kind, error) in take_lost(work, held, &mut source, may_be_damaged).await? {
                // No number depends on the list of a day's changes.
                if kind != Kind::Restatement && reading != (Reading::Count { skips_lost: true }) {
                    return Err(error.into());
                }
                lacks_minutes |= kind == Kind::Minute;
            }
            let is_shown = |kind| match kind {
                Kind::Quarter => source.has_quarters,
                kind => matches!(kind, Kind::Minute | Kind::Overruled | Kind::Hour),
            };
            let shown = Vec::from_iter(source.files.iter().filter(|file| is_shown(file.kind)).cloned());
            match read(work, day, shown, source.has_quarters, false).await {
                Err(error) if !may_be_damaged && error.next_move() == NextMove::Halt => may_be_damaged = true,
                read => break read?,
            }
        };
        let mut stored_users = None;
        if reading != Reading::Compare && (seen.lacks_users || is_counted && lacks_minutes) {
            let mut sums = held.source(day, &[Kind::Quarter, Kind::Hour, Kind::Day], true).await?;
            take_lost(work, held, &mut sums, true).await?;
            stored_users = Some(read(work, day, sums.files, false, true).await?.0);
        }
        Ok(ShownRows { source, records, revision: seen.revision, lacks_minutes, stored_users })
    }
}

/// See [`HeldDays::take_lost`]. `may_be_damaged`: tasks read each file first.
async fn take_lost(
    work: &Work,
    held: &mut HeldDays,
    source: &mut DaySource,
    may_be_damaged: bool,
) -> Result<Vec<(Kind, DatabaseError)>, ArchiveError> {
    let doubted = if may_be_damaged { source.files.clone() } else { Vec::new() };
    let unreadable = unreadable_files(work, source.day, doubted, held.since_ms).await?;
    Ok(held.take_lost(source, &unreadable).await?)
}

/// The valid late clicks of a day, keyed by their id: see [`take_late_click`].
#[clicktally_proto::boxed]
pub(crate) async fn late_clicks(work: &Work, day: Day) -> Result<Dataset, ArchiveError> {
    let mut clicks = LateClicks::of_day(&work.database, day).await?;
    let mut dataset = Dataset::new();
    let mut records = Records::default();
    while let Some(fetched) = clicks.fetch().await? {
        fetched.into_iter().for_each(|late| put_late_click(late, &mut records));
        if work.is_full(&records) {
            dataset.extend(work.upload(day, std::mem::take(&mut records)).await?);
        }
    }
    let files = std::mem::take(&mut clicks.files);
    drop(clicks);
    dataset.extend(work.upload(day, records).await?);
    dataset.extend(read(work, day, files, false, false).await?.0);
    Ok(dataset)
}

fn put_late_click(late: LateRecord, records: &mut Records) {
    records.push(click_key(late.click_id), |fields| {
        fields.number(late.shard);
        fields.number(late.log_offset);
    });
}

pub(crate) fn take_late_click(key: u64, mut fields: Take<'_>) -> LateRecord {
    LateRecord { click_id: click_id_of(key), shard: fields.number(), log_offset: fields.number() }
}
