//! What an advertiser gets for a period, before it has a number. Pure.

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

/// What one debtor gets in one go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drafts {
    /// At most one invoice, and then a credit note for each earlier invoice that billed too much. None where nothing is
    /// owed: the lines stay open then.
    pub drafts: Vec<Draft>,
    /// The clicks without a charge that they account for.
    pub shown: Vec<CampaignActivity>,
}

/// Why clicks are on a line of their own: their days are on this invoice already.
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

/// All arguments are of one debtor. `standing` has its invoices and credit notes that are not void; it and `open` have
/// the oldest first.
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
    // What is shown adds up in 64 bits.
    let clicks = invoice.iter().map(|line| i128::from(line.clicks.billable)).sum::<i128>();
    unsigned(i64::try_from(clicks).unwrap_or(-1), "clicks of an invoice")?;
    let invoice = Draft { corrects: None, lines: invoice };
    let credits = credits.lines.into_iter().map(|(number, lines)| Draft { corrects: Some(number.to_owned()), lines });
    let is_over_money =
        |draft: &Draft| draft.lines.iter().any(|line| line.price_micros > 0 && line.clicks.billable > 0);
    Ok(Drafts { drafts: std::iter::once(invoice).chain(credits).filter(is_over_money).collect(), shown })
}

/// Adds copies and invalid clicks to the lines of their section.
fn add_set_aside(lines: &mut [Line], activity: &[&CampaignActivity]) {
    for found in activity {
        // A price at which nothing is billed has no line. Its clicks are shown on the campaign's first one.
        let place = lines.iter().position(|line| line.price_micros == found.price_micros).unwrap_or(0);
        let clicks = &mut lines[place].clicks;
        clicks.duplicates += found.duplicates;
        clicks.general_invalid += found.general_invalid;
        clicks.sophisticated_invalid += found.sophisticated_invalid;
    }
}

#[cfg(test)]
mod tests {
    use clicktally_database::DatabaseError;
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
            billed_on: Vec::new(),
        }
    }

    /// The first day of a line, its clicks and its price.
    type Short = (String, u64, Micros);

    /// An invoice for November at a price of 200, as the first release stored it.
    fn sent(number: &str, billable: u64, corrects: Option<&str>) -> Invoice {
        let party = serde_json::json!({ "name": "", "street": "", "city": "", "postal_code": "", "country": "DE" });
        serde_json::from_value(serde_json::json!({
            "kind": if corrects.is_some() { "credit_note" } else { "invoice" }, "number": number, "corrects": corrects,
            "issued_on": "2026-12-01", "due_on": "2026-12-31", "from": "2026-11-01", "to": "2026-11-30",
            "time_zone": "UTC", "currency": "USD", "seller": party, "buyer": party, "account": "3",
            "tax": { "category": "standard", "rate_basis_points": 1_900 },
            "lines": [{
                "campaign_id": "spring", "name": "Spring", "from": "2026-11-01", "to": "2026-11-30", "price_micros": 200,
                "clicks": { "duplicates": 0, "general_invalid": 0, "sophisticated_invalid": 0, "billable": billable },
            }],
        }))
        .unwrap()
    }

    fn december(open: &[OpenLine], standing: &[Invoice]) -> Vec<(Option<String>, Vec<Short>)> {
        let drafts = drafts("2026-12".parse().unwrap(), open, &[], standing).unwrap().drafts;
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
        assert_eq!(december(&late, &[sent("CT-1", 9, None)]), expected);
        let stray = drafts("2026-12".parse().unwrap(), &[open("2026-12-01", -1, 100, None)], &[], &[]);
        assert!(matches!(stray, Err(BillingError::Database(DatabaseError::Damaged { .. }))));
    }

    #[test]
    fn clicks_are_taken_back_from_the_invoices_that_billed_their_day_the_newest_first() {
        let standing = [sent("CT-1", 20, None), sent("CT-2", 9, None), sent("CT-3", 1, Some("CT-2"))];
        let credited = |clicks, billed_on: &[(&str, i64)]| {
            let billed_on = billed_on.iter().map(|(number, clicks)| ((*number).to_owned(), *clicks)).collect();
            let open = OpenLine { billed_on, ..open("2026-11-03", clicks, 200, Some("CT-1")) };
            let notes = december(&[open], &standing).into_iter();
            notes.map(|(number, lines)| format!("{} {}", number.unwrap(), lines[0].1)).collect::<Vec<_>>()
        };
        assert_eq!(credited(-4, &[("CT-1", 5)]), ["CT-1 4"]);
        assert_eq!(credited(-4, &[("CT-1", 5), ("CT-2", 3), ("CT-3", -1)]), ["CT-1 2", "CT-2 2"]);
        assert_eq!(credited(-28, &[("CT-1", 28)]), ["CT-1 20", "CT-2 8"], "no invoice gives back more than it has");
    }

    #[test]
    fn what_is_not_billed_follows_its_documents_and_alone_it_is_no_invoice() {
        let found = |day: &str, corrects: Option<&str>| CampaignActivity {
            debtor: DEBTOR,
            day: day.parse().unwrap(),
            campaign_id: 7,
            terms_revision: 1,
            price_micros: 100,
            corrects: corrects.map(str::to_owned),
            duplicates: 2,
            general_invalid: 1,
            sophisticated_invalid: 2,
            given_away: 4,
            is_stopped: false,
        };
        let activity = [found("2026-11-02", None), found("2026-11-03", Some("CT-1")), found("2026-12-01", None)];
        let issued = |clicks| {
            drafts("2026-12".parse().unwrap(), &[open("2026-11-01", clicks, 100, None)], &activity, &[]).unwrap()
        };
        let Drafts { drafts, shown } = issued(5);
        let [billed, given_away] = &drafts[0].lines[..] else { panic!("{drafts:?}") };
        assert_eq!((billed.clicks.gross(), billed.clicks.invalid(), billed.clicks.general_invalid), (10, 3, 1));
        assert_eq!((given_away.clicks.gross(), given_away.price_micros), (4, 0));
        assert_eq!(shown, activity[..1]);
        assert_eq!(issued(0).drafts, []);
    }
}
