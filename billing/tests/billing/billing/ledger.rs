//! Every transaction of the ledger balances.

use clicktally_billing::ledger::{entries_of, entries_of_issue, is_balanced};
use clicktally_proto::money::Currency;
use proptest::prelude::*;

proptest! {
    #[test]
    fn every_document_balances(amount_micros in -i64::MAX..i64::MAX) {
        let entries = entries_of(1, Currency::USD, amount_micros).unwrap();
        prop_assert!(is_balanced(&entries));
        prop_assert_eq!(entries.is_empty(), amount_micros == 0);
    }

    #[test]
    fn what_an_invoice_adds_balances(tax in 0..i64::MAX / 2, rounding in -5_000_i64..5_000) {
        let entries = entries_of_issue(1, Currency::USD, tax, rounding).unwrap();
        prop_assert!(is_balanced(&entries) && entries.iter().all(|entry| entry.amount_micros != 0));
    }
}
