//! Which campaigns we hold back: those that are paused, outside their flight or hours, paced, or out of budget.

use std::ops::Bound;

use clicktally_budget::DeliveryFacts;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Micros, WITHHELD_PARTS, smaller_budget};
use clicktally_raft_store::group::Group;

/// Number of campaigns that are read under one lock. It is small, because checkpoints wait while a replica is read.
const CAMPAIGNS_PER_READ: usize = 500;

/// Reads the local replicas, a few campaigns at a time.
#[clicktally_proto::boxed]
pub async fn held_campaigns(groups: &[Group], now_ms: UnixMillis) -> Vec<CampaignId> {
    let mut held = Vec::new();
    for group in groups {
        let mut after = Bound::Unbounded;
        while let Some(last) = read_some(group, after, now_ms, &mut held) {
            after = Bound::Excluded(last);
            tokio::task::yield_now().await;
        }
    }
    held
}

/// Reads the next campaigns after `after`, and adds the held ones to `held`. Returns the last campaign read.
fn read_some(
    group: &Group,
    after: Bound<CampaignId>,
    now_ms: UnixMillis,
    held: &mut Vec<CampaignId>,
) -> Option<CampaignId> {
    group.read(|state| {
        let (complete_to_ms, mut last) = (state.complete_to_ms(), None);
        for (id, campaign) in state.campaigns().range((after, Bound::Unbounded)).take(CAMPAIGNS_PER_READ) {
            let (terms, facts) = (&campaign.terms, state.delivery_facts(campaign, now_ms, complete_to_ms));
            let whole = (terms.budget_micros, terms.budget_micros.saturating_sub(state.spent_micros(campaign)));
            if is_held(&facts, whole, terms.cost_per_click_micros) {
                held.push(*id);
            }
            last = Some(*id);
        }
        last
    })
}

/// Whether the campaign is held back. `whole` is its total budget and the remainder of that budget.
fn is_held(facts: &DeliveryFacts, whole: (Micros, Micros), price_micros: Micros) -> bool {
    let (budget_micros, left_micros) = whole;
    let withheld_micros = smaller_budget(budget_micros, facts.daily_budget_micros) / WITHHELD_PARTS;
    let left_micros = left_micros.min(facts.left_today_micros.unwrap_or(Micros::MAX));
    let is_paced = facts.serve_ppm < DeliveryFacts::default().serve_ppm;
    facts.closed.is_some() || is_paced || left_micros <= price_micros.max(withheld_micros)
}

#[cfg(test)]
mod tests {
    use clicktally_proto::delivery::Closed;

    use super::*;

    #[test]
    fn a_campaign_is_held_by_its_state_its_pacing_and_each_budget() {
        let open = DeliveryFacts::default();
        let daily = DeliveryFacts { daily_budget_micros: Some(9_000), left_today_micros: Some(5_000), ..open };
        assert!(!is_held(&daily, (1_000_000, 90_000), 10));
        assert!(is_held(&open, (1_000_000, 500), 10));
        assert!(!is_held(&daily, (1_000_000, 500), 10), "checks withhold a part of the smaller budget");
        for facts in [
            DeliveryFacts { closed: Some(Closed::Paused), ..daily },
            DeliveryFacts { serve_ppm: 500_000, ..daily },
            DeliveryFacts { left_today_micros: Some(5), ..daily },
        ] {
            assert!(is_held(&facts, (1_000_000, 90_000), 10), "{facts:?}");
        }
    }
}
