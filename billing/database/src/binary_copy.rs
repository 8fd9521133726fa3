//! The binary format of PostgreSQL's COPY (PostgreSQL manual, "COPY", section "Binary Format"). The encoder is pure:
//! values go in, bytes come out. [`copy_rows`] sends them.
//!
//! The driver carries the bytes but has no encoder of its own. The types here are the ones our tables have.

use crate::row_stream::yielding;
use bytes::Bytes;
use clicktally_proto::event_time::Minute;
use clicktally_proto::event_time::UnixMillis;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use sqlx::PgConnection;

use crate::column::to_bigint;
use crate::day::Day;
use crate::error::{DatabaseError, require_count};

const SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";
/// No flags, no header extension.
const FLAGS_AND_EXTENSION: [u8; 8] = [0; 8];
/// In place of a field count, after the last row.
const TRAILER: i16 = -1;
/// 2000-01-01, from which PostgreSQL counts time.
const EPOCH_2000_MS: i64 = 946_684_800_000;
/// Bytes sent in one message: large enough that the cost of a message does not show, small enough to stay in the cache.
const CHUNK_BYTES: usize = 64 * 1024;

/// A table that rows are copied into: all columns in order, or those that follow its name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyTarget {
    pub(crate) table: &'static str,
    pub(crate) columns: i16,
}

/// Copies rows into a table, a chunk at a time. `encode` writes the fields of one row, in the order of the columns.
/// After an error the table is as it was before.
///
/// # Errors
/// `Sql`; `Miscounted`; the error of `encode`.
pub(crate) async fn copy_rows<R>(
    connection: &mut PgConnection,
    target: CopyTarget,
    rows: &[R],
    mut encode: impl FnMut(&mut BinaryCopy, &R) -> Result<(), DatabaseError>,
) -> Result<(), DatabaseError> {
    let mut copy = connection.copy_in_raw(&format!("COPY {} FROM STDIN BINARY", target.table)).await?;
    let mut encoded = BinaryCopy::new(target.columns);
    for row in rows {
        encoded.begin_row();
        if let Err(error) = encode(&mut encoded, row) {
            copy.abort("a value does not fit its column").await?;
            return Err(error);
        }
        if encoded.is_full() {
            copy.send(encoded.chunk()).await?;
            encoded.clear();
        }
    }
    encoded.finish();
    copy.send(encoded.chunk()).await?;
    let copied = copy.finish().await?;
    require_count("copied rows", rows.len() as u64, copied)
}

/// Copies tuples into a table. `target` may list its columns. Returns their number.
pub(crate) async fn copy_tuples(
    connection: &mut PgConnection,
    target: &str,
    mut tuples: BoxStream<'_, Result<Vec<u8>, DatabaseError>>,
) -> Result<u64, DatabaseError> {
    let Some(first) = tuples.try_next().await? else { return Ok(0) };
    let mut copy = connection.copy_in_raw(&format!("COPY {target} FROM STDIN BINARY")).await?;
    copy.send([&SIGNATURE[..], &FLAGS_AND_EXTENSION, &first].concat()).await?;
    while let Some(next) = tuples.next().await {
        match next {
            Ok(next) => drop(copy.send(next).await?),
            Err(error) => return copy.abort("the rows cannot be read").await.map_err(Into::into).and(Err(error)),
        }
    }
    copy.send(&TRAILER.to_be_bytes()[..]).await?;
    Ok(copy.finish().await?)
}

/// The tuples of `COPY … TO STDOUT BINARY`. Each message is one, or the trailer. The first begins with the header.
pub(crate) fn tuples_of(messages: BoxStream<'_, sqlx::Result<Bytes>>) -> BoxStream<'_, Result<Bytes, DatabaseError>> {
    let tuple = |message: Bytes| {
        let header = if message.starts_with(SIGNATURE) { SIGNATURE.len() + FLAGS_AND_EXTENSION.len() } else { 0 };
        std::future::ready(Ok(Some(message.slice(header..)).filter(|tuple| tuple[..] != TRAILER.to_be_bytes())))
    };
    yielding(messages).try_filter_map(tuple).err_into().boxed()
}

/// Decodes the fields of a tuple, one after the other. Panics on a field of another type.
#[derive(Debug)]
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn of_tuple(tuple: &'a [u8]) -> Fields<'a> {
        Fields(&tuple[size_of::<i16>()..])
    }

    pub(crate) fn of_tuples(mut tuples: &'a [u8]) -> impl Iterator<Item = Fields<'a>> {
        std::iter::from_fn(move || {
            let (count, fields) = tuples.split_first_chunk()?;
            let mut rest = Fields(fields);
            for _ in 0..i16::from_be_bytes(*count) {
                rest.nullable(Fields::bytes);
            }
            tuples = rest.0;
            Some(Fields(fields))
        })
    }

    pub(crate) fn nullable<T>(&mut self, decode: fn(&mut Fields<'a>) -> T) -> Option<T> {
        let Some(rest) = self.0.strip_prefix(&(-1_i32).to_be_bytes()) else { return Some(decode(self)) };
        self.0 = rest;
        None
    }

    pub(crate) fn bytes(&mut self) -> &'a [u8] {
        let (length, rest) = self.0.split_first_chunk().expect("a field begins with its length");
        let field;
        (field, self.0) = rest.split_at(u32::from_be_bytes(*length) as usize);
        field
    }

    pub(crate) fn bigint(&mut self) -> i64 {
        i64::from_be_bytes(self.bytes().try_into().expect("a bigint has eight bytes"))
    }

    pub(crate) fn time_ms(&mut self) -> UnixMillis {
        (self.bigint().div_euclid(1_000) + EPOCH_2000_MS).cast_unsigned()
    }

    pub(crate) fn minute(&mut self) -> Minute {
        Minute::of(self.time_ms())
    }

    pub(crate) fn text(&mut self) -> &'a str {
        str::from_utf8(self.bytes()).expect("the connection's encoding is UTF-8")
    }
}

/// Encodes rows of one table. `copy_rows` drains it whenever a chunk is full.
#[derive(Debug)]
pub struct BinaryCopy {
    columns: i16,
    /// Fields still missing in the current row.
    missing: i16,
    buffer: Vec<u8>,
}

impl BinaryCopy {
    /// Begins a stream with its header.
    pub fn new(columns: i16) -> BinaryCopy {
        assert!(columns > 0, "a table has columns");
        let mut buffer = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
        buffer.extend_from_slice(SIGNATURE);
        buffer.extend_from_slice(&FLAGS_AND_EXTENSION);
        BinaryCopy { columns, missing: 0, buffer }
    }

    pub fn without_header(columns: i16) -> BinaryCopy {
        BinaryCopy { columns, missing: 0, buffer: Vec::new() }
    }

    pub fn add_tuple(&mut self, tuple: &[u8]) {
        self.buffer.extend_from_slice(tuple);
    }

    pub fn into_bytes(self) -> Vec<u8> {
        assert_eq!(self.missing, 0, "the last row has all its fields");
        self.buffer
    }

    pub fn begin_row(&mut self) {
        assert_eq!(self.missing, 0, "a row begins after all fields of the row before it");
        self.missing = self.columns;
        self.buffer.extend_from_slice(&self.columns.to_be_bytes());
    }

    pub fn int8(&mut self, value: i64) {
        self.field(&value.to_be_bytes());
    }

    pub fn bigints(&mut self, values: impl IntoIterator<Item = i64>) {
        values.into_iter().for_each(|value| self.int8(value));
    }

    /// A field with the bytes that `write` appends.
    pub fn written(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        self.field(&[]);
        let start = self.buffer.len();
        write(&mut self.buffer);
        let length = i32::try_from(self.buffer.len() - start).expect("a field is far below 1 GiB");
        self.buffer[start - size_of::<i32>()..start].copy_from_slice(&length.to_be_bytes());
    }

    /// # Errors
    /// `OutOfRange` beyond a `bigint`.
    pub fn counts(&mut self, counts: impl IntoIterator<Item = u64>) -> Result<(), DatabaseError> {
        counts.into_iter().try_for_each(|count| to_bigint(count, "clicks").map(|count| self.int8(count)))
    }

    /// Writes the value with `encode`, or NULL.
    pub fn nullable<T>(&mut self, value: Option<T>, encode: impl FnOnce(&mut BinaryCopy, T)) {
        let Some(value) = value else {
            self.missing -= 1;
            return self.buffer.extend_from_slice(&(-1_i32).to_be_bytes());
        };
        encode(self, value);
    }

    /// Days since 2000.
    pub fn date(&mut self, day: Day) {
        let days = (day.start_ms().cast_signed() - EPOCH_2000_MS) / 86_400_000;
        self.int4(i32::try_from(days).expect("a date has fewer days"));
    }

    pub fn int4(&mut self, value: i32) {
        self.field(&value.to_be_bytes());
    }

    pub fn bool(&mut self, value: bool) {
        self.field(&[u8::from(value)]);
    }

    pub fn text(&mut self, value: &str) {
        self.field(value.as_bytes());
    }

    pub fn bytea(&mut self, value: &[u8]) {
        self.field(value);
    }

    /// Microseconds since 2000, negative before.
    ///
    /// # Errors
    /// `OutOfRange` beyond what PostgreSQL's 64 bits hold.
    pub fn timestamptz(&mut self, time_ms: UnixMillis) -> Result<(), DatabaseError> {
        let micros = i64::try_from(time_ms)
            .ok()
            .and_then(|ms| ms.checked_sub(EPOCH_2000_MS))
            .and_then(|ms| ms.checked_mul(1_000))
            .ok_or(DatabaseError::OutOfRange("time"))?;
        self.field(&micros.to_be_bytes());
        Ok(())
    }

    /// True once a chunk is worth sending.
    fn is_full(&self) -> bool {
        self.buffer.len() >= CHUNK_BYTES
    }

    /// What was encoded since the last [`BinaryCopy::clear`].
    pub fn chunk(&self) -> &[u8] {
        &self.buffer
    }

    /// Forgets what was sent.
    pub fn clear(&mut self) {
        self.buffer.clear();
    }

    /// Ends the stream; the last chunk is still to be sent.
    pub fn finish(&mut self) {
        assert_eq!(self.missing, 0, "the stream ends after all fields of its last row");
        self.buffer.extend_from_slice(&TRAILER.to_be_bytes());
    }

    #[inline]
    fn field(&mut self, bytes: &[u8]) {
        let length = i32::try_from(bytes.len()).expect("a field is far below PostgreSQL's limit of 1 GiB");
        assert!(self.missing > 0, "a row has no more fields than its table has columns");
        self.missing -= 1;
        self.buffer.extend_from_slice(&length.to_be_bytes());
        self.buffer.extend_from_slice(bytes);
    }
}
