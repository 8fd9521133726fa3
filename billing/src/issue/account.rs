//! Records adjustments, deposits and refunds, and reverses them. Each change is one transaction under the billing lock.

use chrono::{Days, NaiveDate};
use clicktally_database::Database;
use clicktally_database::billing::{Adjustment, AdjustmentState, Debtor, Deposit, Issuing, NewEntry};
use clicktally_forms::codes::{check_currency, unit_micros};
use clicktally_ports::books::{AccountAction, AccountChange, CreditClaim, PaymentFault};
use clicktally_proto::clock::Clock;
use clicktally_proto::money::{Micros, Money};

use super::amount::{AMOUNT_MICROS_MAX, written_amount};
use super::payments::{balance_of, claim_credit, take_back_uses, today};
use crate::error::BillingError;
use crate::ledger::entries_of_payment;

/// Maximum number of pending adjustments per advertiser and currency.
const PENDING_MAX: usize = 100;
/// Maximum age of a transfer: ten years. An older date is rejected as a typo.
const AGE_DAYS_MAX: u64 = 3_653;

/// Returns the id of the adjustment, deposit, refund or payment. A repeat with the same key changes nothing, and neither
/// does a second withdrawal or undoing.
///
/// # Errors
/// `NotBooked`, with the reason; `Database`.
#[clicktally_proto::boxed]
pub async fn change_account(
    database: &Database,
    change: &AccountChange,
    clock: &dyn Clock,
) -> Result<String, BillingError> {
    let mut issuing = Issuing::begin(database).await?;
    let mut account = Account { issuing: &mut issuing, change, clock, of_key: None };
    if let Some(key) = &change.key {
        account.of_key = account.issuing.payment_of_key(key).await?;
    }
    let id = match &change.action {
        AccountAction::Adjust(amount) => account.adjust(*amount).await?,
        AccountAction::Withdraw { adjustment_id } => account.withdraw(adjustment_id).await?,
        AccountAction::Deposit { amount, paid_on } => account.transfer(*amount, *paid_on, None).await?,
        AccountAction::Refund { amount, paid_on, free_micros, claim } => {
            account.transfer(*amount, *paid_on, Some((*free_micros, *claim))).await?
        }
        AccountAction::Undo { deposit_id } => account.undo(deposit_id).await?,
        AccountAction::Use { number } => account.use_deposits(number).await?,
    };
    if let Some(key) = change.key.as_ref().filter(|_| account.of_key.is_none()) {
        issuing.keep_key(key, &id).await?;
    }
    issuing.commit().await?;
    Ok(id)
}

struct Account<'a, 't> {
    issuing: &'a mut Issuing<'t>,
    change: &'a AccountChange,
    clock: &'a dyn Clock,
    /// Id of the record that an earlier request with the same idempotency key created.
    of_key: Option<String>,
}

impl Account<'_, '_> {
    fn debtor(&self, amount: Money) -> Debtor {
        Debtor { advertiser_id: self.change.advertiser_id, currency: amount.currency }
    }

    fn by_and_text(&self) -> (String, String) {
        (self.change.recorded_by.clone(), self.change.text.clone())
    }

    async fn adjust(&mut self, amount: Money) -> Result<String, BillingError> {
        check_amount(amount, -AMOUNT_MICROS_MAX)?;
        let (debtor, (by, text)) = (self.debtor(amount), self.by_and_text());
        let is_same = |known: &Adjustment| {
            (known.debtor, known.amount_micros, &known.text) == (debtor, amount.amount_micros, &text)
        };
        if let Some(id) = self.of_key.clone() {
            return repeat_by_key(self.issuing.adjustment(&id).await?.as_ref().is_some_and(is_same), id);
        }
        let pending = self.issuing.pending_adjustments(&[debtor]).await?;
        for Adjustment { adjustment_id: id, .. } in pending.iter().filter(|known| is_same(known)) {
            if self.change.key.is_none() {
                let reason = format!("this adjustment is pending as {id}; give a second one its own text");
                return Err(refusal(PaymentFault::Repeated, reason));
            }
            // Requests with different keys are separate adjustments. But an equal adjustment without a key is treated
            // as this request's first attempt, because a caller may send its key only with the retry.
            if !self.issuing.has_key(id).await? {
                return Ok(id.clone());
            }
        }
        if pending.len() >= PENDING_MAX {
            return Err(conflict(format!("{PENDING_MAX} adjustments are pending: issue them, or withdraw some")));
        }
        Ok(self.issuing.add_adjustment(debtor, amount.amount_micros, (&by, &text), self.clock.now_ms()).await?)
    }

    async fn withdraw(&mut self, id: &str) -> Result<String, BillingError> {
        let known = self.issuing.adjustment(id).await?;
        let known = known.filter(|known| known.debtor.advertiser_id == self.change.advertiser_id);
        let known = known.ok_or_else(|| conflict("the advertiser has no such adjustment".to_owned()))?;
        if let Some(number) = known.number {
            return Err(conflict(format!("{id} is on {number}: add the opposite adjustment, or void {number}")));
        }
        if known.state == AdjustmentState::Pending {
            let (by, reason) = self.by_and_text();
            self.issuing.withdraw_adjustment(id, (&by, &reason), self.clock.now_ms()).await?;
        }
        Ok(known.adjustment_id)
    }

    /// Records a deposit or a refund. `refund` has the free deposits and their claim, and is `None` for a deposit.
    async fn transfer(
        &mut self,
        amount: Money,
        paid_on: NaiveDate,
        refund: Option<(Micros, CreditClaim)>,
    ) -> Result<String, BillingError> {
        check_amount(amount, 0)?;
        let (debtor, (recorded_by, reference)) = (self.debtor(amount), self.by_and_text());
        let amount_micros = if refund.is_some() { -amount.amount_micros } else { amount.amount_micros };
        let deposit =
            Deposit { deposit_id: String::new(), debtor, amount_micros, paid_on, reference, recorded_by, undoes: None };
        if let Some(id) = self.of_key.clone() {
            let facts = |of: &Deposit| (of.debtor, of.amount_micros, of.paid_on, of.reference.clone());
            let known = self.issuing.deposit(&id).await?;
            return repeat_by_key(known.is_some_and(|(known, _)| facts(&known) == facts(&deposit)), id);
        }
        if let Some(id) = self.issuing.same_deposit(&deposit).await? {
            let reason = format!("this transfer is recorded as {id}; give a second one its own reference");
            return if self.change.key.is_some() { Ok(id) } else { Err(refusal(PaymentFault::Repeated, reason)) };
        }
        let today = today(self.clock)?;
        if paid_on > today || paid_on < today - Days::new(AGE_DAYS_MAX) {
            let reason = format!("today is {today} in UTC: give a day of the last ten years, and none after it");
            return Err(refusal(PaymentFault::Day, reason));
        }
        if let Some((free_micros, claim)) = refund {
            self.require_refundable(amount, paid_on, free_micros, claim).await?;
        }
        self.add(&deposit).await
    }

    async fn require_refundable(
        &mut self,
        amount: Money,
        paid_on: NaiveDate,
        free_micros: Micros,
        claim: CreditClaim,
    ) -> Result<(), BillingError> {
        let debtor = self.debtor(amount);
        let written = |amount_micros| written_amount(Money { amount_micros, ..amount });
        let unused_micros = self.issuing.unused_deposit_micros(debtor).await?;
        if amount.amount_micros > unused_micros {
            let reason = format!("only {} of the deposits is unused: refund at most that", written(unused_micros));
            return Err(refusal(PaymentFault::Uncovered, reason));
        }
        if let Some(since) =
            self.issuing.deposited_since(debtor, amount.amount_micros).await?.filter(|day| *day > paid_on)
        {
            let reason = format!("the deposits have held this amount only since {since}: give that day or a later one");
            return Err(refusal(PaymentFault::Day, reason));
        }
        claim_credit(self.issuing, Some(claim)).await?;
        if amount.amount_micros > free_micros {
            let free = written(free_micros - free_micros % unit_micros(amount.currency));
            let reason = format!(
                "only {free} of the deposits is neither spent nor promised to a budget: refund at most that, or first \
                 lower a budget, archive its campaign, or set a credit limit that covers the rest"
            );
            return Err(refusal(PaymentFault::Uncovered, reason));
        }
        Ok(())
    }

    async fn undo(&mut self, id: &str) -> Result<String, BillingError> {
        let known = self.issuing.deposit(id).await?;
        let known = known.filter(|(known, _)| known.debtor.advertiser_id == self.change.advertiser_id);
        let (known, is_undone) = known.ok_or_else(|| conflict("the advertiser has no such deposit".to_owned()))?;
        if !is_undone {
            let (recorded_by, reference) = self.by_and_text();
            let (amount_micros, paid_on) = (-known.amount_micros, today(self.clock)?.max(known.paid_on));
            let undoes = Some(id.to_owned());
            let opposite = Deposit { amount_micros, paid_on, reference, recorded_by, undoes, ..known };
            self.add(&opposite).await?;
            let by_and_reason = (opposite.recorded_by.as_str(), opposite.reference.as_str());
            take_back_uses(self.issuing, opposite.debtor, by_and_reason, self.clock).await?;
        }
        Ok(id.to_owned())
    }

    async fn use_deposits(&mut self, number: &str) -> Result<String, BillingError> {
        if let Some(id) = self.of_key.clone() {
            return repeat_by_key(id.starts_with(&format!("{number}/prepaid")), id);
        }
        let balance = balance_of(self.issuing, number).await?;
        let debtor = Debtor { advertiser_id: balance.invoice.advertiser_id, currency: balance.invoice.currency };
        let unused_micros = self.issuing.unused_deposit_micros(debtor).await?;
        let payment = balance.use_deposits(unused_micros, &self.change.recorded_by, today(self.clock)?);
        let payment = payment.map_err(conflict)?;
        self.issuing.add_payment(&payment, &[], self.clock.now_ms()).await?;
        Ok(payment.payment_id)
    }

    async fn add(&mut self, deposit: &Deposit) -> Result<String, BillingError> {
        let entries = entries_of_payment(deposit.debtor.advertiser_id, deposit.debtor.currency, deposit.amount_micros);
        let entries = Vec::from_iter(entries.ok_or(BillingError::Overflow("a deposit"))?.iter().map(NewEntry::from));
        Ok(self.issuing.add_deposit(deposit, &entries, self.clock.now_ms()).await?)
    }
}

fn check_amount(amount: Money, least_micros: Micros) -> Result<(), BillingError> {
    let written = |amount_micros| written_amount(Money { amount_micros, ..amount });
    check_currency(amount.currency).map_err(|fault| refusal(PaymentFault::Amount, fault))?;
    let unit_micros = unit_micros(amount.currency);
    let reason = if amount.amount_micros == 0 || !(least_micros..=AMOUNT_MICROS_MAX).contains(&amount.amount_micros) {
        let wanted = if least_micros < 0 { "other than" } else { "above" };
        format!("give an amount {wanted} zero, of at most {}", written(AMOUNT_MICROS_MAX))
    } else if amount.amount_micros % unit_micros != 0 {
        let (given, unit) = (written(amount.amount_micros), written(unit_micros));
        format!("{given} has more decimals than an invoice: give a multiple of {unit}, which is {unit_micros} micros")
    } else {
        return Ok(());
    };
    Err(refusal(PaymentFault::Amount, reason))
}

fn repeat_by_key(is_same: bool, id: String) -> Result<String, BillingError> {
    let reason = format!("this Idempotency-Key has recorded {id}: repeat that request unchanged, or use a new key");
    if is_same { Ok(id) } else { Err(refusal(PaymentFault::KeyReused, reason)) }
}

fn refusal(fault: PaymentFault, reason: String) -> BillingError {
    BillingError::NotBooked { fault: Some(fault), reason }
}

fn conflict(reason: String) -> BillingError {
    BillingError::NotBooked { fault: None, reason }
}
