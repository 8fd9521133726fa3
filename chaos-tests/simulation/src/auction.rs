//! Ad servers that sign the prices of clicks. Drawn from a stream of its own.

use clicktally_proto::money::Micros;

use super::edition::{Edition, Story};
use super::random::Stream;

#[derive(Debug)]
pub(super) struct Auction {
    random: Stream,
    /// This many of a thousand clicks have a signed price.
    chance: u64,
}

impl Auction {
    pub(super) fn draw(story: Story) -> Auction {
        let mut random = story.seed.stream("auction");
        let is_wanted = story.edition >= Edition::SIGNED_PRICES && random.permille(500);
        let chance = if is_wanted { random.between(100, 1_000) } else { 0 };
        Auction { random, chance }
    }

    pub(super) fn close(&mut self) {
        self.chance = 0;
    }

    /// Prices and budgets of campaigns are multiplied by this, because most would be below every signed price.
    pub(super) fn scale(&self) -> Micros {
        if self.chance == 0 { 1 } else { 200 }
    }

    pub(super) fn next_micros(&mut self) -> Option<Micros> {
        let is_signed = self.chance > 0 && self.random.permille(self.chance);
        is_signed.then(|| 10_000 * self.random.between(1, 8).cast_signed())
    }
}

/// Reads the price of an impression token without the product's code.
pub(super) fn signed_micros(token: &[u8]) -> Option<Micros> {
    let (micros, _) = std::str::from_utf8(token).ok()?.strip_prefix("price1.")?.split_once('.')?;
    micros.parse().ok()
}
