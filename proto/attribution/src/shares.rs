//! Divides an integer amount by weights, without losing or creating a unit.
//!
//! A share has 64 binary places below the micro. Shares are summed over all paths and rounded once, by the largest
//! remainder method. So rounding does not accumulate, and the order of the paths does not matter.

use std::cmp::Reverse;

/// Micros times 2^64. The share of any `i64` fits.
pub(crate) type Share = u128;

const FRACTION_BITS: u32 = 64;
/// The weight of the fraction 1. [`divide`] cannot overflow with fewer than 2^32 weights of this size.
const WEIGHT_MAX: u64 = 1 << 48;

/// `micros` is not negative.
pub(crate) fn share(micros: i64) -> Share {
    u128::from(micros.unsigned_abs()) << FRACTION_BITS
}

/// `fraction` is from 0 to 1.
pub(crate) fn weight(fraction: f64) -> u128 {
    (fraction * WEIGHT_MAX as f64) as u128
}

/// Each share is rounded down, by less than 2^-64 micros.
pub(crate) fn divide(micros: i64, weights: &[u128]) -> impl Iterator<Item = Share> {
    let (whole, sum) = (share(micros), weights.iter().sum::<u128>().max(1));
    let (quotient, remainder) = (whole / sum, whole % sum);
    weights.iter().map(move |weight| quotient * weight + remainder * weight / sum)
}

/// Turns the shares of `total_micros` into micros that sum to it. Of equal remainders, the first is rounded up first.
pub(crate) fn round(total_micros: i64, shares: &[Share]) -> Vec<i64> {
    let whole_micros = |share: &Share| i64::try_from(share >> FRACTION_BITS).expect("a share is part of an i64");
    let mut micros: Vec<i64> = shares.iter().map(whole_micros).collect();
    let missing = usize::try_from(total_micros - micros.iter().sum::<i64>()).expect("shares are rounded down");
    assert!(missing <= shares.len(), "the shares lack {missing} micros");
    let mut places: Vec<usize> = (0..shares.len()).collect();
    places.sort_by_key(|place| Reverse(shares[*place] << FRACTION_BITS));
    for place in &places[..missing] {
        micros[*place] += 1;
    }
    micros
}
