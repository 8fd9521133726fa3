//! No click with a price enters the log unless the price was signed for it.

use clicktally_capture::click_fields::ClickRefusal;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::signed_price::{PRICE_TOKEN_PREFIX, PriceToken};

use crate::access::signed_link::{LinkKeys, PricedEvent};

/// Returns the click if its token claims no price, or has a signed one.
pub fn with_checked_price(click: Click, keys: &LinkKeys) -> Result<Click, ClickRefusal> {
    if !click.impression_token.starts_with(PRICE_TOKEN_PREFIX.as_bytes()) {
        return Ok(click);
    }
    let token = PriceToken::read(&click.impression_token).ok_or(ClickRefusal::PriceTokenMalformed)?;
    if click.event_id.is_empty() {
        return Err(ClickRefusal::Missing("event_id"));
    }
    let campaign = TextId { id: click.campaign_id, text: click.campaign_text.clone() }.written();
    let is_signed = keys.has_signed(PricedEvent { campaign: &campaign, event_id: &click.event_id }, &token);
    if is_signed { Ok(click) } else { Err(ClickRefusal::PriceTokenForged) }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::signed_price::SignedPrice;

    use super::*;
    use crate::access::signed_link::secret_text;

    /// The program in docs/guides/prices.md makes it, with 32 bytes of 7 as the secret.
    const TOKEN: &str = "price1.420000.k.en7M5xBHS3h2ysqu1i5qg0bg6-f5I5NlTRBw1CPJkl0";

    fn keys(secret: u8) -> LinkKeys {
        LinkKeys::new(&[("k".to_owned(), secret_text([secret; 32]))].into()).unwrap()
    }

    fn checked(campaign_id: u64, event_id: &str, token: &str, keys: &LinkKeys) -> Result<(), ClickRefusal> {
        let (event_id, impression_token) = (event_id.to_owned(), token.into());
        with_checked_price(Click { campaign_id, event_id, impression_token, ..Click::default() }, keys).map(drop)
    }

    #[test]
    fn a_price_holds_only_for_the_click_that_it_was_signed_for() {
        let (own, price) = (keys(7), SignedPrice::of_micros(420_000).unwrap());
        assert_eq!(own.sign_price(PricedEvent { campaign: "7", event_id: "e1" }, price, "").unwrap(), TOKEN);
        for token in [TOKEN, &format!("{TOKEN}.7-5-2a-9"), "7-5-2a-9", ""] {
            assert_eq!(checked(7, "e1", token, &own), Ok(()), "{token}");
        }
        for forged in [
            checked(8, "e1", TOKEN, &own),
            checked(7, "e2", TOKEN, &own),
            checked(7, "e1", &TOKEN.replace("420000", "10000"), &own),
            checked(7, "e1", "price1.420000.k.", &own),
            checked(7, "e1", TOKEN, &keys(8)),
            checked(7, "e1", TOKEN, &LinkKeys::default()),
        ] {
            assert_eq!(forged, Err(ClickRefusal::PriceTokenForged));
        }
        assert_eq!(checked(7, "", TOKEN, &own), Err(ClickRefusal::Missing("event_id")));
        assert_eq!(checked(7, "e1", &TOKEN.replace("420000", "420001"), &own), Err(ClickRefusal::PriceTokenMalformed));
    }
}
