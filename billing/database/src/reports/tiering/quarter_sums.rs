//! Sums the minutes of a copy by quarter hour, as `roll_up::split` does in PostgreSQL. Tasks write these sums
//! with the others, so only a day that was never restated needs this.

use std::collections::BTreeMap;

use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use sqlx::PgConnection;

use crate::binary_copy::Fields;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::kinds::Kind;
use crate::reports::files::reader::{CountsRow, Selection};
use crate::reports::files::writer::{FileWriter, list_files};
use crate::reports::rules::report_counts::{ReportCounts, ReportKey};
use crate::reports::rules::report_parts::QUARTER_MINUTES;
use crate::reports::sums::quarters::is_kept_by_quarter;

pub(super) async fn add_quarters(t: &mut PgConnection, reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    let mut minutes = Selection::of_day(day).read(t, reports, Kind::Minute).await?;
    let mut writer = FileWriter::new(reports, day, Kind::Quarter, "")?;
    // Those of one quarter of one ad, whose minutes follow each other.
    let mut sums: BTreeMap<ReportKey, ReportCounts> = BTreeMap::new();
    while let Some(tuples) = minutes.try_next().await? {
        for fields in Fields::of_tuples(&tuples) {
            let CountsRow { campaign_id, ad_id, begins, dimensions, campaign_text, ad_text, counts, .. } =
                CountsRow::of(fields, Kind::Minute)?;
            let begins = Minute(begins.0 - begins.0 % QUARTER_MINUTES);
            let is_other = |key: &ReportKey| (key.campaign_id, key.ad_id, key.begins) != (campaign_id, ad_id, begins);
            if sums.keys().next().is_some_and(is_other) {
                write(&mut writer, std::mem::take(&mut sums)).await?;
            }
            if is_kept_by_quarter(begins) {
                let key = ReportKey { begins, campaign_id, ad_id, dimensions: dimensions.map(str::to_owned) };
                let (campaign_text, ad_text) = (campaign_text.to_owned(), ad_text.to_owned());
                sums.entry(key).or_default().merge(ReportCounts { campaign_text, ad_text, ..counts });
            }
        }
    }
    write(&mut writer, sums).await?;
    list_files(t, day, None, &writer.finish().await?).await?;
    sqlx::query("UPDATE reports.copied_day SET has_quarters = true WHERE day = $1").bind(day.date()).execute(t).await?;
    Ok(())
}

async fn write(writer: &mut FileWriter<'_>, sums: BTreeMap<ReportKey, ReportCounts>) -> Result<(), DatabaseError> {
    for (key, counts) in sums {
        writer.add_sum(&key, &counts).await?;
    }
    Ok(())
}
