//! `Idempotency-Key` on a request of clicks: it gives an `event_id` to each click that has none.
//!
//! A repeat is then a duplicate like any other, on every node, and the source of the clicks scopes the key. Nothing is
//! stored. The fields of a click are part of its id, so a key that is used again for other clicks suppresses none.

use clicktally_capture::click_fields::IncomingClick;
use clicktally_capture::gate::Item;
use serde_json::json;
use sha2::{Digest, Sha256};

const ID_BYTES: usize = 16;

pub(super) fn name_clicks(items: &mut [Item<'_>], key: &str) {
    for (index, item) in items.iter_mut().enumerate() {
        if let Ok(click) = item
            && click.event_id.is_none()
        {
            click.event_id = Some(event_id(key, index, click).into());
        }
    }
}

/// A repeat may reach a node of another release, so this never changes.
fn event_id(key: &str, index: usize, click: &IncomingClick<'_>) -> String {
    let IncomingClick { timestamp, campaign_id, ad_id, user_id, ip_address, user_agent, impression_token, .. } = click;
    let named = json!([key, index, timestamp, campaign_id, ad_id, user_id, ip_address, user_agent, impression_token]);
    format!("key-{}", hex::encode(&Sha256::digest(named.to_string())[..ID_BYTES]))
}
