//! Lets old reports expire, and deletes them (docs/decisions/070-retention.md).
//!
//! Promises: a minute expires only after it is summed up. Rows are deleted five minutes after `reports.kept` announces
//! their expiry, so a reader gets all of its rows or an error.

use crate::reports::kept::RetentionDays;
use clicktally_proto::identity::cluster_id::ClusterId;
use sqlx::Connection;

use crate::audit::cluster::claim;
use crate::error::DatabaseError;
use crate::late_clicks;
use crate::locks::{AdvisoryLock, LockSession};
use crate::reports::roll_up::split;
use crate::reports::sums::quarters::hours_to_split;

/// Moves the bound of a level to the begin of a week or a day. It moves only if rows expire, so a young cluster can
/// still import old minutes. Age is measured from the horizon, or from the end of the sums if that is earlier.
macro_rules! expire {
    ($level:literal, $unit:literal, $table:literal, $begins:literal, $at_most:expr) => {
        concat!(
            "UPDATE reports.kept SET since = bound, changed_at = now()
             FROM (SELECT date_trunc('", $unit, "', least(least(audit.expiry_time(), min(before)) - $1 * interval '24 hours', ", $at_most, "), 'UTC') AS bound
                FROM reports.rolled_up) due
             WHERE level = '", $level, "' AND bound > since AND bound > least((SELECT min(", $begins, ") FROM ", $table, "),
                (SELECT min(day)::timestamp AT TIME ZONE 'UTC' FROM reports.copied_day WHERE day >= since AT TIME ZONE 'UTC'))"
        )
    };
}

/// The minutes of a copy stay until its quarter hours are summed.
macro_rules! first_without_quarters {
    () => {
        "(SELECT min(day)::timestamp AT TIME ZONE 'UTC' FROM reports.copied_day
          WHERE NOT has_quarters AND day NOT IN (SELECT day FROM reports.incomplete_day)
            AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'minutes'))"
    };
}

/// Deletes the oldest hour of a table, if its expiry was announced at least five minutes ago.
macro_rules! delete {
    ($level:literal, $table:literal, $begins:literal) => {
        concat!(
            "DELETE FROM ",
            $table,
            " WHERE ",
            $begins,
            " < (
                SELECT least(since, (SELECT min(",
            $begins,
            ") FROM ",
            $table,
            ") + interval '1 hour')
                FROM reports.kept WHERE level = '",
            $level,
            "' AND changed_at < now() - interval '5 minutes')"
        )
    };
}

/// Deletes the expired rows of one tier of `reports.fraud_rate`. Every click has a source, so the oldest row is found
/// among the rows by source.
macro_rules! delete_rates {
    ($level:literal, $tier:literal) => {
        concat!(
            "DELETE FROM reports.fraud_rate WHERE tier = '",
            $tier,
            "' AND dimension IN ('source', 'campaign', 'publisher') AND begins < (
                SELECT least(since, (SELECT min(begins) FROM reports.fraud_rate WHERE dimension = 'source' AND tier = '",
            $tier,
            "') + interval '1 hour')
                FROM reports.kept WHERE level = '",
            $level,
            "' AND changed_at < now() - interval '5 minutes')"
        )
    };
}

const DROP_WEEKS: &str = "SELECT reports.drop_partitions(since) FROM reports.kept
    WHERE level = 'minutes' AND changed_at < now() - interval '5 minutes'";

const DELETES: [&str; 13] = [
    // Expired minutes whose partition cannot be dropped, because it also holds newer minutes.
    delete!("minutes", "reports.ad_minute", "minute"),
    delete!("minutes", "reports.overruled_minute", "minute"),
    delete!("minutes", "reports.sophisticated_minute", "minute"),
    delete!("minutes", "reports.restatement", "minute"),
    // Marks and these amounts are kept as long as the sums, because quarter-hour rows have none of their own.
    delete!("sums", "reports.marked_minute", "minute"),
    delete!("sums", "reports.unbilled_minute", "minute"),
    delete!("sums", "reports.ad_hour", "begins"),
    delete!("sums", "reports.ad_day", "begins"),
    delete!("sums", "reports.campaign_hour", "begins"),
    delete!("sums", "reports.campaign_day", "begins"),
    // The marks of days that follow a final run, which `reports.live_mark` hides.
    "DELETE FROM reports.marked_minute WHERE ctid = ANY (ARRAY(
        SELECT mark.ctid FROM reports.batch_day shown JOIN reports.marked_minute mark
            ON minute >= day::timestamp AT TIME ZONE 'UTC' AND minute < (day + 1)::timestamp AT TIME ZONE 'UTC'
        WHERE shown.revision > 0 LIMIT 100000))",
    delete_rates!("minutes", "scoring"),
    delete_rates!("sums", "nightly"),
];

/// Sums the quarter hours that outlast their minutes, tells readers what has expired, and adds partitions for the weeks
/// to come.
///
/// # Errors
/// `ForeignDatabase`; `Sql`, also if a long query of `reports.ad_minute` holds up a new partition.
#[clicktally_proto::boxed]
pub async fn expire(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    days: RetentionDays,
) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "nothing expires while a recalculation replaces it");
    for hour in hours_to_split(session.connection(), days.minutes).await? {
        let mut transaction = session.connection().begin().await?;
        claim(&mut transaction, cluster).await?;
        split(&mut transaction, hour).await?;
        transaction.commit().await?;
    }
    let mut transaction = session.connection().begin().await?;
    claim(&mut transaction, cluster).await?;
    for (statement, days) in [
        (expire!("minutes", "week", "reports.ad_minute", "minute", first_without_quarters!()), days.minutes),
        (
            expire!(
                "sums",
                "day",
                "(SELECT min(begins) AS begins FROM reports.ad_hour
                  UNION ALL SELECT min(begins) FROM reports.impression_sum WHERE level = 'all_hour') oldest",
                "begins",
                "NULL"
            ),
            days.sums,
        ),
    ] {
        sqlx::query(statement).bind(i32::from(days)).execute(&mut *transaction).await?;
    }
    transaction.commit().await?;
    // Deduplicate the changed days, because a cluster without nightly billing never consumes these rows.
    let once = "WITH noted AS (DELETE FROM billing.changed_day RETURNING day)
        INSERT INTO billing.changed_day SELECT DISTINCT day FROM noted";
    sqlx::query(once).execute(session.connection()).await?;
    late_clicks::delete_outdated(session.connection()).await?;
    // With `postgres_hours`, the roll-up adds hourly partitions instead.
    if days.postgres_hours == 0 {
        sqlx::query("SELECT reports.add_partitions(now())").execute(session.connection()).await?;
    }
    Ok(())
}

/// Deletes one batch of expired rows. Returns `false` if nothing more can be deleted now.
///
/// # Errors
/// `Sql`, also if a long query of `reports.ad_minute` holds up the drop of a partition.
#[clicktally_proto::boxed]
pub async fn delete_expired(session: &mut LockSession) -> Result<bool, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "nothing is deleted while a recalculation sums it up");
    sqlx::query(DROP_WEEKS).execute(session.connection()).await?;
    let mut deleted = 0;
    for delete in DELETES {
        deleted += sqlx::query(delete).execute(session.connection()).await?.rows_affected();
    }
    Ok(deleted > 0)
}
