//! The clicks that one budget pays for without a break: those of one UTC day, revision and daily budget.

use std::collections::BTreeMap;

use clicktally_database::billing::{Cut, DayAccount, Usage};
use clicktally_database::catalog::Terms;
use clicktally_proto::account::{DailyBudget, Line, LineTerms, Run, UNMERGED_RUNS, utc_day};
use clicktally_proto::money::{Micros, price_of};

use super::budget_left::budget_of;

const DAY_MINUTES: u32 = 24 * 60;
/// An open line merges its runs when it has more.
const RUNS_MAX: usize = 4 * UNMERGED_RUNS;

/// The price of so many clicks. It saturates, which only amounts that are not billed can reach.
pub(super) fn cost(clicks: u64, price_micros: Micros) -> Micros {
    price_of(clicks, price_micros).unwrap_or(Micros::MAX)
}

pub(super) struct BudgetLine {
    line: Line,
    billed_micros: Micros,
    /// The price of the late clicks, billed or not.
    late_micros: Micros,
    /// The run with the first click that did not fit.
    closing: Option<Run>,
    /// By price.
    cuts: BTreeMap<Micros, Cut>,
}

impl BudgetLine {
    pub(super) fn new(agreed: &Terms, first: &Usage) -> BudgetLine {
        let daily = agreed.delivery.as_ref().zip(first.local_day).and_then(|(delivery, day)| {
            let budget_micros = delivery.daily_budget_micros?;
            Some(DailyBudget { day, midnight: delivery.local_time.begins(day), budget_micros })
        });
        let budget_micros = if agreed.is_stopped { 0 } else { budget_of(agreed) };
        let terms = LineTerms { from_ms: agreed.effective_from_ms, budget_micros, daily };
        let line = Line { day: utc_day(first.minute), terms, ..Line::default() };
        BudgetLine { line, billed_micros: 0, late_micros: 0, closing: None, cuts: BTreeMap::new() }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closing.is_some()
    }

    pub(super) fn close_at(&mut self, run: Run) {
        self.closing = Some(run);
    }

    pub(super) fn add(&mut self, run: Run, billed_micros: Micros, free_micros: Micros, late_micros: Micros) {
        self.line.add(run);
        if self.line.runs.len() > RUNS_MAX {
            self.line.merge_runs(DAY_MINUTES, self.closing);
        }
        self.billed_micros += billed_micros;
        self.line.free_micros = self.line.free_micros.saturating_add(free_micros);
        self.late_micros = self.late_micros.saturating_add(late_micros);
    }

    /// Notes that only `billed_clicks` of the usage are billed.
    pub(super) fn cut(&mut self, usage: &Usage, price_micros: Micros, billed_clicks: u64) {
        let Usage { campaign_id, terms_revision, minute, ad_id, .. } = *usage;
        let first = Cut {
            campaign_id,
            terms_revision,
            price_micros,
            minute,
            ad_id,
            billed_clicks,
            last_minute: minute,
            billed_micros: 0,
        };
        self.cuts.entry(price_micros).or_insert(first).last_minute = minute;
    }

    /// Appends the line to an account that has the earlier ones. What it gives away is taken off its late clicks first.
    pub(super) fn finish(mut self, account: &mut DayAccount, cuts: &mut Vec<Cut>) {
        let gross_micros = self.line.gross_micros();
        let given_away_micros = gross_micros - self.billed_micros;
        account.amounts.late_micros += (self.late_micros - given_away_micros).max(0);
        if gross_micros > 0 {
            self.line.merge_runs(DAY_MINUTES, self.closing);
            account.lines.push((self.line, self.billed_micros));
        }
        let billed_micros = account.lines.iter().map(|(_, micros)| micros).sum();
        cuts.extend(self.cuts.into_values().map(|cut| Cut { billed_micros, ..cut }));
    }
}
