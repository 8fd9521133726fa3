//! Payments, deposits and adjustments, and the preview and issue of invoices, by the rules of `clicktally billing`.

use chrono::NaiveDate;
use clicktally_proto::money::{Currency, Micros, Money};

/// Money that arrived. Of a credit note: money that was paid back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewPayment {
    pub number: String,
    /// In the invoice's currency.
    pub amount_micros: Micros,
    pub paid_on: NaiveDate,
    pub reference: String,
    pub recorded_by: String,
    /// The `Idempotency-Key` of the request.
    pub key: Option<String>,
    /// Set for the refund of a credit note whose credit budgets may use.
    pub claim: Option<CreditClaim>,
}

/// The version of an advertiser's credit reservations at which a refund was checked. The refund is recorded only if no
/// budget was raised and no other refund was recorded since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CreditClaim {
    pub advertiser_id: i64,
    pub version: i64,
}

/// A change of an advertiser's account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountChange {
    pub advertiser_id: i64,
    pub action: AccountAction,
    /// The text of an adjustment, the bank's reference, or why an entry is taken back.
    pub text: String,
    pub recorded_by: String,
    /// The `Idempotency-Key` of the request.
    pub key: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccountAction {
    /// The amount is without tax, and below zero if the advertiser gets it back.
    Adjust(Money),
    Withdraw {
        adjustment_id: String,
    },
    Deposit {
        amount: Money,
        paid_on: NaiveDate,
    },
    /// The amount is above zero.
    Refund {
        amount: Money,
        paid_on: NaiveDate,
        /// How much of the deposits the advertiser's spend, fees and budgets leave free, with tax.
        free_micros: Micros,
        claim: CreditClaim,
    },
    /// Undoes a deposit or a refund.
    Undo {
        deposit_id: String,
    },
    /// Pays as much of an open invoice as the deposits cover.
    Use {
        number: String,
    },
}

/// The rule that a payment, a deposit or an adjustment breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PaymentFault {
    /// The invoice has a payment with this day, amount and reference.
    Repeated,
    /// The key was used for another payment.
    KeyReused,
    /// The invoice is paid or void.
    Closed,
    Day,
    Amount,
    /// The deposits do not cover a refund.
    Uncovered,
    /// A budget was raised, or another refund recorded, since the [`CreditClaim`] was read.
    Outdated,
}

/// An advertiser's id and a currency: an invoice is to one of them.
pub type DebtorKey = (i64, Currency);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewQuery {
    /// Any day of the month.
    pub month: NaiveDate,
    /// Exclusive.
    pub after: Option<DebtorKey>,
    pub items_max: u32,
}

/// A debtor's invoice less its credit notes, so the amounts may be below zero.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewedInvoice {
    /// As its user writes it.
    pub advertiser_id: String,
    /// Empty if the advertiser is not registered.
    pub name: String,
    pub net: Money,
    pub tax: Money,
    pub payable: Money,
    /// What deposits and credit notes of earlier issues would pay of it.
    pub prepaid: Money,
    /// Why it cannot be issued, and the remedy. The amounts are then neither rounded nor taxed.
    pub obstacle: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PreviewPage {
    pub items: Vec<PreviewedInvoice>,
    /// The days up to the month's end whose amounts are missing or outdated, in order.
    pub open_days: Vec<NaiveDate>,
    /// What else the amounts lack.
    pub warnings: Vec<String>,
    /// The `after` of the next page. A page that is not full may have one too.
    pub next: Option<DebtorKey>,
}

/// What the issue of a month has done.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IssuedMonth {
    /// The numbers of the invoices and credit notes that it has issued.
    pub numbers: Vec<String>,
    /// Who got no invoice, and which days have no signed proof, each with its reason.
    pub warnings: Vec<String>,
}

/// Why the books did not do what finance has decided.
#[derive(Debug)]
pub enum BooksError {
    /// With the reason and its remedy.
    Refused(String),
    /// As `Refused`, for a payment.
    NotPaid(PaymentFault, String),
    /// The cause. The change may have been made nevertheless.
    Unavailable(Box<dyn std::error::Error + Send + Sync>),
}

#[async_trait::async_trait]
pub trait Books: Send + Sync {
    /// Waits while a day is billed or finalised. It may be cancelled.
    ///
    /// # Errors
    /// A rule refuses the payment; or PostgreSQL does not answer.
    async fn record_payment(&self, payment: NewPayment) -> Result<(), BooksError>;

    /// Undoes a payment or a set-off. Waits as [`Books::record_payment`] does.
    ///
    /// # Errors
    /// No such payment is in force; or PostgreSQL does not answer.
    async fn undo_payment(&self, payment_id: &str, by: &str, reason: &str) -> Result<(), BooksError>;

    /// Returns the id of the adjustment, deposit or payment. Waits as [`Books::record_payment`] does.
    ///
    /// # Errors
    /// A rule refuses the change; or PostgreSQL does not answer.
    async fn change_account(&self, change: AccountChange) -> Result<String, BooksError>;

    /// The tax that the advertiser's next invoice would add, in hundredths of a percent.
    ///
    /// # Errors
    /// PostgreSQL does not answer.
    async fn tax_basis_points(&self, advertiser_id: u64) -> Result<u32, BooksError>;

    /// Issues a month, given as `YYYY-MM`. That may take hours if late clicks wait, and goes on if the call is cancelled. The
    /// next call for the month then gets its result.
    ///
    /// # Errors
    /// The month is not ready, or another is being issued; or a service does not answer.
    async fn issue(&self, month: &str) -> Result<IssuedMonth, BooksError>;

    /// Changes nothing. It may take seconds, and may be cancelled.
    ///
    /// # Errors
    /// The cause, for operators.
    async fn preview(&self, query: PreviewQuery) -> Result<PreviewPage, String>;
}
