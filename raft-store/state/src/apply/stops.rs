//! Gives the clicks of a campaign away once it has been stopped for a while, and bills them again when it runs.

use std::ops::Range;

use clicktally_proto::command::{CampaignTerms, Outcome, PlannedTerms, Rejection, StateAuthor};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;

use crate::catalogue::{Stop, StopRule};
use crate::group_state::GroupState;
use crate::limits::REPLACED_TERMS_MAX;

impl GroupState {
    /// The delay after which a stopped campaign's clicks are given away, as the newest `KeepAccounts` set it. `None`
    /// before the first such command.
    pub fn free_after_stop_ms(&self) -> Option<Option<u64>> {
        self.catalogue.stops.rule.map(|rule| rule.free_after_ms)
    }

    /// Whether the campaign's terms of this revision, in force or replaced, give their clicks away.
    pub fn is_stopped(&self, campaign_id: CampaignId, revision: u64) -> bool {
        self.catalogue.is_stopped(campaign_id, revision)
    }

    /// The time from which the campaign's current stop gives its clicks away.
    pub fn free_from_ms(&self, campaign_id: CampaignId) -> Option<UnixMillis> {
        let stop = self.catalogue.stops.get(campaign_id)?;
        if stop.is_enacted { Some(stop.since_ms) } else { self.catalogue.stops.free_from_ms(stop.since_ms) }
    }

    /// Whether the group has applied `FollowFlights`.
    pub fn follows_flights(&self) -> bool {
        self.catalogue.stops.follows_flights
    }

    /// Returns the enactment or end of the campaign's stop, if it is due. Apply it before new terms, or it would take
    /// effect only from their start.
    pub fn due_stop(&self, campaign_id: CampaignId, now_ms: UnixMillis) -> Option<PlannedTerms> {
        let due_ms = self.catalogue.stops.next_step_ms(campaign_id).filter(|step_ms| *step_ms <= now_ms);
        due_ms.map(|effective_from_ms| PlannedTerms { campaign_id, effective_from_ms })
    }

    /// When the next stop is to be enacted or to end.
    pub fn first_stop_ms(&self) -> Option<UnixMillis> {
        let firsts = self.catalogue.stops.steps_until(UnixMillis::MAX).into_iter().filter_map(|mut steps| steps.next());
        firsts.map(|step| step.effective_from_ms).min()
    }

    /// The stops to enact or to end now. Many flights may end at one midnight, so stops use at most half of the room
    /// for replaced terms, and the rest is left for edits.
    pub fn due_stops(&self, now_ms: UnixMillis) -> Vec<PlannedTerms> {
        let room = (REPLACED_TERMS_MAX / 2).saturating_sub(self.replaced_terms().len());
        self.catalogue.stops.steps_until(now_ms).into_iter().flatten().take(room).collect()
    }

    fn flight_ms(&self, campaign_id: CampaignId) -> Range<UnixMillis> {
        let delivery = self.delivered(campaign_id).map(|delivered| &delivered.delivery);
        delivery.map_or(0..UnixMillis::MAX, |delivery| delivery.begins_ms..delivery.ends_ms)
    }

    /// When the campaign's state and flight let it run.
    pub(super) fn runs_ms(&self, campaign_id: CampaignId) -> Range<UnixMillis> {
        if self.campaign_state(campaign_id) == CampaignState::Active { self.flight_ms(campaign_id) } else { 0..0 }
    }

    /// Updates the campaign's stop. Call it after each change of the campaign's state or terms. A change that may end
    /// an enacted stop also needs a new revision of the terms.
    pub(crate) fn note_stop(&mut self, campaign_id: CampaignId, now_ms: UnixMillis) {
        self.note_flight(campaign_id, now_ms, None);
    }

    /// As [`GroupState::note_stop`]. `ran_ms`: when the campaign was to run before new terms.
    pub(super) fn note_flight(
        &mut self,
        campaign_id: CampaignId,
        now_ms: UnixMillis,
        ran_ms: Option<Range<UnixMillis>>,
    ) {
        if self.catalogue.stops.rule.is_some() {
            let before = self.catalogue.stops.get(campaign_id).filter(|_| !is_broken("edit-ends-stop"));
            let runs_ms = self.runs_ms(campaign_id);
            let stop = if self.follows_flights() {
                Stop::by_flight(before, now_ms, &ran_ms.unwrap_or(runs_ms.clone()), runs_ms)
            } else {
                Stop::after(before, now_ms, runs_ms)
            };
            self.catalogue.stops.set(campaign_id, stop);
        }
    }

    pub(super) fn follow_flights(&mut self) -> Outcome {
        if std::mem::replace(&mut self.catalogue.stops.follows_flights, true) {
            return Outcome::AlreadyApplied;
        }
        self.catalogue.stops.limit_to_rule();
        Outcome::Done
    }

    /// Copies the terms in force for a new revision. It begins at `from_ms`, or at the start of those terms if that is
    /// later.
    fn same_terms_from(&self, campaign_id: CampaignId, from_ms: UnixMillis) -> Result<CampaignTerms, Rejection> {
        let campaign = self.campaign(campaign_id).ok_or(Rejection::UnknownCampaign(campaign_id))?;
        let effective_from_ms = from_ms.max(campaign.terms.effective_from_ms);
        Ok(CampaignTerms { effective_from_ms, expected_revision: Some(campaign.revision), ..campaign.terms.clone() })
    }

    pub(super) fn enact_stop(&mut self, index: u64, due: PlannedTerms) -> Result<Outcome, Rejection> {
        let PlannedTerms { campaign_id, effective_from_ms } = due;
        let stops = &self.catalogue.stops;
        // The campaign may have been resumed since the proposer looked.
        let Some(stop) = stops.get(campaign_id).filter(|_| stops.next_step_ms(campaign_id) == Some(effective_from_ms))
        else {
            return Ok(Outcome::AlreadyApplied);
        };
        // A plan that begins by then may extend the flight.
        if let Some(plan) = self.catalogue.planned_before(campaign_id, effective_from_ms.saturating_add(1)) {
            return Err(Rejection::TermsDue(plan));
        }
        let terms = self.same_terms_from(campaign_id, effective_from_ms)?;
        let (since_ms, ends) = (terms.effective_from_ms, stop.resumes_ms == Some(effective_from_ms));
        // A stop that ends before it has given a click away needs no revision.
        let outcome = if ends && !stop.is_enacted { Outcome::Done } else { self.replace_terms(index, terms, None)? };
        self.catalogue.stops.set(campaign_id, (!ends).then_some(Stop { since_ms, is_enacted: true, ..stop }));
        if ends {
            self.note_stop(campaign_id, since_ms);
        }
        Ok(outcome)
    }

    /// Creates the revision that makes a stopped campaign's clicks billable again. Call it before resuming the campaign
    /// at `now_ms`.
    pub(super) fn end_stop(
        &mut self,
        index: u64,
        campaign_id: CampaignId,
        now_ms: UnixMillis,
    ) -> Result<(), Rejection> {
        let terms = self.same_terms_from(campaign_id, now_ms)?;
        if self.catalogue.stops.is_enacted(campaign_id)
            && self.flight_ms(campaign_id).contains(&terms.effective_from_ms)
        {
            self.replace_terms(index, terms, None)?;
            self.catalogue.stops.set(campaign_id, None);
        }
        Ok(())
    }

    /// Restores one revision of the terms. A restore applies pauses only at its end, so the revision's `is_stopped`
    /// decides whether the campaign is stopped.
    pub(super) fn restore_terms(
        &mut self,
        index: u64,
        terms: CampaignTerms,
        delivery: Option<Delivery>,
        is_stopped: bool,
    ) -> Result<Outcome, Rejection> {
        let (campaign_id, since_ms) = (terms.campaign_id, terms.effective_from_ms);
        let was_stopped = self.catalogue.stops.is_enacted(campaign_id);
        let outcome = self.agree(index, terms, delivery)?;
        if is_stopped {
            self.catalogue.stops.rule.get_or_insert(StopRule { free_after_ms: None, since_ms });
            if self.runs_ms(campaign_id).contains(&since_ms) {
                self.catalogue.set_state(campaign_id, CampaignState::Paused);
            }
            self.catalogue.stops.set(campaign_id, Some(Stop { since_ms, is_enacted: true, resumes_ms: None }));
            self.note_stop(campaign_id, since_ms);
        } else if was_stopped {
            if self.campaign_state(campaign_id) == CampaignState::Paused {
                self.catalogue.set_state(campaign_id, CampaignState::Active);
            }
            self.catalogue.stops.set(campaign_id, None);
            self.note_stop(campaign_id, since_ms);
        }
        Ok(outcome)
    }

    /// Restores a campaign's state from the journal. A pause that gives clicks away is kept even if the journal has the
    /// campaign as active: a real resumption would have its own revision, so the journal is older.
    pub(super) fn restore_state(
        &mut self,
        campaign_id: CampaignId,
        state: CampaignState,
        author: Option<StateAuthor>,
    ) -> Result<Outcome, Rejection> {
        let campaign = self.campaign(campaign_id).ok_or(Rejection::UnknownCampaign(campaign_id))?;
        let terms_ms = campaign.terms.effective_from_ms;
        let is_enacted = self.catalogue.stops.is_enacted(campaign_id);
        let is_held = is_enacted && self.flight_ms(campaign_id).contains(&terms_ms);
        if self.campaign_state(campaign_id) == CampaignState::Archived || state == CampaignState::Active && is_held {
            return Ok(Outcome::AlreadyApplied);
        }
        self.catalogue.set_state(campaign_id, state);
        let changed_ms = author.as_ref().map_or(self.complete_to_ms(), |by| by.at_ms);
        self.note_stop(campaign_id, if is_enacted { terms_ms } else { changed_ms.max(terms_ms) });
        if let Some(author) = author {
            self.catalogue.set_author(campaign_id, author.into());
        }
        Ok(Outcome::Done)
    }
}
