//! What a model knows of one subject's minute. Every value comes from that minute alone, so a replay repeats it.

use clicktally_proto::event_time::UnixMillis;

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
