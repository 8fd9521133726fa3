//! Amounts of invoices as people write them.

use clicktally_forms::codes::check_currency;
use clicktally_proto::money::{Currency, Micros, Money};

/// A currency that can no longer be invoiced may still have open invoices, and none has more than two.
pub(super) fn decimals_of(currency: Currency) -> u32 {
    check_currency(currency).unwrap_or(2)
}

/// Such as `20.00 USD` or `2000 JPY`. Never rounds: an amount with more decimals than its currency shows them.
pub fn written_amount(money: Money) -> String {
    let (sign, micros) = (if money.amount_micros < 0 { "-" } else { "" }, money.amount_micros.unsigned_abs());
    let fraction = format!("{:06}", micros % 1_000_000);
    let shown = fraction.trim_end_matches('0').len().max(decimals_of(money.currency) as usize);
    let point = if shown == 0 { "" } else { "." };
    format!("{sign}{}{point}{} {}", micros / 1_000_000, &fraction[..shown], money.currency)
}

/// Reads digits with at most two decimals, which is all that an invoice has. So `1.500` is not taken for 1.50.
///
/// # Errors
/// How to write an amount.
pub fn parse_amount(text: &str) -> Result<Micros, &'static str> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_amount = are_digits(whole) && are_digits(fraction) && fraction.len() <= 2;
    let micros = format!("{whole}{fraction:0<6}").parse().ok().filter(|_| is_amount);
    micros.ok_or("write digits with at most two decimals after a point, such as 1250.50, and no currency")
}

#[cfg(test)]
mod tests {
    use super::*;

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
        for wrong in ["", ".", "1,50", "1.500", "-1", "+1", "1e3", "5 EUR", "1.2.3", "9223372036855"] {
            assert!(parse_amount(wrong).is_err(), "{wrong}");
        }
    }
}
