//! `catalog.id_text`: ads, campaigns and advertisers as their users write them. `catalog.written(id)` reads it.

use chrono::NaiveDate;
use sqlx::PgConnection;

use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Number of string ids that one query sends.
const TEXTS_PER_QUERY: usize = 10_000;

/// Stores string ids. On a hash collision the first string wins, also within this call.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn keep_texts(database: &Database, texts: &[(i64, String)]) -> Result<(), DatabaseError> {
    for some in texts.chunks(TEXTS_PER_QUERY) {
        let (ids, texts): (Vec<i64>, Vec<&str>) = some.iter().map(|(id, text)| (*id, text.as_str())).unzip();
        sqlx::query(
            "INSERT INTO catalog.id_text
             SELECT id, text FROM unnest($1::bigint[], $2::text[]) WITH ORDINALITY AS new (id, text, place) ORDER BY place
             ON CONFLICT DO NOTHING",
        )
        .bind(ids)
        .bind(texts)
        .execute(database.pool())
        .await?;
    }
    Ok(())
}

/// Returns the strings whose 64-bit id belongs to another string. Two strings collide once in 2^62 pairs.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn texts_without_id(
    database: &Database,
    texts: &[(i64, String)],
) -> Result<Vec<(i64, String)>, DatabaseError> {
    let mut without = Vec::new();
    for some in texts.chunks(TEXTS_PER_QUERY) {
        let (ids, texts): (Vec<i64>, Vec<&str>) = some.iter().map(|(id, text)| (*id, text.as_str())).unzip();
        let found: Vec<(i64, String)> = sqlx::query_as(
            "SELECT asked.id, asked.text FROM unnest($1::bigint[], $2::text[]) AS asked (id, text)
             JOIN catalog.id_text known ON known.id = asked.id AND known.text <> asked.text ORDER BY 1, 2",
        )
        .bind(ids)
        .bind(texts)
        .fetch_all(database.pool())
        .await?;
        without.extend(found);
    }
    Ok(without)
}

/// The row of `catalog.id_text_copy`.
#[derive(Debug)]
pub struct TextCopy {
    pub day: Day,
    pub pieces: Vec<u8>,
}

/// `None`: this build has written no copy.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn text_copy(database: &Database, edition: &str) -> Result<Option<TextCopy>, DatabaseError> {
    let copy = sqlx::query_as("SELECT day, pieces FROM catalog.id_text_copy WHERE edition = $1").bind(edition);
    let copy: Option<(NaiveDate, Vec<u8>)> = copy.fetch_optional(database.pool()).await?;
    Ok(copy.map(|(day, pieces)| TextCopy { day: day.into(), pieces }))
}

/// Every text of the copy must be in `catalog.id_text` already.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn set_text_copy(database: &Database, edition: &str, copy: &TextCopy) -> Result<(), DatabaseError> {
    let set = sqlx::query(
        "INSERT INTO catalog.id_text_copy VALUES (true, $1, $2, $3)
         ON CONFLICT (is_only) DO UPDATE SET edition = $1, day = $2, pieces = $3",
    );
    set.bind(edition).bind(copy.day.date()).bind(&copy.pieces).execute(database.pool()).await?;
    Ok(())
}

/// An id as its user writes it.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn written(database: &Database, id: i64) -> Result<String, DatabaseError> {
    Ok(sqlx::query_scalar("SELECT catalog.written($1)").bind(id).fetch_one(database.pool()).await?)
}

/// As [`written`], for many ids, in the given order.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn written_all(database: &Database, ids: &[i64]) -> Result<Vec<String>, DatabaseError> {
    let all = "SELECT coalesce(text, id::text) FROM unnest($1::bigint[]) WITH ORDINALITY AS asked (id, place)
        LEFT JOIN catalog.id_text USING (id) ORDER BY place";
    Ok(sqlx::query_scalar(all).bind(ids).fetch_all(database.pool()).await?)
}

/// Keeps the text of an id. The first text of an id stays.
///
/// # Errors
/// `Sql`.
pub(super) async fn keep_text(t: &mut PgConnection, id: i64, text: &str) -> Result<(), DatabaseError> {
    sqlx::query("INSERT INTO catalog.id_text VALUES ($1, $2) ON CONFLICT DO NOTHING")
        .bind(id)
        .bind(text)
        .execute(t)
        .await?;
    Ok(())
}
