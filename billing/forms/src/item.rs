//! The rows that every form shows: the lines of clicks, and then the adjustments.

use chrono::NaiveDate;

use crate::invoice::{Adjustment, Invoice, Line};
use crate::totals::Totals;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Item<'a> {
    Clicks(&'a Line),
    Adjustment(&'a Adjustment),
}

impl<'a> Item<'a> {
    pub(crate) fn line(self) -> Option<&'a Line> {
        if let Item::Clicks(line) = self { Some(line) } else { None }
    }

    /// The first and the last day.
    pub(crate) fn days(self) -> (NaiveDate, NaiveDate) {
        match self {
            Item::Clicks(line) => (line.from, line.to),
            Item::Adjustment(adjustment) => (adjustment.on, adjustment.on),
        }
    }
}

/// The invoice's rows, each with its amount in the smallest unit of the currency.
pub(crate) fn items<'a>(invoice: &'a Invoice, totals: &'a Totals) -> impl Iterator<Item = (Item<'a>, i64)> {
    let items = invoice.lines.iter().map(Item::Clicks).chain(invoice.adjustments.iter().map(Item::Adjustment));
    items.zip(totals.lines.iter().chain(&totals.adjustments).copied())
}
