//! What can go wrong between the log and an invoice, sorted by the caller's next move.

use clicktally_archive::ArchiveError;
use clicktally_archive::work::Losses;
use clicktally_archive_file::FileError;
use clicktally_billing_fraud::FraudError;
use clicktally_billing_privacy::PrivacyError;
use clicktally_database::billing::NightlyDay;
use clicktally_database::{DatabaseError, Day, NotADay};
use clicktally_ports::books::PaymentFault;
use clicktally_proto::click_log::LogError;
use clicktally_proto::next_move::{Failure, NextMove};
use thiserror::Error;

use crate::period::NotAPeriod;

#[derive(Debug, Error)]
pub enum BillingError {
    /// The wrapped error decides its own [`NextMove`].
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error(transparent)]
    Archive(ArchiveError),
    #[error(transparent)]
    Fraud(#[from] FraudError),
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
    #[error("the archive cannot read the log: {0}")]
    Log(#[from] LogError),
    #[error("click {click_id} was found; --no-billing traces it without a recount: {cause}")]
    Untraced {
        click_id: u64,
        #[source]
        cause: Box<BillingError>,
    },
    /// The first error of a nightly run, and what it has made of each day.
    #[error("{cause}")]
    NightBrokeOff { days: Vec<NightlyDay>, cause: Box<BillingError> },

    // Transient: the caller may retry.
    #[error(
        "PostgreSQL did not get all changes of terms within {waited_ms} ms ({}); is a node with the serve role running, and \
         does its /readyz name a halted catalogue writer?",
        behind_ms.map_or_else(|| "a group has reported none yet".to_owned(), |ms| format!("they are {ms} ms behind"))
    )]
    TermsBehind { waited_ms: u64, behind_ms: Option<u64> },

    // From here on: rejections, which the caller must correct.
    #[error(transparent)]
    NotADay(#[from] NotADay),
    #[error(
        "PostgreSQL has the terms of {found} groups, and [cluster] groups is {configured}: use the configuration file of a \
         node of this cluster"
    )]
    OtherGroups { configured: u16, found: usize },
    #[error("the groups count by different event_time.max_ahead_ms: {0:?}; configure every node alike")]
    RulesDiffer(Vec<u64>),
    /// The files of the members, or that of a command, differ in a rule of money.
    #[error("{0}")]
    NotAgreed(String),
    #[error("day {0} has no batch run; run `clicktally billing run --day {0}` first")]
    NotRun(Day),
    #[error(
        "the newest run of {day} has counted {counted} clicks, and its files have {found} now, because files were given \
         up or a rule has changed; `clicktally billing run --day {day}` bills what they have, and credits the rest"
    )]
    RunOutdated { day: Day, counted: u64, found: u64 },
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
    #[error("invoice {number} is unchanged: {reason}")]
    NotPaid { number: String, fault: PaymentFault, reason: String },
    #[error("the account is unchanged: {reason}")]
    NotBooked { fault: Option<PaymentFault>, reason: String },
    #[error("line {0} is an adjustment, and no proof covers it: proofs are of clicks")]
    AdjustmentLine(String),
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

    // From here on: errors that halt billing until an operator acts.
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
    Columns(#[from] arrow_schema::ArrowError),
    #[error("the query failed: {0}")]
    Query(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("this program is built without {0}: use the whole binary, which `make build` or `make install` builds")]
    NotLinked(&'static str),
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

/// Unwraps nested errors, so that each error has one variant, whichever crate it comes through.
impl From<ArchiveError> for BillingError {
    fn from(error: ArchiveError) -> BillingError {
        match error {
            ArchiveError::Database(error) => BillingError::Database(error),
            ArchiveError::Log(error) => BillingError::Log(error),
            ArchiveError::File(error) => BillingError::ArchiveFile(error),
            error => BillingError::Archive(error),
        }
    }
}

impl Failure for BillingError {
    fn next_move(&self) -> NextMove {
        BillingError::next_move(self)
    }
}

/// Awaits the attempt again for as long as it fails only because derived data is lost.
///
/// It is a macro because attempts borrow mutably, and the future of an `AsyncFnMut` cannot be declared `Send`.
macro_rules! repeat_after_losses {
    ($attempt:expr) => {{
        let mut losses = clicktally_archive::work::Losses::default();
        loop {
            match $attempt.await {
                Err(error) if BillingError::warrants_repeat(&error, &mut losses) => {}
                ended => break ended,
            }
        }
    }};
}
pub(crate) use repeat_after_losses;

impl BillingError {
    /// Whether the work should begin again, because only derived data is lost: see [`Losses`].
    pub(crate) fn warrants_repeat(&self, losses: &mut Losses) -> bool {
        let of_fraud = |error: &FraudError, losses: &mut Losses| match error {
            FraudError::Archive(error) => losses.warrant_repeat(error),
            _ => false,
        };
        match self {
            BillingError::Archive(error) => losses.warrant_repeat(error),
            BillingError::Fraud(FraudError::NotReviewed { source, .. }) => of_fraud(source, losses),
            BillingError::Fraud(error) => of_fraud(error, losses),
            _ => false,
        }
    }

    pub fn next_move(&self) -> NextMove {
        use BillingError as E;
        match self {
            E::Database(error) => error.next_move(),
            E::Log(error) => error.next_move(),
            E::Archive(error) => error.next_move(),
            E::Untraced { cause, .. } | E::NightBrokeOff { cause, .. } => cause.next_move(),
            E::Fraud(error) => error.next_move(),
            E::Privacy(error) => error.next_move(),
            E::TermsBehind { .. } => NextMove::Retry,
            E::OtherGroups { .. } | E::RulesDiffer(_) | E::NotAgreed(_) => NextMove::Reject,
            E::NotADay(_) | E::NotRun(_) | E::RunOutdated { .. } | E::NotReady { .. } => NextMove::Reject,
            E::NotRecalculable { .. } | E::StreamExpired(_) => NextMove::Reject,
            E::NotAPeriod(_) | E::NotClosed { .. } | E::PeriodOpen { .. } | E::NoSeller(_) => NextMove::Reject,
            E::NoInvoiceLine(_) | E::OtherTerms(..) | E::NotProven(_) | E::KeyFile { .. } => NextMove::Reject,
            E::NotBooked { .. } | E::AdjustmentLine(_) => NextMove::Reject,
            E::Answer(_) | E::WrongSeller { .. } | E::NotPaid { .. } => NextMove::Reject,
            E::RowsMissing { .. }
            | E::ArchiveFile(_)
            | E::Parquet(_)
            | E::Columns(_)
            | E::Query(_)
            | E::NotLinked(_)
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

/// Integers cross into PostgreSQL as `bigint`.
pub(crate) fn bigint(value: u64, what: &'static str) -> Result<i64, BillingError> {
    i64::try_from(value).map_err(|_| BillingError::Overflow(what))
}

/// Converts a count from a query's `bigint`, which must not be negative.
///
/// # Errors
/// `Overflow`.
pub fn unsigned(value: i64, what: &'static str) -> Result<u64, BillingError> {
    u64::try_from(value).map_err(|_| BillingError::Overflow(what))
}
