//! The state of a story, its clock, and the comparison after each step.

use clicktally_billing::bill::Terms;
use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::checkpoint::Epoch;
use clicktally_proto::codec;
use clicktally_proto::command::{
    AdEntry, AdMove, AssignShard, COMMAND_LEVEL, CampaignTerms, Command, GroupSettings, NodeRecord, Outcome,
    TermsFields,
};
use clicktally_proto::delivery::{CampaignState, Delivery, LocalTime};
use clicktally_proto::event_time::{DAY_MS, EventTimeRules, Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::judged_clicks::JudgedClicks;
use clicktally_state::group_state::GroupState;

use super::Difference;
use super::batch::{Billed, Click};
use crate::commands;
use crate::edition::{Edition, Story};
use crate::random::Stream;
use crate::report::SeedReport;
use crate::trace::Trace;

pub(super) const CAMPAIGN: CampaignId = 7;
pub(super) const SALTS: u16 = 2;
pub(super) const HOUR_MS: u64 = 3_600_000;
pub(super) const BEGIN_MS: u64 = 20_000 * DAY_MS;
const STEPS: u64 = 100;

pub(super) struct World {
    pub(super) random: Stream,
    pub(super) report: SeedReport,
    pub(super) trace: Trace,
    pub(super) now_ms: UnixMillis,
    pub(super) state: GroupState,
    index: u64,
    pub(super) zone: LocalTime,
    /// The revisions as PostgreSQL has them.
    pub(super) terms: Vec<Terms>,
    pub(super) clicks: Vec<Click>,
    /// When the group began to keep accounts.
    pub(super) opened_ms: Option<UnixMillis>,
    /// Since when the campaign is stopped without a break.
    stopped_ms: Option<UnixMillis>,
    /// Each with the last UTC day that it concerns.
    pub(super) differences: Vec<(Difference, u64)>,
    /// Lines of earlier days may be settled.
    pub(super) settled_before_day: u64,
}

pub(super) fn founded() -> Vec<Command> {
    let node = NodeRecord { node: 1, http_address: "a".to_owned(), peer_address: "b".to_owned(), can_aggregate: true };
    let mut commands =
        vec![Command::Configure(GroupSettings::new(1, EventTimeRules::default())), Command::RegisterNode(node)];
    let assign = |salt| AssignShard { shard: ShardId::new(GroupId(0), salt), owner: Some(1), expected_epoch: Epoch(0) };
    commands.extend((0..SALTS).map(assign).map(Command::AssignShard));
    let judged = JudgedClicks { topic: None, partition: 0, from: 0, to: 0, raw_topic: None, clicks: Vec::new() };
    commands.push(Command::JudgeClicks { judged, prices: Vec::new(), judged_max: None });
    commands
}

pub(super) fn apply(state: &mut GroupState, index: u64, command: &Command) -> Outcome {
    let bytes = codec::encode(command).expect("a command has a form");
    let outcome = state.apply(index, &bytes, COMMAND_LEVEL).expect("a command of this build applies");
    let parts = if let Outcome::Each(parts) = &outcome { parts } else { std::slice::from_ref(&outcome) };
    assert!(!parts.iter().any(|part| matches!(part, Outcome::Rejected(_))), "{command:?}: {outcome:?}");
    state.check().expect("apply keeps the state sound");
    outcome
}

/// The revision that the entry at `index` has made, as PostgreSQL gets it.
pub(super) fn exported(state: &GroupState, campaign_id: CampaignId, index: u64) -> Option<Terms> {
    let campaign = state.campaign(campaign_id).filter(|campaign| campaign.revision == index)?;
    let CampaignTerms { advertiser_id, currency, cost_per_click_micros, budget_micros, effective_from_ms, .. } =
        campaign.terms;
    Some(Terms {
        campaign_id: campaign_id.cast_signed(),
        revision: index.cast_signed(),
        advertiser_id: advertiser_id.cast_signed(),
        name: String::new(),
        currency,
        cost_per_click_micros,
        budget_micros,
        effective_from_ms,
        delivery: state.delivered(campaign_id).map(|delivered| (*delivered.delivery).clone()),
        is_stopped: state.is_stopped(campaign_id, index),
        counts_whole_day: true,
    })
}

impl World {
    pub(super) fn new(story: Story) -> World {
        let mut random = story.seed.stream("budgets");
        let offset = *random.pick(&[0, 60, -300, 330, 765]).expect("some offsets");
        World {
            report: SeedReport { seed: story.seed.0, edition: story.edition, ..SeedReport::default() },
            trace: Trace::default(),
            now_ms: BEGIN_MS + random.below(DAY_MS),
            state: GroupState::new(GroupId(0)),
            index: 0,
            zone: LocalTime::new("simulated".to_owned(), vec![(Minute(0), offset)]).expect("one offset"),
            terms: Vec::new(),
            clicks: Vec::new(),
            opened_ms: None,
            stopped_ms: None,
            differences: Vec::new(),
            settled_before_day: 0,
            random,
        }
    }

    pub(super) fn run(&mut self) -> Result<(), Violation> {
        founded().iter().for_each(|command| drop(self.commit(command)));
        self.commit(&Command::SetCampaign(CampaignTerms {
            effective_from_ms: self.now_ms,
            ..CampaignTerms::plain(CAMPAIGN, 20_000, 300_000)
        }));
        // A quarter of the stories begin under an earlier release.
        let opening_step = if self.random.permille(250) { self.random.between(1, 40) } else { 0 };
        for step in 0..STEPS {
            if step == opening_step {
                self.open_accounts();
                if step == 0 && self.report.edition >= Edition::OWNERS {
                    self.commit(&Command::FollowFlights);
                }
                // A campaign that is stopped by its old overdelivery may wait for its bills without an edit.
                if step > 0 && self.random.permille(500) {
                    self.pass_time(self.now_ms + DAY_MS)?;
                    self.night()?;
                }
            }
            let pause_ms = *self.random.pick(&[20, 20, 50_000, HOUR_MS, 10 * HOUR_MS]).expect("some pauses");
            let until_ms = self.now_ms + self.random.between(1, pause_ms);
            self.pass_time(until_ms)?;
            self.step()?;
            self.compare()?;
        }
        self.report.clicks = self.clicks.len() as u64;
        self.report.simulated_ms = self.now_ms - BEGIN_MS;
        self.compare_copies()
    }

    fn open_accounts(&mut self) {
        self.commit(&Command::KeepAccounts { at_ms: self.now_ms, free_after_stop_ms: Some(HOUR_MS) });
        self.opened_ms = Some(self.now_ms);
        self.stopped_ms = None;
        self.note_stop();
        if !self.clicks.is_empty() {
            // The local day of the opening reaches into the next UTC day.
            self.differences.push((Difference::Inherited, self.today() + 1));
        }
    }

    pub(super) fn today(&self) -> u64 {
        self.now_ms / DAY_MS
    }

    pub(super) fn in_force(&self) -> (CampaignTerms, Option<Delivery>) {
        let terms = self.state.campaign(CAMPAIGN).expect("the campaign of the story").terms.clone();
        let delivery = self.state.delivered(CAMPAIGN).map(|delivered| (*delivered.delivery).clone());
        (CampaignTerms { effective_from_ms: self.now_ms, expected_revision: None, ..terms }, delivery)
    }

    pub(super) fn is_after_stop(&self) -> bool {
        self.opened_ms.is_some() && self.stopped_ms.is_some_and(|since_ms| self.now_ms >= since_ms + HOUR_MS)
    }

    /// Applies a command now, and exports the revision that it may make.
    pub(super) fn commit(&mut self, command: &Command) -> Outcome {
        self.index += 1;
        let outcome = apply(&mut self.state, self.index, command);
        self.report.command(commands::name(command));
        if command.checkpoint().is_none() && !matches!(command, Command::Checkpoints(_)) {
            self.trace.line(self.now_ms - BEGIN_MS, format_args!("{command:?}"));
        }
        self.terms.extend(exported(&self.state, CAMPAIGN, self.index));
        self.note_stop();
        outcome
    }

    /// Its start and its end.
    fn flight_ms(&self) -> [UnixMillis; 2] {
        let delivery = self.state.delivered(CAMPAIGN).map(|delivered| &delivered.delivery);
        delivery.map_or([0, UnixMillis::MAX], |delivery| [delivery.begins_ms, delivery.ends_ms])
    }

    fn note_stop(&mut self) {
        let [begins_ms, ends_ms] = self.flight_ms();
        let follows_flights = self.state.follows_flights();
        let is_stopped = self.state.campaign_state(CAMPAIGN) != CampaignState::Active
            || ends_ms <= self.now_ms
            || (follows_flights || self.stopped_ms.is_some()) && self.now_ms < begins_ms;
        let since_ms = if follows_flights { self.now_ms.min(ends_ms) } else { self.now_ms };
        self.stopped_ms = is_stopped.then(|| self.stopped_ms.unwrap_or(since_ms));
    }

    /// The leader enacts each plan and each stop at its time.
    fn pass_time(&mut self, until_ms: UnixMillis) -> Result<(), Violation> {
        loop {
            let flight_ms = self.flight_ms().into_iter().find(|at_ms| *at_ms > self.now_ms);
            let due = [self.state.first_planned_ms(), self.state.first_stop_ms(), flight_ms, Some(until_ms)];
            self.now_ms = due.into_iter().flatten().min().unwrap_or(until_ms).max(self.now_ms);
            self.note_stop();
            if let Some(plan) = self.state.due_terms(self.now_ms).pop() {
                let (fields, before) =
                    (self.state.planned_fields(&plan), self.unplanned(self.state.planned_fields(&plan)));
                self.commit(&Command::EnactTerms(plan));
                check("the fields that a plan does not set", self.unplanned(fields), before)?;
            } else if let Some(stop) = self.state.due_stops(self.now_ms).pop() {
                self.commit(&Command::EnactStop(stop));
            } else if self.now_ms == until_ms {
                return Ok(());
            }
        }
    }

    fn unplanned(&self, planned: Option<TermsFields>) -> Vec<Option<i64>> {
        let (terms, delivery) = self.in_force();
        let all = [
            ("cost_per_click", Some(terms.cost_per_click_micros)),
            ("budget", Some(terms.budget_micros)),
            ("delivery.daily_budget", delivery.and_then(|delivery| delivery.daily_budget_micros)),
        ];
        let is_unplanned = |name: &str| planned.is_some_and(|fields| !fields.has(name));
        all.into_iter().filter(|(name, _)| is_unplanned(name)).map(|(_, value)| value).collect()
    }

    pub(super) fn spent_micros(&self) -> i64 {
        self.state.spent_micros(self.state.campaign(CAMPAIGN).expect("the campaign of the story"))
    }

    pub(super) fn compare(&mut self) -> Result<(), Violation> {
        let billed = Billed::of(&self.terms, &self.clicks);
        let after_stop = self.clicks.iter().filter(|click| click.is_valid && click.is_after_stop).count() as u64;
        check("the clicks that are given away after a stop", billed.stopped_clicks, after_stop)?;
        if self.opened_ms.is_none() || !self.differences.is_empty() {
            return Ok(());
        }
        check("the spend", self.spent_micros(), billed.before(u64::MAX))?;
        // Without that, its credit would follow the budget and not the spend.
        let campaign = self.state.campaign(CAMPAIGN).expect("the campaign of the story");
        check("whether the spend may include overdelivery", self.state.has_inherited_spend(campaign), false)?;
        let Some(delivered) = self.state.delivered(CAMPAIGN) else { return Ok(()) };
        // A bill corrects the total. The local day that reaches out of its days keeps the stream's figure.
        if self.zone.day(Minute::of(self.settled_before_day * DAY_MS)) == self.zone.day(Minute::of(self.now_ms)) {
            return Ok(());
        }
        let today_micros = billed.local_days.get(&delivered.delivery.day_at(self.now_ms)).copied().unwrap_or(0);
        let left_micros = delivered.delivery.daily_budget_micros.map(|daily_micros| daily_micros - today_micros);
        check("what is left of the day", delivered.left_on_day_of(self.now_ms), left_micros)
    }

    /// A snapshot keeps all of the state, and a restore finds the same revisions stopped.
    fn compare_copies(&mut self) -> Result<(), Violation> {
        let ads = vec![AdEntry { ad_id: 1, campaign_id: CAMPAIGN + 1, expected_revision: None }];
        self.commit(&Command::SetAds {
            ads,
            handovers: vec![AdMove { ad_id: 1, at_ms: self.now_ms, from: CAMPAIGN }],
            moves: Vec::new(),
        });
        let mut bytes = Vec::new();
        self.state.freeze().write_to(&mut bytes).expect("a vector takes every byte");
        let read =
            GroupState::read_from(GroupId(0), &mut bytes.as_slice(), COMMAND_LEVEL).expect("a snapshot is readable");
        check("whether the snapshot has the state", read == self.state, true)?;

        let (plain, exported) = (self.in_force().0, std::mem::take(&mut self.terms));
        let state = self.state.campaign_state(CAMPAIGN);
        self.state = GroupState::new(GroupId(0));
        for Terms { revision, effective_from_ms, delivery, is_stopped, .. } in exported {
            let terms = Box::new(CampaignTerms { name: revision.to_string(), effective_from_ms, ..plain.clone() });
            self.commit(&Command::RestoreTerms { terms, delivery: delivery.map(Box::new), is_stopped });
            check("whether a restored revision is stopped", self.state.is_stopped(CAMPAIGN, self.index), is_stopped)?;
        }
        let revision = self.index;
        self.commit(&Command::RestoreState { campaign_id: CAMPAIGN, state, author: None });
        check(
            "the revision after a restore",
            self.state.campaign(CAMPAIGN).map(|campaign| campaign.revision),
            Some(revision),
        )
    }
}
