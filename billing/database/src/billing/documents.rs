//! `billing.invoice` and `billing.invoice_line`: drafts are written here. A draft has no ledger entries: they are
//! posted when it becomes final (`finalisation.rs`).

use clicktally_proto::money::{Currency, Micros};
use sqlx::PgConnection;

use crate::binary_copy::{CopyTarget, copy_rows};
use crate::day::Day;
use crate::error::DatabaseError;

const INVOICE: CopyTarget = CopyTarget {
    table: "billing.invoice (invoice_id, day, revision, advertiser_id, currency, kind, state, amount_micros)",
    columns: 8,
};
const INVOICE_LINE: CopyTarget = CopyTarget {
    table: "billing.invoice_line (invoice_id, line, campaign_id, campaign_name, terms_revision, clicks, price_micros,
        amount_micros, unbilled_clicks, manifest_sha256, is_signed)",
    columns: 11,
};

/// A draft: one row of `billing.invoice` with its lines.
#[derive(Debug, Clone)]
pub struct NewDocument<'a> {
    pub invoice_id: &'a str,
    pub day: Day,
    pub revision: i32,
    pub advertiser_id: i64,
    pub currency: Currency,
    pub kind: &'static str,
    pub amount_micros: Micros,
    pub lines: Vec<NewLine<'a>>,
}

/// A row of `billing.invoice_line`: `amount_micros = clicks × price_micros`. Clicks and amount are negative where a
/// memo credits them.
#[derive(Debug, Clone, Copy)]
pub struct NewLine<'a> {
    pub campaign_id: i64,
    pub campaign_name: &'a str,
    pub terms_revision: i64,
    pub clicks: i64,
    pub price_micros: Micros,
    /// Whether the price is a signed price rather than the price of the terms.
    pub is_signed: bool,
    pub amount_micros: Micros,
    /// Valid clicks of the day that the budget did not cover.
    pub unbilled_clicks: i64,
}

impl NewDocument<'_> {
    /// Asserts the constraints that PostgreSQL also enforces, so that a bug is found before anything is sent.
    fn assert_invariants(&self) {
        assert!(!self.lines.is_empty(), "a document has at least one line");
        let total: i128 = self.lines.iter().map(|line| i128::from(line.amount_micros)).sum();
        assert_eq!(total, i128::from(self.amount_micros), "a document's amount is the sum of its lines");
        for line in &self.lines {
            assert_eq!(
                i128::from(line.clicks) * i128::from(line.price_micros),
                i128::from(line.amount_micros),
                "a line's amount is clicks times price"
            );
            assert!(line.price_micros >= 0 && line.unbilled_clicks >= 0, "prices and unbilled clicks are not negative");
        }
    }
}

pub(super) async fn insert_documents(
    t: &mut PgConnection,
    documents: &[NewDocument<'_>],
    manifest_sha256: &str,
) -> Result<(), DatabaseError> {
    copy_rows(t, INVOICE, documents, |fields, document| {
        document.assert_invariants();
        fields.text(document.invoice_id);
        fields.date(document.day);
        fields.int4(document.revision);
        fields.int8(document.advertiser_id);
        [document.currency.as_str(), document.kind, "draft"].into_iter().for_each(|text| fields.text(text));
        fields.int8(document.amount_micros);
        Ok(())
    })
    .await?;
    let mut lines = Vec::new();
    for document in documents {
        lines.extend((1_i32..).zip(&document.lines).map(|(number, line)| (document.invoice_id, number, line)));
    }
    copy_rows(t, INVOICE_LINE, &lines, |fields, &(invoice_id, number, line)| {
        let NewLine { terms_revision, clicks, price_micros, amount_micros, unbilled_clicks, .. } = *line;
        fields.text(invoice_id);
        fields.int4(number);
        fields.int8(line.campaign_id);
        fields.text(line.campaign_name);
        [terms_revision, clicks, price_micros, amount_micros, unbilled_clicks].into_iter().for_each(|n| fields.int8(n));
        fields.text(manifest_sha256);
        fields.bool(line.is_signed);
        Ok(())
    })
    .await
}
