//! Invoices and memos: the difference between what a day costs and what its finalised documents already bill.

use std::collections::BTreeMap;

use clicktally_database::Day;
use clicktally_database::billing::{LineKey, SettledLine};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::{SignedPrice, click_price};

use crate::bill::{BilledUsage, Terms, TermsTimeline};
use crate::error::{BillingError, bigint};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DocumentKind {
    /// The first revision of a day.
    Invoice,
    /// A later revision by which the advertiser owes more, or the same total split differently.
    DebitMemo,
    /// A later revision by which the advertiser owes less.
    CreditMemo,
}

impl DocumentKind {
    pub fn as_str(self) -> &'static str {
        match self {
            DocumentKind::Invoice => "invoice",
            DocumentKind::DebitMemo => "debit_memo",
            DocumentKind::CreditMemo => "credit_memo",
        }
    }
}

/// What one advertiser owes for one day in one currency, beyond what earlier revisions bill.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    pub invoice_id: String,
    pub day: Day,
    pub revision: i32,
    pub advertiser_id: i64,
    pub currency: Currency,
    pub kind: DocumentKind,
    pub amount_micros: Micros,
    pub lines: Vec<Line>,
}

/// One line of a document: `amount_micros = clicks × price_micros`. Clicks and amount are negative where a memo credits
/// them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub campaign_id: i64,
    pub campaign_name: String,
    pub terms_revision: i64,
    pub clicks: i64,
    pub price_micros: Micros,
    /// The price again, if it is a signed price; `None` for the price of the terms.
    pub signed_price: Option<SignedPrice>,
    pub amount_micros: Micros,
    /// Valid clicks of the day that the budget did not cover.
    pub unbilled_clicks: i64,
}

/// Builds the documents of one day and revision. Pure; the same input gives the same documents, ids included.
#[derive(Debug)]
pub struct InvoiceBuilder<'a> {
    day: Day,
    revision: i32,
    terms: &'a TermsTimeline,
    wanted: BTreeMap<LineKey, BilledUsage>,
    settled: BTreeMap<LineKey, SettledLine>,
}

impl<'a> InvoiceBuilder<'a> {
    /// `revision` is 1 for a day without finalised documents, and grows by one with each finalisation.
    pub fn new(day: Day, revision: i32, terms: &'a TermsTimeline) -> InvoiceBuilder<'a> {
        assert!(revision >= 1, "revisions count from 1");
        InvoiceBuilder { day, revision, terms, wanted: BTreeMap::new(), settled: BTreeMap::new() }
    }

    pub fn billed(mut self, billed: &[BilledUsage]) -> Self {
        self.wanted.extend(billed.iter().map(|b| (b.usage.line(), *b)));
        self
    }

    pub fn settled(mut self, settled: &[SettledLine]) -> Self {
        self.settled.extend(settled.iter().map(|s| ((s.campaign_id, s.terms_revision, s.signed_price), *s)));
        self
    }

    /// # Errors
    /// `TermsRewritten` when settled lines do not fit their terms any more; `Overflow`.
    pub fn build(self) -> Result<Vec<Document>, BillingError> {
        let mut by_advertiser: BTreeMap<(i64, Currency), Vec<Line>> = BTreeMap::new();
        let mut keys: Vec<LineKey> = self.wanted.keys().chain(self.settled.keys()).copied().collect();
        keys.sort_unstable();
        keys.dedup();
        for key @ (campaign_id, terms_revision, _) in keys {
            let Some(terms) = self.terms.get(campaign_id, terms_revision) else {
                if self.settled.contains_key(&key) {
                    return Err(BillingError::TermsRewritten { campaign_id, revision: terms_revision });
                }
                continue; // Not billable; shown with the run.
            };
            if let Some(line) = self.line(key, terms)? {
                let mut owed = (terms.advertiser_id, terms.currency);
                if is_broken("currencies-mixed") {
                    owed.1 =
                        by_advertiser.keys().find(|(advertiser, _)| *advertiser == owed.0).map_or(owed.1, |key| key.1);
                }
                by_advertiser.entry(owed).or_default().push(line);
            }
        }
        by_advertiser
            .into_iter()
            .map(|((advertiser, currency), lines)| self.document(advertiser, currency, lines))
            .collect()
    }

    /// Builds the line for one campaign, revision and price. `None` if it has no clicks, or none beyond what earlier
    /// revisions bill.
    fn line(&self, key: LineKey, terms: &Terms) -> Result<Option<Line>, BillingError> {
        let (campaign_id, terms_revision, signed_price) = key;
        let price_micros = click_price(signed_price, terms.cost_per_click_micros);
        let (wanted, settled) = (self.wanted.get(&key), self.settled.get(&key));
        if let Some(settled) = settled
            && settled.clicks.checked_mul(price_micros) != Some(settled.amount_micros)
        {
            return Err(BillingError::TermsRewritten { campaign_id, revision: terms_revision });
        }
        assert!(
            wanted.is_none_or(|w| w.billed_clicks <= w.usage.clicks),
            "no more clicks are billed than were counted"
        );
        let wanted_clicks = wanted.map_or(Ok(0), |w| bigint(w.billed_clicks, "clicks"))?;
        let unbilled_clicks = wanted.map_or(Ok(0), |w| bigint(w.usage.clicks - w.billed_clicks, "clicks"))?;
        let settled_clicks = if is_broken("settled-forgotten") { 0 } else { settled.map_or(0, |s| s.clicks) };
        let clicks = wanted_clicks.checked_sub(settled_clicks).ok_or(BillingError::Overflow("an invoice line"))?;
        if clicks == 0 && (settled.is_some() || unbilled_clicks == 0) {
            return Ok(None);
        }
        Ok(Some(Line {
            campaign_id,
            campaign_name: terms.name.clone(),
            terms_revision,
            clicks,
            price_micros,
            signed_price,
            amount_micros: clicks.checked_mul(price_micros).ok_or(BillingError::Overflow("an invoice line"))?,
            unbilled_clicks,
        }))
    }

    fn document(&self, advertiser_id: i64, currency: Currency, lines: Vec<Line>) -> Result<Document, BillingError> {
        assert!(!lines.is_empty(), "an advertiser without lines gets no document");
        let total: i128 = lines.iter().map(|line| i128::from(line.amount_micros)).sum();
        let amount_micros = i64::try_from(total).map_err(|_| BillingError::Overflow("an invoice"))?;
        assert!(self.revision > 1 || amount_micros >= 0, "an invoice takes nothing back: only a memo does");
        let kind = match (self.revision, amount_micros) {
            (1, _) => DocumentKind::Invoice,
            (_, ..0) => DocumentKind::CreditMemo,
            _ => DocumentKind::DebitMemo,
        };
        Ok(Document {
            invoice_id: format!("{}-{advertiser_id}-{currency}-{}", self.day.date().format("%Y%m%d"), self.revision),
            day: self.day,
            revision: self.revision,
            advertiser_id,
            currency,
            kind,
            amount_micros,
            lines,
        })
    }
}
