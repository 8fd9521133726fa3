//! The transaction that switches the reports of some days to the files that tasks have written.
//!
//! *Promises*: readers see the old files and sums of all days, or the new ones. The transaction grows with a day's rows
//! only if that day stays in the per-ad tables.

use std::collections::BTreeSet;

use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::fault;
use sqlx::PgConnection;

use super::recalculation::Recount;
use crate::binary_copy::{BinaryCopy, CopyTarget, copy_rows};
use crate::day::Day;
use crate::day_files::folder_of;
use crate::error::DatabaseError;
use crate::locks::AdvisoryLock;
use crate::reports::files::{AdRow, Kind, Labels, ReportFile, cold_days, list_files};
use crate::reports::spans::{begin, execute, within};
use crate::reports::tiering::{HeldDays, delete_rows, load_tables, move_late_clicks, remove_unlisted};
use crate::reports::{Placement, ReportStore};

/// A staging table with the columns of [`Kind::Hour`], the number of users, and the name of each sum's target table.
const NEW_SUMS: CopyTarget = CopyTarget { table: "pg_temp.new_sum", columns: 21 };
const CAMPAIGN_VALUES: &str = "campaign_text, clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, \
    revision, user_sketch, sophisticated_clicks, unbilled_micros, given_away_micros, unique_users";

/// The tables that have the sums of all days.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SumTable {
    CampaignHour,
    CampaignDay,
    CubeHour,
    CubeDay,
}

impl SumTable {
    pub const ALL: [SumTable; 4] =
        [SumTable::CampaignHour, SumTable::CampaignDay, SumTable::CubeHour, SumTable::CubeDay];

    fn name(self) -> &'static str {
        ["campaign_hour", "campaign_day", "cube_hour", "cube_day"][self as usize]
    }
}

/// The result of the tasks that restated a day.
#[derive(Debug)]
pub struct RestatedDay {
    pub day: Day,
    /// All files of its new copy.
    pub files: Vec<ReportFile>,
    pub has_quarters: bool,
    /// The final run whose amounts the rows have.
    pub billed_revision: Option<i32>,
    /// Whether the new sums are complete. If not, the per-campaign sums that neither changed nor have billed amounts
    /// are kept.
    pub has_all_sums: bool,
    /// Whether a new sum without a user sketch keeps the stored sketch. Only the stored sums still count users who have
    /// been erased.
    pub keeps_users: bool,
}

/// Collects the new sums outside any transaction. Dropping it changes nothing.
#[derive(Debug)]
pub struct Switch<'a>(&'a mut HeldDays);

impl Switch<'_> {
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn prepare(held: &mut HeldDays) -> Result<Switch<'_>, DatabaseError> {
        let create = format!(
            "CREATE TEMPORARY TABLE new_sum AS SELECT {}, 0::bigint AS unique_users, '' AS target FROM reports.ad_hour LIMIT 0",
            Kind::Hour.column_list()
        );
        execute(held.connection(), create).await?;
        Ok(Switch(held))
    }

    /// Stages new sums for a table. Each sum comes with its campaign's string id.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_sums(&mut self, table: SumTable, sums: &[(AdRow, String)]) -> Result<(), DatabaseError> {
        copy_rows(self.0.connection(), NEW_SUMS, sums, |fields, (sum, campaign_text)| {
            let dimensions = Dimension::ALL.map(|dimension| sum.dimensions.text(dimension));
            let labels = Labels { dimensions: dimensions.each_ref().map(|text| &**text), campaign_text, ad_text: "" };
            sum.put(Kind::Hour, labels, fields)?;
            fields.nullable(sum.unique_users, BinaryCopy::int8);
            fields.text(table.name());
            Ok(())
        })
        .await
    }

    /// Switches the days to their new files and sums. `recount` is `None` if only the billed amounts change.
    ///
    /// # Errors
    /// `Sql`; `Archive`. An error changes nothing.
    #[clicktally_proto::boxed]
    pub async fn commit(self, days: &[RestatedDay], recount: Option<Recount<'_>>) -> Result<(), DatabaseError> {
        let reports = self.0.reports.clone();
        let placement = reports.placement();
        let mut roll_ups = reports.lock(AdvisoryLock::RollUps).await?;
        for restated in days {
            require_stored(&reports, restated).await?;
        }
        let mut t = begin(self.0.connection()).await?;
        if let Some(recount) = recount {
            recount.record(&mut t, days[0].day..=days[days.len() - 1].day).await?;
        }
        for restated in days {
            switch_day(&mut t, &reports, restated, recount, placement).await?;
        }
        fault::point("stage.write reports");
        t.commit().await?;
        for restated in days {
            if let Err(error) = remove_unlisted(&reports, &mut roll_ups, restated.day).await {
                tracing::warn!(day = %restated.day, %error, "unused files of this day's reports are not deleted yet");
            }
        }
        roll_ups.unlock_all().await
    }
}

/// Fails if any of the day's new files is gone, so that the day never names a file that the archive lacks.
async fn require_stored(reports: &ReportStore, restated: &RestatedDay) -> Result<(), DatabaseError> {
    let stored = BTreeSet::from_iter(reports.files()?.list(folder_of(restated.day)).await?);
    match restated.files.iter().find(|file| !stored.contains(&file.stored.file)) {
        Some(gone) => Err(DatabaseError::Archive(format!("{} was deleted meanwhile", gone.stored.file).into())),
        None => Ok(()),
    }
}

async fn switch_day(
    t: &mut PgConnection,
    reports: &ReportStore,
    restated: &RestatedDay,
    recount: Option<Recount<'_>>,
    placement: Placement,
) -> Result<(), DatabaseError> {
    let RestatedDay { day, has_quarters, .. } = *restated;
    let is_cold = placement == Placement::Files || !cold_days(t, &day.minutes()).await?.is_empty();
    // The triggers dictate this order: new sums clear the day's billed mark, and a new mark discards the day's copy.
    execute(t, format!("SELECT reports.forget_copy('{day}')")).await?;
    replace_sums(t, restated).await?;
    if let Some(recount) = recount {
        recount.mark(t, day).await?;
    }
    if let Some(revision) = restated.billed_revision {
        let billed = "INSERT INTO reports.billed_day VALUES ($1, $2) ON CONFLICT (day) DO UPDATE SET revision = $2";
        sqlx::query(billed).bind(day.date()).bind(revision).execute(&mut *t).await?;
    }
    if is_cold && fault::is_broken("outdated-copy-reused") {
        execute(t, "UPDATE reports.day_file SET replaced_at = NULL WHERE replaced_at = now()".to_owned()).await?;
    } else {
        list_files(t, day, None, &restated.files).await?;
    }
    let copied = format!(
        "INSERT INTO reports.copied_day VALUES ('{day}', {is_cold}, {has_quarters});
         DELETE FROM reports.incomplete_day WHERE day = '{day}' AND lacks = 'files'"
    );
    execute(t, copied).await?;
    if is_cold {
        move_late_clicks(t, reports, day).await?;
        return delete_rows(t, day, placement == Placement::Files).await;
    }
    if recount.is_some() {
        // Retention sums the quarter hours again from the new minutes.
        execute(t, format!("DELETE FROM reports.ad_quarter WHERE {}", within(&day.minutes(), "begins"))).await?;
    }
    load_tables(t, reports, day).await?;
    let Some(Recount { revision, .. }) = recount else { return Ok(()) };
    let outdated = format!(
        "DELETE FROM reports.top_ads list WHERE {}
            AND EXISTS (SELECT FROM reports.ad_minute WHERE minute = list.minute AND revision = {revision} OFFSET 0)",
        within(&day.minutes(), "minute")
    );
    execute(t, outdated).await.map(drop)
}

async fn replace_sums(t: &mut PgConnection, restated: &RestatedDay) -> Result<(), DatabaseError> {
    let of_day = within(&restated.day.minutes(), "begins");
    let has_amounts = format!("{of_day} AND (unbilled_micros, given_away_micros) <> (0, 0)");
    let cube_columns = Kind::Hour.column_list();
    let new_values = CAMPAIGN_VALUES.replace(", ", ", excluded.");
    for unit in ["hour", "day"] {
        if restated.keeps_users {
            keep_users(t, unit, &of_day).await?;
        }
        let outdated = if restated.has_all_sums {
            format!("DELETE FROM reports.campaign_{unit} WHERE {of_day}")
        } else {
            format!(
                "UPDATE reports.campaign_{unit} SET unbilled_micros = 0, given_away_micros = 0
                 WHERE {has_amounts} AND EXISTS (SELECT FROM reports.campaign_day WHERE {has_amounts})"
            )
        };
        let replace = format!(
            "{outdated};
             INSERT INTO reports.campaign_{unit} (begins, campaign_id, {CAMPAIGN_VALUES})
                SELECT begins, campaign_id, {CAMPAIGN_VALUES} FROM pg_temp.new_sum
                WHERE target = 'campaign_{unit}' AND {of_day} ORDER BY 1, 2
                ON CONFLICT (begins, campaign_id) DO UPDATE SET ({CAMPAIGN_VALUES}) = (excluded.{new_values});
             DELETE FROM reports.cube_{unit} WHERE {of_day};
             INSERT INTO reports.cube_{unit} ({cube_columns})
                SELECT {cube_columns} FROM pg_temp.new_sum WHERE target = 'cube_{unit}' AND {of_day} ORDER BY begins"
        );
        execute(t, replace).await?;
    }
    Ok(())
}

/// Copies the stored user sketch into each new sum that has none.
async fn keep_users(t: &mut PgConnection, unit: &str, of_day: &str) -> Result<(), DatabaseError> {
    let keep = format!(
        "UPDATE pg_temp.new_sum sum SET user_sketch = stored.user_sketch,
            unique_users = CASE WHEN stored.unique_users > sum.clicks THEN sum.clicks ELSE stored.unique_users END
         FROM (SELECT * FROM reports.campaign_{unit} WHERE {of_day}) stored
         WHERE target = 'campaign_{unit}' AND (sum.begins, sum.campaign_id) = (stored.begins, stored.campaign_id)
            AND sum.user_sketch IS NULL;
         UPDATE pg_temp.new_sum sum SET user_sketch = stored.user_sketch
         FROM (SELECT * FROM reports.cube_{unit} WHERE {of_day} AND clicks > 0) stored
         WHERE target = 'cube_{unit}' AND sum.clicks > 0
            AND (sum.begins, sum.campaign_id, sum.device_type, sum.country, sum.region, sum.ad_format)
                = (stored.begins, stored.campaign_id, stored.device_type, stored.country, stored.region, stored.ad_format)
            AND sum.user_sketch IS NULL"
    );
    execute(t, keep).await.map(drop)
}
