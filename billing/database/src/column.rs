//! How values cross between Rust and PostgreSQL, whose integers are all signed, and whose texts have no NUL.

use chrono::{DateTime, Utc};
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Currency;
use clicktally_proto::signed_price::SignedPrice;

use crate::error::DatabaseError;

pub fn to_bigint(value: u64, what: &'static str) -> Result<i64, DatabaseError> {
    i64::try_from(value).map_err(|_| DatabaseError::OutOfRange(what))
}

/// Reads a `bigint` that a constraint keeps from being negative.
pub fn from_bigint(value: i64, what: &'static str) -> Result<u64, DatabaseError> {
    u64::try_from(value).map_err(|_| DatabaseError::OutOfRange(what))
}

/// Rejects a negative `bigint`, and keeps the number signed for further arithmetic.
pub fn not_negative(value: i64, what: &'static str) -> Result<i64, DatabaseError> {
    if value >= 0 { Ok(value) } else { Err(DatabaseError::OutOfRange(what)) }
}

/// For the text of something that has happened already. Refusing it would hold up every record behind it.
pub fn to_text(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

pub fn to_timestamp(time_ms: UnixMillis) -> Result<DateTime<Utc>, DatabaseError> {
    i64::try_from(time_ms).ok().and_then(DateTime::from_timestamp_millis).ok_or(DatabaseError::OutOfRange("time"))
}

pub fn from_timestamp(time: DateTime<Utc>) -> Result<UnixMillis, DatabaseError> {
    from_bigint(time.timestamp_millis(), "time")
}

pub fn to_minute(time: DateTime<Utc>) -> Result<Minute, DatabaseError> {
    u32::try_from(time.timestamp() / 60).map(Minute).map_err(|_| DatabaseError::OutOfRange("minute"))
}

/// A row that was written before users were kept has no sketch.
pub fn to_sketch(column: Option<&[u8]>) -> Result<Option<UserSketch>, DatabaseError> {
    column.map(UserSketch::from_bytes).transpose().map_err(|_| DatabaseError::OutOfRange("user sketch"))
}

pub fn to_shard(column: i32) -> Result<ShardId, DatabaseError> {
    u16::try_from(column).map(ShardId).map_err(|_| DatabaseError::OutOfRange("shard"))
}

pub fn generation_to_integer(generation: u32) -> Result<i32, DatabaseError> {
    i32::try_from(generation).map_err(|_| DatabaseError::OutOfRange("log generation"))
}

pub fn generation_from_integer(column: i32) -> Result<u32, DatabaseError> {
    u32::try_from(column).map_err(|_| DatabaseError::OutOfRange("log generation"))
}

/// 0 stands for no signed price.
pub fn to_signed_price(micros: i64) -> Result<Option<SignedPrice>, DatabaseError> {
    let price = || SignedPrice::of_micros(micros).ok_or(DatabaseError::OutOfRange("a signed price"));
    (micros != 0).then(price).transpose()
}

pub fn to_currency(code: String) -> Result<Currency, DatabaseError> {
    Currency::try_from(code).map_err(|error| DatabaseError::Currency(error.to_string()))
}
