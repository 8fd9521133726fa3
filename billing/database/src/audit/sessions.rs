//! `audit.ended_session`: the cookies that have signed out. `audit.session_key`: the secret of all nodes for cookies.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;

use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

/// How many ended sessions of one caller are kept. The sessions that expire last are kept.
pub const ENDED_SESSIONS_MAX: usize = 100;
/// A row outlasts its cookie, because the clock of another node may be behind.
const CLOCKS_DIFFER_S_MAX: u64 = 60 * 60;

/// Makes the nodes read the sessions again. The lock of this row also makes writers take turns.
pub(super) const NOTE_CHANGE: &str = "UPDATE audit.session_key SET changed_at = clock_timestamp()";

/// Sorts by caller, and then by expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session {
    /// SHA-256.
    pub caller: [u8; 32],
    /// When the cookie expires, in Unix time.
    pub ends_s: u64,
    /// SHA-256.
    pub cookie: [u8; 32],
}

/// Differs after each change of the ended sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionsVersion(DateTime<Utc>);

pub struct StoredSessions {
    pub version: SessionsVersion,
    pub secret: [u8; 32],
    pub ended: Vec<Session>,
    /// When an operator last ended the access of each advertiser.
    pub ended_access: BTreeMap<AdvertiserId, UnixMillis>,
}

/// `None`: nothing has changed since the version `known`, which takes one short query.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn stored_sessions(
    database: &Database,
    known: Option<SessionsVersion>,
) -> Result<Option<StoredSessions>, DatabaseError> {
    // The version is read first, so a change in between is read again.
    let key = sqlx::query_as("SELECT secret, changed_at FROM audit.session_key");
    let (secret, changed_at): (Vec<u8>, DateTime<Utc>) = key.fetch_one(database.pool()).await?;
    let version = SessionsVersion(changed_at);
    if known == Some(version) {
        return Ok(None);
    }
    let rows: Vec<(Vec<u8>, Vec<u8>, i64)> =
        sqlx::query_as("SELECT caller, cookie, ends_s FROM audit.ended_session").fetch_all(database.pool()).await?;
    let mut ended = Vec::with_capacity(rows.len());
    for (caller, cookie, ends_s) in rows {
        ended.push(Session {
            caller: to_array(caller)?,
            ends_s: from_bigint(ends_s, "time")?,
            cookie: to_array(cookie)?,
        });
    }
    let rows: Vec<(i64, i64)> =
        sqlx::query_as("SELECT advertiser_id, ended_ms FROM audit.ended_access").fetch_all(database.pool()).await?;
    let mut ended_access = BTreeMap::new();
    for (advertiser, ended_ms) in rows {
        ended_access.insert(advertiser.cast_unsigned(), from_bigint(ended_ms, "time")?);
    }
    Ok(Some(StoredSessions { version, secret: to_array(secret)?, ended, ended_access }))
}

/// Records the sessions as ended. Deletes those that have expired, and those beyond [`ENDED_SESSIONS_MAX`]. Safe to
/// repeat.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn end_sessions(database: &Database, sessions: &[Session], now_s: u64) -> Result<(), DatabaseError> {
    let callers: Vec<Vec<u8>> = sessions.iter().map(|session| session.caller.to_vec()).collect();
    let cookies: Vec<Vec<u8>> = sessions.iter().map(|session| session.cookie.to_vec()).collect();
    let ends: Vec<i64> = sessions.iter().map(|session| to_bigint(session.ends_s, "time")).collect::<Result<_, _>>()?;
    let expired_s = to_bigint(now_s.saturating_sub(CLOCKS_DIFFER_S_MAX), "time")?;
    let mut t = database.pool().begin().await?;
    sqlx::query(NOTE_CHANGE).execute(&mut *t).await?;
    sqlx::query(
        "INSERT INTO audit.ended_session (caller, cookie, ends_s)
         SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::bigint[]) ON CONFLICT DO NOTHING",
    )
    .bind(&callers)
    .bind(cookies)
    .bind(ends)
    .execute(&mut *t)
    .await?;
    sqlx::query(
        "DELETE FROM audit.ended_session WHERE (caller, cookie) IN (
            SELECT caller, cookie FROM audit.ended_session WHERE ends_s < $2
            UNION ALL
            SELECT caller, cookie FROM (
                SELECT caller, cookie, row_number() OVER (PARTITION BY caller ORDER BY ends_s DESC) AS place
                FROM audit.ended_session WHERE caller = ANY ($1)) ranked WHERE place > $3)",
    )
    .bind(&callers)
    .bind(expired_s)
    .bind(to_bigint(ENDED_SESSIONS_MAX as u64, "sessions")?)
    .execute(&mut *t)
    .await?;
    Ok(t.commit().await?)
}

fn to_array(column: Vec<u8>) -> Result<[u8; 32], DatabaseError> {
    column.try_into().map_err(|_| DatabaseError::OutOfRange("a hash or the key of sessions"))
}
