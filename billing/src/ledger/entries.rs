//! Double entry: every final document is one transaction whose entries sum to zero in its currency.

use std::collections::BTreeMap;

use clicktally_database::billing::NewEntry;
use clicktally_proto::money::{Currency, Micros};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Account {
    /// What the advertiser owes us.
    AdvertiserReceivable,
    ClickRevenue,
    TaxPayable,
    /// Rounding differences, because documents are in micros and invoices in whole cents.
    Rounding,
    /// What advertisers paid.
    Bank,
    /// Manual adjustments: fees less goodwill credits.
    Adjustments,
}

impl Account {
    pub fn as_str(self) -> &'static str {
        match self {
            Account::AdvertiserReceivable => "advertiser_receivable",
            Account::ClickRevenue => "click_revenue",
            Account::TaxPayable => "tax_payable",
            Account::Rounding => "rounding",
            Account::Bank => "bank",
            Account::Adjustments => "adjustments",
        }
    }
}

/// One ledger entry. Debits are positive and credits negative; the amount is never zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub account: Account,
    pub advertiser_id: i64,
    pub currency: Currency,
    pub amount_micros: Micros,
}

impl From<&Entry> for NewEntry {
    fn from(entry: &Entry) -> NewEntry {
        NewEntry {
            account: entry.account.as_str(),
            advertiser_id: entry.advertiser_id,
            currency: entry.currency,
            amount_micros: entry.amount_micros,
        }
    }
}

/// The ledger entries of a document with this amount. A zero amount (all clicks free or capped) moves no money and has
/// no entries. `None` if negating the amount overflows.
pub fn entries_of(advertiser_id: i64, currency: Currency, amount_micros: Micros) -> Option<Vec<Entry>> {
    transfer((advertiser_id, currency), Account::AdvertiserReceivable, Account::ClickRevenue, amount_micros)
}

/// The ledger entries of a payment by the advertiser; a negative amount is a refund. `None` if negating the amount
/// overflows.
pub fn entries_of_payment(advertiser_id: i64, currency: Currency, amount_micros: Micros) -> Option<Vec<Entry>> {
    transfer((advertiser_id, currency), Account::Bank, Account::AdvertiserReceivable, amount_micros)
}

/// The ledger entries of one adjustment, which are posted with its invoice. `None` if negating the amount overflows.
pub fn entries_of_adjustment(advertiser_id: i64, currency: Currency, amount_micros: Micros) -> Option<Vec<Entry>> {
    transfer((advertiser_id, currency), Account::AdvertiserReceivable, Account::Adjustments, amount_micros)
}

fn transfer(
    (advertiser_id, currency): (i64, Currency),
    debit: Account,
    credit: Account,
    amount_micros: Micros,
) -> Option<Vec<Entry>> {
    if amount_micros == 0 {
        return Some(Vec::new());
    }
    let entry = |account, amount_micros| Entry { account, advertiser_id, currency, amount_micros };
    Some(vec![entry(debit, amount_micros), entry(credit, amount_micros.checked_neg()?)])
}

/// What a numbered invoice adds to the entries of its documents: the tax, and what rounding changes. A credit note has
/// both with the opposite sign. `None` on overflow.
pub fn entries_of_issue(
    advertiser_id: i64,
    currency: Currency,
    tax_micros: Micros,
    rounding_micros: Micros,
) -> Option<Vec<Entry>> {
    let amounts = [
        (Account::AdvertiserReceivable, tax_micros.checked_add(rounding_micros)?),
        (Account::TaxPayable, tax_micros.checked_neg()?),
        (Account::Rounding, rounding_micros.checked_neg()?),
    ];
    let entry = |(account, amount_micros)| Entry { account, advertiser_id, currency, amount_micros };
    Some(amounts.into_iter().filter(|(_, amount_micros)| *amount_micros != 0).map(entry).collect())
}

/// Whether the entries sum to zero in each currency. This is invariant CT-7, which PostgreSQL also enforces at commit.
pub fn is_balanced(entries: &[Entry]) -> bool {
    let mut sums: BTreeMap<Currency, i128> = BTreeMap::new();
    for entry in entries {
        *sums.entry(entry.currency).or_default() += i128::from(entry.amount_micros);
    }
    sums.values().all(|sum| *sum == 0)
}
