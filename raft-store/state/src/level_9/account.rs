//! How much of one campaign's gross spend the bill gives away. Pure.
//!
//! The recent clicks are kept as [`Line`]s, and are billed again in their order after each change. So a verdict that
//! frees budget lets a free click take the place of the invalid one, as it does on the bill. Of older clicks only the
//! free amount is kept.

use clicktally_proto::account::{Offsets, utc_day};
use clicktally_proto::command::FinalBill;
use clicktally_proto::delivery::{LocalDay, LocalTime};
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::line::{ClickPlace, Line, LineTerms};

const LINES_MAX: usize = 16;
/// A verdict can change a budget for two days, so it never affects a line older than this many days.
const VERDICT_DAYS: u32 = 2;
/// Length of a quarter hour. Every time zone begins its day at a quarter hour, so quarters can be summed to any local
/// day.
const QUARTER_MINUTES: u32 = 15;
/// Number of quarter hours kept: the longest local day (25 hours), plus an hour for clicks that are dated ahead.
const QUARTERS_KEPT: u32 = 26 * 4;

/// The campaign's totals, which are stored in other parts of the state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Charged {
    /// The stream's spend and what is billed late, without what verdicts have given back.
    pub(crate) gross_micros: Micros,
    /// The amount that nightly verdicts have taken off the gross spend.
    pub(crate) nightly_credit_micros: Micros,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Account {
    /// The recent lines, in billing order ([`Line::rank`]).
    pub(crate) lines: Vec<Line>,
    /// Spend without a daily budget, by quarter hour in ascending order. When a daily budget is first set, the spend of
    /// its local day so far is summed from these quarters.
    quarters: Vec<(u32, Micros)>,
    /// The amount given away outside `lines`. It is negative if the bills charge more than the stream has counted.
    earlier_free_micros: Micros,
    /// The lines have all clicks from this UTC day on.
    pub(crate) complete_from_day: u32,
    /// The newest final bill that the account has applied, with the first UTC day that was still open.
    bill: Option<(u32, FinalBill)>,
    /// The part of the nightly credit that the final bills include.
    billed_credit_micros: Micros,
    /// The gross spend may include overdelivery from before the account was opened.
    pub(crate) has_inherited: bool,
}

fn sum(amounts: impl Iterator<Item = Micros>) -> Micros {
    amounts.fold(0, Micros::saturating_add)
}

fn billed_on(lines: &[Line], day: Option<LocalDay>) -> Micros {
    sum(lines.iter().filter(|line| line.local_day() == day).map(Line::billed_micros))
}

impl Account {
    /// Opens an account on UTC day `day`. `local_days` is the spend that the recent local days already have.
    pub(crate) fn open(day: u32, has_inherited: bool, local_days: impl Iterator<Item = (LocalDay, Micros)>) -> Account {
        let line = |(local_day, charged_micros)| {
            let (daily_budget_micros, local_day) = (Some(Micros::MAX), Some((local_day, Minute(0))));
            let terms = LineTerms { revision: 0, budget_micros: 0, daily_budget_micros, local_day, step_micros: 1 };
            Line { day, terms, counted_from: None, is_settled: true, charged_micros, free_micros: 0 }
        };
        let lines = local_days.filter(|(_, micros)| *micros > 0).map(line).collect();
        Account { lines, complete_from_day: day.saturating_add(1), has_inherited, ..Account::default() }
    }

    fn free_on_lines_micros(&self) -> Micros {
        sum(self.lines.iter().map(|line| line.free_micros))
    }

    fn open_credit_micros(&self, charged: Charged) -> Micros {
        charged.nightly_credit_micros.saturating_sub(self.billed_credit_micros)
    }

    /// The campaign's net spend: what the bill will charge.
    ///
    /// A nightly credit names no clicks, so it may be for clicks that were given away. Until its days are final, only
    /// the part of the credit that exceeds all free clicks lowers the spend.
    pub(crate) fn spent_micros(&self, charged: Charged) -> Micros {
        let on_lines_micros = self.free_on_lines_micros();
        let free_micros = on_lines_micros.saturating_add(self.earlier_free_micros);
        let withheld_micros = self.open_credit_micros(charged).clamp(0, free_micros.max(on_lines_micros));
        charged.gross_micros.saturating_sub(free_micros).saturating_add(withheld_micros).max(0)
    }

    /// The spend of one local day. An open nightly credit may free budget for clicks that the lines give away, so those
    /// clicks count against the daily budget, up to the credit.
    pub(crate) fn spent_on_micros(&self, day: LocalDay, charged: Charged) -> Micros {
        let billed_micros = billed_on(&self.lines, Some(day));
        let billable = self.lines.iter().filter(|line| line.local_day() == Some(day) && line.terms.budget_micros > 0);
        let daily_micros = billable.clone().next_back().and_then(|line| line.terms.daily_budget_micros);
        let left_micros = daily_micros.unwrap_or(Micros::MAX).saturating_sub(billed_micros);
        let payable_micros = sum(billable.map(|line| line.free_micros)).min(self.open_credit_micros(charged));
        billed_micros.saturating_add(payable_micros.min(left_micros).max(0))
    }

    /// The amount billed for clicks that are older than the first line.
    fn earlier_micros(&self, charged: Charged) -> Micros {
        let on_lines_micros = sum(self.lines.iter().map(|line| line.charged_micros));
        let earlier_micros =
            charged.gross_micros.saturating_sub(on_lines_micros).saturating_sub(self.earlier_free_micros);
        earlier_micros.saturating_add(self.open_credit_micros(charged))
    }

    /// Recomputes the free amount of every unsettled line. Call it after every change of the account or of the totals.
    pub(crate) fn bill_again(&mut self, charged: Charged) {
        let mut billed_micros = self.earlier_micros(charged);
        for index in 0..self.lines.len() {
            let (earlier, rest) = self.lines.split_at_mut(index);
            let line = &mut rest[0];
            if !line.is_settled {
                line.cap(billed_micros, billed_on(earlier, line.local_day()));
            }
            billed_micros = billed_micros.saturating_add(line.billed_micros());
        }
    }

    /// Charges the clicks of one minute. `counted_to` holds the shards' offsets before these clicks.
    pub(crate) fn charge(&mut self, minute: Minute, terms: LineTerms, micros: Micros, counted_to: &Offsets) {
        let day = utc_day(minute);
        let mut new =
            Line { day, terms, counted_from: None, is_settled: false, charged_micros: micros, free_micros: 0 };
        if let Some(line) = self.lines.iter_mut().rfind(|line| line.rank() == new.rank() && !line.is_settled) {
            line.charged_micros = line.charged_micros.saturating_add(micros);
            line.terms.step_micros = line.terms.step_micros.min(terms.step_micros);
        } else {
            let has_earlier = self.lines.iter().any(|line| line.day == day && line.terms.revision < terms.revision);
            new.counted_from = has_earlier.then(|| Box::new(*counted_to));
            self.make_room(day);
            self.lines.insert(self.lines.partition_point(|line| line.rank() <= new.rank()), new);
        }
        if terms.daily_budget_micros.is_none() {
            self.add_to_quarter(minute, micros);
        }
    }

    fn add_to_quarter(&mut self, minute: Minute, micros: Micros) {
        let quarter = minute.0 / QUARTER_MINUTES;
        match self.quarters.binary_search_by_key(&quarter, |(known, _)| *known) {
            Ok(index) => self.quarters[index].1 = self.quarters[index].1.saturating_add(micros),
            Err(index) => {
                self.quarters.insert(index, (quarter, micros));
                let newest = self.quarters.last().map_or(0, |(newest, _)| *newest);
                self.quarters.retain(|(known, _)| newest - known < QUARTERS_KEPT);
            }
        }
    }

    /// Drops quarter hours after `newest`. A quarter from the future would make every new quarter look too old to keep.
    pub(crate) fn forget_quarters_after(&mut self, newest: Minute) {
        self.quarters.retain(|(quarter, _)| *quarter <= newest.0 / QUARTER_MINUTES);
    }

    /// Frees room for one more line, by merging two lines or dropping the oldest day. Merging keeps the sum of each
    /// day, which a final bill needs, so it is preferred while the oldest line is recent.
    fn make_room(&mut self, today: u32) {
        while self.lines.len() >= LINES_MAX {
            let is_recent = today.saturating_sub(self.lines[0].day) <= VERDICT_DAYS;
            let is_pair = |pair: &[Line]| (pair[0].day, pair[0].local_day()) == (pair[1].day, pair[1].local_day());
            if let Some(index) = self.lines.windows(2).position(is_pair).filter(|_| is_recent) {
                let next = self.lines.remove(index + 1);
                let line = &mut self.lines[index];
                line.charged_micros = line.charged_micros.saturating_add(next.charged_micros);
                line.free_micros = line.free_micros.saturating_add(next.free_micros);
                line.is_settled = true;
            } else {
                self.forget_before(self.lines[0].day.saturating_add(1));
            }
        }
    }

    fn forget_before(&mut self, day: u32) {
        let forgotten = Vec::from_iter(self.lines.drain(..self.lines.partition_point(|line| line.day < day)));
        for line in forgotten {
            self.earlier_free_micros = self.earlier_free_micros.saturating_add(line.free_micros);
            self.complete_from_day = self.complete_from_day.max(line.day + 1);
            // Settle the other lines of the same local day: without this line, the daily cap cannot be recomputed.
            let shares_day = |later: &Line| later.local_day().is_some() && later.local_day() == line.local_day();
            self.lines.iter_mut().for_each(|later| later.is_settled |= shares_day(later));
        }
        if self.lines.is_empty() {
            (self.lines, self.quarters) = Default::default();
        }
    }

    /// Applies a verdict: charges a click again, or credits it if `micros` is negative.
    pub(crate) fn correct(&mut self, click: ClickPlace, micros: Micros) {
        let Some(line) = self.lines.iter_mut().rfind(|line| line.may_hold(click)) else {
            // The click is older than every line. Its credit frees budget for an old free click, which is then billed.
            self.earlier_free_micros += micros.clamp(-self.earlier_free_micros.max(0), 0);
            return;
        };
        line.correct(micros);
        if line.terms.daily_budget_micros.is_none() {
            self.add_to_quarter(click.minute, micros);
        }
    }

    /// Starts a daily budget at this minute. The budget covers its whole local day, so the lines without a daily budget
    /// are split at that day's midnight.
    pub(crate) fn begin_daily_budget(&mut self, local_time: &LocalTime, minute: Minute) {
        let today = local_time.day(minute);
        let midnight = local_time.begins(today);
        let since_midnight = self.quarters.iter().filter(|(quarter, _)| *quarter >= midnight.0 / QUARTER_MINUTES);
        let mut today_micros = sum(since_midnight.map(|(_, micros)| *micros)).max(0);
        let (of_today, of_earlier) = (Some((today, midnight)), Some((LocalDay(today.0.saturating_sub(1)), Minute(0))));
        for index in (0..self.lines.len()).rev() {
            let line = &mut self.lines[index];
            // Earlier lines were already split when this line's daily budget began.
            if line.terms.daily_budget_micros.is_some() {
                break;
            }
            if line.day > utc_day(midnight) || line.terms.local_day == of_today {
                line.terms.local_day = of_today;
                today_micros = today_micros.saturating_sub(line.charged_micros).max(0);
                continue;
            }
            line.terms.local_day = of_earlier;
            // Keep both parts even if one is empty, because a verdict may charge one of its clicks again.
            if line.day == utc_day(midnight) {
                let mut newer = line.split_off(today_micros.min(line.charged_micros));
                today_micros -= newer.charged_micros;
                newer.terms.local_day = of_today;
                self.lines.insert(index + 1, newer);
            }
        }
        self.lines.sort_by_key(Line::rank);
        self.make_room(utc_day(minute));
    }

    /// Sets the spend before the open day to the final bill. If the lines lack some clicks since that day, it only
    /// subtracts the inherited overdelivery that the bills report.
    pub(crate) fn take_bill(&mut self, open_day: u32, bill: FinalBill, charged: Charged) {
        self.bill = Some((open_day, bill));
        let more_free_micros = if open_day >= self.complete_from_day {
            self.billed_credit_micros = charged.nightly_credit_micros.saturating_sub(bill.open_credit_micros);
            // Keep one extra UTC day, because its local day overlaps the oldest day that a verdict can change.
            self.forget_before(open_day.saturating_sub(VERDICT_DAYS + 1));
            if std::mem::take(&mut self.has_inherited) {
                // The inherited overdelivery has made clicks look free that the bill charges.
                self.give_away(self.excess_micros(open_day, bill, charged));
                self.bill_again(charged);
            }
            let excess_micros = self.excess_micros(open_day, bill, charged);
            // Billing these lines again would undo the correction. Lines that agree with the bill may stay as they are.
            self.lines.iter_mut().for_each(|line| line.is_settled |= line.day < open_day && excess_micros != 0);
            excess_micros
        } else {
            let free_micros = self.free_on_lines_micros().saturating_add(self.earlier_free_micros);
            let unbilled_micros = self.spent_micros(charged).saturating_sub(bill.total_micros);
            bill.given_away_micros.saturating_sub(free_micros).min(unbilled_micros).max(0)
        };
        self.give_away(more_free_micros);
    }

    /// How much more than the bill the account charges before the open day.
    fn excess_micros(&self, open_day: u32, bill: FinalBill, charged: Charged) -> Micros {
        let closed = self.lines.iter().filter(|line| line.day < open_day).map(Line::billed_micros);
        self.earlier_micros(charged).saturating_add(sum(closed)).saturating_sub(bill.closed_micros)
    }

    fn give_away(&mut self, micros: Micros) {
        self.earlier_free_micros = self.earlier_free_micros.saturating_add(micros);
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.lines.len() <= LINES_MAX
            && self.quarters.len() <= QUARTERS_KEPT as usize
            && self.lines.is_sorted_by_key(Line::rank)
            && self.lines.iter().all(|line| (0..=line.charged_micros).contains(&line.free_micros))
    }
}
