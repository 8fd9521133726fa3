//! What an advertiser gets for a period, before it has a number.

use clicktally_billing::error::BillingError;
use clicktally_billing::issue::{Drafts, drafts};
use clicktally_database::DatabaseError;
use clicktally_database::billing::{CampaignActivity, Debtor, OpenLine};
use clicktally_forms::{Invoice, Line};
use clicktally_proto::money::{Currency, Micros};

pub(super) const DEBTOR: Debtor = Debtor { advertiser_id: 3, currency: Currency::USD };

pub(crate) fn open(day: &str, clicks: i64, price_micros: Micros, corrects: Option<&str>) -> OpenLine {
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
    let days = [open("2026-12-01", 5, 100, None), open("2026-12-02", 7, 100, None), open("2026-12-02", 1, 200, None)];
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
    let issued =
        |clicks| drafts("2026-12".parse().unwrap(), &[open("2026-11-01", clicks, 100, None)], &activity, &[]).unwrap();
    let Drafts { drafts, shown } = issued(5);
    let [billed, given_away] = &drafts[0].lines[..] else { panic!("{drafts:?}") };
    assert_eq!((billed.clicks.gross(), billed.clicks.invalid(), billed.clicks.general_invalid), (10, 3, 1));
    assert_eq!((given_away.clicks.gross(), given_away.price_micros), (4, 0));
    assert_eq!(shown, activity[..1]);
    assert_eq!(issued(0).drafts, []);
}
