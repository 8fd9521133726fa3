//! What can go wrong between us and PostgreSQL, sorted by the caller's next move.

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::next_move::{Failure, NextMove};
use clicktally_proto::text::time::format_time;
use thiserror::Error;

pub(crate) const OWNER_REMEDY: &str =
    "name the database's owner in [postgres] url, or give the role a new database (ALTER DATABASE NAME OWNER TO ROLE)";

#[derive(Debug, Error)]
pub enum DatabaseError {
    /// A refusal by the server, or a broken connection. The next move depends on the SQLSTATE.
    #[error("PostgreSQL: {}", reason_of(.0))]
    Sql(sqlx::Error),

    // Retry.
    #[error("PostgreSQL at {address} cannot be reached: {detail}; start it, or correct the database URL")]
    Unreachable { address: String, detail: String },
    #[error(
        "the certificate of PostgreSQL at {address} has an unknown issuer: add &sslrootcert=FILE to [postgres] url, or \
         correct that file; it must hold the certificate of the authority that signed the server's"
    )]
    UnknownIssuer { address: String },

    #[error(
        "PostgreSQL holds the revisions of the cluster {owner}, and this cluster has no id yet: it gets one once each of its \
         founders runs this build"
    )]
    Unnamed { owner: ClusterId },
    #[error("PostgreSQL at {address} is read-only, as a standby is: name the primary in [postgres] url")]
    ReadOnly { address: String },
    #[error("another cluster has adopted the database meanwhile, or this one has; reading its owner again")]
    OwnerChanged,
    #[error("another archiver has begun with a new topic, so the previous one takes no more files")]
    GenerationEnded,
    #[error("files of this run were merged and deleted while it ran, so nothing was committed: run the day again")]
    FilesDeleted,
    #[error("the rows by ad of older days are in the archive, which cannot be used: {0}")]
    Archive(Box<dyn std::error::Error + Send + Sync>),
    #[error("the rows by ad of older days are in the archive, which this process has not opened")]
    NeedsArchive,

    // Reject.
    #[error("{what} from before {} are no longer kept", format_time(.since.start_ms()))]
    Expired { what: &'static str, since: Minute },
    #[error(
        "the archive files of {0} have expired ([privacy] archive_days), so that day cannot be counted or proven again; its \
         invoices stay as they are"
    )]
    DayExpired(chrono::NaiveDate),
    #[error("the database URL cannot be used: {0}")]
    Url(String),
    #[error(
        "PostgreSQL at {address} refuses the connection: {detail}; correct the database URL, or the server's access rules"
    )]
    AccessRefused { address: String, detail: String },
    #[error(
        "{address} is a connection pooler in transaction mode, in which locks and LISTEN do not work: set \
         pool_mode = session in PgBouncer, or name PostgreSQL itself in [postgres] url"
    )]
    TransactionPooler { address: String },
    #[error("the role may not create or change the tables ({0}): {OWNER_REMEDY}")]
    NoRight(String),
    #[error(
        "the schema is at migration {found}, and this build reads migration {needed}. A subcommand that only reads does not \
         migrate: run it with the cluster's release, or start a node of this release first"
    )]
    OlderSchema { found: i64, needed: i64 },

    // Halt.
    #[error("the schema could not be brought up to date: {detail}; {remedy}")]
    Migration { detail: String, remedy: &'static str },
    #[error("the manifest rejected {file}: {detail}; two archivers wrote at once, or rows were removed")]
    ManifestRefused { file: String, detail: String },
    #[error(
        "a value is out of range between clicktally and PostgreSQL: {0}; if a table was changed by hand, undo the change"
    )]
    OutOfRange(&'static str),
    #[error("{table} holds invalid data: {detail}; undo the change made by hand, or restore the table from a backup")]
    Damaged { table: &'static str, detail: String },
    #[error(
        "PostgreSQL reports {found} {what} instead of {expected}, so nothing was committed; check the server and any pooler \
         in front of it, then run the command again"
    )]
    Miscounted { what: &'static str, expected: u64, found: u64 },
    #[error(
        "the file {file} of older reports is lost or damaged ({fault}): put it back into the archive, or run `clicktally archive \
         repair`, with `--damaged {file}` if it is still there, which makes it again"
    )]
    DayFileLost {
        file: String,
        #[source]
        fault: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("the catalogue holds an invalid currency: {0}")]
    Currency(String),
    #[error(
        "PostgreSQL holds the revisions of the cluster {owner}, and this is the cluster {cluster}, whose revisions begin at 1 again. \
         If this cluster takes the other one's place, run `clicktally billing adopt-database --config FILE --by WHO --reason TEXT`. \
         If not, give it a database of its own in [postgres] url"
    )]
    ForeignDatabase { cluster: ClusterId, owner: ClusterId },
    #[error(
        "PostgreSQL holds revision {found} of campaign {campaign_id}, and this cluster's is {revision} with other terms: the \
         database is that of another cluster, whose terms would win over new ones. If this cluster takes the other one's place, run \
         `clicktally billing adopt-database --config FILE --by WHO --reason TEXT`. If not, give it a database of its own in \
         [postgres] url"
    )]
    ForeignTerms { campaign_id: u64, revision: u64, found: u64 },
}

/// The driver's error is not given as the source, because a report would then tell its reason three times.
impl From<sqlx::Error> for DatabaseError {
    fn from(error: sqlx::Error) -> DatabaseError {
        DatabaseError::Sql(error)
    }
}

/// The server's own words. The driver would add a line number of the server's source code.
pub(crate) fn reason_of(error: &sqlx::Error) -> String {
    match error {
        sqlx::Error::Database(refusal) => refusal.message().to_owned(),
        // It tells of the relay in this process, and not of the server.
        sqlx::Error::Io(_) => "the server cannot be reached, or the connection was lost".to_owned(),
        _ => error.to_string(),
    }
}

impl Failure for DatabaseError {
    fn next_move(&self) -> NextMove {
        DatabaseError::next_move(self)
    }
}

impl DatabaseError {
    pub fn next_move(&self) -> NextMove {
        match self {
            DatabaseError::Sql(error) => next_move_of(error),
            DatabaseError::Unreachable { .. }
            | DatabaseError::UnknownIssuer { .. }
            | DatabaseError::ReadOnly { .. }
            | DatabaseError::Unnamed { .. }
            | DatabaseError::OwnerChanged
            | DatabaseError::GenerationEnded
            | DatabaseError::Archive(_)
            | DatabaseError::NeedsArchive
            | DatabaseError::FilesDeleted => NextMove::Retry,
            DatabaseError::Expired { .. }
            | DatabaseError::DayExpired(_)
            | DatabaseError::Url(_)
            | DatabaseError::AccessRefused { .. }
            | DatabaseError::TransactionPooler { .. }
            | DatabaseError::OlderSchema { .. }
            | DatabaseError::NoRight(_) => NextMove::Reject,
            DatabaseError::Migration { .. }
            | DatabaseError::ManifestRefused { .. }
            | DatabaseError::OutOfRange(_)
            | DatabaseError::Damaged { .. }
            | DatabaseError::Miscounted { .. }
            | DatabaseError::DayFileLost { .. }
            | DatabaseError::Currency(_)
            | DatabaseError::ForeignDatabase { .. }
            | DatabaseError::ForeignTerms { .. } => NextMove::Halt,
        }
    }
}

impl DatabaseError {
    /// The server refuses a value (a data exception or a violated constraint), or would not understand it. Without the
    /// row that has it, the same statement may succeed.
    pub(crate) fn refuses_a_row(&self) -> bool {
        match self {
            DatabaseError::OutOfRange(_) => true,
            DatabaseError::Sql(sqlx::Error::Database(refusal)) => {
                refusal.code().is_some_and(|code| code.starts_with("22") || code.starts_with("23"))
            }
            _ => false,
        }
    }
}

/// Compares what the server says it took or holds with what we sent.
///
/// # Errors
/// `Miscounted`.
pub fn require_count(what: &'static str, expected: u64, found: u64) -> Result<(), DatabaseError> {
    if found == expected { Ok(()) } else { Err(DatabaseError::Miscounted { what, expected, found }) }
}

pub(crate) fn next_move_of(error: &sqlx::Error) -> NextMove {
    match error {
        sqlx::Error::Database(refusal) => refusal.code().map_or(NextMove::Retry, |code| next_move_of_state(&code)),
        // These errors mean that this build and the schema disagree about a column.
        sqlx::Error::ColumnNotFound(_)
        | sqlx::Error::ColumnIndexOutOfBounds { .. }
        | sqlx::Error::ColumnDecode { .. }
        | sqlx::Error::Decode(_)
        | sqlx::Error::Encode(_)
        | sqlx::Error::TypeNotFound { .. }
        | sqlx::Error::RowNotFound => NextMove::Halt,
        // A lost connection, an exhausted pool, a closed socket.
        _ => NextMove::Retry,
    }
}

/// Classifies an error by the class of its SQLSTATE (PostgreSQL manual, appendix A). An unlisted class counts as
/// transient: retrying is harmless, because every write is idempotent or fenced.
fn next_move_of_state(code: &str) -> NextMove {
    match code.get(..2) {
        // A data exception, a violated constraint, or a trigger that guards a promise.
        Some("22" | "23") => NextMove::Halt,
        // The password or the database's name is wrong.
        Some("28" | "3D") => NextMove::Reject,
        // A table, a column or a right is missing: the schema is not the one this build knows.
        Some("3F" | "42") => NextMove::Halt,
        _ => NextMove::Retry,
    }
}
