//! What can go wrong with the archive, sorted by the caller's next move.

use std::path::PathBuf;

use arrow_schema::ArrowError;
use clicktally_archive_file::FileError;
use clicktally_database::DatabaseError;
use clicktally_proto::click_log::LogError;
use clicktally_proto::codec::CodecError;
use clicktally_proto::next_move::{Failure, NextMove};
use parquet::errors::ParquetError;
use thiserror::Error;
use tokio::task::JoinError;

#[derive(Debug, Error)]
pub enum ArchiveError {
    // The wrapped errors decide their own [`NextMove`].
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error("the archive cannot read the log: {0}")]
    Log(#[from] LogError),
    #[error("a task of the stage {stage} failed on the executor {executor}: {message}")]
    Task { stage: String, executor: String, message: String, next_move: NextMove },

    // Retry.
    #[error("object store: {0}{remedy}", remedy = remedy_of_store(.0))]
    Store(#[from] object_store::Error),
    #[error("cannot write in {folder}: {source}; free space on that disk, or fix it")]
    Folder { folder: String, source: std::io::Error },
    #[error("a temporary file in {folder} failed: {source}; free space there, or set TMPDIR to another folder")]
    TemporaryFile { folder: PathBuf, source: std::io::Error },
    #[error(
        "the archive did not reach the offsets asked for within {waited_ms} ms: {missing} shards are behind; is a node with the archive role running?"
    )]
    ArchiveBehind { waited_ms: u64, missing: usize },
    #[error("the archive is more than {mib} MiB behind Kafka: check that the archiver runs")]
    FarBehind { mib: usize },
    #[error("{object} in the archive is missing or damaged; repeat this, which writes it again")]
    WorkLost { object: String },
    #[error("a task waits for {location}, which has not answered for minutes: check that disk, mount or bucket")]
    Hung { location: String },
    #[error("the scheduler of the tasks has failed: {0}")]
    Scheduler(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error(
        "no executor can take part ({0}): start `clicktally billing executor` at each address of [billing] executors"
    )]
    NoExecutor(String),
    #[error(
        "a nightly run needs about {needed_mib} MiB for its objects in {folder}, and {free_mib} MiB are free: free space on \
         that disk, or lower [billing] work_days"
    )]
    NoRoom { folder: String, needed_mib: u64, free_mib: u64 },
    #[error("this executor's files of [fraud] have other lists than the coordinator's")]
    OtherLists,

    // Reject.
    #[error("'{url}' is not an archive location: {detail}; give a folder or s3://bucket/prefix")]
    StoreLocation { url: String, detail: String },
    #[error(
        "{file:?} is not a damaged file of the archive: copy a name from the faults of `clicktally archive verify`"
    )]
    NotDamaged { file: String },
    #[error(
        "{user} is using the archive {location}: stop all nodes before a restore, or rehearse with a copy of the archive"
    )]
    InUse { location: String, user: String },
    #[error("{from} is not copied to {to}, because {reason}: choose another location")]
    NoCopy { from: String, to: String, reason: &'static str },

    #[error(
        "the backups in {location} lack the copy of this archive, so a restore could use an invoice's number again: mount \
         their disk; if it is a new one, take a backup there"
    )]
    NoBackups { location: String },
    #[error(
        "{rows} rows may be clicks that count already, and their fields do not tell. The first resembles a click {first}. \
         Nothing was imported. Repeat the command with --overlap same if they are those clicks, or with --overlap \
         separate if they are further ones, as in the log of another server"
    )]
    Overlap { rows: usize, first: String },
    #[error("more than {clicks_max} counted clicks resemble the rows of one import: import the log in smaller parts")]
    OverlapTooLarge { clicks_max: usize },

    // Halt.
    #[error(
        "{location} is not this cluster's archive: {detail}; set [archive] location to the same bucket or shared folder \
         on every node; it must have all of the archive's files, archive-id too"
    )]
    OtherArchive { location: String, detail: String },
    #[error(
        "a restored cluster has written {folder} in the archive: stop one of the two clusters; to keep this one, \
         delete that folder"
    )]
    LaterJournal { folder: String },
    #[error("a change of the catalogue cannot be encoded: {0}")]
    JournalCodec(#[source] CodecError),
    #[error("{0}")]
    Model(String),
    #[error("a task or its result cannot be encoded: {0}")]
    TaskCodec(#[source] CodecError),
    #[error("the archive has read shard {shard} up to offset {due}, and its reader delivers offset {found} again")]
    OffsetRepeated { shard: u16, due: u64, found: u64 },
    #[error("the archive lacks offsets {from} to {to} of shard {shard}")]
    NotArchived { shard: u16, from: u64, to: u64 },
    #[error(
        "archive file {file} is not the one in the manifest (sha256 {found}, not {expected}); restore it from a copy with \
         `clicktally backup --with-archive --read-all`, or run `clicktally archive repair --damaged` with its name"
    )]
    FileChanged { file: String, expected: String, found: String },
    #[error(
        "archive file {file} is damaged; restore it from a copy with `clicktally backup --with-archive --read-all`, or run \
         `clicktally archive repair --damaged` with its name"
    )]
    FileDamaged { file: String },
    #[error(
        "archive file {file} has records that the manifest lacks, so no erasure reaches it: run `clicktally archive \
         repair`, and then `clicktally archive give-up` if the file remains"
    )]
    Leftover { file: String },
    #[error(
        "PostgreSQL has lost nightly verdicts that the archive has, such as {file}: run `clicktally archive repair`"
    )]
    UnlistedVerdicts { file: String },
    #[error(transparent)]
    File(#[from] FileError),
    #[error("an amount or a count overflows: {0}")]
    Overflow(&'static str),
    #[error("a worker thread ended early: {0}")]
    Worker(#[from] JoinError),
    #[error("the archive's fetcher ended early")]
    FetcherEnded,
    #[error("the thread of the archive's fetcher cannot start: {0}")]
    FetcherThread(#[source] std::io::Error),
}

/// Unwraps archive errors from Parquet errors, so that a range read fails with the same error as a whole-file read.
impl From<ParquetError> for ArchiveError {
    fn from(error: ParquetError) -> ArchiveError {
        let ParquetError::External(cause) = error else { return FileError::from(error).into() };
        match cause.downcast::<ArchiveError>() {
            Ok(cause) => *cause,
            Err(cause) => FileError::from(ParquetError::External(cause)).into(),
        }
    }
}

impl From<ArrowError> for ArchiveError {
    fn from(error: ArrowError) -> ArchiveError {
        FileError::from(error).into()
    }
}

impl Failure for ArchiveError {
    fn next_move(&self) -> NextMove {
        ArchiveError::next_move(self)
    }
}

impl ArchiveError {
    pub fn next_move(&self) -> NextMove {
        use ArchiveError as E;
        match self {
            E::Database(error) => error.next_move(),
            E::Log(error) => error.next_move(),
            E::Task { next_move, .. } => *next_move,
            E::WorkLost { .. } | E::NoExecutor(_) | E::NoRoom { .. } | E::OtherLists => NextMove::Retry,
            E::Hung { .. } | E::Scheduler(_) => NextMove::Retry,
            E::Store(error) => next_move_of_store(error),
            E::Folder { .. } | E::TemporaryFile { .. } | E::ArchiveBehind { .. } | E::FarBehind { .. } => {
                NextMove::Retry
            }
            E::StoreLocation { .. } | E::NotDamaged { .. } | E::InUse { .. } | E::NoCopy { .. } => NextMove::Reject,
            E::NoBackups { .. } | E::Overlap { .. } | E::OverlapTooLarge { .. } => NextMove::Reject,
            E::OtherArchive { .. }
            | E::LaterJournal { .. }
            | E::JournalCodec(_)
            | E::TaskCodec(_)
            | E::Model(_)
            | E::OffsetRepeated { .. }
            | E::NotArchived { .. }
            | E::FileChanged { .. }
            | E::FileDamaged { .. }
            | E::Leftover { .. }
            | E::UnlistedVerdicts { .. }
            | E::File(_)
            | E::Overflow(_)
            | E::Worker(_)
            | E::FetcherEnded
            | E::FetcherThread(_) => NextMove::Halt,
        }
    }
}

fn remedy_of_store(error: &object_store::Error) -> &'static str {
    use object_store::Error as E;
    match error {
        E::NotFound { .. } => "; put the file back from a copy, or run `clicktally archive repair`",
        E::PermissionDenied { .. } | E::Unauthenticated { .. } => {
            "; check the role or keys of this process, and the object's storage class and encryption key"
        }
        _ => "; check that the store is up and reachable, and repeat this",
    }
}

/// Classifies an object store's error. The client has already retried transient failures. Errors in the request or the
/// credentials are permanent, so they are not retried.
fn next_move_of_store(error: &object_store::Error) -> NextMove {
    use object_store::Error as E;
    match error {
        E::PermissionDenied { .. }
        | E::Unauthenticated { .. }
        | E::UnknownConfigurationKey { .. }
        | E::InvalidPath { .. } => NextMove::Reject,
        // A file of the manifest is gone.
        E::NotFound { .. } => NextMove::Halt,
        _ => NextMove::Retry,
    }
}

/// Integers cross into PostgreSQL as `bigint`.
pub(crate) fn bigint(value: u64, what: &'static str) -> Result<i64, ArchiveError> {
    i64::try_from(value).map_err(|_| ArchiveError::Overflow(what))
}
