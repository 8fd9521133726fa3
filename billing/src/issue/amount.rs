//! Amounts as people write them.

use clicktally_forms::codes::decimals_of;
use clicktally_proto::money::{Micros, Money};
use clicktally_proto::text::decimal::{DecimalError, Finer, parse_scaled};

/// Maximum amount of one transfer or adjustment.
pub(super) const AMOUNT_MICROS_MAX: Micros = clicktally_proto::limits::BUDGET_MICROS_MAX;

/// Formats an amount, such as `20.00 USD` or `2000 JPY`. It never rounds: decimals beyond the currency's usual number
/// are shown.
pub fn written_amount(money: Money) -> String {
    let (sign, micros) = (if money.amount_micros < 0 { "-" } else { "" }, money.amount_micros.unsigned_abs());
    let fraction = format!("{:06}", micros % 1_000_000);
    let shown = fraction.trim_end_matches('0').len().max(decimals_of(money.currency) as usize);
    let point = if shown == 0 { "" } else { "." };
    format!("{sign}{}{point}{} {}", micros / 1_000_000, &fraction[..shown], money.currency)
}

/// Parses an amount with at most two decimals, the most that an invoice has. So `1.500`, which may mean 1,500, is
/// rejected.
///
/// # Errors
/// What is wrong with the text, and how to write the amount.
pub fn parse_amount(text: &str) -> Result<Micros, &'static str> {
    let remedy = "write digits with at most two decimals after a point, such as 1250.50, and no currency";
    let micros = parse_units(text, remedy)?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    (are_digits(whole) && are_digits(fraction) && fraction.len() <= 2).then_some(micros).ok_or(remedy)
}

/// Parses an amount in units of its currency, with at most six decimals.
///
/// # Errors
/// That the amount is negative or too large, or `remedy` if the text is no such amount.
pub fn parse_units(text: &str, remedy: &'static str) -> Result<Micros, &'static str> {
    match parse_scaled(text, 6, Finer::Refuse) {
        Ok(..0) => Err("this amount must not be negative: leave out the sign"),
        Ok(micros) => Ok(micros),
        Err(DecimalError::TooLarge(_)) => Err("this amount is too large: give it in units, not in micros"),
        Err(_) => Err(remedy),
    }
}
