//! Finance's decision that the clicks of a name without terms belong to a campaign. Only the batch reads it.

use serde::{Deserialize, Serialize};

use crate::event_time::UnixMillis;
use crate::fault::is_broken;
use crate::identity::ids::CampaignId;

/// Every task of a day holds the day's assignments, and every run stores them.
pub const ASSIGNMENTS_PER_DAY_MAX: usize = 1_000;

/// The clicks keep their ids. `from` and `to` are equal for a campaign that was created after its first clicks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub from: CampaignId,
    pub to: CampaignId,
    /// When the first terms of `from` itself begin. They cover every click that is made or arrives from then on.
    pub own_terms_ms: Option<UnixMillis>,
}

/// The assignments of one day, in the order of `from`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignments(pub Vec<Assignment>);

impl Assignments {
    /// The campaign that a click is assigned to. It pays by the terms of the click's time, or else by its first ones.
    pub fn payer(&self, named: CampaignId, event_time_ms: UnixMillis, arrival_ms: UnixMillis) -> Option<CampaignId> {
        let assignment = self.0[self.0.binary_search_by_key(&named, |assignment| assignment.from).ok()?];
        let has_own_terms = assignment.own_terms_ms.is_some_and(|from_ms| event_time_ms.max(arrival_ms) >= from_ms);
        (!has_own_terms || is_broken("assignment-takes-all")).then_some(assignment.to)
    }

    /// Whether the campaign pays for clicks that name another one, and may be in the shards of another group.
    pub fn has_foreign_clicks(&self, campaign_id: CampaignId) -> bool {
        self.0.iter().any(|assignment| assignment.to == campaign_id && assignment.from != campaign_id)
    }
}
