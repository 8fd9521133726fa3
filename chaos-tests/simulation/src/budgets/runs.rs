//! The runs of days, what PostgreSQL keeps of them, and the job that hands them over.
//!
//! The bill and the choice of what a group takes over are the product's. The queries and the job's loop are models.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use clicktally_billing::Day;
use clicktally_billing::bill::{Bill, BilledByCampaign, BilledElsewhere, Terms, TermsTimeline, Usage, bill};
use clicktally_billing::hand_over::{GroupBills, offered_days};
use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct23_billed_as_of_the_click::{self, Billed};
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_database::billing::day_results::ArchivedTo;
use clicktally_database::billing::stored_bills::{StoredBills, StoredCampaign, StoredDay};
use clicktally_proto::account::{Amounts, HandOver, Line, Offsets, RECENT_DAYS};
use clicktally_proto::command::Command;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::money::{Currency, Micros};

use super::clicks::{Click, is_final};
use super::naive_bill::{Paid, PaidDays, sum};
use super::world::{CAMPAIGN, World};

/// One for the bills, one for the days, and one for the days that the second has removed.
const COMMANDS_MAX: usize = 3;

/// What a run has found in the archive when it began.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    day: u32,
    /// The clicks of all days so far, with their verdicts.
    pub(super) clicks: Vec<Click>,
    read_to: Offsets,
}

impl Reading {
    /// Whether the two have other billable clicks of their day.
    fn differs_from(&self, other: &Reading) -> bool {
        let billable = |reading: &Reading| {
            let of_day = reading.clicks.iter().filter(|click| click.day() == reading.day);
            Vec::from_iter(of_day.map(Click::is_billable))
        };
        billable(self) != billable(other)
    }
}

#[derive(Debug, Clone)]
pub(super) struct StoredRun {
    pub(super) reading: Reading,
    /// It is final, or was computed after the end of its day.
    is_billed: bool,
    amounts: Amounts,
    lines: Vec<(Line, Micros)>,
    pub(super) paid: Vec<Paid>,
    /// Its day belongs to the bills.
    pub(super) is_handed_over: bool,
    /// The group has this very run.
    pub(super) is_known: bool,
    /// Another day has freed a budget since the run.
    pub(super) has_room: bool,
}

impl World {
    /// The days that lack a bill of all their clicks and verdicts, in order.
    pub(super) fn due_days(&self) -> BTreeSet<u32> {
        let is_due = |(index, click): &(usize, &Click)| {
            self.as_billed(*index).is_none_or(|billed| billed.judged.is_valid != click.judged.is_valid)
        };
        let due = self.clicks.iter().enumerate().filter(is_due).map(|(_, click)| click.day());
        let with_room = self.runs.iter().filter(|(_, run)| run.has_room).map(|(day, _)| *day);
        due.chain(with_room).chain(self.upgrade_day.filter(|day| self.handed_over(*day).is_none())).collect()
    }

    pub(super) fn handed_over(&self, day: u32) -> Option<&StoredRun> {
        self.runs.get(&day).filter(|run| run.is_handed_over)
    }

    /// The click as the bill of its day has it. `None`: that day is with the stream, or its run has not read the click.
    pub(super) fn as_billed(&self, index: usize) -> Option<&Click> {
        self.handed_over(self.clicks[index].day())?.reading.clicks.get(index)
    }

    fn reading(&self, day: u32) -> Reading {
        Reading { day, clicks: self.clicks.clone(), read_to: self.ends }
    }

    /// A draft of today, the bill of a day out of its turn, or a recalculation. Clicks keep arriving until it ends.
    pub(super) fn begin_run(&mut self) {
        let today = self.today();
        let any = self.random.pick(&self.clicks).map_or(today, Click::day);
        let day = *self.random.pick(&[today, today - 1, any]).expect("some days");
        self.note(format_args!("a run of day {day} reads {} clicks", self.clicks.len()));
        self.running = Some(self.reading(day));
    }

    pub(super) fn finish_run(&mut self) -> Result<(), Violation> {
        self.running.take().map_or(Ok(()), |reading| self.store(reading))
    }

    pub(super) fn run_day(&mut self, day: u32) -> Result<(), Violation> {
        // Two runs of one day exclude each other.
        self.running.take_if(|running| running.day == day);
        self.store(self.reading(day))
    }

    /// Bills the due days that have ended.
    pub(super) fn night(&mut self) -> Result<(), Violation> {
        let now_ms = self.now_ms;
        let has_ended = |day: &u32| is_final(Minute::of(u64::from(day + 1) * DAY_MS - 1), now_ms);
        let mut due = BTreeSet::from_iter(self.due_days().into_iter().filter(has_ended));
        while let Some(day) = due.pop_first() {
            self.run_day(day)?;
            due.extend(self.runs.iter().filter(|(_, run)| run.has_room).map(|(day, _)| *day).filter(has_ended));
        }
        Ok(())
    }

    /// The batch's query, and the real bill.
    fn real_bill(&self, day: u32, clicks: &[Click], elsewhere: BilledElsewhere) -> Bill {
        let timeline = TermsTimeline::new(self.terms.clone());
        let spans = timeline.local_days(Day::of(u64::from(day) * DAY_MS).expect("a day of this century"));
        let intervals = timeline.intervals();
        let usage = |click: &Click| {
            let terms = intervals.iter().find(|terms| terms.holds(click.at_ms, click.arrival_ms));
            let (terms_revision, minute) = (terms.map_or(0, |terms| terms.revision), click.minute());
            let span =
                spans.iter().find(|span| span.terms_revision == terms_revision && span.minutes.contains(&minute));
            let is_valid = click.judged.is_valid;
            Usage {
                campaign_id: CAMPAIGN.cast_signed(),
                terms_revision,
                signed_price: click.signed_price,
                local_day: span.map(|span| span.local_day),
                minute,
                ad_id: click.ad_id,
                clicks: is_valid.into(),
                invalid_clicks: (!is_valid).into(),
                late_clicks: (is_valid && !click.is_in_window()).into(),
                given_back_clicks: (!is_valid).into(),
            }
        };
        let usages = Vec::from_iter(clicks.iter().filter(|click| click.day() == day && !click.is_repeat).map(usage));
        let elsewhere = BilledByCampaign::from([((CAMPAIGN.cast_signed(), Currency::USD), elsewhere)]);
        bill(&usages, &timeline, &elsewhere).expect("small amounts")
    }

    pub(super) fn price_import(&mut self, arrived: Range<usize>) {
        let (first, clicks) = (arrived.start, &self.clicks[arrived]);
        let priced = self.real_bill(clicks[0].day(), clicks, BilledElsewhere::default());
        let lines = priced.accounts.into_iter().flat_map(|account| account.lines);
        self.imported.extend(lines.map(|(line, _)| (first, line)));
    }

    /// Ends a run, whose bill must be the naive one.
    fn store(&mut self, reading: Reading) -> Result<(), Violation> {
        let day = reading.day;
        let others = PaidDays::from_iter(self.runs.iter().map(|(day, run)| (*day, run.paid.clone())));
        let later = others.range(day + 1..).flat_map(|(_, paid)| paid);
        let elsewhere = BilledElsewhere {
            earlier_micros: sum(others.range(..day).flat_map(|(_, paid)| paid)),
            later: later.map(|paid| (self.terms[paid.terms].revision, paid.micros)).collect(),
            local_days: self.local_days_elsewhere(day, &others),
            later_local_days: self.later_local_days(day, &others),
            ..BilledElsewhere::default()
        };
        let mut real = self.real_bill(day, &reading.clicks, elsewhere);
        let paid = self.naive_bill(day, &reading.clicks, &others);
        self.check_run(day, &real, &paid)?;
        let (amounts, lines) = real.accounts.pop().map(|account| (account.amounts, account.lines)).unwrap_or_default();
        let is_stale = self.runs.get(&day).is_some_and(|run| run.has_room || run.reading.differs_from(&reading));
        if let Some(former) = self.runs.get(&day).map(|run| run.amounts.billed_micros) {
            check(
                "whether a day that is not due gets another bill",
                !is_stale && amounts.billed_micros != former,
                false,
            )?;
            if amounts.billed_micros < former && !is_broken("freed-budget-unbilled") {
                self.note_freed_budget(day, sum(others.values().flatten()));
            }
        }
        let former = self.runs.remove(&day);
        let is_billed =
            day < self.today() || self.random.permille(300) || former.as_ref().is_some_and(|run| run.is_billed);
        let is_handed_over = former.is_some_and(|run| run.is_handed_over);
        self.note(format_args!(
            "day {day} is run with {} clicks, billed {is_billed}: {amounts:?}",
            reading.clicks.len()
        ));
        let (is_known, has_room) = (false, false);
        self.runs
            .insert(day, StoredRun { reading, is_billed, amounts, lines, paid, is_handed_over, is_known, has_room });
        self.check_daily_budgets()
    }

    /// Over all bills in the order of time, whichever rule has made them.
    fn check_daily_budgets(&self) -> Result<(), Violation> {
        let mut spent: BTreeMap<_, Micros> = BTreeMap::new();
        let fit = self.runs.values().flat_map(|run| &run.paid).filter(|paid| self.has_daily_budget(paid)).all(|paid| {
            let spent_micros = spent.entry(paid.local_day).or_default();
            *spent_micros += paid.micros;
            Some(*spent_micros) <= self.terms[paid.terms].daily_budget_micros()
        });
        check("whether each billed click fits its own daily budget", fit, true)
    }

    /// The query of `note_freed_budgets` in `billing/database/src/billing/day_accounts.rs`.
    fn note_freed_budget(&mut self, day: u32, total_micros: Micros) {
        let may_fit = |other: u32, run: &StoredRun, click: &Click| {
            let place = self.terms_at(click.at_ms);
            let is_of_line =
                |own: &&Click| own.day() == other && own.is_billable() && self.terms_at(own.at_ms) == place;
            let paid = run.paid.iter().filter(|paid| paid.terms == place).count();
            let is_reached = |terms: &Terms| terms.budget_micros < total_micros + self.price_of(click);
            is_of_line(&click)
                && paid < run.reading.clicks.iter().filter(is_of_line).count()
                && (other.abs_diff(day) == 1 || self.terms[place..].iter().any(is_reached))
        };
        let mut runs = self.runs.clone();
        for (other, run) in &mut runs {
            run.has_room |= run.reading.clicks.iter().any(|click| may_fit(*other, run, click));
        }
        self.runs = runs;
    }

    fn check_run(&self, day: u32, real: &Bill, naive: &[Paid]) -> Result<(), Violation> {
        let add = |sums: &mut BTreeMap<(u64, u64), Billed>, revision: i64, clicks: u64, micros: Micros| {
            let sum = sums.entry((CAMPAIGN, revision.cast_unsigned())).or_default();
            (sum.clicks, sum.amount_micros) = (sum.clicks + clicks.cast_signed(), sum.amount_micros + micros);
        };
        let (mut owed, mut billed) = (BTreeMap::new(), BTreeMap::new());
        naive.iter().for_each(|paid| add(&mut owed, self.terms[paid.terms].revision, 1, paid.micros));
        for line in &real.billed {
            add(&mut billed, line.usage.terms_revision, line.billed_clicks, line.amount_micros);
        }
        ct23_billed_as_of_the_click::check(&format!("day {day}"), &owed, &billed).into_iter().next().map_or(Ok(()), Err)
    }

    /// The queries in `billing/database/src/billing/stored_bills.rs`.
    fn stored_bills(&self, charged_days: &[u32]) -> StoredBills {
        let is_billed = |day: &u32| self.runs.get(day).is_some_and(|run| run.is_billed);
        let after_billed = self.runs.keys().copied().rfind(is_billed).map_or(0, |day| day + 1);
        let posted = self.clicks.iter().filter(|click| click.place.is_some()).map(Click::day);
        let open_day = posted.filter(|day| !is_billed(day)).fold(after_billed, u32::min);
        let mut stored = StoredBills { first_day: self.today() - RECENT_DAYS, open_day, ..StoredBills::default() };
        let mut campaign = StoredCampaign::default();
        for (&day, run) in &self.runs {
            campaign.total = campaign.total + run.amounts;
            if day >= stored.first_day || !run.is_billed || charged_days.contains(&day) {
                let offsets = run.reading.read_to.map(u64::cast_signed).to_vec();
                let read_to = Some(ArchivedTo { log_id: None, offsets });
                stored.days.insert(day, StoredDay { is_billed: run.is_billed, read_to });
                campaign.days.insert(day, run.amounts);
                campaign.lines.extend_from_slice(&run.lines);
            }
        }
        for (first, line) in &self.imported {
            let is_read = self.runs.get(&line.day).is_some_and(|run| *first < run.reading.clicks.len());
            campaign.imported.push((line.clone(), is_read && is_billed(&line.day)));
        }
        stored.campaigns.insert((CAMPAIGN, Currency::USD), campaign);
        stored
    }

    /// The job in `node/src/jobs/billing/hand_over.rs`, until the group has all its bills and days.
    pub(super) fn hand_over(&mut self) -> Result<(), Violation> {
        for _ in 0..=COMMANDS_MAX {
            let charged_days = self.state.charged_days();
            let stored = self.stored_bills(&charged_days);
            let offered = offered_days(&stored, GroupId(0), None, &charged_days);
            let taken = offered.into_iter().map(|day| (day, self.state.coverage(&day).is_some()));
            let group = GroupBills::new(&stored, taken);
            let (bills, days) = (group.of_campaign(CAMPAIGN, Currency::USD), group.days);
            for (day, run) in &mut self.runs {
                run.is_handed_over = run.is_billed
                    && (!stored.days.contains_key(day) || days.days.iter().any(|billed| billed.day == *day));
            }
            let lacks_bills = self.state.lacks_bills(&days, CAMPAIGN, &bills);
            if !lacks_bills && !self.state.lacks_days(&days) {
                return Ok(());
            }
            let bills = Vec::from_iter(lacks_bills.then_some((CAMPAIGN, bills)));
            self.propose(HandOver { expected_revision: self.state.bills_revision(), days, bills })?;
        }
        check("whether the hand-over comes to an end", false, true)
    }

    fn propose(&mut self, hand_over: HandOver) -> Result<(), Violation> {
        let is_spent = |world: &World| {
            let terms = world.in_force().0;
            terms.budget_micros - world.spent_micros() < terms.cost_per_click_micros
        };
        let is_unedited = self.terms.last().is_some_and(|terms| Some(terms.effective_from_ms) < self.opened_ms);
        let is_inherited = self.state.campaign(CAMPAIGN).is_some_and(|own| self.state.has_inherited_spend(own));
        let was_stuck = is_unedited && is_inherited && is_spent(self);
        self.commit(&Command::HandOver(Box::new(hand_over.clone())));
        let (days, amounts) = (Vec::from_iter(hand_over.days.days.iter().map(|billed| billed.day)), self.amounts());
        self.note(format_args!("days {days:?} are handed over with {} bills: {amounts:?}", hand_over.bills.len()));
        self.hand_overs.push(hand_over);
        let serves = !is_spent(self) && self.state.campaign_state(CAMPAIGN) == CampaignState::Active;
        check("whether the correction of old overdelivery starts the campaign", was_stuck && serves, false)
    }

    /// A former leader's command arrives, or the job reads the same bills again. Neither may change an amount.
    pub(super) fn repeat_hand_over(&mut self) -> Result<(), Violation> {
        let mut repeated = self.random.pick(&self.hand_overs).cloned();
        if self.random.permille(300) {
            self.come_to_rest()?;
            let expected_revision = self.state.bills_revision();
            repeated = self.hand_overs.last().map(|last| HandOver { expected_revision, ..last.clone() });
        }
        let Some(repeated) = repeated else { return Ok(()) };
        let before = self.amounts();
        self.note(format_args!("the hand-over after revision {} is repeated", repeated.expected_revision));
        self.commit(&Command::HandOver(Box::new(repeated)));
        check("the amounts after a repeated hand-over", self.amounts(), before)
    }
}
