//! What an advertiser gets for a period, before it has a number. Pure.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use clicktally_database::DatabaseError;
use clicktally_database::billing::{CampaignActivity, OpenLine};
use clicktally_forms::{Clicks, Line};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;

use crate::error::{BillingError, unsigned};
use crate::period::Period;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    /// A credit note names the invoice that it corrects. `None`: an invoice.
    pub corrects: Option<String>,
    pub lines: Vec<Line>,
}

/// Why clicks are on a line of their own: their days are on this invoice already.
pub(crate) fn late_cause(number: &str) -> String {
    format!("Found after invoice {number}")
}

/// Clicks of one campaign at one price that belong on one line.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LineKey<'a> {
    corrects: Option<&'a str>,
    service: (chrono::NaiveDate, chrono::NaiveDate),
    campaign_id: i64,
    price_micros: Micros,
}

/// At most one invoice, and a credit note for each earlier invoice that billed too much. Nothing where nothing is owed:
/// the lines stay open then.
///
/// `open` and `activity` are those of one debtor, `open` with the oldest line first.
///
/// # Errors
/// `Overflow`; `Damaged` for a memo that takes back what no invoice has.
pub fn drafts(period: Period, open: &[OpenLine], activity: &[CampaignActivity]) -> Result<Vec<Draft>, BillingError> {
    assert!(open.iter().all(|line| line.debtor == open[0].debtor), "a draft has one advertiser and one currency");
    let mut sums: BTreeMap<LineKey<'_>, (i64, &OpenLine)> = BTreeMap::new();
    for line in open {
        let service = period.of(line.day);
        let key = LineKey {
            corrects: line.corrects.as_deref(),
            service: (service.first().date(), service.last().date()),
            campaign_id: line.campaign_id,
            price_micros: line.price_micros,
        };
        let (clicks, newest) = sums.entry(key).or_insert((0, line));
        *clicks = clicks.checked_add(line.clicks).ok_or(BillingError::Overflow("an invoice line"))?;
        *newest = line;
    }
    let mut invoice = Vec::new();
    let mut credits: BTreeMap<&str, Vec<Line>> = BTreeMap::new();
    for (key, (clicks, newest)) in &sums {
        let line = |cause: Option<String>| Line {
            campaign_id: newest.campaign.clone(),
            name: newest.campaign_name.clone(),
            from: key.service.0,
            to: key.service.1,
            insertion_order: newest.order.insertion_order.clone(),
            line_item: newest.order.line_item.clone(),
            cause,
            clicks: Clicks { billable: clicks.unsigned_abs(), ..Clicks::default() },
            price_micros: key.price_micros,
        };
        match (clicks.cmp(&0), key.corrects) {
            (Ordering::Equal, _) => {}
            (Ordering::Greater, Some(_)) if is_broken("late-clicks-unbilled") => {}
            (Ordering::Less, Some(_)) if is_broken("credit-unsent") => {}
            (Ordering::Greater, corrects) => {
                invoice.push(line(corrects.map(late_cause)));
            }
            (Ordering::Less, Some(number)) => {
                credits.entry(number).or_default().push(line(Some(format!("Taken back from invoice {number}"))));
            }
            (Ordering::Less, None) => {
                let detail = format!("{} takes back clicks that no document bills", newest.invoice_id);
                return Err(DatabaseError::Damaged { table: "billing.invoice_line", detail }.into());
            }
        }
    }
    add_activity(&mut invoice, period, open, activity)?;
    let invoice = Draft { corrects: None, lines: invoice };
    let credits = credits.into_iter().map(|(number, lines)| Draft { corrects: Some(number.to_owned()), lines });
    let is_over_money =
        |draft: &Draft| draft.lines.iter().any(|line| line.price_micros > 0 && line.clicks.billable > 0);
    Ok(std::iter::once(invoice).chain(credits).filter(is_over_money).collect())
}

/// Adds the clicks of the period that are not billed. An earlier invoice has shown those of its own days.
fn add_activity(
    invoice: &mut Vec<Line>,
    period: Period,
    open: &[OpenLine],
    activity: &[CampaignActivity],
) -> Result<(), BillingError> {
    let (from, to) = (period.first().date(), period.last().date());
    let mut by_campaign: BTreeMap<i64, Vec<&CampaignActivity>> = BTreeMap::new();
    activity.iter().for_each(|found| by_campaign.entry(found.campaign_id).or_default().push(found));
    for (campaign_id, activity) in by_campaign {
        let is_of =
            |line: &&OpenLine| line.campaign_id == campaign_id && line.day >= period.first() && line.corrects.is_none();
        let Some(open) = open.iter().rfind(is_of) else { continue };
        let is_billed =
            |line: &&mut Line| line.campaign_id == open.campaign && line.from == from && line.cause.is_none();
        let mut lines: Vec<&mut Line> = invoice.iter_mut().filter(is_billed).collect();
        for found in &activity {
            // A price at which nothing is billed has no line. Its clicks are shown on the campaign's first one.
            let place = lines.iter().position(|line| line.price_micros == found.price_micros).unwrap_or(0);
            let Some(Line { clicks, .. }) = lines.get_mut(place) else { break };
            clicks.duplicates += found.duplicates;
            clicks.general_invalid += found.invalid_clicks.saturating_sub(found.sophisticated_clicks);
            clicks.sophisticated_invalid += found.sophisticated_clicks;
        }
        let given_away = activity.iter().map(|found| found.given_away).sum();
        if given_away > 0 {
            invoice.push(Line {
                campaign_id: open.campaign.clone(),
                name: open.campaign_name.clone(),
                from,
                to,
                insertion_order: open.order.insertion_order.clone(),
                line_item: open.order.line_item.clone(),
                cause: Some("Given away: the budget was spent".to_owned()),
                clicks: Clicks { billable: given_away, ..Clicks::default() },
                price_micros: 0,
            });
        }
    }
    // What is shown adds up in 64 bits.
    let shown = invoice.iter().map(|line| i128::from(line.clicks.billable)).sum::<i128>();
    unsigned(i64::try_from(shown).unwrap_or(-1), "clicks of an invoice").map(drop)
}

#[cfg(test)]
mod tests {
    use clicktally_database::billing::Debtor;
    use clicktally_proto::money::Currency;

    use super::*;

    const DEBTOR: Debtor = Debtor { advertiser_id: 3, currency: Currency::USD };

    fn open(day: &str, clicks: i64, price_micros: Micros, corrects: Option<&str>) -> OpenLine {
        OpenLine {
            debtor: DEBTOR,
            invoice_id: format!("{day}-3-USD-1"),
            day: day.parse().unwrap(),
            campaign_id: 7,
            campaign: "spring".to_owned(),
            campaign_name: "Spring".to_owned(),
            order: Default::default(),
            clicks,
            price_micros,
            corrects: corrects.map(str::to_owned),
        }
    }

    /// The first day of a line, its clicks and its price.
    type Short = (String, u64, Micros);

    fn december(open: &[OpenLine], activity: &[CampaignActivity]) -> Vec<(Option<String>, Vec<Short>)> {
        let drafts = drafts("2026-12".parse().unwrap(), open, activity).unwrap();
        let line = |line: &Line| (line.from.to_string(), line.clicks.billable, line.price_micros);
        drafts.into_iter().map(|draft| (draft.corrects, draft.lines.iter().map(line).collect())).collect()
    }

    #[test]
    fn the_days_of_a_period_are_one_line_a_campaign_and_price() {
        let days =
            [open("2026-12-01", 5, 100, None), open("2026-12-02", 7, 100, None), open("2026-12-02", 1, 200, None)];
        let (first, second) = (("2026-12-01".to_owned(), 12, 100), ("2026-12-01".to_owned(), 1, 200));
        assert_eq!(december(&days, &[]), [(None, vec![first, second])]);
        // A memo before the invoice only changes the sum.
        let sum = &december(&[days.as_slice(), &[open("2026-12-02", -3, 100, None)]].concat(), &[])[0].1[0];
        assert_eq!(sum.1, 9);
    }

    #[test]
    fn what_changes_after_an_invoice_is_of_its_own_month() {
        let late = [
            open("2026-11-30", 4, 100, Some("CT-1")),
            open("2026-11-29", -9, 200, Some("CT-1")),
            open("2026-12-01", 5, 100, None),
        ];
        let line = |month: &str, clicks, price| (format!("2026-{month}-01"), clicks, price);
        let expected =
            [(None, vec![line("12", 5, 100), line("11", 4, 100)]), (Some("CT-1".to_owned()), vec![line("11", 9, 200)])];
        assert_eq!(december(&late, &[]), expected);
        let stray = drafts("2026-12".parse().unwrap(), &[open("2026-12-01", -1, 100, None)], &[]);
        assert!(matches!(stray, Err(BillingError::Database(DatabaseError::Damaged { .. }))));
    }

    #[test]
    fn what_is_not_billed_is_shown_once_and_alone_it_is_no_invoice() {
        let found = CampaignActivity {
            debtor: DEBTOR,
            campaign_id: 7,
            price_micros: 100,
            duplicates: 2,
            invalid_clicks: 3,
            sophisticated_clicks: 2,
            given_away: 4,
        };
        let shown = drafts("2026-12".parse().unwrap(), &[open("2026-12-01", 5, 100, None)], &[found]).unwrap();
        let [billed, given_away] = &shown[0].lines[..] else { panic!("{shown:?}") };
        assert_eq!((billed.clicks.gross(), billed.clicks.invalid(), billed.clicks.general_invalid), (10, 3, 1));
        assert_eq!((given_away.clicks.gross(), given_away.price_micros), (4, 0));
        assert_eq!(december(&[open("2026-12-01", 0, 100, None)], &[found]), []);
        let corrected = [open("2026-12-01", 5, 100, Some("CT-1"))];
        assert_eq!(december(&corrected, &[found])[0].1.len(), 1, "CT-1 has shown them");
    }
}
