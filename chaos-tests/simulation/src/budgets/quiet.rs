//! The comparison of a quiet system: the budget, the report with its late clicks, and the next bills.

use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::account::{RECENT_DAYS, utc_day};
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;

use super::clicks::{Click, Judged};
use super::naive_bill::{PaidDays, sum};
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
    /// A verdict came for a billed day, during the day's run, after two days, or for an imported click.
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

    /// Notes the days whose bills may not be what the stream had charged in their windows.
    fn hand_over_runs(&mut self) -> Result<(), Violation> {
        let (expected, is_exact) = (self.next_bills(), self.differences().is_empty());
        let before = Vec::from_iter(self.runs.keys().copied().filter(|day| self.handed_over(*day).is_some()));
        self.hand_over()?;
        for (&day, run) in self.runs.iter().filter(|(_, run)| run.is_handed_over) {
            let is_new = !before.contains(&day);
            let has_others = self.clicks.iter().any(|click| click.day() == day && !click.is_in_window());
            let first_paid = self.first_paid.entry(day).or_insert_with(|| run.paid.clone());
            let is_expected = is_exact && expected.get(&day).is_none_or(|paid| *paid == run.paid);
            if has_others || *first_paid != run.paid || is_new && !is_expected {
                self.restated_days.insert(day);
            }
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
        let mut differences = Vec::from_iter(of_clicks.chain(self.upgrade_day.map(|_| Difference::Upgrade)));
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
        // A first daily budget counts the earlier clicks of its local day. A bill has no amounts by minute, so the
        // budget and the batch both take the part before midnight UTC from the stream's windows.
        let is_estimated = |click: &Click| {
            self.restated_days.contains(&click.day())
                && self.zone.day(click.minute()) == today
                && [Some(self.terms_at(click.at_ms)), click.charged_terms]
                    .into_iter()
                    .flatten()
                    .any(|terms| self.terms[terms].daily_budget_micros().is_none())
        };
        if self.clicks.iter().any(is_estimated) {
            return Ok(());
        }
        let today_micros = sum(bills.values().flatten().filter(|paid| paid.local_day == today));
        let left_micros = delivered.delivery.daily_budget_micros.map(|daily_micros| daily_micros - today_micros);
        check("what is left of the day", delivered.left_on_day_of(self.now_ms), left_micros)
    }
}
