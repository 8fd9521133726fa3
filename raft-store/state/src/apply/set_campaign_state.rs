//! Pauses, resumes and archives a campaign. The command names the state that it wants, so a retry changes nothing.

use clicktally_proto::command::{Outcome, Rejection};
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::identity::ids::CampaignId;

use crate::group_state::GroupState;

impl GroupState {
    pub(super) fn set_campaign_state(
        &mut self,
        campaign_id: CampaignId,
        wanted: CampaignState,
    ) -> Result<Outcome, Rejection> {
        self.catalogue.get(campaign_id).ok_or(Rejection::UnknownCampaign(campaign_id))?;
        match self.catalogue.state(campaign_id) {
            now if now == wanted => Ok(Outcome::AlreadyApplied),
            CampaignState::Archived => Err(Rejection::Archived),
            CampaignState::Active | CampaignState::Paused => {
                self.catalogue.set_state(campaign_id, wanted);
                Ok(Outcome::Done)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::{CampaignTerms, PlannedTerms};
    use clicktally_proto::delivery::{Closed, Delivery, LocalTime};
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_proto::lease::DrawLease;

    use super::*;

    #[test]
    fn a_pause_outlasts_edits_and_planned_terms_and_an_archived_campaign_stays_so() {
        let mut state = GroupState::new(GroupId(0));
        assert_eq!(state.set_campaign_state(7, CampaignState::Paused), Err(Rejection::UnknownCampaign(7)));
        let terms = |effective_from_ms| CampaignTerms { effective_from_ms, ..CampaignTerms::plain(7, 1, 100) };
        state.set_campaign(1, terms(0)).unwrap();
        state.plan_agreed(terms(9), Some(Delivery::always(LocalTime::utc()))).unwrap();
        assert_eq!(state.set_campaign_state(7, CampaignState::Paused), Ok(Outcome::Done));
        assert_eq!(state.set_campaign_state(7, CampaignState::Paused), Ok(Outcome::AlreadyApplied));
        state.set_campaign(2, terms(5)).unwrap();
        state.enact_terms(3, PlannedTerms { campaign_id: 7, effective_from_ms: 9 }).unwrap();

        let closed = |state: &GroupState| state.delivery_facts(state.campaign(7).unwrap(), 10, 0).closed;
        let draw = DrawLease { campaign_id: 7, amount_micros: 1, life_ms: 1_000, key: 1, secret: 9, log_now_ms: 10 };
        assert_eq!(closed(&state), Some(Closed::Paused));
        assert_eq!(state.draw_lease(4, draw), Err(Rejection::NotShown(Closed::Paused)));
        state.set_campaign_state(7, CampaignState::Active).unwrap();
        assert_eq!(closed(&state), None);
        state.draw_lease(5, draw).unwrap();

        state.set_campaign_state(7, CampaignState::Archived).unwrap();
        for other in [CampaignState::Active, CampaignState::Paused] {
            assert_eq!(state.set_campaign_state(7, other), Err(Rejection::Archived));
        }
        assert_eq!(closed(&state), Some(Closed::Archived));
        state.check().unwrap();
    }
}
