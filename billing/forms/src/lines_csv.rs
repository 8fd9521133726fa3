//! The lines of an invoice as a table, and then its adjustments. Amounts are without tax, and what the advertiser gets back
//! is below zero.

use std::io;

use crate::invoice::{Invoice, InvoiceKind, Line};
use crate::item::{Item, items};
use crate::table::{self, Column, optional, text};
use crate::totals::{Totals, price};

struct Row<'a> {
    invoice: &'a Invoice,
    item: Item<'a>,
    amount: String,
}

impl Row<'_> {
    fn of_line(&self, cell: impl FnOnce(&Line) -> String) -> String {
        self.item.line().map(cell).unwrap_or_default()
    }
}

fn columns<'a>() -> [Column<Row<'a>>; 17] {
    [
        ("invoice", |row| text(&row.invoice.number)),
        ("issued_on", |row| row.invoice.issued_on.to_string()),
        ("campaign_id", |row| row.of_line(|line| text(&line.campaign_id))),
        ("campaign", |row| row.of_line(|line| text(&line.name))),
        ("insertion_order", |row| row.of_line(|line| optional(line.insertion_order.as_ref()))),
        ("line_item", |row| row.of_line(|line| optional(line.line_item.as_ref()))),
        ("from", |row| row.item.days().0.to_string()),
        ("to", |row| row.item.days().1.to_string()),
        ("gross", |row| row.of_line(|line| line.clicks.gross().to_string())),
        ("duplicates", |row| row.of_line(|line| line.clicks.duplicates.to_string())),
        ("general_invalid", |row| row.of_line(|line| line.clicks.general_invalid.to_string())),
        ("sophisticated_invalid", |row| row.of_line(|line| line.clicks.sophisticated_invalid.to_string())),
        ("billable", |row| row.of_line(|line| line.clicks.billable.to_string())),
        ("price", |row| row.of_line(|line| price(line.price_micros))),
        ("amount", |row| row.amount.clone()),
        ("currency", |row| row.invoice.currency.to_string()),
        ("cause", |row| match row.item {
            Item::Clicks(line) => optional(line.cause.as_ref()),
            Item::Adjustment(adjustment) => text(&adjustment.text),
        }),
    ]
}

/// # Errors
/// Only if memory is short.
pub fn write(invoice: &Invoice, totals: &Totals) -> io::Result<Vec<u8>> {
    let sign = if invoice.kind == InvoiceKind::CreditNote { -1 } else { 1 };
    let row = |(item, amount): (_, i64)| Row { invoice, item, amount: totals.written(sign * amount) };
    table::write(&columns(), items(invoice, totals).map(row))
}
