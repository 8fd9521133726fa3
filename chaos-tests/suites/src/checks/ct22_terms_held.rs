//! CT-22: from the first report on, terms stay in the state until PostgreSQL is reported to hold them. Without this, a
//! price that was in force while PostgreSQL was away is on no invoice.

use std::collections::BTreeMap;

use clicktally_proto::command::{CampaignTerms, Command, Outcome};
use clicktally_state::group_state::GroupState;

use super::{Invariant, Violation};

/// Follows one group, entry by entry.
#[derive(Debug, Default)]
pub struct TermsHeld {
    /// Terms by revision that no report has covered since there are reports.
    waiting: BTreeMap<u64, CampaignTerms>,
}

impl TermsHeld {
    /// `state` is that after the entry.
    pub fn committed(&mut self, state: &GroupState, command: &Command, outcome: &Outcome) -> Option<Violation> {
        let through = state.exported_terms();
        let in_force = match command {
            Command::SetCampaign(terms) => Some(terms.clone()),
            Command::EnactTerms(plan) => state.campaign(plan.campaign_id).map(|campaign| campaign.terms.clone()),
            _ => None,
        };
        if let (Some(terms), Outcome::CampaignSet { revision }) = (in_force, outcome)
            && through > 0
        {
            self.waiting.insert(*revision, terms);
        }
        self.waiting = self.waiting.split_off(&(through + 1));
        let is_held = |revision: &u64, terms: &CampaignTerms| {
            let in_force = state.campaign(terms.campaign_id);
            in_force.is_some_and(|campaign| campaign.revision == *revision && campaign.terms == *terms)
                || state.replaced_terms().get(revision).is_some_and(|replaced| **replaced == *terms)
        };
        let (revision, terms) = self.waiting.iter().find(|(revision, terms)| !is_held(revision, terms))?;
        let detail = format!("campaign {}: revision {revision} is gone, exported through {through}", terms.campaign_id);
        Some(Violation { invariant: Invariant::TermsHeld, detail })
    }
}
