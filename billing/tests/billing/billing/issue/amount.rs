//! Amounts of invoices as people read them.

use clicktally_billing::issue::written_amount;
use clicktally_proto::money::Money;

#[test]
fn amounts_have_the_decimals_of_their_currency() {
    let written = |amount_micros, currency: &str| {
        written_amount(Money { amount_micros, currency: currency.to_owned().try_into().unwrap() })
    };
    assert_eq!([written(20_000_000, "USD"), written(-500_000, "EUR")], ["20.00 USD", "-0.50 EUR"]);
    assert_eq!([written(2_000_000_000, "JPY"), written(1_500_000, "JPY")], ["2000 JPY", "1.5 JPY"]);
}
