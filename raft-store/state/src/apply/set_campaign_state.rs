//! Pauses, resumes and archives a campaign. The command names the state that it wants, so a retry changes nothing.

use clicktally_proto::command::{Outcome, Rejection, StateAuthor};
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::limits::WHO_BYTES_MAX;

use crate::group_state::GroupState;

impl GroupState {
    pub(super) fn set_campaign_state(
        &mut self,
        index: u64,
        campaign_id: CampaignId,
        wanted: CampaignState,
        now_ms: UnixMillis,
    ) -> Result<Outcome, Rejection> {
        self.catalogue.get(campaign_id).ok_or(Rejection::UnknownCampaign(campaign_id))?;
        match self.catalogue.state(campaign_id) {
            now if now == wanted => Ok(Outcome::AlreadyApplied),
            CampaignState::Archived => Err(Rejection::Archived),
            CampaignState::Active | CampaignState::Paused => {
                if wanted == CampaignState::Active {
                    self.end_stop(index, campaign_id, now_ms)?;
                }
                self.catalogue.set_state(campaign_id, wanted);
                // A stop never begins before the terms: the clock of the node that took this request may be behind the
                // clock that dated them.
                let terms_ms = self.campaign(campaign_id).map_or(0, |campaign| campaign.terms.effective_from_ms);
                self.note_stop(campaign_id, now_ms.max(terms_ms));
                Ok(Outcome::Done)
            }
        }
    }

    /// Sets the state and records its author. A pause keeps its first author, unless an operator takes over an
    /// advertiser's pause.
    pub(super) fn set_campaign_state_by(
        &mut self,
        index: u64,
        campaign_id: CampaignId,
        wanted: CampaignState,
        author: StateAuthor,
    ) -> Result<Outcome, Rejection> {
        if author.name.len() > WHO_BYTES_MAX {
            return Err(Rejection::Limit(format!("a caller's name has at most {WHO_BYTES_MAX} bytes")));
        }
        self.require_right_to_state(campaign_id, wanted, author.is_operator)?;
        let takes_over =
            wanted == CampaignState::Paused && author.is_operator && !self.is_paused_by_operator(campaign_id);
        let outcome = self.set_campaign_state(index, campaign_id, wanted, author.at_ms)?;
        if outcome == Outcome::AlreadyApplied && !takes_over && !is_broken("operator-pause-taken") {
            return Ok(outcome);
        }
        if wanted != CampaignState::Active {
            self.catalogue.set_author(campaign_id, author.into());
        }
        Ok(Outcome::Done)
    }

    /// Rejects an advertiser that wants to resume an operator's pause.
    fn require_right_to_state(
        &self,
        campaign_id: CampaignId,
        wanted: CampaignState,
        is_operator: bool,
    ) -> Result<(), Rejection> {
        let is_refused = wanted == CampaignState::Active && !is_operator && self.is_paused_by_operator(campaign_id);
        if is_refused { Err(Rejection::PausedByOperator) } else { Ok(()) }
    }

    fn is_paused_by_operator(&self, campaign_id: CampaignId) -> bool {
        self.campaign_state(campaign_id) == CampaignState::Paused
            && self.state_author(campaign_id).is_some_and(|author| author.is_operator)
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
    fn only_an_operator_ends_or_takes_over_a_pause_of_an_operator() {
        use CampaignState::{Active, Archived, Paused};
        let mut state = GroupState::new(GroupId(0));
        state.set_campaign(1, CampaignTerms::plain(7, 1, 100)).unwrap();
        // A pause of an earlier release.
        state.set_campaign_state(9, 7, Paused, 0).unwrap();
        // The wanted state, whether an operator asks, the outcome, and the step that is the author afterwards.
        let steps = [
            (Paused, false, Ok(Outcome::AlreadyApplied), None),
            (Active, false, Ok(Outcome::Done), None),
            (Paused, false, Ok(Outcome::Done), Some(2)),
            (Paused, true, Ok(Outcome::Done), Some(3)),
            (Paused, true, Ok(Outcome::AlreadyApplied), Some(3)),
            (Paused, false, Ok(Outcome::AlreadyApplied), Some(3)),
            (Active, false, Err(Rejection::PausedByOperator), Some(3)),
            (Active, true, Ok(Outcome::Done), None),
            (Archived, false, Ok(Outcome::Done), Some(8)),
            (Paused, true, Err(Rejection::Archived), Some(8)),
        ];
        for (at_ms, (wanted, is_operator, outcome, author_ms)) in (0..).zip(steps) {
            let author = StateAuthor { name: "ann".to_owned(), is_operator, at_ms };
            assert_eq!(state.set_campaign_state_by(9, 7, wanted, author), outcome, "step {at_ms}");
            assert_eq!(state.state_author(7).map(|author| author.at_ms), author_ms, "step {at_ms}");
        }
        let long = StateAuthor { name: "n".repeat(WHO_BYTES_MAX + 1), is_operator: true, at_ms: 0 };
        assert!(matches!(state.set_campaign_state_by(9, 7, Archived, long), Err(Rejection::Limit(_))));
    }

    #[test]
    fn a_pause_outlasts_edits_and_planned_terms_and_an_archived_campaign_stays_so() {
        let mut state = GroupState::new(GroupId(0));
        assert_eq!(state.set_campaign_state(9, 7, CampaignState::Paused, 0), Err(Rejection::UnknownCampaign(7)));
        let terms = |effective_from_ms| CampaignTerms { effective_from_ms, ..CampaignTerms::plain(7, 1, 100) };
        state.set_campaign(1, terms(0)).unwrap();
        state.plan_agreed(terms(9), Some(Delivery::always(LocalTime::utc())), None).unwrap();
        assert_eq!(state.set_campaign_state(9, 7, CampaignState::Paused, 0), Ok(Outcome::Done));
        assert_eq!(state.set_campaign_state(9, 7, CampaignState::Paused, 0), Ok(Outcome::AlreadyApplied));
        state.set_campaign(2, terms(5)).unwrap();
        state.enact_terms(3, PlannedTerms { campaign_id: 7, effective_from_ms: 9 }).unwrap();

        let closed = |state: &GroupState| state.delivery_facts(state.campaign(7).unwrap(), 10, 0).closed;
        let draw = DrawLease { campaign_id: 7, amount_micros: 1, life_ms: 1_000, key: 1, secret: 9, log_now_ms: 10 };
        assert_eq!(closed(&state), Some(Closed::Paused));
        assert_eq!(state.draw_lease(4, draw), Err(Rejection::NotShown(Closed::Paused)));
        state.set_campaign_state(9, 7, CampaignState::Active, 0).unwrap();
        assert_eq!(closed(&state), None);
        state.draw_lease(5, draw).unwrap();

        state.set_campaign_state(9, 7, CampaignState::Archived, 0).unwrap();
        for other in [CampaignState::Active, CampaignState::Paused] {
            assert_eq!(state.set_campaign_state(9, 7, other, 0), Err(Rejection::Archived));
        }
        assert_eq!(closed(&state), Some(Closed::Archived));
        state.check().unwrap();
    }
}
