//! The lines that billed one click or took it back. They are counted again from the archive, as for an audit.

use std::collections::BTreeMap;

use clicktally_archive::ArchiveStore;
use clicktally_archive_file::rows::Logged;
use clicktally_database::billing::unknown_campaigns::assignments_of_run;
use clicktally_database::billing::{
    FinalLine, cuts_of_run, final_lines, issued_invoice, issued_lines, number_of_document,
};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_forms::{Invoice, InvoiceKind};
use clicktally_proof::ClickRecord;
use clicktally_proto::click::record::Click;
use clicktally_proto::money::Money;
use serde::Serialize;

use super::audit::InvoiceLine;
use super::billed_clicks::BilledRun;
use crate::batch::BatchOptions;
use crate::error::BillingError;
use crate::issue::late_cause;

/// A line of a final daily document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClickLine {
    /// `false`: the line takes the click back.
    pub is_charge: bool,
    pub document: String,
    pub line: i32,
    pub revision: i32,
    pub price: Money,
    /// The line of the numbered invoice, as `audit` takes it.
    pub invoice_line: Option<String>,
}

/// The lines that billed or credited a click, oldest first. `revisions` lists the final runs of the click's day, in
/// order.
///
/// If a budget has cut the campaign's clicks in the newest run, it also returns whether that run pays for the click. The
/// lines may not tell: a late click can take the place of another one, which changes no document.
pub(crate) async fn click_lines(
    database: &Database,
    store: &ArchiveStore,
    first: &Logged<Click>,
    (day, revisions): (Day, &[i32]),
    options: &BatchOptions,
) -> Result<(Vec<ClickLine>, Option<bool>), BillingError> {
    let (click, group) = (&first.value, first.place.partition.group());
    let key = |line: &FinalLine| (line.campaign_id, line.terms_revision, line.price_micros);
    let (mut found, mut billed_under) = (Vec::new(), None);
    let (mut newest_lines, mut is_paid) = (BTreeMap::new(), None);
    for &revision in revisions {
        let assignments = assignments_of_run(database, day, Some(revision)).await?;
        let payer =
            assignments.payer(click.campaign_id, click.event_time_ms, first.arrival_ms).unwrap_or(click.campaign_id);
        let mut lines = final_lines(database, day, revision).await?;
        let taken_back = lines.iter().find(|line| Some(key(line)) == billed_under).cloned();
        newest_lines.extend(lines.iter().map(|line| (key(line), line.clone())));
        let is_cut = revisions.last() == Some(&revision)
            && !cuts_of_run(database, day, revision, Some(payer.cast_signed())).await?.is_empty();
        if is_cut {
            lines = newest_lines.values().cloned().collect();
        }
        lines.retain(|line| line.campaign_id == payer.cast_signed());
        let mut holder = None;
        let take = |place: usize, billed: ClickRecord| {
            if billed.click_id == click.click_id && billed.event_time_ms == click.event_time_ms {
                holder = Some(place);
            }
        };
        if !lines.is_empty() {
            let run = BilledRun::open(database, store, (day, revision), Some((payer, group)), options).await?;
            run.for_each(&lines, take).await?;
        }
        is_paid = is_cut.then_some(holder.is_some());
        let holder = holder.map(|place| &lines[place]).filter(|line| line.revision == revision);
        if holder.map(key) == billed_under {
            continue;
        }
        // A revision has a line only for the terms and prices whose sum it changes.
        if let Some(line) = &taken_back {
            found.push(click_line(database, line, false).await?);
            billed_under = None;
        }
        if let Some(line) = holder {
            found.push(click_line(database, line, true).await?);
            billed_under = Some(key(line));
        }
    }
    Ok((found, is_paid))
}

async fn click_line(database: &Database, line: &FinalLine, is_charge: bool) -> Result<ClickLine, BillingError> {
    Ok(ClickLine {
        is_charge,
        document: line.invoice_id.clone(),
        line: line.line,
        revision: line.revision,
        price: Money { amount_micros: line.price_micros, currency: line.currency },
        invoice_line: invoice_line(database, line).await?.map(|line| line.to_string()),
    })
}

async fn invoice_line(database: &Database, line: &FinalLine) -> Result<Option<InvoiceLine>, BillingError> {
    let Some(number) = number_of_document(database, &line.invoice_id).await? else { return Ok(None) };
    let Some((_, content)) = issued_invoice(database, &number).await? else { return Ok(None) };
    let invoice: Invoice = serde_json::from_value(content)
        .map_err(|error| DatabaseError::Damaged { table: "billing.issued_invoice", detail: error.to_string() })?;
    let issued = issued_lines(database, &number, &line.campaign, line.price_micros).await?;
    let corrects = issued.into_iter().find(|issued| issued.line == *line).and_then(|issued| issued.corrects);
    let cause = corrects.as_deref().map(late_cause);
    let place = invoice.lines.iter().position(|shown| {
        shown.campaign_id == line.campaign
            && shown.price_micros == line.price_micros
            && (shown.from..=shown.to).contains(&line.day.date())
            && (invoice.kind == InvoiceKind::CreditNote || shown.cause == cause)
    });
    Ok(place.map(|place| InvoiceLine { number, line: place + 1 }))
}
