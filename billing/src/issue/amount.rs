//! Amounts of invoices as people write them.

use clicktally_forms::codes::check_currency;
use clicktally_proto::money::{Currency, Micros, Money};

/// Maximum amount of one transfer or adjustment.
pub(super) const AMOUNT_MICROS_MAX: Micros = clicktally_proto::limits::BUDGET_MICROS_MAX;

/// The currency's number of decimals. A currency that can no longer be invoiced may still have open invoices; it gets
/// 2, the most that any invoice has.
fn decimals_of(currency: Currency) -> u32 {
    check_currency(currency).unwrap_or(2)
}

/// The smallest amount that an invoice in this currency can show.
pub(super) fn unit_micros(currency: Currency) -> Micros {
    10_i64.pow(6 - decimals_of(currency))
}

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
    if text.starts_with('-') {
        return Err("this amount must not be negative: leave out the sign");
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !are_digits(whole) || !are_digits(fraction) || fraction.len() > 2 {
        return Err("write digits with at most two decimals after a point, such as 1250.50, and no currency");
    }
    format!("{whole}{fraction:0<6}").parse().map_err(|_| "this amount is too large: give it in units, not in micros")
}
