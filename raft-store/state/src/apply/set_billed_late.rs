//! Replaces what campaigns are billed for late and imported clicks. The amounts are absolute, so none is added twice.

use std::collections::BTreeMap;

use clicktally_proto::command::{BILLED_LATE_PER_COMMAND_MAX, Outcome, Rejection};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Micros};

use crate::group_state::GroupState;

impl GroupState {
    /// The amounts for the next command: those of this group's campaigns that differ from the `totals` of all groups.
    pub fn billed_late_changes(&self, totals: &BTreeMap<(CampaignId, Currency), Micros>) -> Vec<(CampaignId, Micros)> {
        let wanted = self.campaigns().iter().map(|(&campaign_id, campaign)| {
            (campaign_id, totals.get(&(campaign_id, campaign.terms.currency)).copied().unwrap_or(0))
        });
        let changed = wanted.filter(|&(campaign_id, micros)| self.billed_late.micros(campaign_id) != micros);
        changed.take(BILLED_LATE_PER_COMMAND_MAX).collect()
    }

    pub(super) fn set_billed_late(
        &mut self,
        index: u64,
        expected_revision: u64,
        amounts: &[(CampaignId, Micros)],
    ) -> Result<Outcome, Rejection> {
        if !(1..=BILLED_LATE_PER_COMMAND_MAX).contains(&amounts.len()) {
            return Err(Rejection::Limit(format!("1 to {BILLED_LATE_PER_COMMAND_MAX} amounts at once")));
        }
        if expected_revision != self.billed_late.revision() && !is_broken("billed-late-unfenced") {
            return Err(Rejection::RevisionMoved(self.billed_late.revision()));
        }
        for &(campaign_id, micros) in amounts {
            self.catalogue.get(campaign_id).ok_or(Rejection::UnknownCampaign(campaign_id))?;
            if micros < 0 {
                return Err(Rejection::NegativeAmount);
            }
        }
        for &(campaign_id, micros) in amounts {
            let kept_micros = if is_broken("billed-late-added") { self.billed_late.micros(campaign_id) } else { 0 };
            self.billed_late.set(index, campaign_id, micros.saturating_add(kept_micros));
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::CampaignTerms;
    use clicktally_proto::event_time::Minute;
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_proto::lease::DrawLease;

    use super::*;

    #[test]
    fn a_budget_follows_the_newest_total_up_and_down_and_no_repeat_or_older_reading_changes_it() {
        let mut state = GroupState::new(GroupId(0));
        state.set_campaign(1, CampaignTerms::plain(7, 10, 100)).unwrap();
        state.catalogue.spend(7, Minute(1), 1, 10, 0);
        let spent = |state: &GroupState| state.spent_micros(state.campaign(7).unwrap());
        // Campaign 8 is of another group.
        let totals = BTreeMap::from([((7, Currency::USD), 60), ((8, Currency::USD), 5)]);
        let changes = state.billed_late_changes(&totals);
        assert_eq!(state.set_billed_late(2, 0, &changes), Ok(Outcome::Done));
        assert!(state.billed_late_changes(&totals).is_empty());
        for stale in [(7, 60), (7, 20)] {
            assert_eq!(state.set_billed_late(3, 0, &[stale]), Err(Rejection::RevisionMoved(2)));
        }
        assert_eq!(state.set_billed_late(3, 2, &[(7, 1), (8, 1)]), Err(Rejection::UnknownCampaign(8)));
        assert_eq!(state.set_billed_late(3, 2, &[(7, -1)]), Err(Rejection::NegativeAmount));
        assert_eq!((spent(&state), state.campaign(7).unwrap().spend_micros), (70, 10));
        let draw = DrawLease { campaign_id: 7, amount_micros: 31, life_ms: 1_000, key: 1, secret: 9, log_now_ms: 0 };
        assert_eq!(state.draw_lease(4, draw), Err(Rejection::BudgetShort { available_micros: 30 }));

        let changes = state.billed_late_changes(&BTreeMap::new());
        state.set_billed_late(5, 2, &changes).unwrap();
        assert_eq!(spent(&state), 10);
        state.check().unwrap();
    }
}
