//! CT-30: numbered invoices and credit notes sum to the final documents that they are over, and each document is on
//! one; numbers have no gap, and dates follow them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::NaiveDate;

use super::{Invariant, Violation};

/// A numbered invoice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issued<'a> {
    pub sequence: u64,
    pub issued_on: NaiveDate,
    /// An advertiser and a currency.
    pub debtor: (i64, &'a str),
    /// Clicks times prices; below zero for a credit note.
    pub micros: i128,
    pub documents: &'a [String],
}

/// `documents`: what each final document is over. `issued`: in the order of numbers.
pub fn check(documents: &BTreeMap<&str, i128>, issued: &[Issued<'_>]) -> Vec<Violation> {
    let mut details = Vec::new();
    let (mut seen, mut sums) = (BTreeSet::new(), BTreeMap::new());
    for (number, invoice) in (1..).zip(issued) {
        if invoice.sequence != number {
            details.push(format!("number {} stands in place {number}", invoice.sequence));
        }
        *sums.entry(invoice.debtor).or_insert(0) += invoice.micros;
        for document in invoice.documents {
            if !seen.insert(document) {
                details.push(format!("{document} is on two invoices"));
            }
            match documents.get(document.as_str()) {
                Some(micros) => *sums.entry(invoice.debtor).or_insert(0) -= micros,
                None => details.push(format!("{document} is no final document, and is on invoice {number}")),
            }
        }
    }
    for pair in issued.windows(2).filter(|pair| pair[1].issued_on < pair[0].issued_on) {
        details.push(format!("number {} is older than the one before it", pair[1].sequence));
    }
    let uneven = sums.into_iter().filter(|(_, sum)| *sum != 0);
    details
        .extend(uneven.map(|(debtor, sum)| format!("the invoices of {debtor:?} are {sum} micros above its documents")));
    details.into_iter().map(|detail| Violation { invariant: Invariant::InvoicesNumbered, detail }).collect()
}
