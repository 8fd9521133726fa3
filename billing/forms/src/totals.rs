//! Amounts in the smallest unit of a currency.
//!
//! The ledger counts millionths, and a bank transfer cannot. The rule is one for all forms:
//!
//! 1. The sum of all lines is rounded once, half a unit up.
//! 2. The lines are rounded so that they sum to it: each down, and those with the largest remainders get one unit more.
//! 3. Adjustments need no rounding. The tax is that of the rounded sum with them, rounded half a unit up.
//! 4. A credit note is rounded together with the earlier credit notes of its invoice, and shows what it adds to them.
//!    So credit notes never exceed the amount of their invoice's clicks, and together they equal it once all clicks are
//!    credited.

use clicktally_proto::money::{Currency, Micros};
use thiserror::Error;

use crate::invoice::{Invoice, Line, TaxCategory};

/// Currencies that do not have hundredths. Those with thousandths are rounded to hundredths, because EN 16931 allows
/// two decimals.
const WITHOUT_DECIMALS: [&str; 15] =
    ["BIF", "CLP", "DJF", "GNF", "ISK", "JPY", "KMF", "KRW", "PYG", "RWF", "UGX", "VND", "VUV", "XAF", "XOF"];

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TotalsError {
    #[error("an amount of the invoice is larger than any that a form can show")]
    Overflow,
    #[error("a price is below zero")]
    NegativePrice,
    #[error("the adjustments take more than the lines bill")]
    NegativeTotal,
}

/// The rounded amounts of an invoice, all in the smallest unit of the currency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Totals {
    pub decimals: u32,
    pub lines: Vec<i64>,
    pub adjustments: Vec<i64>,
    pub net: i64,
    pub tax: i64,
    /// Net and tax, including what is prepaid.
    pub payable: i64,
    pub prepaid: i64,
}

impl Totals {
    /// # Errors
    /// `Overflow`; `NegativePrice`; `NegativeTotal`.
    pub fn of(invoice: &Invoice) -> Result<Totals, TotalsError> {
        if invoice.lines.iter().any(|line| line.price_micros < 0) {
            return Err(TotalsError::NegativePrice);
        }
        let decimals = invoice.decimals.unwrap_or_else(|| decimals_of(invoice.currency));
        let unit = 10_i128.pow(6 - decimals);
        let exact: Vec<i128> = invoice.lines.iter().map(Line::exact_micros).collect();
        if exact.iter().any(|amount| *amount > i128::from(i64::MAX) * unit) {
            return Err(TotalsError::Overflow);
        }
        let before = invoice.credited_before;
        let all = half_up(i128::from(before.exact_micros) + exact.iter().sum::<i128>(), unit);
        let of_lines = (all - i128::from(before.net)).max(0);
        let adjustments = Vec::from_iter(invoice.adjustments.iter().map(|one| i128::from(one.amount_micros) / unit));
        let net = of_lines + adjustments.iter().sum::<i128>();
        if net < 0 {
            return Err(TotalsError::NegativeTotal);
        }
        let is_taxed = invoice.tax.category == TaxCategory::Standard;
        let rate = if is_taxed { i128::from(invoice.tax.rate_basis_points) } else { 0 };
        let tax = (half_up((i128::from(before.net) + net) * rate, 10_000) - i128::from(before.tax)).max(0);
        let fits = |amount: i128| i64::try_from(amount).map_err(|_| TotalsError::Overflow);
        let totals = Totals {
            decimals,
            lines: share_out(of_lines, &exact, unit).into_iter().map(fits).collect::<Result<_, _>>()?,
            adjustments: adjustments.into_iter().map(fits).collect::<Result<_, _>>()?,
            net: fits(net)?,
            tax: fits(tax)?,
            payable: fits(net + tax)?,
            prepaid: fits(i128::from(invoice.prepaid_micros.unwrap_or(0)) / unit)?,
        };
        let parts = totals.lines.iter().chain(&totals.adjustments).map(|part| i128::from(*part));
        assert_eq!(parts.sum::<i128>(), net, "the lines sum to the total");
        Ok(totals)
    }

    /// What is left to pay.
    pub fn due(&self) -> i64 {
        self.payable - self.prepaid
    }

    /// An amount with the decimals of its currency, as forms write it.
    pub fn written(&self, amount: i64) -> String {
        if self.decimals == 0 {
            return amount.to_string();
        }
        let unit = 10_u64.pow(self.decimals);
        let (sign, amount) = (if amount < 0 { "-" } else { "" }, amount.unsigned_abs());
        format!("{sign}{}.{:0width$}", amount / unit, amount % unit, width = self.decimals as usize)
    }
}

/// Formats a price with six decimals, because prices may have more decimals than amounts.
pub(crate) fn price(micros: Micros) -> String {
    assert!(micros >= 0, "no form is written with a price below zero, because `Totals::of` refuses it");
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

/// Formats an amount in currency units, without trailing zeros but with at least two decimals.
pub(crate) fn in_units(micros: Micros) -> String {
    let size = price(micros.saturating_abs());
    let zeros = size.bytes().rev().take(4).take_while(|digit| *digit == b'0').count();
    format!("{}{}", if micros < 0 { "-" } else { "" }, &size[..size.len() - zeros])
}

fn decimals_of(currency: Currency) -> u32 {
    if WITHOUT_DECIMALS.contains(&currency.as_str()) { 0 } else { 2 }
}

fn half_up(amount: i128, unit: i128) -> i128 {
    assert!(amount >= 0, "amounts of forms are positive, also those of a credit note");
    (2 * amount + unit) / (2 * unit)
}

/// Rounds the parts so that they sum to the whole. Among equal remainders the first ones get more.
fn share_out(whole: i128, parts: &[i128], unit: i128) -> Vec<i128> {
    let mut shares: Vec<i128> = parts.iter().map(|part| part / unit).collect();
    let mut missing = whole - shares.iter().sum::<i128>();
    let mut by_remainder: Vec<usize> = (0..parts.len()).collect();
    by_remainder.sort_by_key(|&line| std::cmp::Reverse(parts[line] % unit));
    for line in by_remainder {
        let step = missing.clamp(-shares[line], i128::from(parts[line] % unit > 0));
        shares[line] += step;
        missing -= step;
    }
    // A remainder is left only in a credit note that offsets the rounding of earlier ones.
    if let Some(largest) = (0..parts.len()).max_by_key(|&line| parts[line]) {
        shares[largest] += missing;
    }
    shares
}
