//! The price that an ad server has agreed for one click, for example at an auction (`docs/guides/prices.md`).
//!
//! It stands in the click's impression token: `price1.MICROS.KEY.SIGNATURE`, and `.LEASE` if a lease pays. Capture
//! checks the signature. Readers of the raw log do not, because what can write to the log can add clicks anyway.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::event_time::Minute;
use crate::fault::is_broken;
use crate::lease::LeaseCharge;
use crate::limits::PRICE_MICROS_MAX;
use crate::money::Micros;

/// A token that begins like this claims to have a signed price.
pub const PRICE_TOKEN_PREFIX: &str = "price1.";

/// Signed prices are multiples of this, a hundredth of the currency's unit, because each has its own invoice line.
pub const PRICE_STEP_MICROS: Micros = 10_000;

/// A positive multiple of [`PRICE_STEP_MICROS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SignedPrice(NonZeroU32);

impl SignedPrice {
    /// `None`: it is no positive multiple of [`PRICE_STEP_MICROS`], or is above [`PRICE_MICROS_MAX`].
    pub fn of_micros(micros: Micros) -> Option<SignedPrice> {
        let steps = u32::try_from(micros / PRICE_STEP_MICROS).ok().and_then(NonZeroU32::new)?;
        (micros % PRICE_STEP_MICROS == 0 && micros <= PRICE_MICROS_MAX).then_some(SignedPrice(steps))
    }

    /// That of an impression token, if it has one.
    pub fn of_token(token: &[u8]) -> Option<SignedPrice> {
        PriceToken::read(token).map(|token| token.price)
    }

    pub fn micros(self) -> Micros {
        Micros::from(self.0.get()) * PRICE_STEP_MICROS
    }
}

/// What a click costs. The campaign's price is the most that its advertiser has agreed to pay.
pub fn click_price(signed: Option<SignedPrice>, campaign_micros: Micros) -> Micros {
    match signed {
        Some(signed) if is_broken("signed-price-uncapped") => signed.micros(),
        Some(signed) => signed.micros().min(campaign_micros),
        None => campaign_micros,
    }
}

/// The parts of an impression token with a price.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PriceToken<'a> {
    pub price: SignedPrice,
    /// The name of the key.
    pub key: &'a str,
    /// In base64url.
    pub signature: &'a str,
    /// The id of the lease that pays; empty if there is none.
    pub lease: &'a str,
}

impl PriceToken<'_> {
    /// `None` for any other token.
    pub fn read(token: &[u8]) -> Option<PriceToken<'_>> {
        let parts = token.strip_prefix(PRICE_TOKEN_PREFIX.as_bytes())?;
        let mut parts = std::str::from_utf8(parts).ok()?.splitn(4, '.');
        Some(PriceToken {
            price: SignedPrice::of_micros(parts.next()?.parse().ok()?)?,
            key: parts.next()?,
            signature: parts.next()?,
            lease: parts.next().unwrap_or_default(),
        })
    }
}

impl std::fmt::Display for PriceToken<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let PriceToken { price, key, signature, lease } = self;
        let before_lease = if lease.is_empty() { "" } else { "." };
        write!(f, "{PRICE_TOKEN_PREFIX}{}.{key}.{signature}{before_lease}{lease}", price.micros())
    }
}

/// Which clicks of a checkpoint have signed prices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedClicks {
    /// In order of minute and cell.
    pub cells: Vec<SignedCell>,
    /// Those of them that leases pay for.
    pub charges: Vec<(LeaseCharge, SignedPrice)>,
}

/// So many valid clicks of a cell have this price.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedCell {
    pub minute: Minute,
    /// Its number among the checkpoint's cells of that minute.
    pub cell: usize,
    pub price: SignedPrice,
    pub clicks: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_was_written() {
        for (text, lease) in [("price1.420000.k.c2ln", ""), ("price1.420000.k.c2ln.7-5-2a-9", "7-5-2a-9")] {
            let token = PriceToken::read(text.as_bytes()).unwrap();
            assert_eq!((token.price.micros(), token.key, token.signature, token.lease), (420_000, "k", "c2ln", lease));
            assert_eq!(token.to_string(), text);
        }
    }

    #[test]
    fn other_tokens_and_odd_amounts_have_no_price() {
        for micros in ["0", "-10000", "10001", "1000000010000", "42949672970000", "0.42", ""] {
            assert_eq!(SignedPrice::of_token(format!("price1.{micros}.k.s").as_bytes()), None, "{micros}");
        }
        for token in [&b""[..], b"7-5-2a-9", b"price1.10000.k", b"price2.10000.k.s", b"price1.10000.\xff.s"] {
            assert_eq!(SignedPrice::of_token(token), None, "{token:?}");
        }
    }

    #[test]
    fn no_click_costs_more_than_its_campaign_has_agreed() {
        let signed = SignedPrice::of_micros(30_000);
        assert_eq!([50_000, 25_000, 0].map(|most| click_price(signed, most)), [30_000, 25_000, 0]);
        assert_eq!(click_price(None, 50_000), 50_000);
    }
}
