//! What may reduce the open amount of an invoice, and what may be undone.

use chrono::NaiveDate;
use clicktally_billing::issue::{Balance, Transfer};
use clicktally_database::billing::IssuedInvoice;
use clicktally_proto::money::Currency;

const TODAY: NaiveDate = NaiveDate::from_ymd_opt(2026, 12, 15).unwrap();

fn open(kind: &str, advertiser_id: i64, currency: &str) -> Balance {
    let invoice = IssuedInvoice {
        number: kind.to_owned(),
        kind: kind.to_owned(),
        advertiser_id,
        advertiser: advertiser_id.to_string(),
        currency: Currency::try_from(currency.to_owned()).unwrap(),
        first_day: TODAY,
        last_day: TODAY,
        issued_on: TODAY,
        due_on: TODAY,
        payable_micros: 9_000_000,
        open_micros: 5_000_000,
        corrects: None,
        closed: None,
    };
    Balance { invoice, payments: Vec::new(), payable_since: TODAY }
}

#[test]
fn a_payment_is_in_units_of_its_currency_and_pays_at_most_what_is_open() {
    let paid = |currency, amount_micros| {
        let transfer = Transfer { on: TODAY, amount_micros, reference: "TR-1", by: "ann", claim: None };
        open("invoice", 1, currency).pay(transfer, TODAY).map(|payment| payment.amount_micros).ok()
    };
    assert_eq!((paid("EUR", None), paid("EUR", Some(1_500_000))), (Some(5_000_000), Some(1_500_000)));
    for (currency, wrong) in [("EUR", 0), ("EUR", -10_000), ("EUR", i64::MAX), ("EUR", 1_000), ("JPY", 1_500_000)] {
        assert_eq!(paid(currency, Some(wrong)), None, "{wrong} {currency}");
    }
    let a_cent_more = Transfer { on: TODAY, amount_micros: Some(5_010_000), reference: "TR-1", by: "ann", claim: None };
    let payment = open("invoice", 1, "EUR").pay(a_cent_more, TODAY).unwrap();
    assert_eq!((payment.amount_micros, payment.excess_micros), (5_000_000, 10_000));
    assert!(open("credit_note", 1, "EUR").pay(a_cent_more, TODAY).is_err(), "a refund has no excess");
}

#[test]
fn a_credit_note_is_set_off_against_an_invoice_of_its_advertiser_and_currency() {
    let credit = open("credit_note", 1, "EUR");
    assert!(open("invoice", 1, "EUR").set_off(&credit, "ann", TODAY).is_ok());
    for other in [open("invoice", 2, "EUR"), open("invoice", 1, "USD"), open("credit_note", 1, "EUR")] {
        assert!(other.set_off(&credit, "ann", TODAY).is_err(), "{other:?}");
    }
    assert!(open("invoice", 1, "EUR").set_off(&open("invoice", 1, "EUR"), "ann", TODAY).is_err());
}
