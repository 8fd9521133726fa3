//! The impressions of the sample. Pure: each click stands for the impressions that led to it.

use clicktally_api::impressions::items::ImpressionItem;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::clicks::Click;

pub(super) fn impressions_behind(click: &Click<'_>, random: &mut ChaCha8Rng) -> ImpressionItem {
    let usual = match click.ad_format {
        "search" | "email" => 20,
        "banner" => 160,
        _ => 70,
    };
    let usual = if click.publisher == "games.example" { 2 * usual } else { usual };
    ImpressionItem {
        campaign_id: Some(click.campaign_id.to_owned()),
        ad_id: click.ad_id.to_owned(),
        timestamp: click.timestamp.clone(),
        publisher: Some(click.publisher.to_owned()),
        count: random.random_range(usual / 2..usual * 3 / 2),
    }
}
