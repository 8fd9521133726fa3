//! Drafts: the invoice and credit notes of an advertiser for a period, before they are numbered. Pure.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use chrono::NaiveDate;
use clicktally_database::Day;
use clicktally_database::billing::{CampaignActivity, OpenLine};
use clicktally_forms::{Clicks, Invoice, Line};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;

use super::credits::Credits;
use crate::error::{BillingError, unsigned};
use crate::period::Period;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    /// A credit note names the invoice that it corrects. `None`: an invoice.
    pub corrects: Option<String>,
    pub lines: Vec<Line>,
}

/// The drafts of one debtor in one issue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drafts {
    /// At most one invoice, followed by a credit note for each earlier invoice that billed too much. Empty if nothing
    /// is owed; the lines then stay open.
    pub drafts: Vec<Draft>,
    /// The uncharged clicks (duplicates, invalid or given away) that these drafts show.
    pub shown: Vec<CampaignActivity>,
}

/// The explanation on a line of late clicks, whose days were already billed on invoice `number`.
pub(crate) fn late_cause(number: &str) -> String {
    format!("Found after invoice {number}")
}

/// Days of one campaign that share their lines, one for each price.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Section<'a> {
    corrects: Option<&'a str>,
    service: (NaiveDate, NaiveDate),
    campaign_id: i64,
}

impl<'a> Section<'a> {
    fn of(period: Period, day: Day, campaign_id: i64, corrects: Option<&'a str>) -> Section<'a> {
        let service = period.of(day);
        Section { corrects, service: (service.first().date(), service.last().date()), campaign_id }
    }

    fn line(&self, newest: &OpenLine, billable: u64) -> Line {
        Line {
            campaign_id: newest.campaign.clone(),
            name: newest.campaign_name.clone(),
            from: self.service.0,
            to: self.service.1,
            insertion_order: newest.order.insertion_order.clone(),
            line_item: newest.order.line_item.clone(),
            cause: self.corrects.map(late_cause),
            clicks: Clicks { billable, ..Clicks::default() },
            price_micros: newest.price_micros,
        }
    }
}

/// Builds one debtor's drafts. `standing` holds the debtor's invoices and credit notes that are not void. Both
/// `standing` and `open` are sorted oldest first.
///
/// # Errors
/// `Overflow`; `Damaged` for a memo that takes back what no invoice has.
pub fn drafts(
    period: Period,
    open: &[OpenLine],
    activity: &[CampaignActivity],
    standing: &[Invoice],
) -> Result<Drafts, BillingError> {
    assert!(open.iter().all(|line| line.debtor == open[0].debtor), "a draft has one advertiser and one currency");
    let mut sections: BTreeMap<Section<'_>, BTreeMap<Micros, Vec<&OpenLine>>> = BTreeMap::new();
    for line in open {
        let section = Section::of(period, line.day, line.campaign_id, line.corrects.as_deref());
        sections.entry(section).or_default().entry(line.price_micros).or_default().push(line);
    }
    let mut unshown: BTreeMap<Section<'_>, Vec<&CampaignActivity>> = BTreeMap::new();
    for found in activity {
        let section = Section::of(period, found.day, found.campaign_id, found.corrects.as_deref());
        unshown.entry(section).or_default().push(found);
    }
    let (mut invoice, mut given_away, mut shown) = (Vec::new(), Vec::new(), Vec::new());
    let mut credits = Credits::of(standing);
    for (section, prices) in &sections {
        let mut lines = Vec::new();
        for open in prices.values() {
            let clicks = open.iter().try_fold(0_i64, |sum, line| sum.checked_add(line.clicks));
            let clicks = clicks.ok_or(BillingError::Overflow("an invoice line"))?;
            let line = section.line(open[open.len() - 1], clicks.unsigned_abs());
            match clicks.cmp(&0) {
                Ordering::Equal => {}
                Ordering::Greater if section.corrects.is_some() && is_broken("late-clicks-unbilled") => {}
                Ordering::Less if is_broken("credit-unsent") => {}
                Ordering::Greater => lines.push(line),
                Ordering::Less => credits.take_back(&line, open)?,
            }
        }
        let billed = lines.len();
        let activity = unshown.remove(section).unwrap_or_default();
        for (is_stopped, cause) in [(false, "the budget was spent"), (true, "the campaign was stopped")] {
            let free: u64 =
                activity.iter().filter(|found| found.is_stopped == is_stopped).map(|found| found.given_away).sum();
            if let Some(newest) = prices.values().flatten().max_by_key(|line| line.day).filter(|_| free > 0) {
                lines.push(Line {
                    cause: Some(format!("Given away: {cause}")),
                    price_micros: 0,
                    ..section.line(newest, free)
                });
            }
        }
        if !lines.is_empty() {
            add_set_aside(&mut lines, &activity);
            shown.extend(activity.into_iter().cloned());
        }
        given_away.extend(lines.split_off(billed));
        invoice.extend(lines);
    }
    invoice.extend(given_away);
    // Check that the invoice's total of clicks fits into 64 bits.
    let clicks = invoice.iter().map(|line| i128::from(line.clicks.billable)).sum::<i128>();
    unsigned(i64::try_from(clicks).unwrap_or(-1), "clicks of an invoice")?;
    let invoice = Draft { corrects: None, lines: invoice };
    let credits = credits.lines.into_iter().map(|(number, lines)| Draft { corrects: Some(number.to_owned()), lines });
    let is_over_money =
        |draft: &Draft| draft.lines.iter().any(|line| line.price_micros > 0 && line.clicks.billable > 0);
    Ok(Drafts { drafts: std::iter::once(invoice).chain(credits).filter(is_over_money).collect(), shown })
}

/// Adds duplicates and invalid clicks to the lines of their section.
fn add_set_aside(lines: &mut [Line], activity: &[&CampaignActivity]) {
    for found in activity {
        // A price at which nothing is billed has no line, so its clicks are shown on the campaign's first line.
        let place = lines.iter().position(|line| line.price_micros == found.price_micros).unwrap_or(0);
        let clicks = &mut lines[place].clicks;
        clicks.duplicates += found.duplicates;
        clicks.general_invalid += found.general_invalid;
        clicks.sophisticated_invalid += found.sophisticated_invalid;
    }
}
