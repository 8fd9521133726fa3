//! `reports.anomaly` and `reports.anomaly_progress`.
//!
//! Promises: an interval's episodes are committed with the progress. An episode has one row, however often it is
//! written. It is posted again when it becomes critical.

use clicktally_proto::anomaly::{Episode, Kind, QUIET_S, Severity};
use clicktally_proto::identity::cluster_id::ClusterId;
use sqlx::postgres::PgRow;
use sqlx::{Connection, Row};

use super::explanation::{Explanation, explain};
use super::series::Series;
use crate::audit::cluster::claim;
use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// Reads the columns of [`stored`].
macro_rules! select_episodes {
    ($rest:literal) => {
        concat!(
            "SELECT id, scope, campaign_id, source, name, kind, severity, span_s, expected, observed, z, dimension, value,
                share, usual_share, extract(epoch FROM begins)::bigint AS start_s, extract(epoch FROM ends)::bigint AS last_s,
                extract(epoch FROM raised_at)::bigint AS raised_s,
                coalesce((SELECT extract(epoch FROM checked_before - ends)::bigint FROM reports.anomaly_progress), 0) AS quiet_s
             FROM reports.anomaly ",
            $rest
        )
    };
}
pub(super) use select_episodes;

const SINCE: &str = select_episodes!("WHERE ends > to_timestamp($1::bigint) ORDER BY begins");

const EXTEND: &str = "UPDATE reports.anomaly
    SET ends = greatest(ends, to_timestamp($5::bigint)), severity = CASE WHEN severity = 'critical' THEN severity ELSE $6::text END,
        post_at = CASE WHEN severity = 'warning' AND $6::text = 'critical' THEN now() ELSE post_at END
    WHERE scope = $1::text AND campaign_id = $2::bigint AND source = $3::text AND begins = to_timestamp($4::bigint)";

const ADD: &str = "INSERT INTO reports.anomaly (scope, campaign_id, source, begins, ends, severity, kind, span_s, expected,
        observed, z, dimension, value, share, usual_share, name)
    VALUES ($1::text, $2::bigint, $3::text, to_timestamp($4::bigint), to_timestamp($5::bigint), $6, $7, $8::bigint, $9, $10, $11,
        $12, $13, $14, $15,
        CASE WHEN $1::text = 'campaign' THEN coalesce((
            SELECT nullif(campaign_text, '') FROM reports.campaign_hour WHERE campaign_id = $2::bigint
            ORDER BY begins AT TIME ZONE 'UTC' DESC LIMIT 1), catalog.written($2::bigint)) ELSE $3::text END)
    ON CONFLICT DO NOTHING";

const ADVANCE: &str =
    "WITH expired AS (DELETE FROM reports.anomaly WHERE ends < least(to_timestamp($1::bigint), audit.expiry_time()) - interval '400 days')
    INSERT INTO reports.anomaly_progress AS known (checked_before) VALUES (to_timestamp($1::bigint))
    ON CONFLICT (is_single) DO UPDATE SET checked_before = greatest(known.checked_before, excluded.checked_before)";

const PROGRESS: &str = "SELECT extract(epoch FROM checked_before)::bigint FROM reports.anomaly_progress";

const OPEN: &str = "SELECT scope, kind, count(*) FROM reports.anomaly
    WHERE ends > (SELECT checked_before FROM reports.anomaly_progress) - $1::bigint * interval '1 second' GROUP BY 1, 2";

const LAG: &str = "SELECT greatest(extract(epoch FROM (SELECT min(minute) FROM reports.complete_before)
    - coalesce((SELECT checked_before FROM reports.anomaly_progress), (SELECT min(minute) FROM audit.served_minute))), 0)::bigint";

#[derive(Debug, Clone, PartialEq)]
pub struct StoredEpisode {
    pub id: String,
    pub series: Series,
    /// The campaign as its user writes it, or the source.
    pub name: String,
    pub episode: Episode,
    pub explanation: Option<Explanation>,
    pub raised_s: i64,
    pub is_open: bool,
}

pub(super) fn stored(row: &PgRow) -> Result<StoredEpisode, DatabaseError> {
    let text = |column: &str| row.try_get::<String, _>(column);
    let span_s: i32 = row.try_get("span_s")?;
    let explanation = match row.try_get::<Option<String>, _>("dimension")? {
        Some(dimension) => Some(Explanation {
            dimension,
            value: text("value")?,
            share: row.try_get("share")?,
            usual_share: row.try_get("usual_share")?,
        }),
        None => None,
    };
    Ok(StoredEpisode {
        id: text("id")?,
        series: Series::of(&text("scope")?, row.try_get("campaign_id")?, text("source")?)?,
        name: text("name")?,
        episode: Episode {
            kind: if text("kind")? == Kind::Drop.as_str() { Kind::Drop } else { Kind::Spike },
            severity: if text("severity")? == Severity::Critical.as_str() {
                Severity::Critical
            } else {
                Severity::Warning
            },
            start_s: row.try_get("start_s")?,
            last_s: row.try_get("last_s")?,
            span_s: span_s.unsigned_abs(),
            expected: row.try_get("expected")?,
            observed: from_bigint(row.try_get("observed")?, "clicks")?,
            z: row.try_get("z")?,
        },
        explanation,
        raised_s: row.try_get("raised_s")?,
        is_open: row.try_get::<i64, _>("quiet_s")? < QUIET_S,
    })
}

/// Adds or extends the episodes that the intervals before `before_s` have changed.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn record(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    changed: &[(Series, Episode)],
    before_s: i64,
) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Anomalies, "one node detects anomalies");
    let mut transaction = session.connection().begin().await?;
    let t = &mut *transaction;
    claim(t, cluster).await?;
    for (series, episode) in changed {
        let (campaign_id, source) = series.columns()?;
        let keyed = |sql: &'static str| {
            let query = sqlx::query::<sqlx::Postgres>(sql).bind(series.scope()).bind(campaign_id).bind(source);
            query.bind(episode.start_s).bind(episode.last_s).bind(episode.severity.as_str())
        };
        if keyed(EXTEND).execute(&mut *t).await?.rows_affected() > 0 {
            continue;
        }
        let found = explain(t, series, episode).await?;
        keyed(ADD)
            .bind(episode.kind.as_str())
            .bind(i64::from(episode.span_s))
            .bind(episode.expected)
            .bind(to_bigint(episode.observed, "clicks")?)
            .bind(episode.z)
            .bind(found.as_ref().map(|found| found.dimension.clone()))
            .bind(found.as_ref().map(|found| found.value.clone()))
            .bind(found.as_ref().map(|found| found.share))
            .bind(found.as_ref().map(|found| found.usual_share))
            .execute(&mut *t)
            .await?;
    }
    sqlx::query(ADVANCE).bind(before_s).execute(&mut *t).await?;
    Ok(transaction.commit().await?)
}

/// `None` before the first interval is checked.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn checked_before_s(database: &Database) -> Result<Option<i64>, DatabaseError> {
    Ok(sqlx::query_scalar(PROGRESS).fetch_optional(database.pool()).await?)
}

/// The episodes that were open at this time or began later, oldest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn open_since(session: &mut LockSession, time_s: i64) -> Result<Vec<StoredEpisode>, DatabaseError> {
    sqlx::query(SINCE).bind(time_s - QUIET_S).fetch_all(session.connection()).await?.iter().map(stored).collect()
}

/// The number of open episodes by scope and kind.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn count_open(database: &Database) -> Result<Vec<(String, String, i64)>, DatabaseError> {
    Ok(sqlx::query_as(OPEN).bind(QUIET_S).fetch_all(database.pool()).await?)
}

/// How far the checks are behind the final minutes.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn lag_s(database: &Database) -> Result<i64, DatabaseError> {
    Ok(sqlx::query_scalar(LAG).fetch_one(database.pool()).await?)
}
