use clicktally_chaos::checks::ct7_ledger_balanced::Posted;
use clicktally_chaos::checks::ct24_books_agree::{Booked, check};
use clicktally_proto::money::Currency;

#[test]
fn a_posted_draft_a_missing_line_and_a_foreign_currency_are_seen() {
    let posted = [Posted { transaction: "a", is_receivable: true, currency: Currency::USD, amount_micros: 5 }];
    let whole = Booked {
        invoice_id: "a",
        currency: Currency::USD,
        amount_micros: 5,
        is_final: true,
        lines: vec![(Some(Currency::USD), 5)],
    };
    let found = |document: Booked<'_>| check(&[document], &posted).len();
    assert_eq!(found(whole.clone()), 0);
    assert_eq!(found(Booked { is_final: false, ..whole.clone() }), 1);
    assert_eq!(found(Booked { lines: Vec::new(), ..whole.clone() }), 1);
    assert_eq!(found(Booked { lines: vec![(None, 5)], ..whole.clone() }), 1);
    assert_eq!(check(&[whole], &[]).len(), 1);
    assert_eq!(check(&[], &posted).len(), 1);
}
