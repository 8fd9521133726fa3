//! The signatures that a click may carry in its impression token. No click with a price is admitted unless the price
//! was signed for it.

use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::impression_token::ImpressionToken;
use clicktally_proto::signed_price::{PRICE_TOKEN_PREFIX, PriceToken, SignedPrice};

use crate::click_fields::ClickRefusal;

/// The cluster's link keys.
pub trait Signatures: Send + Sync {
    /// Whether the key of this name has made this signature, which is in base64url.
    fn verifies(&self, key: &str, message: &str, signature: &str) -> bool;
}

/// The click that a price or an impression is signed for, so that the token fits no other one.
#[derive(Debug, Clone, Copy)]
pub struct PricedEvent<'a> {
    /// As its user writes it.
    pub campaign: &'a str,
    pub event_id: &'a str,
}

impl PricedEvent<'_> {
    /// Neither what a link signs nor the id of a campaign has a line feed, so no two things have the same message.
    pub fn message(self, price: SignedPrice) -> String {
        format!("price1\n{}\n{}\n{}", price.micros(), self.campaign, self.event_id)
    }
}

fn campaign_of(click: &Click) -> String {
    TextId { id: click.campaign_id, text: click.campaign_text.clone() }.written()
}

/// Passes a click whose token claims no price, or has a signed one.
pub fn check_price(click: &Click, keys: &dyn Signatures) -> Result<(), ClickRefusal> {
    if !click.impression_token.starts_with(PRICE_TOKEN_PREFIX.as_bytes()) {
        return Ok(());
    }
    let token = PriceToken::read(&click.impression_token).ok_or(ClickRefusal::PriceTokenMalformed)?;
    if click.event_id.is_empty() {
        return Err(ClickRefusal::Missing("event_id"));
    }
    let message = PricedEvent { campaign: &campaign_of(click), event_id: &click.event_id }.message(token.price);
    if keys.verifies(token.key, &message, token.signature) { Ok(()) } else { Err(ClickRefusal::PriceTokenForged) }
}

/// Whether the click's token is an impression that was signed for it, and had not expired.
pub(crate) fn was_shown(click: &Click, keys: &dyn Signatures) -> bool {
    ImpressionToken::read(&click.impression_token).is_some_and(|token| {
        let message = format!("shown1\n{}\n{}\n{}", token.until_s, campaign_of(click), click.event_id);
        !click.event_id.is_empty()
            && click.event_time_ms / 1_000 < token.until_s
            && keys.verifies(token.key, &message, token.signature)
    })
}
