//! The state of a story, its clock, and its course.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Range;

use clicktally_billing::bill::Terms;
use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::account::{Amounts, HandOver, Line, Offsets, utc_day};
use clicktally_proto::checkpoint::Epoch;
use clicktally_proto::codec;
use clicktally_proto::command::{
    AdEntry, AdMove, AssignShard, COMMAND_LEVEL, CampaignTerms, Command, FinalBill, GroupSettings, ImportedSpend,
    NodeRecord, Outcome, Rejection, TermsFields,
};
use clicktally_proto::delivery::{CampaignState, Delivery, LocalTime};
use clicktally_proto::event_time::{DAY_MS, EventTimeRules, Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::{GroupId, SALTS, ShardId};
use clicktally_proto::judged_clicks::JudgedClicks;
use clicktally_proto::money::Micros;
use clicktally_state::group_state::GroupState;

use super::clicks::Click;
use super::naive_bill::{Paid, sum};
use super::runs::{Reading, StoredRun};
use crate::commands;
use crate::edition::Story;
use crate::random::Stream;
use crate::report::SeedReport;
use crate::trace::Trace;

pub(super) const CAMPAIGN: CampaignId = 7;
/// The least signed price.
pub(super) const CENT: Micros = 10_000;
pub(super) const PRICE_CENTS_MAX: u64 = 5;
pub(super) const HOUR_MS: u64 = 3_600_000;
pub(super) const BEGIN_MS: u64 = 20_000 * DAY_MS;
const STEPS: u64 = 120;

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
    /// The first of them that the account knows.
    pub(super) first_known_terms: usize,
    /// In the order of their arrival.
    pub(super) clicks: Vec<Click>,
    /// The ends of the log's partitions.
    pub(super) ends: Offsets,
    /// The posted clicks that no shard has read yet, by their places in `clicks`. Those of one range are alike.
    pub(super) unread: VecDeque<Range<usize>>,
    /// The lines of imports, each with the place of its first click.
    pub(super) imported: Vec<(usize, Line)>,
    pub(super) running: Option<Reading>,
    /// The newest run of each day.
    pub(super) runs: BTreeMap<u32, StoredRun>,
    pub(super) hand_overs: Vec<HandOver>,
    /// When the group began to keep accounts.
    pub(super) opened_ms: Option<UnixMillis>,
    /// Since when the campaign is stopped without a break.
    stopped_ms: Option<UnixMillis>,
    /// The last day with figures of level 9, until bills have replaced them all.
    pub(super) upgrade_day: Option<u32>,
    /// What the stream had charged for each day when it was handed over. `None`: a difference applied then.
    pub(super) streamed: BTreeMap<u32, Option<Vec<Paid>>>,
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
    let is_stale =
        matches!((command, &outcome), (Command::HandOver(_), Outcome::Rejected(Rejection::RevisionMoved(_))));
    assert!(is_stale || !parts.iter().any(|part| matches!(part, Outcome::Rejected(_))), "{command:?}: {outcome:?}");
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
            first_known_terms: 0,
            clicks: Vec::new(),
            ends: Offsets::default(),
            unread: VecDeque::new(),
            imported: Vec::new(),
            running: None,
            runs: BTreeMap::new(),
            hand_overs: Vec::new(),
            opened_ms: None,
            stopped_ms: None,
            upgrade_day: None,
            streamed: BTreeMap::new(),
            random,
        }
    }

    pub(super) fn run(&mut self) -> Result<(), Violation> {
        founded().iter().for_each(|command| drop(self.commit(command)));
        self.commit(&Command::SetCampaign(CampaignTerms {
            effective_from_ms: self.now_ms,
            ..CampaignTerms::plain(CAMPAIGN, 2 * CENT, 30 * CENT)
        }));
        // A quarter of the stories begin under earlier releases.
        let is_upgraded = self.random.permille(250);
        self.steps(if is_upgraded { 30 } else { 0 })?;
        self.open_accounts();
        // A campaign that is stopped by its old overdelivery may wait for its bills without an edit.
        let waits = is_upgraded && self.random.permille(500);
        let is_corrected = is_upgraded && !waits;
        if is_corrected {
            self.steps(15)?;
            self.correct_as_level_9();
        }
        self.begin_hand_overs(is_corrected)?;
        if waits {
            self.end_day()?;
        }
        self.steps(STEPS)?;
        self.end_day()?;
        check("the differences after all runs", self.differences(), Vec::new())?;
        self.report.clicks = self.clicks.len() as u64;
        self.report.simulated_ms = self.now_ms - BEGIN_MS;
        self.compare_copies()
    }

    fn steps(&mut self, steps: u64) -> Result<(), Violation> {
        for _ in 0..steps {
            let pauses_ms = [20, 20, 50_000, HOUR_MS / 3, HOUR_MS, 10 * HOUR_MS];
            let pause_ms = *self.random.pick(&pauses_ms).expect("some pauses");
            let pause_ms = if self.random.permille(15) { 3 * DAY_MS } else { pause_ms };
            let until_ms = self.now_ms + self.random.between(1, pause_ms);
            self.pass_time(until_ms)?;
            self.step()?;
            // Otherwise the shards and the hand-over fall behind.
            if self.random.permille(750) {
                self.come_to_rest()?;
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Violation> {
        match self.random.below(100) {
            0..36 => self.post(),
            36..48 => return self.edit(),
            48..52 => self.plan(),
            52..57 => self.pause_or_resume(),
            57..70 => return self.judge(),
            70..72 => return self.kill(),
            _ if !self.state.hands_over_days() => {}
            72..74 => self.repeat(),
            74..77 => self.import(),
            77..83 => self.begin_run(),
            83..89 => return self.finish_run(),
            89..92 => return self.repeat_hand_over(),
            _ => return self.night(),
        }
        Ok(())
    }

    fn open_accounts(&mut self) {
        self.count();
        self.commit(&Command::KeepAccounts { at_ms: self.now_ms, free_after_stop_ms: Some(HOUR_MS) });
        self.commit(&Command::FollowFlights);
        self.opened_ms = Some(self.now_ms);
        self.stopped_ms = None;
        self.note_stop();
    }

    /// The imports are arbitrary, because the first bills must replace whatever these commands have left.
    fn correct_as_level_9(&mut self) {
        self.count();
        let (open_day, at_ms) = (self.today(), self.now_ms);
        let micros = sum(self.next_bills().range(..open_day).flat_map(|(_, paid)| paid));
        let bills = vec![(CAMPAIGN, FinalBill { closed_micros: micros, total_micros: micros, ..FinalBill::default() })];
        let expected_revision = self.state.billed_late_revision();
        self.commit(&Command::SetFinalBills { expected_revision, open_day, bills, at_ms });
        let spends = vec![(CAMPAIGN, ImportedSpend { open_micros: self.cents(0, 2), local_days: Vec::new() })];
        self.commit(&Command::SetImported { expected_revision: self.state.billed_late_revision(), spends });
    }

    /// What level 9 has taken off the lines of recent days counts again until their bills come, which errs towards
    /// pausing. The last click that fits may then be another one.
    fn begin_hand_overs(&mut self, is_corrected: bool) -> Result<(), Violation> {
        self.count();
        let before = self.amounts();
        self.commit(&Command::HandOver(Box::default()));
        self.first_known_terms = self.terms.len() - 1;
        self.upgrade_day = (!self.clicks.is_empty()).then_some(self.today());
        if is_corrected {
            let is_freed = self.spent_micros() + PRICE_CENTS_MAX.cast_signed() * CENT <= before.billed_micros;
            return check("whether the first hand-over frees budget", is_freed, false);
        }
        check("the amounts after the first hand-over", self.amounts(), before)
    }

    /// The day ends, and the night bills all that is due.
    fn end_day(&mut self) -> Result<(), Violation> {
        self.pass_time(u64::from(self.today() + 1) * DAY_MS + HOUR_MS)?;
        self.night()?;
        self.come_to_rest()
    }

    /// The node restarts from a snapshot, and a run that was under way is lost.
    fn kill(&mut self) -> Result<(), Violation> {
        let mut bytes = Vec::new();
        self.state.freeze().write_to(&mut bytes).expect("a vector takes every byte");
        let read =
            GroupState::read_from(GroupId(0), &mut bytes.as_slice(), COMMAND_LEVEL).expect("a snapshot is readable");
        check("whether the snapshot has the state", read == self.state, true)?;
        (self.state, self.running) = (read, None);
        Ok(())
    }

    pub(super) fn note(&mut self, what: fmt::Arguments<'_>) {
        self.trace.line(self.now_ms - BEGIN_MS, what);
    }

    pub(super) fn today(&self) -> u32 {
        utc_day(Minute::of(self.now_ms))
    }

    pub(super) fn in_force(&self) -> (CampaignTerms, Option<Delivery>) {
        let terms = self.state.campaign(CAMPAIGN).expect("the campaign of the story").terms.clone();
        let delivery = self.state.delivered(CAMPAIGN).map(|delivered| (*delivered.delivery).clone());
        (CampaignTerms { effective_from_ms: self.now_ms, expected_revision: None, ..terms }, delivery)
    }

    /// By the story's own record of stops, the delay is over.
    fn is_after_stop(&self) -> bool {
        self.opened_ms.is_some() && self.stopped_ms.is_some_and(|since_ms| self.now_ms >= since_ms + HOUR_MS)
    }

    /// Applies a command now, and exports the revision that it may make.
    pub(super) fn commit(&mut self, command: &Command) -> Outcome {
        self.index += 1;
        let outcome = apply(&mut self.state, self.index, command);
        self.report.command(commands::name(command));
        if !matches!(command, Command::Checkpoints(_) | Command::AssignShard(_) | Command::HandOver(_)) {
            self.note(format_args!("{command:?}"));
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
                let is_free = self.terms.last().is_some_and(|terms| terms.is_stopped);
                return check("whether clicks are given away after a stop", is_free, self.is_after_stop());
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

    pub(super) fn amounts(&self) -> Amounts {
        self.state.amounts(self.state.campaign(CAMPAIGN).expect("the campaign of the story"))
    }

    pub(super) fn spent_micros(&self) -> Micros {
        self.amounts().billed_micros
    }

    /// A snapshot keeps all of the state, and a restore finds the same revisions stopped.
    fn compare_copies(&mut self) -> Result<(), Violation> {
        let ads = vec![AdEntry { ad_id: 1, campaign_id: CAMPAIGN + 1, expected_revision: None }];
        self.commit(&Command::SetAds {
            ads,
            handovers: vec![AdMove { ad_id: 1, at_ms: self.now_ms, from: CAMPAIGN }],
            moves: Vec::new(),
        });
        self.kill()?;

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
