//! The stages that read files of reports: to turn them into records, or to find the damaged ones.

use clicktally_archive::work::{Context, Dataset, Planned, Task, Work, pieces_of};
use clicktally_archive::{ArchiveError, ReportFiles};
use clicktally_archive_file::records::{Put, Records, Take, click_id_of, click_key, window_key};
use clicktally_database::day_files::{DayFiles, Wanted};
use clicktally_database::reports::cold::{AdRow, DaySource, HeldDays, Kind, LateClicks, LateRecord, ReportFile};
use clicktally_database::reports::quarters::is_kept_by_quarter;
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
}

impl Task for ReadRows {
    const STAGE: &'static str = "rows";
    const IS_KEPT: bool = false;
    /// The highest revision.
    type Output = i64;

    fn run(self, context: &mut Context<'_>) -> Result<i64, ArchiveError> {
        let store = ReportFiles::in_task(context.store);
        let mut revision = 0;
        for ReportFile { kind, stored, .. } in self.files {
            let tuples = context.block_on(store.read(stored, Wanted::default()))?;
            let records = context.outputs.of((0, 0));
            if kind == Kind::LateClick {
                LateRecord::all_in(&tuples).for_each(|late| put_late_click(late, records));
            } else {
                let tag = if kind == Kind::Overruled { Tag::Overruled } else { Tag::Shown };
                let is_split = |row: &AdRow| kind == Kind::Hour && self.has_quarters && is_kept_by_quarter(row.begins);
                for (row, labels) in AdRow::all_in(&tuples, kind).filter(|(row, _)| !is_split(row)) {
                    revision = revision.max(row.revision);
                    let key = window_key(row.campaign_id, row.begins);
                    RowRecord::put(records, key, tag, &row, [labels.campaign_text, labels.ad_text]);
                }
            }
            context.write_if_full()?;
        }
        Ok(revision)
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
    let rows_max = i64::try_from(work.options.memory_bytes_max / ROW_BYTES).unwrap_or(i64::MAX);
    let mut chunks: Vec<(Vec<ReportFile>, i64)> = Vec::new();
    for file in files {
        let more = file.stored.rows;
        let (mut chunk, rows) = chunks.pop_if(|(_, rows)| *rows + more <= rows_max).unwrap_or_default();
        chunk.push(file);
        chunks.push((chunk, rows + more));
    }
    let planned = |(files, _)| Planned { task: task(files), inputs: Vec::new(), day, place: "0".to_owned() };
    chunks.into_iter().map(planned).collect()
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

/// The records of the files, and their highest revision.
async fn read(
    work: &Work,
    day: Day,
    files: Vec<ReportFile>,
    has_quarters: bool,
) -> Result<(Dataset, i64), ArchiveError> {
    let read = work.run(tasks_of(work, day, files, |files| ReadRows { files, has_quarters })).await?;
    Ok((pieces_of(&read, (0, 0)), read.iter().map(|task| task.output).max().unwrap_or(0)))
}

/// What reports show of a day.
pub(crate) struct ShownRows {
    pub(crate) source: DaySource,
    /// [`RowRecord`]s by window: the minutes and what the stream said of them, or else the finest sums.
    pub(crate) records: Dataset,
    pub(crate) revision: i64,
}

impl ShownRows {
    /// `kinds`: the files that the source needs. `skips_lost`: the rows of a lost file are left out, and are no error.
    #[clicktally_proto::boxed]
    pub(crate) async fn of(
        work: &Work,
        held: &mut HeldDays,
        day: Day,
        kinds: &[Kind],
        skips_lost: bool,
    ) -> Result<ShownRows, ArchiveError> {
        let step = work.options.progress.step("read reports", 1);
        let mut source = held.source(day, kinds).await?;
        step.finish_task();
        drop(step);
        let mut may_be_damaged = source.lacks_files;
        loop {
            let doubted = if may_be_damaged { source.files.clone() } else { Vec::new() };
            let unreadable = unreadable_files(work, day, doubted, held.since_ms).await?;
            if let Some(lost) = held.take_lost(&mut source, &unreadable).await?.filter(|_| !skips_lost) {
                return Err(lost.into());
            }
            let mut files = source.files.clone();
            files.retain(|file| match file.kind {
                Kind::Quarter => source.has_quarters,
                kind => matches!(kind, Kind::Minute | Kind::Overruled | Kind::Hour),
            });
            match read(work, day, files, source.has_quarters).await {
                Err(error) if !may_be_damaged && error.next_move() == NextMove::Halt => may_be_damaged = true,
                read => return read.map(|(records, revision)| ShownRows { source, records, revision }),
            }
        }
    }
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
    dataset.extend(read(work, day, files, false).await?.0);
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
