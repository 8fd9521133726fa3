//! The comparison of a quiet system: the budget, the report with its late clicks, and the next bills.

use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::account::{RECENT_DAYS, utc_day};
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;

use super::clicks::{Click, Judged};
use super::naive_bill::{Paid, PaidDays, sum};
use super::world::{CAMPAIGN, World};

/// A hand-over drops the late clicks that have arrived in such a period all together.
const BATCH_MS: u64 = 600_000;

/// Why a budget may differ from the bill until the next run of a day. docs/reference/billing.md names the first three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Difference {
    /// Only the batch knows that it has a click already: a late repeat, or a late click in the batch of an unread one.
    Identity,
    /// A click was counted after an edit that came later in its minute.
    MinuteOfEdit,
    /// A verdict came for a billed day, during the day's run, after two days, or for an imported click. Or it has
    /// freed a budget that a billed day can use.
    Verdict,
    /// Level 9 has charged the day, or the click has terms that level 9 has not kept.
    Upgrade,
}

impl World {
    /// The shards count, the job hands over what it can, and then the figures must agree.
    pub(super) fn come_to_rest(&mut self) -> Result<(), Violation> {
        self.count();
        if !self.state.hands_over_days() {
            return Ok(());
        }
        // An account has the lines of recent days only. The nightly run bills a due day long before it is that old.
        let first_day = self.today() - RECENT_DAYS;
        self.hand_over_runs()?;
        self.due_days().range(..=first_day).try_for_each(|day| self.run_day(*day))?;
        self.hand_over_runs()?;
        let due_day = self.due_days().first().copied();
        self.upgrade_day.take_if(|day| due_day.is_none_or(|due_day| due_day > *day));
        self.compare()
    }

    fn hand_over_runs(&mut self) -> Result<(), Violation> {
        // The group does not know of the runs since its last hand-over.
        let is_exact =
            self.differences().is_empty() && self.runs.values().all(|run| run.is_known || !run.is_handed_over);
        let expected = self.next_bills();
        self.hand_over()?;
        for (day, run) in self.runs.iter_mut().filter(|(_, run)| run.is_handed_over) {
            run.is_known = true;
            self.streamed.entry(*day).or_insert_with(|| expected.get(day).filter(|_| is_exact).cloned());
        }
        Ok(())
    }

    fn difference(&self, index: usize, click: &Click) -> Option<Difference> {
        if let Some(billed) = self.as_billed(index) {
            let batch = |click: &Click| click.is_late().then_some((click.day(), click.arrival_ms / BATCH_MS));
            let read = self.handed_over(click.day())?.reading.clicks.len();
            if click.is_late() && self.clicks[read..].iter().any(|unread| batch(unread) == batch(click)) {
                return Some(Difference::Identity);
            }
            return (billed.judged.is_valid != click.judged.is_valid).then_some(Difference::Verdict);
        }
        let terms = self.terms_at(click.at_ms);
        let has_raced = self.handed_over(click.day()).is_some() && click.credited != Judged::NEVER;
        if click.is_repeat {
            Some(Difference::Identity)
        } else if click.charged_terms.is_some_and(|charged| charged != terms) {
            Some(if terms < self.first_known_terms { Difference::Upgrade } else { Difference::MinuteOfEdit })
        } else {
            (has_raced || click.credited.is_valid != click.judged.is_valid).then_some(Difference::Verdict)
        }
    }

    pub(super) fn differences(&self) -> Vec<Difference> {
        let of_clicks = self.clicks.iter().enumerate().filter_map(|(index, click)| self.difference(index, click));
        let freed = self.runs.values().filter(|run| run.is_handed_over && run.has_room).map(|_| Difference::Verdict);
        let upgrade = self.upgrade_day.map(|_| Difference::Upgrade);
        let mut differences = Vec::from_iter(of_clicks.chain(freed).chain(upgrade));
        differences.dedup();
        differences
    }

    fn gross_micros(&self, is_wanted: impl Fn(&Click) -> bool) -> Micros {
        let clicks = self.clicks.iter().filter(|click| click.is_billable() && is_wanted(click));
        clicks.map(|click| self.price_of(click)).sum()
    }

    fn compare(&mut self) -> Result<(), Violation> {
        let (differences, amounts, gross_micros) = (self.differences(), self.amounts(), self.gross_micros(|_| true));
        self.note(format_args!("quiet with {differences:?}: {amounts:?}"));
        if differences == [Difference::Identity] {
            return check("whether a repeat errs towards pausing", amounts.gross_micros >= gross_micros, true);
        }
        if !differences.is_empty() {
            return Ok(());
        }
        check("the gross spend", amounts.gross_micros, gross_micros)?;
        self.compare_report(amounts.gross_micros)?;
        if self.has_estimated_day() {
            return Ok(());
        }
        let bills = self.next_bills();
        check("the spend", amounts.billed_micros, sum(bills.values().flatten()))?;
        // Without that, its credit would follow the budget and not the spend.
        let campaign = self.state.campaign(CAMPAIGN).expect("the campaign of the story");
        check("whether the spend may include overdelivery", self.state.has_inherited_spend(campaign), false)?;
        self.compare_today(&bills)
    }

    /// The report of an open day is its windows less their marks. The rest comes from the bills and the late clicks.
    fn compare_report(&self, gross_micros: Micros) -> Result<(), Violation> {
        let is_open = |minute: Minute| self.handed_over(utc_day(minute)).is_none();
        let (mut clicks, mut micros) = (0, 0);
        for (minute, window) in self.state.windows().iter().filter(|(minute, _)| is_open(**minute)) {
            for (id, cell) in window.cells() {
                let mark = self.state.marks().get(minute).and_then(|marked| marked.cells.get(&id)).copied();
                let mark = mark.unwrap_or_default();
                clicks += cell.clicks().saturating_sub(mark.clicks);
                micros += cell.spend_micros() - mark.micros;
            }
        }
        let is_shown = |click: &Click| click.is_in_window() && is_open(click.minute());
        let valid = self.clicks.iter().filter(|click| click.is_billable() && is_shown(click)).count();
        check("the report's valid clicks", clicks, valid as u64)?;
        check("the report's spend", micros + self.gross_micros(|click| !is_shown(click)), gross_micros)
    }

    fn compare_today(&self, bills: &PaidDays) -> Result<(), Violation> {
        let Some(delivered) = self.state.delivered(CAMPAIGN) else { return Ok(()) };
        let today = delivered.delivery.day_at(self.now_ms);
        let today_micros = sum(bills.values().flatten().filter(|paid| paid.local_day == today));
        let left_micros = delivered.delivery.daily_budget_micros.map(|daily_micros| daily_micros - today_micros);
        check("what is left of the day", delivered.left_on_day_of(self.now_ms), left_micros)
    }

    /// A first daily budget counts the earlier clicks of its local day. A bill need not have their minutes, so the budget
    /// and the batch both go by the stream's windows. That is an estimate if the bill lacks some of those clicks.
    fn has_estimated_day(&self) -> bool {
        let has_daily_budget = |at_ms| self.terms[self.terms_at(at_ms)].daily_budget_micros().is_some();
        let times_ms = self.clicks.iter().map(|click| click.at_ms).chain([self.now_ms]);
        let limited_ms = Vec::from_iter(times_ms.filter(|at_ms| has_daily_budget(*at_ms)));
        self.clicks.iter().filter(|click| click.is_in_window() && !has_daily_budget(click.at_ms)).any(|click| {
            let (Some(run), Some(streamed)) = (self.handed_over(click.day()), self.streamed.get(&click.day())) else {
                return false;
            };
            let local_day = self.zone.day(click.minute());
            let is_undated = |paid: &&Paid| paid.local_day == local_day && !self.has_daily_budget(paid);
            let undated_micros = |paid: &[Paid]| sum(paid.iter().filter(is_undated));
            limited_ms.iter().any(|at_ms| *at_ms > click.at_ms && self.zone.day(Minute::of(*at_ms)) == local_day)
                && streamed.as_deref().is_none_or(|streamed| undated_micros(streamed) > undated_micros(&run.paid))
        })
    }
}
