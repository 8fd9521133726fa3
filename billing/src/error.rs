//! What can go wrong between the log and an invoice, sorted by the caller's next move.

use clicktally_archive_file::FileError;
use clicktally_database::{DatabaseError, Day, NotADay};
use clicktally_proto::click_log::LogError;
use clicktally_proto::next_move::{Failure, NextMove};
use thiserror::Error;

use crate::period::NotAPeriod;

#[derive(Debug, Error)]
pub enum BillingError {
    /// Knows its own next move.
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error("the archive cannot read the log: {0}")]
    Log(#[from] LogError),

    // Retry.
    #[error("object store: {0}")]
    Store(#[from] object_store::Error),
    #[error(
        "the archive cannot write in {folder}: {source}; free space on that disk, or fix it. Nothing is lost \
         meanwhile: what is not archived is read again from the log, for as long as the log keeps it"
    )]
    Folder { folder: String, source: std::io::Error },
    #[error("a temporary file of the batch failed: {0}; set TMPDIR to a writable folder with free space")]
    TemporaryFile(std::io::Error),
    #[error(
        "the archive did not reach the offsets asked for within {waited_ms} ms: {missing} shards are behind; is a node with the archive role running?"
    )]
    ArchiveBehind { waited_ms: u64, missing: usize },
    #[error(
        "PostgreSQL did not get all changes of terms within {waited_ms} ms ({}); is a node with the serve role running, and \
         does its /readyz name a halted catalogue writer?",
        behind_ms.map_or_else(|| "a group has reported none yet".to_owned(), |ms| format!("they are {ms} ms behind"))
    )]
    TermsBehind { waited_ms: u64, behind_ms: Option<u64> },
    #[error(
        "no executor can take part ({0}): start `clicktally billing executor` at each address of [billing] executors"
    )]
    NoExecutor(String),
    #[error("{0} in the archive is missing or damaged; run attribution again, which writes it anew")]
    TouchesLost(String),

    // Reject.
    #[error(transparent)]
    NotADay(#[from] NotADay),
    #[error("'{url}' is not an archive location: {detail}; give a folder or s3://bucket/prefix")]
    StoreLocation { url: String, detail: String },
    #[error(
        "PostgreSQL has the terms of {found} groups, and [cluster] groups is {configured}: use the configuration file of a \
         node of this cluster"
    )]
    OtherGroups { configured: u16, found: usize },
    #[error("the groups count by different event_time.max_ahead_ms: {0:?}; configure every node alike")]
    RulesDiffer(Vec<u64>),
    #[error("day {0} has no batch run; run `clicktally billing run --day {0}` first")]
    NotRun(Day),
    #[error("day {day} is not finalised: {reasons}; to finalise it anyway: --override --by WHO --reason TEXT")]
    NotReady { day: Day, reasons: String },
    #[error(
        "day {0} cannot be reconciled: the minutes of the stream are no longer kept ([reports] minutes_kept_days); to \
         finalise it anyway: --override --by WHO --reason TEXT"
    )]
    StreamExpired(Day),
    #[error("day {day} cannot be counted again: {reason}")]
    NotRecalculable { day: Day, reason: String },
    #[error(transparent)]
    NotAPeriod(#[from] NotAPeriod),
    #[error("no invoices are issued for days up to {last}: {reason}")]
    PeriodOpen { last: Day, reason: String },
    #[error("invoice {number} is unchanged: {reason}")]
    NotClosed { number: String, reason: String },
    #[error("no invoices are issued: [invoices] {0} is missing in the configuration")]
    NoSeller(&'static str),
    #[error("no invoices are issued: [invoices] {key} {fault}")]
    WrongSeller { key: &'static str, fault: String },
    #[error("'{0}' is not a line of an issued invoice: write NUMBER/LINE, such as CT-000001/1")]
    NoInvoiceLine(String),
    #[error("the other terms of campaign '{0}' cannot be used: {1}")]
    OtherTerms(String, String),
    #[error("day {0} is not proven yet: run `clicktally billing prove`, then repeat this")]
    NotProven(Day),
    #[error("the key file {path}: {detail}")]
    KeyFile { path: String, detail: String },

    #[error("the answer cannot be written: {0}")]
    Answer(String),
    #[error("{found} models have a hash that begins with {named:?}: name one from `clicktally fraud models`")]
    UnknownModel { named: String, found: usize },
    #[error(
        "the model {file} in the archive cannot be used: {detail}; restore the file, or choose another model with \
         `clicktally fraud promote`"
    )]
    BadModel { file: String, detail: String },
    #[error("no model is trained: {0}")]
    NotTrained(String),
    #[error("the lists of [fraud] cannot be used: {0}")]
    BadLists(String),
    #[error("day {day} is not judged again: {reason}")]
    NotRescored { day: Day, reason: &'static str },
    #[error("day {day} is not billed, because its review for fraud failed and [fraud] mode is enforce: {source}")]
    NotReviewed { day: Day, source: Box<BillingError> },

    // Halt.
    #[error(
        "{location} is not this cluster's archive: {detail}; set [archive] location to the same bucket or shared folder \
         on every node, and move all files there, archive-id too"
    )]
    OtherArchive { location: String, detail: String },
    #[error("the archive has read shard {shard} up to offset {due}, and its reader delivers offset {found} again")]
    OffsetRepeated { shard: u16, due: u64, found: u64 },
    #[error("the archive's file {file} cannot be used: {detail}; restore it from a copy of the archive")]
    PrivacyFile { file: String, detail: String },
    #[error("the archive lacks offsets {from} to {to} of shard {shard}")]
    NotArchived { shard: u16, from: u64, to: u64 },
    #[error("archive file {file} is not the one in the manifest (sha256 {found}, not {expected}); restore it")]
    FileChanged { file: String, expected: String, found: String },
    #[error(
        "a query finds {found} rows where there must be {expected}; `clicktally archive verify` names what is \
         missing"
    )]
    RowsMissing { found: u64, expected: u64 },
    #[error(transparent)]
    ArchiveFile(#[from] FileError),
    #[error("an archive file cannot be read: {0}")]
    Parquet(#[from] parquet::errors::ParquetError),
    #[error("the columns of an archive file do not fit together: {0}")]
    Columns(#[from] arrow::error::ArrowError),
    #[error("the query failed: {0}")]
    Query(#[from] datafusion::error::DataFusionError),
    #[error(
        "{billed} clicks of campaign {campaign} are billed for {day} at terms {terms_revision}, and the archive has {found}: \
         restore its files and the catalogue's terms as they were when the day was billed"
    )]
    ClicksMissing { day: Day, campaign: String, terms_revision: i64, billed: u64, found: u64 },
    #[error(
        "campaign {campaign} has billed clicks of {day} in two Raft groups, so they cannot be proven; the bill stays as it is. \
         Let a cluster with another [cluster] groups begin only between two days"
    )]
    Regrouped { day: Day, campaign: String },
    #[error("the proof of {0} covers clicks that differ from the archive: one of them was changed")]
    ProofDiffers(Day),
    #[error(
        "no invoices are issued: series {series} has reached number {issued}, and PostgreSQL has only {committed} of them. It \
         is an older copy; follow docs/runbooks/postgres-older-copy.md"
    )]
    InvoicesLost { series: String, committed: u64, issued: u64 },
    #[error(
        "nothing is signed: this key has signed {signed} lines, and PostgreSQL has only {stored} of them. It is an older \
         copy, and other lines would take their place; follow docs/runbooks/postgres-older-copy.md"
    )]
    ProofsLost { stored: u64, signed: u64 },
    #[error("an amount or a count overflows: {0}")]
    Overflow(&'static str),
    #[error("limit reached: {0}")]
    Limit(String),
    #[error(
        "the row of catalog.campaign_terms with campaign_id {campaign_id} and revision {revision} has changed since \
         it was billed; restore it, and add a new revision for new terms"
    )]
    TermsRewritten { campaign_id: i64, revision: i64 },
    #[error("a worker thread ended early: {0}")]
    Worker(String),
}

impl Failure for BillingError {
    fn next_move(&self) -> NextMove {
        BillingError::next_move(self)
    }
}

impl BillingError {
    pub fn next_move(&self) -> NextMove {
        use BillingError as E;
        match self {
            E::Database(error) => error.next_move(),
            E::Log(error) => error.next_move(),
            E::NotReviewed { source, .. } => source.next_move(),
            E::Store(error) => next_move_of_store(error),
            E::Folder { .. }
            | E::TemporaryFile(_)
            | E::ArchiveBehind { .. }
            | E::TermsBehind { .. }
            | E::TouchesLost(_)
            | E::NoExecutor(_) => NextMove::Retry,
            E::OtherGroups { .. } | E::RulesDiffer(_) => NextMove::Reject,
            E::NotADay(_) | E::StoreLocation { .. } | E::NotRun(_) | E::NotReady { .. } => NextMove::Reject,
            E::NotRecalculable { .. } | E::StreamExpired(_) => NextMove::Reject,
            E::NotAPeriod(_) | E::NotClosed { .. } | E::PeriodOpen { .. } | E::NoSeller(_) => NextMove::Reject,
            E::NoInvoiceLine(_) | E::OtherTerms(..) | E::NotProven(_) | E::KeyFile { .. } => NextMove::Reject,
            E::Answer(_) | E::WrongSeller { .. } => NextMove::Reject,
            E::UnknownModel { .. } | E::BadModel { .. } | E::NotTrained(_) => NextMove::Reject,
            E::BadLists(_) | E::NotRescored { .. } => NextMove::Reject,
            E::OtherArchive { .. }
            | E::OffsetRepeated { .. }
            | E::FileChanged { .. }
            | E::RowsMissing { .. }
            | E::PrivacyFile { .. }
            | E::NotArchived { .. }
            | E::ArchiveFile(_)
            | E::Parquet(_)
            | E::Columns(_)
            | E::Query(_)
            | E::ClicksMissing { .. }
            | E::Regrouped { .. }
            | E::ProofDiffers(_)
            | E::InvoicesLost { .. }
            | E::ProofsLost { .. }
            | E::Overflow(_)
            | E::Limit(_)
            | E::TermsRewritten { .. }
            | E::Worker(_) => NextMove::Halt,
        }
    }
}

/// The client has retried what passes already; what names the request or the credentials does not pass.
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
pub(crate) fn bigint(value: u64, what: &'static str) -> Result<i64, BillingError> {
    i64::try_from(value).map_err(|_| BillingError::Overflow(what))
}

/// A query of the batch counts in `bigint` and never below zero.
pub(crate) fn unsigned(value: i64, what: &'static str) -> Result<u64, BillingError> {
    u64::try_from(value).map_err(|_| BillingError::Overflow(what))
}
