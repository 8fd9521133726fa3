//! The node's budget lane, as the HTTP interface asks it.

use std::time::Duration;

use clicktally_budget::{BudgetAnswer, LastDecision};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::money::Money;

/// A campaign that this node was asked about lately, as of the last answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AtRisk {
    pub campaign_id: CampaignId,
    pub at_risk: Money,
    pub last: LastDecision,
}

/// Decides for campaigns; the node's budget desk is the production one.
pub trait BudgetLane: Send + Sync {
    /// One answer for each campaign, in the order asked, from what this node knows.
    fn check(&self, campaigns: &[CampaignId]) -> Vec<BudgetAnswer>;

    /// Clicks for these partitions have waited so long for an acknowledgement. Zero: they have got it.
    fn note_unwritten(&self, partitions: &[i32], waited: Duration);

    /// A time that the log's clock has certainly reached. `None` if this node does not know.
    fn log_now_ms(&self) -> Option<LogMillis>;

    /// What this node has answered about a campaign lately, newest first.
    fn last_decisions(&self, campaign: CampaignId) -> Vec<LastDecision>;

    /// Up to so many campaigns of each currency, the most at risk first.
    fn most_at_risk(&self, count: usize) -> Vec<AtRisk>;
}
