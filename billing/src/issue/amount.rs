//! Amounts as people read them.

use clicktally_forms::codes::decimals_of;
use clicktally_proto::money::{Micros, Money};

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
