//! What a model knows of one subject's minute. Every value comes from that minute alone, so a replay repeats it.

use clicktally_proto::event_time::UnixMillis;

use crate::seen::{Seen, spread};

/// The order is part of every stored model.
pub const NAMES: [&str; 16] = [
    "clicks",
    "campaigns",
    "ads",
    "top_campaign_share",
    "addresses",
    "networks",
    "countries",
    "agents",
    "publishers",
    "gap_min_ms",
    "gap_mean_ms",
    "gap_variation",
    "data_centre_share",
    "reputation_max",
    "has_user",
    "has_agent",
];
pub const COUNT: usize = NAMES.len();

/// A value that needs more clicks than the minute has is -1.
pub type Features = [f32; COUNT];

/// A subject's minute, for training.
#[derive(Debug, Clone, PartialEq)]
pub struct FeatureRow {
    pub minute_ms: UnixMillis,
    pub features: Features,
    /// The clicks of the minute, whose labels make that of the row.
    pub click_ids: Vec<u64>,
}

/// All that the features of a minute with one click depend on.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct LoneClick([bool; 7], bool, bool, u8);

impl LoneClick {
    pub(crate) fn of(click: &Seen) -> LoneClick {
        let Seen { campaign_id, ad, address, network, country, agent, is_data_centre, has_user, .. } = *click;
        let publisher = click.origin.publisher.hash;
        let values = [campaign_id, ad.into(), address.into(), network, country.into(), agent.into(), publisher];
        LoneClick(values.map(|value| value != 0), is_data_centre, has_user, click.reputation)
    }
}

/// `minute` has the indices of at least one click, in order.
pub(crate) fn of(clicks: &[Seen], minute: &[usize], scratch: &mut Vec<u64>) -> Features {
    let seen = || minute.iter().map(|&at| &clicks[at]);
    let count = minute.len() as f32;
    let (campaigns, on_top_campaign) = spread(seen().map(|click| click.campaign_id), scratch);
    let mut distinct = |of: fn(&Seen) -> u64| spread(seen().map(of), scratch).0 as f32;
    let gaps = || minute.windows(2).map(|pair| (clicks[pair[1]].event_time_ms - clicks[pair[0]].event_time_ms) as f32);
    let gap_mean = if minute.len() > 1 { gaps().sum::<f32>() / (count - 1.0) } else { -1.0 };
    let variance = gaps().map(|gap| (gap - gap_mean) * (gap - gap_mean)).sum::<f32>() / (count - 1.0);
    [
        count,
        campaigns as f32,
        distinct(|click| click.ad.into()),
        on_top_campaign as f32 / count,
        distinct(|click| click.address.into()),
        distinct(|click| click.network),
        distinct(|click| click.country.into()),
        distinct(|click| click.agent.into()),
        distinct(|click| click.origin.publisher.hash),
        gaps().reduce(f32::min).unwrap_or(-1.0),
        gap_mean,
        if minute.len() > 2 { variance.sqrt() / gap_mean.max(1.0) } else { -1.0 },
        seen().filter(|click| click.is_data_centre).count() as f32 / count,
        seen().map(|click| click.reputation).max().unwrap_or(0).into(),
        seen().any(|click| click.has_user).into(),
        seen().any(|click| click.agent != 0).into(),
    ]
}
