//! Sums the minutes of a copy by quarter hour, as `roll_up::split` does in PostgreSQL. Tasks write these sums
//! with the others, so only a day that was never restated needs this.

use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use sqlx::PgConnection;

use super::minute_sums::MinuteSums;
use crate::binary_copy::Fields;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::kinds::Kind;
use crate::reports::files::reader::{CountsRow, Selection};
use crate::reports::files::writer::{FileWriter, list_files};
use crate::reports::rules::report_parts::QUARTER_MINUTES;
use crate::reports::sums::quarters::is_kept_by_quarter;

pub(super) async fn add_quarters(t: &mut PgConnection, reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    let mut minutes = Selection::of_day(day).read(t, reports, Kind::Minute).await?;
    let mut writer = FileWriter::new(reports, day, Kind::Quarter, "")?;
    let mut sums = MinuteSums::default();
    while let Some(tuples) = minutes.try_next().await? {
        for fields in Fields::of_tuples(&tuples) {
            let row = CountsRow::of(fields, Kind::Minute)?;
            let begins = Minute(row.begins.0 - row.begins.0 % QUARTER_MINUTES);
            if is_kept_by_quarter(begins) {
                writer.add_sums(&sums.add(row, begins)).await?;
            }
        }
    }
    writer.add_sums(&sums.take()).await?;
    list_files(t, day, None, &writer.finish().await?).await?;
    sqlx::query("UPDATE reports.copied_day SET has_quarters = true WHERE day = $1").bind(day.date()).execute(t).await?;
    Ok(())
}
