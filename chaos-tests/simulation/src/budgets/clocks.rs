//! One machine whose clock jumps years ahead, falls behind, and is corrected, and which is sometimes off for weeks.
//!
//! Real are the replicated state, the horizon and the choice of the bills to hand over. The shards are a model that dates
//! clicks and proofs by that clock, and the nightly run bills each day that has ended by it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_billing::hand_over::{GroupBills, offered_days};
use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct34_clock_forgotten::check;
use clicktally_database::billing::day_results::ArchivedTo;
use clicktally_database::billing::stored_bills::{StoredBills, StoredDay};
use clicktally_proto::account::{Amounts, HandOver, RECENT_DAYS, utc_day};
use clicktally_proto::checkpoint::{Checkpoint, OutcomeCounts};
use clicktally_proto::command::{COMMAND_LEVEL, CampaignTerms, Command, DeliveredTerms};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellKey, Counts};
use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::event_time::{DAY_MS, EventTimeRules, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::horizon::Horizon;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::money::{Currency, Micros};
use clicktally_state::group_state::GroupState;

use super::world::{BEGIN_MS, CAMPAIGN, HOUR_MS, apply, founded};
use crate::commands;
use crate::edition::{Edition, Story};
use crate::random::Stream;
use crate::report::SeedReport;

const EPISODES: u64 = 4;
const YEAR_MS: u64 = 365 * DAY_MS;
const PRICE_MICROS: i64 = 10;

struct World<'a> {
    random: Stream,
    report: &'a mut SeedReport,
    state: GroupState,
    index: u64,
    true_ms: UnixMillis,
    /// What the clock adds to the true time.
    error_ms: i64,
    horizon: Horizon,
    /// For how long the machine has run with a clock that was ahead.
    ran_ahead_ms: u64,
    /// The minutes in which a right clock has counted clicks.
    counted: BTreeSet<Minute>,
    /// What the clicks of each day cost, and whether a run has billed the day.
    days: BTreeMap<u32, (Micros, bool)>,
}

pub(super) fn run(story: Story, report: &mut SeedReport) -> Result<(), Violation> {
    let mut world = World {
        random: story.seed.stream("clocks"),
        report,
        state: GroupState::new(GroupId(0)),
        index: 0,
        true_ms: BEGIN_MS,
        error_ms: 0,
        horizon: Horizon::confirmed(BEGIN_MS),
        ran_ahead_ms: 0,
        counted: BTreeSet::new(),
        days: BTreeMap::new(),
    };
    world.found();
    for _ in 0..EPISODES {
        world.work(DAY_MS)?;
        match world.random.below(4) {
            0 => world.true_ms += world.random.between(DAY_MS, 40 * DAY_MS),
            _ => world.error_ms = world.random.between(5 * DAY_MS, 5 * YEAR_MS).cast_signed(),
        }
        let longest_ms = *world.random.pick(&[20_000, HOUR_MS, DAY_MS]).expect("some times");
        world.work(longest_ms)?;
        world.hand_over()?;
        world.error_ms = 0;
        world.require_recovery()?;
        world.hand_over()?;
    }
    world.work(DAY_MS)?;
    let behind = Vec::from_iter(world.counted.iter().map(|minute| world.true_ms - minute.start_ms()));
    world.error_ms = -world.random.pick(&behind).copied().unwrap_or(YEAR_MS).cast_signed();
    world.pass(0)?;
    world.error_ms = 0;
    world.require_recovery()?;
    // Mostly into a minute without clicks, to which the group follows.
    let today = |world: &World<'_>| world.state.delivered(CAMPAIGN).map(|known| known.spent_on_day_of(world.true_ms));
    let spent = today(&world);
    world.error_ms = -world.random.between(HOUR_MS, 3 * DAY_MS).cast_signed();
    world.pass(0)?;
    check(today(&world) == spent, || format!("today has spent {:?} instead of {spent:?}", today(&world)))
}

impl World<'_> {
    fn clock_ms(&self) -> UnixMillis {
        self.true_ms.saturating_add_signed(self.error_ms)
    }

    fn commit(&mut self, command: &Command) {
        self.index += 1;
        apply(&mut self.state, self.index, command);
        self.report.command(commands::name(command));
    }

    fn found(&mut self) {
        let zone = LocalTime::new("simulated".to_owned(), vec![(Minute(0), 0)]).expect("one offset");
        let terms =
            CampaignTerms { effective_from_ms: BEGIN_MS, ..CampaignTerms::plain(CAMPAIGN, PRICE_MICROS, i64::MAX / 2) };
        let delivery = Delivery { daily_budget_micros: Some(1_000_000), ..Delivery::always(zone) };
        let others = [
            Command::AnnounceLevel { node: 1, level: COMMAND_LEVEL },
            Command::KeepAccounts { at_ms: BEGIN_MS, free_after_stop_ms: None },
            Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery })),
        ];
        founded().into_iter().chain(others).for_each(|command| self.commit(&command));
        if self.report.edition >= Edition::HAND_OVERS {
            self.commit(&Command::HandOver(Box::default()));
        }
        // The second round of checkpoints begins the record of final minutes.
        (0..2).for_each(|_| self.checkpoint(0));
    }

    /// Every shard proves itself empty. The first one reads so many clicks before.
    fn checkpoint(&mut self, clicks: u64) {
        let (now_ms, rules) = (self.clock_ms(), EventTimeRules::default());
        for (shard, entry) in self.state.shards().clone() {
            let (read, minute) = (if shard.salt() == 0 { clicks } else { 0 }, Minute::of(now_ms));
            let counted = if rules.is_final(minute, entry.watermark_ms) { 0 } else { read };
            let cell =
                CellDelta { key: CellKey::plain(minute, CAMPAIGN, 1), counts: Counts { clicks, ..Counts::default() } };
            self.counted.extend((counted > 0 && self.error_ms == 0).then_some(minute));
            self.days.entry(utc_day(minute)).or_default().0 += PRICE_MICROS * counted.cast_signed();
            self.commit(&Command::lone(Checkpoint {
                shard,
                epoch: entry.epoch,
                from: entry.committed_offset,
                to: entry.committed_offset + read,
                watermark_ms: now_ms - rules.out_of_orderness_ms,
                complete_to_ms: now_ms,
                outcomes: OutcomeCounts { read, counted, late: read - counted, ..OutcomeCounts::default() },
                cells: CellBlock::pack(&mut Vec::from_iter((counted > 0).then_some(cell))),
                seen: Vec::new(),
            }));
        }
        self.commit(&Command::SinkProgress { published_revision: self.index });
    }

    /// The machine runs for so long. Then its jobs and the group's leader look at the clock.
    fn pass(&mut self, ran_ms: u64) -> Result<(), Violation> {
        self.true_ms += ran_ms;
        self.ran_ahead_ms += if self.error_ms > 0 { ran_ms } else { 0 };
        let now_ms = self.clock_ms();
        self.horizon = self.horizon.advanced(now_ms, Duration::from_millis(ran_ms));
        let early_ms = self.horizon.limit(now_ms).saturating_sub(self.true_ms);
        check(early_ms <= DAY_MS + 4 * self.ran_ahead_ms, || format!("data expires {} days early", early_ms / DAY_MS))?;
        if self.state.is_rewind_due(now_ms) {
            let (rules, minute) = (EventTimeRules::default(), Minute::of(now_ms));
            let was_final = self.counted.contains(&minute) && rules.is_final(minute, self.state.watermark_ms());
            self.commit(&Command::RewindTime { now_ms });
            check(!was_final, || format!("minute {} was final with clicks, and is open again", minute.0))?;
        }
        Ok(())
    }

    /// Bills the days that have ended, and hands them over. The bills agree with the stream, so the spend must stay.
    fn hand_over(&mut self) -> Result<(), Violation> {
        if self.report.edition < Edition::HAND_OVERS {
            return Ok(());
        }
        let spent = |state: &GroupState| state.campaign(CAMPAIGN).map(|campaign| state.spent_micros(campaign));
        let (before, today) = (spent(&self.state), utc_day(Minute::of(self.clock_ms())));
        let mut stored = StoredBills { first_day: today - RECENT_DAYS, ..StoredBills::default() };
        let campaign = stored.campaigns.entry((CAMPAIGN, Currency::USD)).or_default();
        for (&day, (micros, is_billed)) in &mut self.days {
            *is_billed |= day < today;
            if *is_billed {
                let amounts = Amounts { billed_micros: *micros, gross_micros: *micros, ..Amounts::default() };
                campaign.total = campaign.total + amounts;
                campaign.days.insert(day, amounts);
                let read_to = Some(ArchivedTo { log_id: None, offsets: vec![i64::MAX] });
                stored.days.insert(day, StoredDay { is_billed: true, read_to });
            }
        }
        let offered = offered_days(&stored, GroupId(0), None, &self.state.charged_days());
        let group = GroupBills::new(&stored, offered.into_iter().map(|day| (day, self.state.coverage(&day).is_some())));
        for bills in [vec![(CAMPAIGN, group.of_campaign(CAMPAIGN, Currency::USD))], Vec::new()] {
            let (expected_revision, days) = (self.state.bills_revision(), group.days.clone());
            self.commit(&Command::HandOver(Box::new(HandOver { expected_revision, days, bills })));
        }
        let after = spent(&self.state);
        check(after == before, || format!("a hand-over changes the spend from {before:?} to {after:?}"))
    }

    /// Some clicks, spread over up to so long.
    fn work(&mut self, longest_ms: u64) -> Result<(), Violation> {
        for _ in 0..3 {
            let ran_ms = self.random.between(1, longest_ms / 3);
            self.pass(ran_ms)?;
            self.checkpoint(1);
        }
        Ok(())
    }

    /// From the next minute on, a click uses up the total budget and today's.
    fn require_recovery(&mut self) -> Result<(), Violation> {
        self.pass(0)?;
        self.pass(WINDOW_MS)?;
        let now_ms = self.true_ms;
        let spent = |state: &GroupState| {
            let today = state.delivered(CAMPAIGN).map(|delivered| delivered.spent_on_day_of(now_ms));
            [state.campaign(CAMPAIGN).map(|campaign| state.spent_micros(campaign)), today]
        };
        let expected = spent(&self.state).map(|micros| micros?.checked_add(PRICE_MICROS));
        self.checkpoint(1);
        let found = spent(&self.state);
        check(found == expected && !self.state.is_ahead_of(now_ms), || {
            format!("spent {found:?} instead of {expected:?}")
        })
    }
}
