//! `billing.log_generation`: which topics the archive has read. A topic that was deleted and made again is another
//! generation, whose offsets begin anew.

use clicktally_proto::identity::log_id::LogId;
use sqlx::{Connection, PgConnection};

use super::archived_stream::ArchivedStream;
use crate::column::{generation_from_integer, generation_to_integer};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession, lock_in_transaction};

/// The generation of imported clicks, which were never in Kafka. It sorts after all other generations.
pub const IMPORTS: u32 = i32::MAX.unsigned_abs();
/// The generation of the verdicts that reviews write straight into the archive. It sorts after the topic's generations.
pub const NIGHTLY_VERDICTS: u32 = IMPORTS - 1;

/// All generations of a stream that the archive has read, oldest first. Empty if the brokers give topics no ids, or
/// before the first archiver has begun.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogGenerations(pub Vec<(u32, String)>);

impl LogGenerations {
    /// The generation that the archive reads.
    pub fn newest(&self) -> u32 {
        self.0.last().map_or(0, |(generation, _)| *generation)
    }

    /// The generation of a topic. `None` if the archive has not begun with the topic yet. A topic without a known id
    /// counts as the newest generation.
    pub fn of(&self, log: Option<LogId>) -> Option<u32> {
        let Some(log) = log.filter(|_| !self.0.is_empty()) else { return Some(self.newest()) };
        let text = log.to_string();
        self.0.iter().rev().find(|(_, known)| *known == text).map(|(generation, _)| *generation)
    }
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn log_generations(database: &Database, stream: ArchivedStream) -> Result<LogGenerations, DatabaseError> {
    let mut connection = database.pool().acquire().await.map_err(DatabaseError::from)?;
    generations_in(&mut connection, stream).await
}

async fn generations_in(
    connection: &mut PgConnection,
    stream: ArchivedStream,
) -> Result<LogGenerations, DatabaseError> {
    let sql = "SELECT generation, log_id FROM billing.log_generation WHERE stream = $1 ORDER BY generation";
    let rows: Vec<(i32, String)> = sqlx::query_as(sql).bind(stream.as_str()).fetch_all(connection).await?;
    let rows = rows.into_iter().map(|(generation, log)| Ok((generation_from_integer(generation)?, log)));
    rows.collect::<Result<_, _>>().map(LogGenerations)
}

/// The topic that the archive is to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CountedTopic {
    pub id: LogId,
    /// The topic that the cluster began with. Files of builds that knew of no generations come from it.
    pub first: LogId,
}

/// Returns the generation of the topic, and begins it if the archive has read another topic last. `None`: the newest
/// one, because the topic has no known id.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn take_generation(
    session: &mut LockSession,
    stream: ArchivedStream,
    topic: Option<CountedTopic>,
) -> Result<u32, DatabaseError> {
    assert_eq!(session.lock(), stream.lock(), "only the archiver begins a generation");
    let mut transaction = session.connection().begin().await?;
    // Take a lock, because several archivers of clicks may start at the same moment.
    lock_in_transaction(&mut transaction, AdvisoryLock::LogGeneration).await?;
    let LogGenerations(mut known) = generations_in(&mut transaction, stream).await?;
    let missing = match (topic, known.last()) {
        (None, _) => Vec::new(),
        (Some(CountedTopic { id, .. }), Some((_, newest))) if *newest == id.to_string() => Vec::new(),
        (Some(CountedTopic { id, first }), None) if first != id => vec![first, id],
        (Some(CountedTopic { id, .. }), _) => vec![id],
    };
    for log in missing {
        let generation = known.last().map_or(0, |(newest, _)| newest + 1);
        sqlx::query("INSERT INTO billing.log_generation (stream, generation, log_id) VALUES ($1, $2, $3)")
            .bind(stream.as_str())
            .bind(generation_to_integer(generation)?)
            .bind(log.to_string())
            .execute(&mut *transaction)
            .await?;
        known.push((generation, log.to_string()));
    }
    transaction.commit().await?;
    Ok(LogGenerations(known).newest())
}

/// Fences an archiver that still has records of the previous topic, when another one has begun with the next. A repair
/// and an erasure rely on it: an earlier generation has no writer.
pub(super) async fn require_not_ended(
    connection: &mut PgConnection,
    stream: ArchivedStream,
    generation: u32,
) -> Result<(), DatabaseError> {
    let is_ended = generations_in(connection, stream).await?.newest() > generation;
    if is_ended { Err(DatabaseError::GenerationEnded) } else { Ok(()) }
}
