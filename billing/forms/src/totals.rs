//! Amounts in the smallest unit of a currency.
//!
//! The ledger counts millionths, and a bank transfer cannot. The rule is one for all forms:
//!
//! 1. The sum of all lines is rounded once, half a unit up.
//! 2. The lines are rounded so that they sum to it: each down, and those with the largest remainders get one unit more.
//! 3. The tax is that of the rounded sum, rounded half a unit up.
//! 4. A credit note is rounded together with the earlier ones of its invoice, and shows what it adds to them. So credit
//!    notes never exceed their invoice, and together they equal it once all its clicks are taken back.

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
}

/// All in the smallest unit of the currency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Totals {
    pub decimals: u32,
    pub lines: Vec<i64>,
    pub net: i64,
    pub tax: i64,
    pub payable: i64,
}

impl Totals {
    /// # Errors
    /// `Overflow`; `NegativePrice`.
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
        let net = (all - i128::from(before.net)).max(0);
        let is_taxed = invoice.tax.category == TaxCategory::Standard;
        let rate = if is_taxed { i128::from(invoice.tax.rate_basis_points) } else { 0 };
        let tax = (half_up((i128::from(before.net) + net) * rate, 10_000) - i128::from(before.tax)).max(0);
        let fits = |amount: i128| i64::try_from(amount).map_err(|_| TotalsError::Overflow);
        let totals = Totals {
            decimals,
            lines: share_out(net, &exact, unit).into_iter().map(fits).collect::<Result<_, _>>()?,
            net: fits(net)?,
            tax: fits(tax)?,
            payable: fits(net + tax)?,
        };
        assert_eq!(totals.lines.iter().sum::<i64>(), totals.net, "the lines sum to the total");
        Ok(totals)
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

/// Prices may have more decimals than amounts.
pub(crate) fn price(micros: Micros) -> String {
    assert!(micros >= 0, "no form is written with a price below zero, because `Totals::of` refuses it");
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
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
    // Left only in a credit note that makes up for the rounding of earlier ones.
    if let Some(largest) = (0..parts.len()).max_by_key(|&line| parts[line]) {
        shares[largest] += missing;
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::credited::Credited;
    use crate::invoice::TaxRule;
    use crate::samples::{invoice, line};

    fn totals(currency: &str, rate_basis_points: u32, lines: &[(u64, i64)]) -> Totals {
        let lines = lines.iter().map(|(clicks, price_micros)| line(*clicks, *price_micros)).collect();
        let tax = TaxRule { category: TaxCategory::Standard, rate_basis_points };
        let currency = Currency::try_from(currency.to_owned()).unwrap();
        Totals::of(&Invoice { currency, tax, lines, ..invoice() }).unwrap()
    }

    #[test]
    fn lines_sum_to_the_total_whatever_is_lost_by_rounding() {
        // Three thirds of a cent and half a cent.
        let found = totals("EUR", 1_900, &[(1, 3_333), (1, 3_333), (1, 3_333), (1, 5_000), (100, 250_000)]);
        assert_eq!((found.lines.as_slice(), found.net), (&[0, 0, 0, 1, 2_500][..], 2_501));
        assert_eq!((found.tax, found.payable, found.written(found.payable).as_str()), (475, 2_976, "29.76"));
        let found = totals("JPY", 1_000, &[(3, 500_000), (1, 700_000)]);
        assert_eq!((found.lines.as_slice(), found.tax, found.written(2).as_str()), (&[1, 1][..], 0, "2"));
        assert_eq!(found.written(-5), "-5");
        assert_eq!(totals("USD", 0, &[]).payable, 0);
    }

    #[test]
    fn credit_notes_for_single_clicks_never_exceed_their_invoice_and_end_at_it() {
        for price_micros in [4_999, 5_000, 25_000, 333_333] {
            let whole = Totals::of(&Invoice { lines: vec![line(7, price_micros)], ..invoice() }).unwrap();
            let mut sum = Credited::default();
            for _ in 0..7 {
                let note = Invoice { credited_before: sum, lines: vec![line(1, price_micros)], ..invoice() };
                let Totals { net, tax, .. } = Totals::of(&note).unwrap();
                sum =
                    Credited { exact_micros: sum.exact_micros + price_micros, net: sum.net + net, tax: sum.tax + tax };
                assert!(sum.net <= whole.net && sum.tax <= whole.tax, "{sum:?} of {whole:?}");
            }
            assert_eq!((sum.net, sum.tax), (whole.net, whole.tax));
        }
    }

    #[test]
    fn a_credit_note_makes_up_for_earlier_ones_that_were_each_rounded_alone() {
        let lines = |exact_micros, net| {
            let credited_before = Credited { exact_micros, net, tax: 0 };
            let note = Invoice { credited_before, lines: vec![line(9, 0), line(1, 100_000)], ..invoice() };
            Totals::of(&note).unwrap().lines
        };
        assert_eq!((lines(20_000, 4), lines(20_000, 0)), (vec![0, 8], vec![0, 12]));
    }

    #[test]
    fn an_amount_that_no_form_can_show_is_an_error() {
        let lines = vec![line(u64::MAX, i64::MAX)];
        assert_eq!(Totals::of(&Invoice { lines, ..invoice() }), Err(TotalsError::Overflow));
        let lines = vec![line(1, -1)];
        assert_eq!(Totals::of(&Invoice { lines, ..invoice() }), Err(TotalsError::NegativePrice));
    }
}
