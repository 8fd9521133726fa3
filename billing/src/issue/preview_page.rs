//! Previews a month's invoices for one page of debtors. It reads one database snapshot, and takes no lock.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_database::billing::{Debtor, Issuing, NewInvoice, Payment, due_before_issue};
use clicktally_database::catalog::written_all;
use clicktally_database::{Database, Day};
use clicktally_ports::books::{PreviewPage, PreviewQuery, PreviewedInvoice};
use clicktally_proto::clock::Clock;
use clicktally_proto::money::{Micros, Money};

use super::numbered::{CREDIT_NOTE, Numbering, OpenAccounts};
use super::parties::InvoiceRules;
use super::payments::today;
use super::run::{DEBTORS_AT_ONCE, open_accounts, tax_micros};
use crate::error::BillingError;
use crate::off_thread::off_thread;
use crate::period::{Period, month_of};

/// As [`super::preview`], for one page. Invalid seller settings are reported as an obstacle of each debtor, not as an
/// error.
///
/// # Errors
/// `Database`; `Overflow`.
#[clicktally_proto::boxed]
pub async fn preview_page(
    database: &Database,
    query: PreviewQuery,
    rules: &InvoiceRules,
    clock: &dyn Clock,
) -> Result<PreviewPage, BillingError> {
    let period = month_of(query.month).ok_or(BillingError::Overflow("a month"))?;
    let today = today(clock)?;
    let due = due_before_issue(database, period.first(), period.last()).await?;
    let mut issuing = Issuing::read(database).await?;
    let mut open_days = BTreeSet::from_iter(due.iter().map(|due| due.day.date()));
    open_days.extend(issuing.open_days(period.first(), period.last()).await?.into_iter().map(Day::date));
    open_days.extend(today.max(period.first().date()).iter_days().take_while(|day| *day <= period.last().date()));
    let open_days = Vec::from_iter(open_days);

    let after = query.after.map(|(advertiser_id, currency)| Debtor { advertiser_id, currency });
    let count = query.items_max.clamp(1, DEBTORS_AT_ONCE);
    let mut debtors = issuing.debtors(after, period.last(), count + 1).await?;
    let has_more = debtors.len() > count as usize;
    debtors.truncate(count as usize);
    let next = debtors.last().filter(|_| has_more).map(|last| (last.advertiser_id, last.currency));
    let ids: Vec<i64> = debtors.iter().map(|debtor| debtor.advertiser_id).collect();
    let open = open_accounts(&mut issuing, debtors, period).await?;
    drop(issuing);

    let accounts = written_all(database, &ids).await?;
    let rules = rules.clone();
    let items = off_thread(move || items_of(&rules, period, &open, accounts, Numbering::after(None, today))).await?;
    Ok(PreviewPage { items, open_days, warnings: Vec::new(), next })
}

/// Builds the preview row of each debtor. `accounts` holds the debtors' ids as users write them.
fn items_of(
    rules: &InvoiceRules,
    period: Period,
    open: &OpenAccounts,
    accounts: Vec<String>,
    numbering: Numbering,
) -> Result<Vec<PreviewedInvoice>, BillingError> {
    let (invoices, left_out) = rules.invoices(period, open, numbering)?;
    let seller_fault = rules.check_seller().err().map(|error| error.to_string());
    let mut untaxed_micros: BTreeMap<Debtor, i128> = BTreeMap::new();
    for line in &open.lines {
        *untaxed_micros.entry(line.debtor).or_default() += i128::from(line.clicks) * i128::from(line.price_micros);
    }
    for adjustment in &open.adjustments {
        *untaxed_micros.entry(adjustment.debtor).or_default() += i128::from(adjustment.amount_micros);
    }
    let mut items = Vec::new();
    for (debtor, advertiser_id) in open.debtors.iter().copied().zip(accounts) {
        let own: Vec<&NewInvoice> = invoices.iter().filter(|invoice| invoice.debtor == debtor).collect();
        let buyer_fault = left_out.contains(&debtor).then(|| rules.why_left_out(debtor, &open.buyers, &advertiser_id));
        if own.is_empty() && buyer_fault.is_none() {
            continue;
        }
        let obstacle = seller_fault.clone().or(buyer_fault);
        let (payable, tax) = if obstacle.is_some() {
            (untaxed_micros.get(&debtor).copied().unwrap_or(0), 0)
        } else {
            (netted(&own, |invoice| invoice.payable_micros), netted(&own, tax_micros))
        };
        let money = |micros: i128| {
            let amount_micros = Micros::try_from(micros).map_err(|_| BillingError::Overflow("an invoice"))?;
            Ok::<Money, BillingError>(Money { amount_micros, currency: debtor.currency })
        };
        // Exclude set-offs of this issue's own credit notes, which are already netted in the payable amount.
        let is_earlier = |paid: &&Payment| own.iter().all(|new| paid.credit_note.as_ref() != Some(&new.number));
        let prepaid = own.iter().flat_map(|invoice| &invoice.prepaid).filter(is_earlier);
        let buyer = open.buyers.iter().find(|buyer| buyer.id.cast_signed() == debtor.advertiser_id);
        items.push(PreviewedInvoice {
            advertiser_id,
            name: buyer.map(|buyer| buyer.name.clone()).unwrap_or_default(),
            net: money(payable - tax)?,
            tax: money(tax)?,
            payable: money(payable)?,
            prepaid: money(prepaid.map(|paid| i128::from(paid.amount_micros)).sum())?,
            obstacle,
        });
    }
    Ok(items)
}

/// Sums `amount` over the invoices, and subtracts it for the credit notes.
fn netted(invoices: &[&NewInvoice], amount: fn(&NewInvoice) -> Micros) -> i128 {
    let mut sum = 0;
    for invoice in invoices {
        let micros = i128::from(amount(invoice));
        sum += if invoice.kind == CREDIT_NOTE { -micros } else { micros };
    }
    sum
}
