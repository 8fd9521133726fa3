//! Clicks that verdicts are about, as replicated state takes them to give money back to budgets.

use serde::{Deserialize, Serialize};

use crate::counts::dimensions::Dimensions;
use crate::event_time::{Minute, UnixMillis};
use crate::identity::ids::{AdId, CampaignId, ClickId};
use crate::identity::log_id::LogId;
use crate::identity::shard_key::ShardId;
use crate::signed_price::SignedPrice;
use crate::verdict::VerdictTier;

/// The clicks of one group that the verdicts `[from, to)` of one partition are about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgedClicks {
    /// The topic `verdicts` whose offsets these are. In another topic the offsets begin anew. `None`: its brokers give
    /// topics no ids.
    pub topic: Option<LogId>,
    pub partition: u16,
    /// The offset up to which the group has read the partition. If it has read further or less, nothing changes.
    pub from: u64,
    pub to: u64,
    /// The raw topic in which the clicks were found.
    pub raw_topic: Option<LogId>,
    /// In the order of their verdicts, at most [`JUDGED_PER_COMMAND_MAX`]. Only clicks that the stream charges.
    pub clicks: Vec<JudgedClick>,
}

/// A verdict, and where its click is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgedClick {
    pub click_id: ClickId,
    pub campaign_id: CampaignId,
    /// The window in which the click was counted.
    pub minute: Minute,
    pub shard: ShardId,
    /// The offset of its record.
    pub offset: u64,
    pub is_valid: bool,
    pub tier: VerdictTier,
    pub decided_at_ms: UnixMillis,
}

/// How the stream has counted a judged click.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgedCell {
    pub ad_id: AdId,
    pub dimensions: Dimensions,
    pub signed_price: Option<SignedPrice>,
    /// Its window was final, so it is charged but in no cell.
    pub is_late: bool,
}

/// Apply looks each of them up, which takes about a microsecond.
pub const JUDGED_PER_COMMAND_MAX: usize = 10_000;

/// A record of the topic `verdicts` changes no budget if its click is older than two days.
pub const CREDIT_MS_MAX: u64 = 48 * 60 * 60 * 1_000;
