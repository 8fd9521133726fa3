//! The invoices and memos of one day.

use clicktally_billing::bill::{BilledUsage, Terms, TermsTimeline, Usage};
use clicktally_billing::error::BillingError;
use clicktally_billing::invoice::{Document, DocumentKind, InvoiceBuilder};
use clicktally_database::billing::SettledLine;
use clicktally_proto::money::Currency;

fn timeline() -> TermsTimeline {
    TermsTimeline::new([1, 2].map(|campaign_id| Terms {
        campaign_id,
        revision: 1,
        advertiser_id: 7,
        name: format!("campaign {campaign_id}"),
        currency: Currency::USD,
        cost_per_click_micros: 100,
        budget_micros: 1_000_000,
        effective_from_ms: 0,
        delivery: None,
        is_stopped: false,
        counts_whole_day: true,
    }))
}

fn billed(campaign_id: i64, billed_clicks: u64) -> BilledUsage {
    BilledUsage {
        usage: Usage { campaign_id, terms_revision: 1, clicks: billed_clicks, ..Usage::default() },
        billed_clicks,
        amount_micros: i64::try_from(billed_clicks).unwrap() * 100,
        unbilled_cause: None,
    }
}

fn settled(campaign_id: i64, clicks: i64) -> SettledLine {
    SettledLine { campaign_id, terms_revision: 1, signed_price: None, clicks, amount_micros: clicks * 100 }
}

fn build(revision: i32, billed: &[BilledUsage], settled: &[SettledLine]) -> Vec<Document> {
    let day = "2026-11-23".parse().unwrap();
    InvoiceBuilder::new(day, revision, &timeline()).billed(billed).settled(settled).build().unwrap()
}

#[test]
fn an_advertiser_gets_one_invoice_with_a_line_a_campaign() {
    let documents = build(1, &[billed(1, 5), billed(2, 3)], &[]);
    assert_eq!(documents.len(), 1);
    assert_eq!(documents[0].invoice_id, "20261123-7-USD-1");
    assert_eq!((documents[0].kind, documents[0].amount_micros), (DocumentKind::Invoice, 800));
    assert_eq!(documents[0].lines.len(), 2);
}

#[test]
fn after_finalisation_only_the_difference_is_written() {
    assert_eq!(build(2, &[billed(1, 5)], &[settled(1, 5)]), []);
    let debit = build(2, &[billed(1, 6)], &[settled(1, 5)]);
    assert_eq!((debit[0].kind, debit[0].amount_micros), (DocumentKind::DebitMemo, 100));
    let credit = build(2, &[billed(1, 3)], &[settled(1, 5)]);
    assert_eq!(
        (credit[0].kind, credit[0].amount_micros, credit[0].lines[0].clicks),
        (DocumentKind::CreditMemo, -200, -2)
    );
    // A campaign that has no clicks any more is taken back whole.
    assert_eq!(build(2, &[], &[settled(2, 4)])[0].amount_micros, -400);
}

#[test]
fn terms_that_changed_under_a_finalised_line_stop_the_run() {
    let rewritten = SettledLine { amount_micros: 501, ..settled(1, 5) };
    let day = "2026-11-23".parse().unwrap();
    let outcome = InvoiceBuilder::new(day, 2, &timeline()).settled(&[rewritten]).build();
    assert!(matches!(outcome, Err(BillingError::TermsRewritten { campaign_id: 1, revision: 1 })));
}
