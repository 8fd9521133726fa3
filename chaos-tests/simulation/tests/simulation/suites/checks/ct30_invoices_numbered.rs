use std::collections::BTreeMap;

use chrono::NaiveDate;
use clicktally_chaos::checks::ct30_invoices_numbered::{Issued, check};

#[test]
fn gaps_repeats_and_missing_money_are_seen() {
    let names = ["a".to_owned(), "b".to_owned()];
    let documents = BTreeMap::from([("a", 5), ("b", -2)]);
    let day = |day| NaiveDate::from_ymd_opt(2026, 12, day).unwrap();
    let issued =
        |sequence, micros, documents| Issued { sequence, issued_on: day(1), debtor: (1, "USD"), micros, documents };
    let (invoice, credit) = (issued(1, 5, &names[..1]), issued(2, -2, &names[1..]));
    assert_eq!(check(&documents, &[invoice.clone(), credit.clone()]), []);
    assert_eq!(check(&documents, &[invoice.clone(), Issued { sequence: 3, ..credit.clone() }]).len(), 1);
    assert_eq!(check(&documents, &[invoice.clone(), issued(2, 5, &names[..1])]).len(), 1);
    assert_eq!(check(&documents, &[issued(1, 4, &names[..1])]).len(), 1);
    let older = Issued { issued_on: day(2), ..invoice };
    assert_eq!(check(&documents, &[older, credit]).len(), 1);
}
