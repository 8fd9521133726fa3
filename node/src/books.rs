//! Gives the HTTP interface the payments and invoices of `clicktally billing`.

use std::sync::Arc;
use std::time::Duration;

use chrono::Months;
use clicktally_archive::ArchiveStore;
use clicktally_billing::issue::{Transfer, change_account, pay, pay_once, preview_page, undo_payment};
use clicktally_billing::{BillingError, Period};
use clicktally_database::Database;
use clicktally_database::catalog::advertiser;
use clicktally_ports::books::{AccountChange, Books, BooksError, IssuedMonth, NewPayment, PreviewPage, PreviewQuery};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::next_move::NextMove;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;

use crate::config::Config;
use crate::jobs::billing::issuing::{invoice_warnings, issue_period};
use crate::rules::{with_agreed_rules, with_rules};

/// How long an issue waits for a nightly run, and for the archive.
const ISSUE_WAIT: Duration = Duration::from_secs(300);

/// How long the result of an issue is kept. A caller that waits for it asks again sooner, so a later one wants a new issue.
const RESULT_KEPT: Duration = Duration::from_secs(120);

struct RunningIssue {
    month: Period,
    last_asked: Duration,
    result: JoinHandle<Result<IssuedMonth, BooksError>>,
}

pub struct StoredBooks {
    config: Arc<Config>,
    database: Database,
    /// The newest issue, until a caller has its result.
    issuing: Mutex<Option<RunningIssue>>,
    stop: watch::Receiver<bool>,
}

impl StoredBooks {
    pub fn new(config: Config, database: Database, stop: watch::Receiver<bool>) -> StoredBooks {
        StoredBooks { config: Arc::new(config), database, issuing: Mutex::default(), stop }
    }

    /// It runs on a thread of its own, so that it holds up no request.
    fn start_issue(&self, month: Period) -> RunningIssue {
        let (config, database, mut stop) = (Arc::clone(&self.config), self.database.clone(), self.stop.clone());
        let runtime = Handle::current();
        let issue = move || {
            runtime.block_on(async {
                tokio::select! {
                    issued = Box::pin(issue_month(&config, &database, month)) => issued
                        .inspect_err(|error| tracing::warn!(%error, "the month is not issued"))
                        .map_err(books_error),
                    _ = stop.wait_for(|stop| *stop) => Err(BooksError::Unavailable("the node is shutting down".into())),
                }
            })
        };
        RunningIssue { month, last_asked: Duration::ZERO, result: tokio::task::spawn_blocking(issue) }
    }
}

async fn issue_month(config: &Config, database: &Database, period: Period) -> Result<IssuedMonth, BillingError> {
    let config = &with_agreed_rules(config, database).await?;
    let store = ArchiveStore::open_shared(&config.archive_location(), database).await?;
    let (run, unproven) = issue_period(database, &store, config, period, ISSUE_WAIT, &Arc::default()).await?;
    let unbilled = invoice_warnings(database, config, period.last()).await;
    let left_out = run.left_out.iter().map(|out| format!("{} gets no invoice: {}", out.advertiser_id, out.reason));
    let unproven = unproven.iter().map(|run| format!("{} has no signed proof: {}", run.day, run.reason));
    // The page shows only the first warnings, so those that concern all advertisers lead.
    let warnings = unbilled.into_iter().chain(left_out).chain(unproven).collect();
    Ok(IssuedMonth { numbers: run.issued.into_iter().map(|issued| issued.number).collect(), warnings })
}

fn books_error(error: BillingError) -> BooksError {
    match error.next_move() {
        NextMove::Retry => BooksError::Unavailable(error.into()),
        _ => BooksError::Refused(error.to_string()),
    }
}

#[async_trait::async_trait]
impl Books for StoredBooks {
    async fn record_payment(&self, payment: NewPayment) -> Result<(), BooksError> {
        let transfer = Transfer {
            on: payment.paid_on,
            amount_micros: Some(payment.amount_micros),
            reference: &payment.reference,
            by: &payment.recorded_by,
            claim: payment.claim,
        };
        let paid = match &payment.key {
            Some(key) => pay_once(&self.database, &payment.number, transfer, key, &SystemClock).await,
            None => pay(&self.database, &payment.number, transfer, &SystemClock).await.map(drop),
        };
        paid.map_err(|error| match error {
            BillingError::NotPaid { fault, reason, .. } | BillingError::NotBooked { fault: Some(fault), reason } => {
                BooksError::NotPaid(fault, reason)
            }
            error => BooksError::Unavailable(error.into()),
        })
    }

    async fn undo_payment(&self, payment_id: &str, by: &str, reason: &str) -> Result<(), BooksError> {
        undo_payment(&self.database, payment_id, (by, reason), &SystemClock).await.map(drop).map_err(books_error)
    }

    async fn change_account(&self, change: AccountChange) -> Result<String, BooksError> {
        change_account(&self.database, &change, &SystemClock).await.map_err(|error| match error {
            BillingError::NotBooked { fault: Some(fault), reason } => BooksError::NotPaid(fault, reason),
            error => books_error(error),
        })
    }

    async fn tax_basis_points(&self, advertiser_id: u64) -> Result<u32, BooksError> {
        let known = advertiser(&self.database, advertiser_id).await.map_err(|error| books_error(error.into()))?;
        let config = with_rules(&self.config, &self.database).await.map_err(books_error)?;
        Ok(config.invoices.rules().tax_basis_points(&known.unwrap_or_default()))
    }

    async fn issue(&self, month: &str) -> Result<IssuedMonth, BooksError> {
        let month: Period = month.parse().map_err(BillingError::NotAPeriod).map_err(books_error)?;
        let mut issuing = self.issuing.lock().await;
        let now = SystemClock.monotonic();
        issuing.take_if(|old| old.result.is_finished() && (old.month != month || now > old.last_asked + RESULT_KEPT));
        let running = issuing.get_or_insert_with(|| self.start_issue(month));
        if running.month != month {
            let running = running.month;
            return Err(BooksError::Refused(format!("{running} is being issued: try again when that has ended")));
        }
        running.last_asked = now;
        let issued = (&mut running.result).await;
        *issuing = None;
        issued.unwrap_or_else(|error| Err(BooksError::Unavailable(error.into())))
    }

    async fn preview(&self, query: PreviewQuery) -> Result<PreviewPage, String> {
        let config = with_rules(&self.config, &self.database).await.map_err(|error| error.to_string())?;
        let rules = config.invoices.rules();
        let next_month = query.month.checked_add_months(Months::new(1));
        let page = preview_page(&self.database, query, &rules, &SystemClock).await;
        let mut page = page.map_err(|error| error.to_string())?;
        if let Some(last) = next_month.and_then(|end| end.pred_opt()) {
            page.warnings.extend(invoice_warnings(&self.database, &config, last.into()).await);
        }
        Ok(page)
    }
}
