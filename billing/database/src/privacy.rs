//! `audit.privacy_request` and `audit.privacy_key`: erasures and opt-outs, with the hashes of their subjects.
//!
//! Every function fails with `Sql` or `OutOfRange`.

use chrono::{DateTime, Utc};
use clicktally_privacy::matched::Matched;
use clicktally_privacy::request::{Request, RequestKind};
use clicktally_privacy::{Hidden, SubjectHash, SubjectKey};
use futures::TryStreamExt;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row};

use crate::column::{from_bigint, from_timestamp, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::row_stream::yielding;

const REQUESTS: &str = "SELECT id, kind, requested_at, length(subjects)::bigint / 16 AS subjects, is_open, erased_at,
    last_copy_gone_at, receipt, receipt_key, matched_records, cardinality(unmatched)::bigint AS unmatched_subjects,
    unmatched FROM audit.privacy_request";
/// Limits a listing to the first 100 unmatched subjects of each request, because a request may have a million.
const FIRST_UNMATCHED: &str = "unmatched[1:100] AS unmatched FROM";

/// The installation's privacy secret: the key for subject hashes, followed by the seed of the key that signs receipts.
#[derive(Clone, Copy)]
pub struct Secret(pub [u8; 48]);

impl Secret {
    pub fn subject_key(&self) -> SubjectKey {
        SubjectKey(std::array::from_fn(|at| self.0[at]))
    }

    pub fn signing_seed(&self) -> [u8; 32] {
        std::array::from_fn(|at| self.0[16 + at])
    }

    fn of(bytes: Vec<u8>) -> Result<Secret, DatabaseError> {
        bytes.try_into().map(Secret).map_err(|_| DatabaseError::OutOfRange("privacy key"))
    }
}

/// Stores the offered secret unless a secret exists already. Returns the stored secret.
#[clicktally_proto::boxed]
pub async fn keep_secret(database: &Database, offered: Secret) -> Result<Secret, DatabaseError> {
    let sql = "INSERT INTO audit.privacy_key (secret) VALUES ($1)
        ON CONFLICT (is_only) DO UPDATE SET is_only = true RETURNING secret";
    Secret::of(sqlx::query_scalar(sql).bind(&offered.0[..]).fetch_one(database.pool()).await?)
}

/// The stored secret, or `None` if none has been created yet.
#[clicktally_proto::boxed]
pub async fn stored_secret(database: &Database) -> Result<Option<Secret>, DatabaseError> {
    let secret = sqlx::query_scalar("SELECT secret FROM audit.privacy_key").fetch_optional(database.pool()).await?;
    secret.map(Secret::of).transpose()
}

/// Adds a request, or updates its state. Call [`keep_secret`] first.
#[clicktally_proto::boxed]
pub async fn save_request(database: &Database, request: &Request, hashes: &[SubjectHash]) -> Result<(), DatabaseError> {
    let matched = request.matched.as_ref();
    let mut transaction = database.pool().begin().await?;
    // The lock makes request numbers follow commit order. Deriving them from the clock keeps them growing after
    // PostgreSQL has lost commits.
    sqlx::query("SELECT FROM audit.privacy_key FOR UPDATE").execute(&mut *transaction).await?;
    sqlx::query(
        "INSERT INTO audit.privacy_request
         SELECT greatest(max(number) + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint),
             $1::text, $2::text, $3::timestamptz, $4::bytea, $5::boolean, $6::timestamptz, $7::timestamptz, $8::text,
             $9::text, $10::bigint, $11::integer[]
         FROM audit.privacy_request
         ON CONFLICT (id) DO UPDATE
         SET is_open = $5, erased_at = $6, last_copy_gone_at = $7, receipt = $8, receipt_key = $9,
             matched_records = $10, unmatched = $11",
    )
    .bind(request.id.as_str())
    .bind(request.kind.as_str())
    .bind(to_timestamp(request.requested_at_ms)?)
    .bind(hashes.iter().flat_map(|hash| hash.0).collect::<Vec<u8>>())
    .bind(request.is_open)
    .bind(request.erased_at_ms.map(to_timestamp).transpose()?)
    .bind(request.last_copy_gone_at_ms.map(to_timestamp).transpose()?)
    .bind(request.receipt.as_deref())
    .bind(request.receipt_key.as_deref())
    .bind(matched.map(|matched| to_bigint(matched.records, "matched records")).transpose()?)
    .bind(matched.map(|matched| matched.unmatched.iter().map(|position| position.cast_signed()).collect::<Vec<_>>()))
    .execute(&mut *transaction)
    .await?;
    Ok(transaction.commit().await?)
}

#[clicktally_proto::boxed]
pub async fn find_request(database: &Database, id: &str) -> Result<Option<Request>, DatabaseError> {
    let found = sqlx::query(AssertSqlSafe(format!("{REQUESTS} WHERE id = $1"))).bind(to_text(id));
    found.fetch_optional(database.pool()).await?.as_ref().map(request_of).transpose()
}

/// A page of erasures, newest first. `after` is the last id of the previous page.
#[clicktally_proto::boxed]
pub async fn list_erasures(
    database: &Database,
    after: Option<&str>,
    limit: u32,
) -> Result<Vec<Request>, DatabaseError> {
    let requests = REQUESTS.replace("unmatched FROM", FIRST_UNMATCHED);
    let sql = format!(
        "{requests} WHERE kind = 'erasure'
             AND ($1::text IS NULL OR number < (SELECT number FROM audit.privacy_request WHERE id = $1))
         ORDER BY number DESC LIMIT $2"
    );
    let page = sqlx::query(AssertSqlSafe(sql)).bind(after.map(to_text)).bind(i64::from(limit));
    page.fetch_all(database.pool()).await?.iter().map(request_of).collect()
}

#[clicktally_proto::boxed]
pub async fn request_ids(database: &Database) -> Result<Vec<String>, DatabaseError> {
    Ok(sqlx::query_scalar("SELECT id FROM audit.privacy_request").fetch_all(database.pool()).await?)
}

#[clicktally_proto::boxed]
pub async fn open_erasures(database: &Database) -> Result<Vec<(Request, Vec<SubjectHash>)>, DatabaseError> {
    let sql = format!("{} WHERE is_open", REQUESTS.replace(" FROM", ", subjects AS hashes FROM"));
    let rows = sqlx::query(AssertSqlSafe(sql)).fetch_all(database.pool()).await?;
    rows.iter().map(|row| Ok((request_of(row)?, hashes_of(row.try_get::<&[u8], _>("hashes")?)))).collect()
}

/// The age of the oldest open erasure; `None` if none is open. An erasure that was reopened, as by a restore, has the
/// age 0.
#[clicktally_proto::boxed]
pub async fn oldest_open_erasure_s(database: &Database) -> Result<Option<i64>, DatabaseError> {
    let sql = "SELECT max(CASE WHEN erased_at IS NULL THEN extract(epoch FROM now() - requested_at)::bigint ELSE 0 END)
        FROM audit.privacy_request WHERE is_open";
    Ok(sqlx::query_scalar(sql).fetch_one(database.pool()).await?)
}

/// Reopens all erasures, so that the archive is searched again for every erased subject.
#[clicktally_proto::boxed]
pub async fn reopen_erasures(database: &Database) -> Result<(), DatabaseError> {
    let sql = "UPDATE audit.privacy_request SET is_open = true WHERE kind = 'erasure' AND NOT is_open";
    sqlx::query(sql).execute(database.pool()).await?;
    Ok(())
}

/// Adds the requests that `hidden` lacks.
#[clicktally_proto::boxed]
pub async fn refresh_hidden(database: &Database, hidden: &Hidden) -> Result<(), DatabaseError> {
    let sql = "SELECT number, kind, subjects, secret FROM audit.privacy_request, audit.privacy_key
        WHERE number > $1 ORDER BY number";
    let mut rows = yielding(sqlx::query(sql).bind(hidden.newest()).fetch(database.pool()));
    while let Some(row) = rows.try_next().await? {
        let key = Secret::of(row.try_get("secret")?)?.subject_key();
        hidden.add(row.try_get("number")?, kind_of(&row)?, key, &hashes_of(row.try_get::<&[u8], _>("subjects")?));
    }
    Ok(())
}

/// A request as a secondary region copies it. The region counts its own matches.
pub struct NumberedRequest {
    pub number: i64,
    pub request: Request,
    pub key: SubjectKey,
    /// The concatenated subject hashes; decode them with [`hashes_of`].
    pub hashes: Vec<u8>,
}

/// The next requests in order: at most 1,000, and none that begins beyond 1 MiB of hashes.
#[clicktally_proto::boxed]
pub async fn requests_after(database: &Database, number: i64) -> Result<Vec<NumberedRequest>, DatabaseError> {
    let sql = "SELECT number, id, kind, requested_at, length(subjects)::bigint / 16 AS subjects, subjects AS hashes,
            is_open, erased_at, last_copy_gone_at, receipt, receipt_key, secret, NULL::bigint AS matched_records
        FROM audit.privacy_key, (
            SELECT *, sum(length(subjects)) OVER (ORDER BY number) - length(subjects) AS bytes_before
            FROM audit.privacy_request WHERE number > $1 ORDER BY number LIMIT 1000) AS page
        WHERE bytes_before < 1048576 ORDER BY number";
    let numbered = |row: &PgRow| -> Result<NumberedRequest, DatabaseError> {
        let (request, key) = (request_of(row)?, Secret::of(row.try_get("secret")?)?.subject_key());
        Ok(NumberedRequest { number: row.try_get("number")?, request, key, hashes: row.try_get("hashes")? })
    };
    sqlx::query(sql).bind(number).fetch_all(database.pool()).await?.iter().map(numbered).collect()
}

/// Loads the subjects of all erasures and opt-outs. The result is empty on an old schema that has no table of requests.
#[clicktally_proto::boxed]
pub async fn load_hidden(database: &Database) -> Result<Hidden, DatabaseError> {
    let hidden = Hidden::default();
    if database.has_table("audit.privacy_request").await? {
        refresh_hidden(database, &hidden).await?;
    }
    Ok(hidden)
}

/// Splits concatenated 16-byte hashes.
pub fn hashes_of(bytes: &[u8]) -> Vec<SubjectHash> {
    bytes.as_chunks::<16>().0.iter().copied().map(SubjectHash).collect()
}

fn kind_of(row: &PgRow) -> Result<RequestKind, DatabaseError> {
    let is_erasure = row.try_get::<&str, _>("kind")? == RequestKind::Erasure.as_str();
    Ok(if is_erasure { RequestKind::Erasure } else { RequestKind::OptOut })
}

fn matched_of(row: &PgRow) -> Result<Option<Matched>, DatabaseError> {
    let Some(records) = row.try_get::<Option<i64>, _>("matched_records")? else { return Ok(None) };
    Ok(Some(Matched {
        records: from_bigint(records, "matched records")?,
        unmatched_subjects: from_bigint(row.try_get("unmatched_subjects")?, "unmatched subjects")?,
        unmatched: row.try_get::<Vec<i32>, _>("unmatched")?.into_iter().map(i32::cast_unsigned).collect(),
    }))
}

fn request_of(row: &PgRow) -> Result<Request, DatabaseError> {
    let time = |name: &str| -> Result<Option<u64>, DatabaseError> {
        row.try_get::<Option<DateTime<Utc>>, _>(name)?.map(from_timestamp).transpose()
    };
    Ok(Request {
        id: row.try_get("id")?,
        kind: kind_of(row)?,
        requested_at_ms: from_timestamp(row.try_get("requested_at")?)?,
        subjects: from_bigint(row.try_get("subjects")?, "subjects")?,
        is_open: row.try_get("is_open")?,
        erased_at_ms: time("erased_at")?,
        last_copy_gone_at_ms: time("last_copy_gone_at")?,
        receipt: row.try_get("receipt")?,
        receipt_key: row.try_get("receipt_key")?,
        matched: matched_of(row)?,
    })
}
