//! Turns a day's cells into bills and documents, inside the one transaction that replaces the day.

use std::collections::BTreeMap;

use clicktally_archive::work::Work;
use clicktally_database::billing::{CampaignDay, DayReplacement, LineKey, NewDocument, NewLine, NewRun};
use clicktally_database::{Day, require_count};
use clicktally_proto::fault;
use clicktally_proto::signed_price::{SignedPrice, click_price};

use super::count::{CountedDay, UsageSum};
use super::day_bill::{DayBill, UnbilledDay};
use crate::bill::{BilledUsage, Terms, TermsTimeline};
use crate::error::BillingError;
use crate::invoice::Document;

#[derive(Debug)]
pub(super) struct Committed {
    /// The day's revision. If the bill is unchanged, this is the newest final revision.
    pub(super) revision: i32,
    pub(super) bill: DayBill,
}

/// Replaces the day's drafts by what was counted. All or nothing.
///
/// 1. Bill the usage against what other days left of the budgets. 2. Record each campaign's result. 3. Unless the day
///    is final with the same files and the same bill, record the run, and write the difference to finalised documents
///    as documents and lines. 4. Record the accounts for the budgets. 5. Commit.
pub(super) async fn write_results(
    work: &Work,
    counted: &CountedDay,
    run: &NewRun,
    terms: &TermsTimeline,
) -> Result<Committed, BillingError> {
    let step = work.options.progress.step("write bills", 1);
    let counted_clicks = counted.usages.iter().map(|sum| sum.usage.clicks).sum();
    require_count("counted clicks", run.unique_valid_clicks, counted_clicks)?;
    let mut replacement = DayReplacement::begin(&work.database, run).await?;
    let revision = replacement.revision();
    let budgets = replacement.budgets(&counted.campaigns(), terms).await?;
    let priced = counted.bill(work, run.day, terms, &budgets).await?;
    let unbilled = UnbilledDay {
        day: run.day,
        revision,
        manifest_sha256: &run.manifest_sha256,
        settled: replacement.settled_lines().await?,
        settled_bill: replacement.settled_bill(),
    };
    let bill = unbilled.settle(priced, terms)?;
    let set_aside = set_aside_by_line(&counted.usages, terms);
    let result = |billed: &BilledUsage| {
        campaign_day(run.day, billed, terms, set_aside.get(&billed.usage.line()).copied().unwrap_or_default())
    };
    replacement.add_campaign_days(&Vec::from_iter(bill.billed.iter().map(result))).await?;
    replacement.record_local_days(&bill.local_days).await?;
    if !bill.is_unchanged {
        replacement.record_run(run, budgets.order, &bill.sha256).await?;
        replacement.add_cuts(&bill.cuts).await?;
        replacement.add_documents(&Vec::from_iter(bill.documents.iter().map(new_document))).await?;
    }
    replacement.record_accounts(run, &bill.accounts).await?;
    fault::point("stage.write bills");
    replacement.commit().await?;
    step.finish_task();
    Ok(Committed { revision: revision - i32::from(bill.is_unchanged), bill })
}

/// The duplicates of each line of the bill, and the clicks that an analysis found invalid.
fn set_aside_by_line(sums: &[UsageSum], terms: &TermsTimeline) -> BTreeMap<LineKey, (u64, u64)> {
    let mut lines: BTreeMap<LineKey, (u64, u64)> = BTreeMap::new();
    for UsageSum { usage, duplicates, sophisticated_clicks } in sums {
        let agreed = terms.get(usage.campaign_id, usage.terms_revision);
        let is_lower =
            |signed: &SignedPrice| agreed.is_some_and(|agreed| signed.micros() < agreed.cost_per_click_micros);
        let line =
            lines.entry((usage.campaign_id, usage.terms_revision, usage.signed_price.filter(is_lower))).or_default();
        *line = (line.0 + duplicates, line.1 + sophisticated_clicks);
    }
    lines
}

fn campaign_day(
    day: Day,
    billed: &BilledUsage,
    terms: &TermsTimeline,
    (duplicates, sophisticated_clicks): (u64, u64),
) -> CampaignDay {
    let agreed = terms.get(billed.usage.campaign_id, billed.usage.terms_revision);
    let price_micros = |terms: &Terms| click_price(billed.usage.signed_price, terms.cost_per_click_micros);
    CampaignDay {
        usage: billed.usage,
        agreed: agreed.map(|terms| (terms.advertiser_id, terms.currency, price_micros(terms))),
        billed_clicks: billed.billed_clicks,
        amount_micros: billed.amount_micros,
        unbilled_cause: billed.unbilled_cause.map(|cause| cause.as_str()),
        duplicates,
        sophisticated_clicks,
        knew_terms: terms.begins_before(billed.usage.campaign_id, day.end_ms()),
    }
}

fn new_document(document: &Document) -> NewDocument<'_> {
    NewDocument {
        invoice_id: &document.invoice_id,
        day: document.day,
        revision: document.revision,
        advertiser_id: document.advertiser_id,
        currency: document.currency,
        kind: document.kind.as_str(),
        amount_micros: document.amount_micros,
        lines: document
            .lines
            .iter()
            .map(|line| NewLine {
                campaign_id: line.campaign_id,
                campaign_name: &line.campaign_name,
                terms_revision: line.terms_revision,
                clicks: line.clicks,
                price_micros: line.price_micros,
                is_signed: line.signed_price.is_some(),
                amount_micros: line.amount_micros,
                unbilled_clicks: line.unbilled_clicks,
            })
            .collect(),
    }
}
