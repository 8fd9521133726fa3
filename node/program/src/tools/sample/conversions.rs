//! The conversions of the sample. Pure: the same clicks give the same conversions.

use std::collections::BTreeMap;

use anyhow::Context;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::text::time::{format_time, parse_time};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::cast::{Calendar, Cast, MINUTE_MS};
use super::clicks::history;

/// Of a thousand clicks, so many lead to a purchase, by the campaign's place among those of its advertiser.
const BUYERS_PER_MILLE: [u32; 3] = [25, 60, 40];

/// The items of `POST /v1/conversions`. Some buyers never clicked, and some orders are refunded.
pub(super) fn conversions(cast: &Cast, calendar: Calendar) -> anyhow::Result<Vec<Value>> {
    let mut campaigns = BTreeMap::new();
    for owner in &cast.advertisers {
        for (campaign, per_mille) in owner.campaigns.iter().zip(BUYERS_PER_MILLE.into_iter().cycle()) {
            campaigns.insert(campaign.id.as_str(), (owner, per_mille));
        }
    }
    let (mut random, mut items) = (ChaCha8Rng::seed_from_u64(0), Vec::new());
    for (number, click) in history(cast, calendar)?.into_iter().enumerate() {
        let (owner, per_mille) = campaigns[click.campaign_id];
        let clicked_ms = parse_time(&click.timestamp).context("a click of the sample has no time")?;
        let time_ms = clicked_ms + random.random_range(MINUTE_MS..2 * DAY_MS);
        if !random.random_ratio(per_mille, 1_000) || time_ms >= calendar.history.last().end_ms() {
            continue;
        }
        let cents = owner.campaigns[0].price_cents * random.random_range(20..200_u64);
        let mut order = json!({
            "event_id": format!("order-{number}"),
            "timestamp": format_time(time_ms),
            "advertiser_id": owner.id,
            "user_id": if random.random_ratio(1, 6) { format!("guest-{number}") } else { click.user_id },
            "value": { "amount_micros": cents * 10_000, "currency": owner.currency },
        });
        items.push(order.clone());
        if random.random_ratio(1, 25) {
            order["retracted"] = true.into();
            items.push(order);
        }
    }
    Ok(items)
}
