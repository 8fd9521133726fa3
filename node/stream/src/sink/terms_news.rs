//! Finds the campaign terms of a group that PostgreSQL does not have yet. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_database::catalog::{NewTerms, RefusedTerms, TermsExport};
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::Delivery;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::group_state::GroupState;
use clicktally_state::limits::REPLACED_TERMS_MAX;

/// A refused revision is offered again after this many rounds, five minutes or more.
const REFUSED_ROUNDS: u32 = 1_500;
/// Number of replaced terms that stay in the state after PostgreSQL has them. A failover to an older copy of PostgreSQL
/// loses the newest terms, and the next writer offers them again.
const SPARE_TERMS: usize = REPLACED_TERMS_MAX / 4;

/// One revision of a campaign's terms in a replica.
#[derive(Debug, Clone)]
pub struct Revision {
    pub revision: u64,
    pub terms: Arc<CampaignTerms>,
    /// `None`: the campaign is always shown.
    pub delivery: Option<Arc<Delivery>>,
    /// The campaign is stopped in this revision, so its clicks are not billed.
    pub is_stopped: bool,
    /// Empty if the ids are numbers.
    pub campaign_text: String,
    pub advertiser_text: String,
}

/// The result of reading the campaign terms in a group's replica.
#[derive(Debug)]
pub struct Reading {
    pub group: GroupId,
    /// The revisions that have not been offered to PostgreSQL yet.
    pub news: Vec<Revision>,
    /// The newest revision of any terms in the replica.
    pub through_revision: u64,
    /// The revision to report as exported once `news` is written; `None` if it was already reported.
    pub to_report: Option<u64>,
    pub max_ahead_ms: u64,
    pub allowed_lateness_ms: u64,
    /// The earliest time of planned terms and stops that are not in force yet.
    pub planned_from_ms: Option<UnixMillis>,
}

impl Revision {
    fn of(revision: u64, terms: Arc<CampaignTerms>, state: &GroupState) -> Revision {
        let text_of = |id| state.text_of(id).unwrap_or_default().to_owned();
        let (campaign_text, advertiser_text) = (text_of(terms.campaign_id), text_of(terms.advertiser_id));
        let delivery = state.delivery_of(terms.campaign_id, revision).cloned();
        let is_stopped = state.is_stopped(terms.campaign_id, revision);
        Revision { revision, terms, delivery, is_stopped, campaign_text, advertiser_text }
    }

    pub fn as_row(&self) -> NewTerms<'_> {
        let terms = &self.terms;
        NewTerms {
            campaign_id: terms.campaign_id,
            revision: self.revision,
            advertiser_id: terms.advertiser_id,
            campaign_text: &self.campaign_text,
            advertiser_text: &self.advertiser_text,
            name: &terms.name,
            currency: terms.currency,
            cost_per_click_micros: terms.cost_per_click_micros,
            budget_micros: terms.budget_micros,
            tolerance_micros: terms.tolerance_micros,
            effective_from_ms: terms.effective_from_ms,
            delivery: self.delivery.as_deref(),
            is_stopped: self.is_stopped,
        }
    }
}

impl Reading {
    /// How far the terms in PostgreSQL are complete once this reading is written. The replica was proven fresh after
    /// `asked_at_ms`. Planned terms that are due by then get their revision later, and invoices must wait for it.
    pub fn export(&self, asked_at_ms: UnixMillis) -> TermsExport {
        let complete_to_ms = self.planned_from_ms.map_or(asked_at_ms, |from_ms| from_ms.min(asked_at_ms));
        let Reading { group, max_ahead_ms, allowed_lateness_ms, .. } = *self;
        TermsExport { group, complete_to_ms, max_ahead_ms, allowed_lateness_ms }
    }
}

/// Which revisions were offered to PostgreSQL, and which campaigns it refused.
#[derive(Debug, Default)]
pub struct Offered {
    revisions: BTreeMap<CampaignId, u64>,
    /// Replaced terms of the group were offered up to this revision.
    replaced: BTreeMap<GroupId, u64>,
    refused: BTreeSet<CampaignId>,
    rounds: u32,
}

impl Offered {
    /// Begins a round. From time to time it forgets the refused campaigns, so that they are offered again.
    pub fn begin_round(&mut self) {
        self.rounds += 1;
        if self.rounds >= REFUSED_ROUNDS {
            self.rounds = 0;
            for campaign in &self.refused {
                self.revisions.remove(campaign);
            }
        }
    }

    /// The number of rounds since the refused campaigns were last forgotten.
    pub fn rounds(&self) -> u32 {
        self.rounds
    }

    pub fn refused_campaigns(&self) -> usize {
        self.refused.len()
    }

    fn is_new(&self, campaign: CampaignId, revision: u64) -> bool {
        self.revisions.get(&campaign) != Some(&revision)
    }

    pub fn read(&self, state: &GroupState) -> Reading {
        let group = state.group();
        let offered = self.replaced.get(&group).copied().unwrap_or(0);
        let replaced = state.replaced_terms().range(offered + 1..);
        let replaced = replaced.filter(|_| !is_broken("terms-revision-lost"));
        let mut news: Vec<Revision> =
            replaced.map(|(revision, terms)| Revision::of(*revision, Arc::clone(terms), state)).collect();
        let through_revision = state.newest_terms().max(1);
        // Skip the comparison if no terms changed: comparing a million campaigns blocks the replica's applies, and
        // nearly all rounds would find nothing. Revision 1 proves nothing, because a group without campaigns has it
        // too.
        let is_unchanged = offered == through_revision && offered > 1;
        if !is_unchanged || !self.refused.is_empty() {
            let all = state.campaigns().values();
            let new = all.filter(|campaign| self.is_new(campaign.terms.campaign_id, campaign.revision));
            news.extend(new.map(|campaign| Revision::of(campaign.revision, Arc::new(campaign.terms.clone()), state)));
        }
        // Report at least revision 1. That drops no terms, but the state keeps replaced terms only after the first
        // report.
        let unneeded = state.replaced_terms().keys().nth_back(SPARE_TERMS).copied().unwrap_or(1);
        Reading {
            group,
            news,
            through_revision,
            to_report: (unneeded > state.exported_terms()).then_some(unneeded),
            max_ahead_ms: state.settings().map_or(0, |settings| settings.event_time.max_ahead_ms),
            allowed_lateness_ms: state.settings().map_or(0, |settings| settings.event_time.allowed_lateness_ms),
            planned_from_ms: state.first_planned_ms().into_iter().chain(state.first_stop_ms()).min(),
        }
    }

    /// Campaigns of `news` that this writer has never offered.
    pub fn first_seen(&self, news: &[Revision]) -> Vec<CampaignId> {
        let campaigns = news.iter().map(|news| news.terms.campaign_id);
        let unknown: BTreeSet<CampaignId> =
            campaigns.filter(|campaign| !self.revisions.contains_key(campaign)).collect();
        unknown.into_iter().collect()
    }

    /// Records that PostgreSQL accepted every revision of `reading` except those in `refused`.
    pub fn record(&mut self, reading: &Reading, refused: &[RefusedTerms]) {
        for Revision { revision, terms, .. } in &reading.news {
            let newest = self.revisions.entry(terms.campaign_id).or_default();
            *newest = (*newest).max(*revision);
            self.refused.remove(&terms.campaign_id);
        }
        self.replaced.insert(reading.group, reading.through_revision);
        self.refused.extend(refused.iter().map(|terms| terms.campaign_id));
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::codec;
    use clicktally_proto::command::{COMMAND_LEVEL, Command, DeliveredTerms, PlannedTerms};
    use clicktally_proto::delivery::{LocalTime, Pacing};

    use super::*;

    fn terms(campaign_id: CampaignId, micros: i64) -> CampaignTerms {
        CampaignTerms { name: "spring".to_owned(), ..CampaignTerms::plain(campaign_id, micros, 0) }
    }

    /// A replica that has applied these commands from index 1 on.
    fn replica(commands: &[Command]) -> GroupState {
        let mut state = GroupState::new(GroupId(0));
        for (index, command) in (1..).zip(commands) {
            state.apply(index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap();
        }
        state
    }

    fn revisions(reading: &Reading) -> Vec<(u64, i64)> {
        reading.news.iter().map(|news| (news.revision, news.terms.cost_per_click_micros)).collect()
    }

    #[test]
    fn a_price_that_was_replaced_between_two_rounds_is_offered_once() {
        let mut commands = vec![Command::SetCampaign(terms(7, 5)), Command::TermsExported { through_revision: 1 }];
        let mut offered = Offered::default();
        let reading = offered.read(&replica(&commands));
        assert_eq!((revisions(&reading), reading.through_revision, reading.to_report), (vec![(1, 5)], 1, None));
        offered.record(&reading, &[]);
        // PostgreSQL is away; two changes come.
        commands.extend([3, 2].map(|micros| Command::SetCampaign(terms(7, micros))));
        let reading = offered.read(&replica(&commands));
        assert_eq!((revisions(&reading), reading.through_revision), (vec![(3, 3), (4, 2)], 4));
        offered.record(&reading, &[]);
        assert_eq!(revisions(&offered.read(&replica(&commands))), []);
    }

    #[test]
    fn another_writer_offers_the_newest_replaced_terms_again() {
        let (mut state, mut offered, mut index) = (replica(&[]), Offered::default(), 0);
        let mut commit = |state: &mut GroupState, command| {
            index += 1;
            state.apply(index, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap();
        };
        let last = i64::try_from(2 * REPLACED_TERMS_MAX).unwrap();
        for price in 1..=last {
            let reading = offered.read(&state);
            offered.record(&reading, &[]);
            if let Some(through_revision) = reading.to_report {
                commit(&mut state, Command::TermsExported { through_revision });
            }
            commit(&mut state, Command::SetCampaign(terms(7, price)));
        }
        let again: Vec<i64> = revisions(&Offered::default().read(&state)).iter().map(|(_, price)| *price).collect();
        let first = last - i64::try_from(SPARE_TERMS).unwrap() - 1;
        assert_eq!(again, Vec::from_iter(first..=last));
    }

    #[test]
    fn every_revision_is_written_with_its_own_delivery() {
        let delivery = |daily_budget_micros| Delivery {
            daily_budget_micros: Some(daily_budget_micros),
            pacing: Pacing::Even,
            ..Delivery::always(LocalTime::utc())
        };
        let set = |price, daily| {
            Command::SetDelivery(Box::new(DeliveredTerms { terms: terms(7, price), delivery: delivery(daily) }))
        };
        let commands = [
            Command::TermsExported { through_revision: 1 },
            Command::SetCampaign(terms(7, 1)),
            set(2, 20),
            Command::SetCampaign(terms(7, 3)),
            set(4, 40),
        ];
        let reading = Offered::default().read(&replica(&commands));
        let daily: Vec<_> = reading.news.iter().map(|news| news.as_row().delivery?.daily_budget_micros).collect();
        assert_eq!(daily, [None, Some(20), Some(20), Some(40)]);
    }

    #[test]
    fn postgresql_is_not_complete_while_due_terms_are_not_in_force() {
        let planned = CampaignTerms { effective_from_ms: 100, ..terms(7, 6) };
        let plan = PlannedTerms { campaign_id: 7, effective_from_ms: 100 };
        let mut commands = vec![Command::SetCampaign(terms(7, 5)), Command::PlanTerms(planned)];
        let complete_to = |commands: &[Command], asked_at_ms| {
            Offered::default().read(&replica(commands)).export(asked_at_ms).complete_to_ms
        };
        assert_eq!([99, 100, 101].map(|asked_at_ms| complete_to(&commands, asked_at_ms)), [99, 100, 100]);
        commands.push(Command::EnactTerms(plan));
        assert_eq!(complete_to(&commands, 101), 101);
        assert_eq!(revisions(&Offered::default().read(&replica(&commands))), [(3, 6)]);
    }

    #[test]
    fn a_refused_campaign_is_offered_again_and_shown_until_it_is_taken() {
        let mut commands = vec![Command::SetCampaign(terms(1, 5)), Command::SetCampaign(terms(2, 5))];
        let mut offered = Offered::default();
        let refused = [RefusedTerms { campaign_id: 2, revision: 2, detail: String::new() }];
        let reading = offered.read(&replica(&commands));
        offered.record(&reading, &refused);
        assert_eq!(revisions(&offered.read(&replica(&commands))), [], "not before some minutes have passed");
        (0..REFUSED_ROUNDS).for_each(|_| offered.begin_round());
        assert_eq!(revisions(&offered.read(&replica(&commands))), [(2, 5)]);
        commands.push(Command::SetCampaign(terms(2, 6)));
        let edited = offered.read(&replica(&commands));
        assert_eq!(revisions(&edited), [(3, 6)], "an edit is offered at once");
        assert_eq!(offered.refused_campaigns(), 1);
        offered.record(&edited, &[]);
        assert_eq!(offered.refused_campaigns(), 0);
    }
}
