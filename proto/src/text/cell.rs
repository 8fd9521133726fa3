//! Ids and amounts as people and spreadsheets write them. What is ambiguous or has lost digits is rejected, never guessed.
//!
//! [`micros`] is the one reader of amounts in flags, tables, logs and URLs. The page repeats its rule in `form.js`.

use thiserror::Error;

use crate::money::Micros;
use crate::text::decimal::{Finer, parse_scaled};

const MICRO_DIGITS: usize = 6;
const DECIMAL_MARKS: [char; 2] = ['.', ','];
const THOUSANDS_SEPARATORS: [char; 7] = ['.', ',', ' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// Each message continues "the cell is X, which …".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum CellFault {
    #[error("a spreadsheet has rounded: export the original data again, with this column formatted as text")]
    Rounded,
    #[error("is an id that was saved as a decimal number: remove the decimals, or format the column as text")]
    DecimalId,
    #[error("is not an amount: write it as 0.42 or 0,42, without a currency")]
    NotAnAmount,
    #[error("must not be negative: write it without a sign")]
    Negative,
    #[error("may have a thousands separator or three decimals: remove the separator, or add 0 as a fourth decimal")]
    Ambiguous,
    #[error("has more than six decimals: round it to millionths")]
    TooFine,
    #[error("is not a whole number of micros: write millionths in plain digits, such as 420000 for 0.42")]
    NotWhole,
    #[error("is too large for an amount")]
    TooLarge,
    #[error("is not a count: write a whole number of at least 0")]
    NotACount,
}

/// # Errors
/// The id looks like `1201.0` or `1.79860E+15`.
pub fn check_id(text: &str) -> Result<(), CellFault> {
    match text.split_once(DECIMAL_MARKS) {
        _ if has_exponent(text) => Err(CellFault::Rounded),
        Some((whole, "0" | "00")) if is_digits(whole) => Err(CellFault::DecimalId),
        _ => Ok(()),
    }
}

/// Reads an amount in units of its currency, such as `0.42`, `0,42` or `1.234,50`.
///
/// # Errors
/// It is no amount of at least 0, or is ambiguous as `1,234` and `5.000` are. `0.125` and `1.1250` are not.
pub fn micros(text: &str) -> Result<Micros, CellFault> {
    if text.starts_with('-') {
        return Err(CellFault::Negative);
    }
    let (whole, fraction) = split_decimals(text)?;
    if fraction.len() == 3 && is_first_group(whole) {
        return Err(CellFault::Ambiguous);
    }
    let (whole, fraction) = (ungrouped(whole)?, fraction.trim_end_matches('0'));
    if fraction.len() > MICRO_DIGITS {
        return Err(CellFault::TooFine);
    }
    format!("{whole}{fraction:0<MICRO_DIGITS$}").parse().map_err(|_| CellFault::TooLarge)
}

/// Reads an amount as [`micros`] does, or as a program prints a float, such as `5e-05` or `19.990000000000002`.
pub fn micros_or_float(text: &str, finer: Finer) -> Option<Micros> {
    match micros(text) {
        Err(CellFault::Ambiguous) => None,
        read => read.ok().or_else(|| parse_scaled(text, MICRO_DIGITS, finer).ok()),
    }
}

/// Reads an amount in micros, such as `420000` or `5,000,000`.
///
/// # Errors
/// It is no amount of at least 0, or has decimals: `1.00` was hardly meant as one micro.
pub fn whole_micros(text: &str) -> Result<Micros, CellFault> {
    match split_decimals(text) {
        Ok((whole, "")) => ungrouped(whole).map_err(|_| CellFault::NotWhole)?.parse().map_err(|_| CellFault::TooLarge),
        Err(CellFault::Rounded) => Err(CellFault::Rounded),
        _ => Err(CellFault::NotWhole),
    }
}

/// Reads a count, such as `12345`, `12,345`, `12.345` or `12345.0`. A count has no fraction, so three digits after a mark
/// are thousands.
///
/// # Errors
/// It is no whole number of at least 0, or was rounded.
pub fn count(text: &str) -> Result<u64, CellFault> {
    if has_exponent(text) {
        return Err(CellFault::Rounded);
    }
    let whole = text
        .rsplit_once(DECIMAL_MARKS)
        .filter(|(_, zeros)| matches!(*zeros, "0" | "00"))
        .map_or(text, |(whole, _)| whole);
    ungrouped(whole).ok().and_then(|digits| digits.parse().ok()).ok_or(CellFault::NotACount)
}

/// The last point or comma is the decimal mark, unless it occurs twice.
fn split_decimals(text: &str) -> Result<(&str, &str), CellFault> {
    if has_exponent(text) {
        return Err(CellFault::Rounded);
    }
    let text = text.strip_prefix('+').unwrap_or(text);
    let Some(at) = text.rfind(DECIMAL_MARKS).filter(|at| text.matches(&text[*at..=*at]).count() == 1) else {
        return Ok((text, ""));
    };
    let (whole, fraction) = (if at == 0 { "0" } else { &text[..at] }, &text[at + 1..]);
    if is_digits(fraction) { Ok((whole, fraction)) } else { Err(CellFault::NotAnAmount) }
}

/// The digits without their thousands separator.
fn ungrouped(whole: &str) -> Result<String, CellFault> {
    let Some(separator) = whole.chars().find(|c| THOUSANDS_SEPARATORS.contains(c)) else {
        return if is_digits(whole) { Ok(whole.to_owned()) } else { Err(CellFault::NotAnAmount) };
    };
    let mut groups = whole.split(separator);
    let is_grouped =
        groups.next().is_some_and(is_first_group) && groups.all(|group| group.len() == 3 && is_digits(group));
    if is_grouped { Ok(whole.replace(separator, "")) } else { Err(CellFault::NotAnAmount) }
}

fn is_first_group(text: &str) -> bool {
    text.len() <= 3 && is_digits(text) && !text.starts_with('0')
}

/// The plus sign tells `1E+15` from a hexadecimal id.
fn has_exponent(text: &str) -> bool {
    let Some((number, exponent)) = text.split_once('+') else { return false };
    let is_mantissa = |mantissa: &str| mantissa.splitn(2, DECIMAL_MARKS).all(is_digits);
    number.strip_suffix(['E', 'e']).is_some_and(is_mantissa) && is_digits(exponent)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_exact_or_rejected() {
        for (texts, expected) in [
            (&["0.42", "0,42", ".42", "0,420", "0.42000000"][..], Ok(420_000)),
            (&["1234.5", "1,234.50", "1.234,500", "1\u{a0}234,5", "1'234.5", "1234,500"], Ok(1_234_500_000)),
            (&["1,000,000", "1.000.000", "1000000"], Ok(1_000_000_000_000)),
            (&["1,234", "1.234", "500.000", "5.000"], Err(CellFault::Ambiguous)),
            (&["0.125", "0,125"], Ok(125_000)),
            (&["1.1250", "1,1250"], Ok(1_125_000)),
            (&["-1"], Err(CellFault::Negative)),
            (&["", ".", "€1", "1,23,4", "1.234 567,8", "1.5 EUR", "NaN"], Err(CellFault::NotAnAmount)),
            (&["0.0000001"], Err(CellFault::TooFine)),
            (&["5E+06"], Err(CellFault::Rounded)),
            (&["9223372036855"], Err(CellFault::TooLarge)),
        ] {
            for text in texts {
                assert_eq!(micros(text), expected, "{text}");
            }
        }
        assert_eq!(["5000000", "5,000,000", "5 000 000"].map(whole_micros), [Ok(5_000_000); 3]);
        assert_eq!(["0.42", "1.00", "420,000", "-1"].map(whole_micros), [Err(CellFault::NotWhole); 4]);
    }

    #[test]
    fn ids_that_a_spreadsheet_has_changed_are_told_from_others() {
        assert_eq!(["1201.0", "1201,00"].map(check_id), [Err(CellFault::DecimalId); 2]);
        assert_eq!(["1.79860E+15", "6,5E+11", "1e+05"].map(check_id), [Err(CellFault::Rounded); 3]);
        assert_eq!(["1201", "1e15", "v1.0", "1790000000.000", "1.0.0", "e+1"].map(check_id), [Ok(()); 6]);
    }
}
