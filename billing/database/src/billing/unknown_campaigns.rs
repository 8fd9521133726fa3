//! The clicks whose campaigns had no terms, and what finance decides about them.
//!
//! Promises: each such click is open, assigned or written off. A decision covers only clicks that are open, and its
//! withdrawal opens them again. The next run of a day bills what was decided; see the view `billing.redecided_day`.

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::assignment::{ASSIGNMENTS_PER_DAY_MAX, Assignments};
use clicktally_proto::identity::id_text::TextId;
use serde::Serialize;
use sqlx::types::Json;
use sqlx::{AssertSqlSafe, FromRow, Postgres, Transaction};
use thiserror::Error;

use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};

/// The planner overestimates the views of the reports, and would compile the query for longer than it runs.
const BEGIN: &str = "BEGIN; SET LOCAL jit = off";

const DECISION: &str = "SELECT decision_id::text, catalog.written(campaign_id) AS campaign_id,
    catalog.written(assigned_to) AS assigned_to, (SELECT catalog.written(advertiser_id) FROM catalog.campaign_terms
        WHERE campaign_id = decision.assigned_to ORDER BY revision DESC LIMIT 1) AS advertiser_id,
    clicks, first_day, last_day, decided_by, reason, decided_at, withdrawn_by,
    withdrawn_reason FROM billing.campaign_decision decision";

/// The undecided clicks of one unknown campaign id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, FromRow)]
pub struct UnknownCampaign {
    /// The campaign id as the sender wrote it.
    pub campaign_id: String,
    pub clicks: i64,
    pub first_day: NaiveDate,
    pub last_day: NaiveDate,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct UnknownCampaigns {
    /// Number of unknown campaign ids. This and `clicks` also count the ids that `largest` omits.
    pub names: i64,
    pub clicks: i64,
    /// The ids with the most clicks, in descending order.
    pub largest: Vec<UnknownCampaign>,
}

/// Refreshes the unknown campaigns of the days that have no run yet, if a refresh is due. It uses at most a fiftieth of
/// one connection's time, however many nodes and pages ask.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn find_live_unknown(database: &Database) -> Result<(), DatabaseError> {
    let mut t = database.pool().begin_with(BEGIN).await?;
    // A time that is over an hour ahead comes from a wrong clock.
    let due = "SELECT FROM billing.unknown_live_due WHERE due_at NOT BETWEEN now() AND now() + interval '1 hour' FOR UPDATE SKIP LOCKED";
    if sqlx::query(due).fetch_optional(&mut *t).await?.is_some() {
        sqlx::raw_sql(
            "DELETE FROM billing.unknown_live;
             INSERT INTO billing.unknown_live
             SELECT campaign_id, nullif(campaign_text, ''), (begins AT TIME ZONE 'UTC')::date, clicks FROM catalog.current_campaign_day live
             WHERE clicks > 0 AND begins = ANY (ARRAY(
                    SELECT day::timestamp AT TIME ZONE 'UTC' FROM (
                        TABLE billing.archived_day UNION SELECT (now() AT TIME ZONE 'UTC')::date - generate_series(0, 1)
                        EXCEPT SELECT day FROM billing.batch_run) unbilled))
                AND NOT EXISTS (SELECT FROM catalog.campaign_terms
                    WHERE campaign_id = live.campaign_id AND effective_from < begins + interval '24 hours')
             ORDER BY clicks DESC LIMIT 10000;
             UPDATE billing.unknown_live_due SET due_at = now() + least((clock_timestamp() - now()) * 50, interval '1 hour')",
        )
        .execute(&mut *t)
        .await?;
    }
    Ok(t.commit().await?)
}

/// The open clicks of the days through `last`, or of all days.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn unknown_campaigns(
    database: &Database,
    last: Option<Day>,
    names_max: u32,
) -> Result<UnknownCampaigns, DatabaseError> {
    let mut t = database.pool().begin_with(BEGIN).await?;
    let rows: Vec<(String, i64, NaiveDate, NaiveDate, i64, i64)> = sqlx::query_as(
        "SELECT coalesce(text, catalog.written(campaign_id)), clicks, first_day, last_day, names, all_clicks FROM (
            SELECT campaign_id, max(campaign_text) AS text, sum(clicks)::bigint AS clicks, min(day) AS first_day,
                max(day) AS last_day, count(*) OVER () AS names, (sum(sum(clicks)) OVER ())::bigint AS all_clicks
            FROM billing.unknown_day WHERE $1::date IS NULL OR day <= $1 GROUP BY 1 ORDER BY 3 DESC, 1 LIMIT $2) largest
         ORDER BY clicks DESC, campaign_id",
    )
    .bind(last.map(Day::date))
    .bind(i64::from(names_max.max(1)))
    .fetch_all(&mut *t)
    .await?;
    t.commit().await?;
    let mut found = UnknownCampaigns::default();
    for (campaign_id, clicks, first_day, last_day, names, all_clicks) in rows {
        found.largest.push(UnknownCampaign { campaign_id, clicks, first_day, last_day });
        (found.names, found.clicks) = (names, all_clicks);
    }
    Ok(found)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resolution {
    Assign {
        name: TextId,
        to: TextId,
    },
    WriteOff {
        name: TextId,
    },
    /// Writes off every unknown campaign with at most `clicks_max` open clicks. A sender without a key can invent any
    /// number of campaign ids.
    WriteOffSmall {
        clicks_max: u32,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, FromRow)]
pub struct CampaignDecision {
    pub decision_id: String,
    /// The unknown campaign. `None` for a write-off of all unknown campaigns with few clicks.
    pub campaign_id: Option<String>,
    /// The campaign that the clicks are assigned to. `None` if they are written off.
    pub assigned_to: Option<String>,
    /// Who pays for assigned clicks.
    pub advertiser_id: Option<String>,
    /// The clicks that were open when the decision was made.
    pub clicks: i64,
    pub first_day: NaiveDate,
    pub last_day: NaiveDate,
    pub decided_by: String,
    pub reason: String,
    pub decided_at: DateTime<Utc>,
    pub withdrawn_by: Option<String>,
    pub withdrawn_reason: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecisionRefusal {
    #[error(
        "no such clicks are open: they may be decided already, or the name differs in letter case or spaces. New clicks open \
         after the allowed lateness, and late or imported ones with the next nightly run; see the list of unknown campaigns"
    )]
    NothingOpen,
    #[error(
        "the campaign '{0}' does not exist: correct the id, or create it with an effective_from before its first click"
    )]
    NoCampaign(String),
    #[error("the archive files of these clicks have expired, so they cannot be billed: write them off")]
    Expired,
    #[error("the archive files of these clicks have expired, so their bills stay as they are")]
    BilledForGood,
    #[error(
        "a day has at most {ASSIGNMENTS_PER_DAY_MAX} assigned names: create the campaigns with an earlier effective_from"
    )]
    TooMany,
    #[error("there is no decision {0}")]
    NoDecision(i64),
}

pub type Decided = Result<CampaignDecision, DecisionRefusal>;

/// Records an assignment or a write-off. An assignment also covers the written-off clicks of the days on which the
/// unknown campaign has open clicks.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn decide(
    database: &Database,
    resolution: &Resolution,
    (by, reason): (&str, &str),
) -> Result<Decided, DatabaseError> {
    let (name, to, clicks_max) = match resolution {
        Resolution::Assign { name, to } => (Some(name), Some(to), None),
        Resolution::WriteOff { name } => (Some(name), None, None),
        Resolution::WriteOffSmall { clicks_max } => (None, None, Some(i64::from(*clicks_max))),
    };
    find_live_unknown(database).await?;
    let [name_id, to_id] = [name, to].map(|named| named.map(|named| named.id.cast_signed()));
    let mut t = database.pool().begin_with(BEGIN).await?;
    lock_in_transaction(&mut t, AdvisoryLock::Billing).await?;
    let exists =
        sqlx::query_scalar::<_, bool>("SELECT EXISTS (SELECT FROM catalog.campaign_terms WHERE campaign_id = $1)");
    if let Some(to) = to
        && !exists.bind(to_id).fetch_one(&mut *t).await?
    {
        return Ok(Err(DecisionRefusal::NoCampaign(to.written())));
    }
    let (decision_id, is_open): (Option<i64>, bool) = sqlx::query_as(
        "WITH open AS MATERIALIZED (
            SELECT * FROM (SELECT *, sum(clicks) OVER (PARTITION BY campaign_id) AS of_name FROM billing.unknown_day) named
            WHERE campaign_id = $1 OR of_name <= $3),
         covered AS (SELECT * FROM open WHERE $2::bigint IS NULL OR day NOT IN (TABLE billing.expired_day)),
         decision AS (
            INSERT INTO billing.campaign_decision (campaign_id, assigned_to, clicks, first_day, last_day, decided_by, reason)
            SELECT $1, $2, sum(clicks), min(day), max(day), $4, $5 FROM covered HAVING count(*) > 0 RETURNING decision_id),
         days AS (INSERT INTO billing.decided_day SELECT campaign_id, day, decision_id, $2, clicks FROM covered, decision),
         named AS (
            INSERT INTO catalog.id_text SELECT campaign_id, max(campaign_text) FROM covered
            WHERE campaign_id = $1 AND campaign_text IS NOT NULL GROUP BY 1 ON CONFLICT DO NOTHING)
         SELECT (TABLE decision), EXISTS (TABLE open)",
    )
    .bind(name_id)
    .bind(to_id)
    .bind(clicks_max)
    .bind(by)
    .bind(reason)
    .fetch_one(&mut *t)
    .await?;
    let Some(decision_id) = decision_id else {
        return Ok(Err(if is_open { DecisionRefusal::Expired } else { DecisionRefusal::NothingOpen }));
    };
    let has_too_many = sqlx::query_scalar::<_, bool>(
        "SELECT EXISTS (SELECT FROM billing.decided_day WHERE assigned_to IS NOT NULL GROUP BY day HAVING count(*) > $1)",
    );
    if has_too_many.bind(ASSIGNMENTS_PER_DAY_MAX as i64).fetch_one(&mut *t).await? {
        return Ok(Err(DecisionRefusal::TooMany));
    }
    commit(t, decision_id).await
}

/// Opens the clicks of a decision again. A repeat changes nothing.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn withdraw(
    database: &Database,
    decision_id: i64,
    (by, reason): (&str, &str),
) -> Result<Decided, DatabaseError> {
    let mut t = database.pool().begin().await?;
    lock_in_transaction(&mut t, AdvisoryLock::Billing).await?;
    let is_expired = sqlx::query_scalar::<_, bool>(
        "WITH decision AS (
            UPDATE billing.campaign_decision SET withdrawn_by = $2, withdrawn_reason = $3, withdrawn_at = now()
            WHERE decision_id = $1 AND withdrawn_at IS NULL),
         days AS (DELETE FROM billing.decided_day WHERE decision_id = $1 RETURNING *),
         withdrawn AS (
            INSERT INTO billing.withdrawn_day SELECT campaign_id, day, assigned_to, clicks + (
                SELECT coalesce(sum(clicks), 0) FROM billing.decided_day
                WHERE campaign_id = days.campaign_id AND day = days.day AND assigned_to IS NULL)
            FROM days WHERE assigned_to IS NOT NULL ON CONFLICT (day, campaign_id, assigned_to) DO UPDATE SET clicks = excluded.clicks)
         SELECT EXISTS (SELECT FROM days JOIN billing.expired_day USING (day) WHERE assigned_to IS NOT NULL)",
    );
    if is_expired.bind(decision_id).bind(by).bind(reason).fetch_one(&mut *t).await? {
        return Ok(Err(DecisionRefusal::BilledForGood));
    }
    commit(t, decision_id).await
}

async fn commit(mut t: Transaction<'static, Postgres>, decision_id: i64) -> Result<Decided, DatabaseError> {
    let one = sqlx::query_as(AssertSqlSafe(format!("{DECISION} WHERE decision_id = $1")));
    let decision = one.bind(decision_id).fetch_optional(&mut *t).await?;
    t.commit().await?;
    Ok(decision.ok_or(DecisionRefusal::NoDecision(decision_id)))
}

/// The most recent decisions, newest first.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn newest_decisions(database: &Database, limit: u32) -> Result<Vec<CampaignDecision>, DatabaseError> {
    let newest = sqlx::query_as(AssertSqlSafe(format!("{DECISION} ORDER BY decision.decision_id DESC LIMIT $1")));
    Ok(newest.bind(i64::from(limit)).fetch_all(database.pool()).await?)
}

/// Whether the day's draft has the clicks of its final run, and so differs from it only in who pays for them.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn has_only_other_payers(database: &Database, day: Day) -> Result<bool, DatabaseError> {
    let is_same = sqlx::query_scalar(
        "SELECT EXISTS (SELECT FROM billing.batch_run draft JOIN billing.batch_run USING (day, unique_valid_clicks, invalid_clicks)
            WHERE day = $1 AND draft.state = 'draft' AND batch_run.revision = draft.revision - 1)",
    );
    Ok(is_same.bind(day.date()).fetch_one(database.pool()).await?)
}

/// The assignments in force for a day.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn assignments_of_day(database: &Database, day: Day) -> Result<Assignments, DatabaseError> {
    let in_force = sqlx::query_scalar::<_, Json<Assignments>>(
        "SELECT coalesce(jsonb_agg(jsonb_build_object('from', campaign_id, 'to', assigned_to, 'own_terms_ms', (
                SELECT (extract(epoch FROM min(effective_from)) * 1000)::bigint FROM catalog.campaign_terms
                WHERE campaign_id = decided.campaign_id)) ORDER BY campaign_id), '[]')
         FROM billing.decided_day decided WHERE day = $1 AND assigned_to IS NOT NULL",
    );
    Ok(in_force.bind(day.date()).fetch_one(database.pool()).await?.0)
}

/// The assignments that a run has counted by. `None` stands for the day's newest run.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn assignments_of_run(
    database: &Database,
    day: Day,
    revision: Option<i32>,
) -> Result<Assignments, DatabaseError> {
    let stored = sqlx::query_scalar::<_, Json<Assignments>>(
        "SELECT assignments FROM billing.batch_run WHERE day = $1 AND revision = coalesce($2, revision)
         ORDER BY revision DESC LIMIT 1",
    );
    let stored = stored.bind(day.date()).bind(revision).fetch_optional(database.pool()).await?;
    Ok(stored.map(|stored| stored.0).unwrap_or_default())
}
