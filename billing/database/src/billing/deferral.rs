//! `billing.deferred_run`: runs of final days that wait for the end of a week, and the facts that decide it.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;
use sqlx::Row;

use crate::column::{from_bigint, from_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// What has changed for a day since its newest run, which is final.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeSinceRun {
    pub computed_at_ms: UnixMillis,
    /// The valid and invalid clicks of the run.
    pub counted_clicks: u64,
    /// Number of late records: late clicks with their copies, and the live scorer's verdicts.
    pub late_records: u64,
    /// Whether anything else changed, such as an import, a manual verdict, an assignment or a recovered file.
    pub has_other_changes: bool,
}

/// The day's changes since its final run. `None` if the day has no run, or its newest run is a draft.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn change_since_run(database: &Database, day: Day) -> Result<Option<ChangeSinceRun>, DatabaseError> {
    // A file that was merged from files of the run is no change in itself.
    let row = sqlx::query(
        "WITH run AS (SELECT * FROM billing.batch_run WHERE day = $1 ORDER BY revision DESC LIMIT 1),
         billed AS (SELECT unnest(files) AS name FROM run),
         late AS (SELECT sum(records) AS records, bool_or(has_decision) AS has_decision FROM billing.late_file WHERE day = $1)
         SELECT computed_at, unique_valid_clicks + invalid_clicks AS clicks, coalesce(records, 0)::bigint AS records,
            has_decision IS TRUE OR $1 IN (TABLE billing.redecided_day)
            OR EXISTS (SELECT billing.first_name(file) FROM billing.uncounted_file JOIN billing.archive_manifest USING (file)
                WHERE event_days @> ARRAY[$1] INTERSECT TABLE billed)
            OR EXISTS (
                SELECT billing.first_name(file) FROM billing.counted_file listed
                WHERE event_days @> ARRAY[$1] AND NOT EXISTS (
                    SELECT FROM billing.late_file
                    WHERE (day, stream, log_generation, shard) = ($1, listed.stream, listed.log_generation, listed.shard)
                        AND offset_from >= listed.offset_from AND offset_from < listed.offset_to OFFSET 0)
                EXCEPT TABLE billed
                EXCEPT SELECT billing.first_name(replaced_by) FROM billing.replaced_file
                    WHERE billing.first_name(file) IN (TABLE billed)) AS has_other_changes
         FROM run, late WHERE state = 'final'",
    );
    let Some(row) = row.bind(day.date()).fetch_optional(database.pool()).await? else { return Ok(None) };
    Ok(Some(ChangeSinceRun {
        computed_at_ms: from_timestamp(row.try_get("computed_at")?)?,
        counted_clicks: from_bigint(row.try_get("clicks")?, "clicks")?,
        late_records: from_bigint(row.try_get("records")?, "clicks")?,
        has_other_changes: row.try_get("has_other_changes")?,
    }))
}

/// What a nightly run does with the days that are due. Each list is in order.
#[derive(Debug, Default)]
pub struct NightPlan {
    pub billed: Vec<Day>,
    /// The billed days that are billed only because a week has ended.
    pub weekly: Vec<Day>,
    pub deferred: Vec<Day>,
}

/// Records the deferred and the weekly runs. A deferred day that is no longer due, for example because its late file
/// was given up, stops waiting.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_plan(database: &Database, plan: &NightPlan) -> Result<(), DatabaseError> {
    let dates = |days: &[Day]| Vec::from_iter(days.iter().map(|day| day.date()));
    sqlx::query(
        "WITH undue AS (
            DELETE FROM billing.deferred_run deferred WHERE day <> ALL ($1 || $3) AND NOT EXISTS (
                SELECT FROM billing.batch_run WHERE (day, revision, state) = (deferred.day, deferred.revision, 'final')))
         INSERT INTO billing.deferred_run
         SELECT day, max(revision) + 1, day = ANY ($2) FROM billing.batch_run
         WHERE day = ANY ($2 || $3) AND state = 'final' GROUP BY day
         ON CONFLICT (day, revision) DO UPDATE SET is_weekly = excluded.is_weekly",
    )
    .bind(dates(&plan.billed))
    .bind(dates(&plan.weekly))
    .bind(dates(&plan.deferred))
    .execute(database.pool())
    .await?;
    Ok(())
}

/// The days that a nightly run has put off and that are not final again yet, in order.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn deferred_days(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let days: Vec<NaiveDate> = sqlx::query_scalar(
        "SELECT day FROM billing.deferred_run LEFT JOIN billing.batch_run USING (day, revision)
         WHERE state IS DISTINCT FROM 'final' ORDER BY day",
    )
    .fetch_all(database.pool())
    .await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// The inputs of a day's attribution, apart from weekly runs.
#[derive(Debug)]
pub struct PromptInputs {
    pub day: Day,
    /// Hash of the conversions, the attribution windows, the changes of owner and all runs that are not weekly.
    pub sha256: String,
    pub has_weekly_run: bool,
    /// What [`stamp_attribution`] has stored.
    pub stamp: Option<String>,
}

/// `window_days`: how far an attribution looks back. It also reads the clicks and conversions of the next day, and the
/// conversions of later days that retract some of its own.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn prompt_inputs(
    database: &Database,
    days: &[Day],
    window_days: u32,
) -> Result<Vec<PromptInputs>, DatabaseError> {
    let rows: Vec<(NaiveDate, String, bool, Option<String>)> = sqlx::query_as(
        "WITH conversions AS MATERIALIZED (
            SELECT day, encode(sha256(string_agg(sha256, '' ORDER BY sha256)::bytea), 'hex') AS files
            FROM billing.conversion_file, unnest(event_days) AS day GROUP BY day),
         catalogue AS MATERIALIZED (
            SELECT ARRAY(SELECT (advertiser_id, days) FROM catalog.attribution_window ORDER BY advertiser_id)::text
                || count(*) FILTER (WHERE has_moved) AS state
            FROM (SELECT advertiser_id <> lag(advertiser_id) OVER (PARTITION BY campaign_id ORDER BY revision) AS has_moved
                FROM catalog.campaign_terms) terms)
         SELECT asked, encode(sha256(concat(catalogue.state, runs.prompt,
                ARRAY(SELECT files FROM conversions WHERE day BETWEEN asked - $2 AND coalesce(
                    (SELECT last_retraction_day FROM billing.retracted_day WHERE day = asked), asked + 1)
                ORDER BY day))::bytea), 'hex'),
            runs.has_weekly IS TRUE, (SELECT weekly_stamp FROM billing.attribution_day WHERE day = asked)
         FROM catalogue, unnest($1) asked, LATERAL (
            SELECT string_agg(manifest_sha256, '' ORDER BY day, revision) FILTER (WHERE is_weekly IS NOT TRUE) AS prompt,
                bool_or(is_weekly) AS has_weekly
            FROM billing.batch_run LEFT JOIN billing.deferred_run USING (day, revision)
            WHERE day BETWEEN asked - $2 AND asked + 1) runs",
    )
    .bind(Vec::from_iter(days.iter().map(|day| day.date())))
    .bind(window_days.cast_signed())
    .fetch_all(database.pool())
    .await?;
    let inputs =
        |(day, sha256, has_weekly_run, stamp)| PromptInputs { day: Day::from(day), sha256, has_weekly_run, stamp };
    Ok(rows.into_iter().map(inputs).collect())
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn stamp_attribution(database: &Database, day: Day, stamp: &str) -> Result<(), DatabaseError> {
    let update = sqlx::query("UPDATE billing.attribution_day SET weekly_stamp = $2 WHERE day = $1");
    update.bind(day.date()).bind(stamp).execute(database.pool()).await?;
    Ok(())
}
