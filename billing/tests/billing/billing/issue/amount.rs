//! Amounts of invoices as people write them.

use clicktally_billing::issue::{parse_amount, written_amount};
use clicktally_proto::money::Money;

#[test]
fn amounts_have_the_decimals_of_their_currency() {
    let written = |amount_micros, currency: &str| {
        written_amount(Money { amount_micros, currency: currency.to_owned().try_into().unwrap() })
    };
    assert_eq!([written(20_000_000, "USD"), written(-500_000, "EUR")], ["20.00 USD", "-0.50 EUR"]);
    assert_eq!([written(2_000_000_000, "JPY"), written(1_500_000, "JPY")], ["2000 JPY", "1.5 JPY"]);
}

#[test]
fn an_amount_that_could_be_misread_is_refused() {
    assert_eq!(["12", "12.5", "0.05"].map(parse_amount), [Ok(12_000_000), Ok(12_500_000), Ok(50_000)]);
    for malformed in ["", ".", "1,50", "1.500", "+1", "1e3", "5 EUR", "1.2.3"] {
        assert!(parse_amount(malformed).unwrap_err().contains("two decimals"), "{malformed}");
    }
    assert!(parse_amount("-1").unwrap_err().contains("negative"));
    assert!(parse_amount("9223372036855").unwrap_err().contains("too large"));
}
