//! Carries the figures of level 9 into today's accounts, so that no budget moves at the first hand-over.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::account::{Amounts, DailyBudget, Line, LineTerms, Run, utc_day};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::money::Micros;

use crate::accounts::{Account, Days, Unitemised};
use crate::catalogue::Campaign;
use crate::group_state::GroupState;
use crate::level_9::{self, BilledLate};

/// A line of the terms in force is billed as before. Any other keeps its amounts, because its terms are not known.
fn carried(old: &level_9::Line, campaign: &Campaign) -> Line {
    let level_9::LineTerms { revision, budget_micros, daily_budget_micros, local_day, step_micros } = old.terms;
    let is_in_force = revision == campaign.revision && !old.is_settled;
    let in_force = |micros| if is_in_force { micros } else { Micros::MAX };
    let daily = daily_budget_micros.zip(local_day).map(|(budget_micros, (day, midnight))| DailyBudget {
        day,
        midnight,
        budget_micros: in_force(budget_micros),
    });
    let from_ms = if is_in_force { campaign.terms.effective_from_ms } else { 0 };
    let free_micros = if is_in_force { 0 } else { old.free_micros };
    let minute = Minute::of(u64::from(old.day) * DAY_MS).max(local_day.map_or(Minute(0), |(_, midnight)| midnight));
    let (price_micros, micros) = (step_micros.max(1), old.charged_micros - free_micros);
    let run = Run { minute, ad_id: 0, price_micros, is_mixed: !is_in_force || step_micros == 1, micros };
    let terms = LineTerms { from_ms, budget_micros: in_force(budget_micros), daily };
    Line { day: old.day, terms, runs: vec![run], free_micros }
}

impl GroupState {
    /// Gives every campaign its account, and drops the old ones.
    pub(crate) fn leave_level_9(&mut self) -> Days {
        let (mut days, today) = (Days::default(), utc_day(Minute::of(self.complete_to_ms())));
        let prices = self.credits.prices();
        let changes = prices.map_or_else(BTreeMap::new, |prices| prices.changes_of(self.campaigns().keys().copied()));
        let mut accounts = Vec::new();
        for (&campaign_id, campaign) in self.campaigns() {
            let (mut account, mut amounts) = (Account::default(), self.level_9_amounts(campaign));
            // A verdict credits only clicks that were charged at the price in force.
            let changed_at = changes.get(&campaign_id).and_then(|changes| changes.last()).map(|last| last.counted_to);
            account.history.known_from =
                changed_at.or(prices.map(|prices| prices.known_from)).unwrap_or(self.shards.counted_to());
            let old = self.level_9.get(campaign_id);
            for line in old.iter().flat_map(|old| &old.lines) {
                let (billed_micros, gross_micros) = (line.billed_micros(), line.charged_micros);
                amounts = amounts - Amounts { billed_micros, gross_micros, ..Amounts::default() };
                account.carry(carried(line, campaign));
                days.list(line.day);
            }
            let imported_micros = self.billed_late.imported_micros(campaign_id);
            if imported_micros > 0 {
                let billed_micros = self.level_9_imported_micros(campaign);
                amounts = amounts - Amounts { billed_micros, gross_micros: imported_micros, ..Amounts::default() };
                let terms = LineTerms { budget_micros: Micros::MAX, ..LineTerms::default() };
                let mut line =
                    Line { day: today, terms, runs: Vec::new(), free_micros: imported_micros - billed_micros };
                line.add(Run::of(Minute::of(self.complete_to_ms()), 0, 1, billed_micros.unsigned_abs()));
                account.carry_imports(line);
            }
            let last_day = old.map_or(today, |old| old.complete_from_day.saturating_sub(1));
            let is_inherited = self.level_9_has_inherited(campaign);
            account.unitemised = (amounts != Amounts::default() || is_inherited).then_some(Unitemised {
                last_day,
                amounts,
                is_inherited,
            });
            account.bill_again(campaign.terms.budget_micros);
            accounts.push((campaign_id, Arc::new(account)));
        }
        for (campaign_id, account) in accounts {
            self.accounts.insert(campaign_id, account);
        }
        for (&campaign_id, credit) in self.billed_late.credits() {
            self.credits.add_given_back(campaign_id, credit.clicks, credit.micros);
        }
        self.level_9.clear();
        self.billed_late = BilledLate::default();
        self.credits.forget_prices();
        days
    }
}
