//! Recent clicks that the stream counted as valid, and that a verdict has made invalid since.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;

/// The minutes of the feed for DSPs: the current one, and the full ones before it.
pub const MINUTES: usize = 16;

/// Clicks by campaign and ad. Without an ad, the sum of the campaign.
pub type MarkedMinute = BTreeMap<(CampaignId, Option<u64>), u64>;

pub type MarkedClicks = BTreeMap<Minute, Arc<MarkedMinute>>;
