use clicktally_chaos::checks::ct7_ledger_balanced::{Posted, check};
use clicktally_proto::money::Currency;

#[test]
fn a_transaction_balances_in_each_currency() {
    let yen = Currency::try_from("JPY".to_owned()).unwrap();
    let entry = |currency, amount_micros| Posted { transaction: "a", is_receivable: true, currency, amount_micros };
    assert_eq!(check(&[entry(Currency::USD, 5), entry(Currency::USD, -5)]), []);
    assert_eq!(check(&[entry(Currency::USD, 5), entry(yen, -5)]).len(), 2);
}
