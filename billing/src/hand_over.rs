//! What one Raft group takes over from the stored bills. Pure.
//!
//! A group hands over a billed day only if the run covers what the stream has counted. Any other day is *withheld*: its
//! bill is left out of the totals, and its imports count in its place, even those that its run has read.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_database::billing::day_results::ArchivedTo;
use clicktally_database::billing::stored_bills::StoredBills;
use clicktally_proto::account::{
    BILL_LINES_MAX, BilledDay, BilledDays, CampaignBills, HAND_OVER_SIZE_MAX, Line, Offsets, UNMERGED_RUNS,
};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::money::{Currency, Micros};

/// The most billed lines of a campaign, and the most imported ones.
const LINES_MAX: usize = 1_024;
/// [`Line::merge_runs`] with this period leaves one merged run.
const ALL_MINUTES: u32 = u32::MAX;
const _: () = assert!(2 * LINES_MAX <= BILL_LINES_MAX && 2 * LINES_MAX * (UNMERGED_RUNS + 2) < HAND_OVER_SIZE_MAX);

/// The billed days that a group must decide on: the recent ones, and its `charged_days`. `log` is the group's topic.
pub fn offered_days(stored: &StoredBills, group: GroupId, log: Option<LogId>, charged_days: &[u32]) -> Vec<BilledDay> {
    let offsets = |read_to: &ArchivedTo| {
        let mut offsets = Offsets::default();
        for (offset, shard) in offsets.iter_mut().zip(ShardId::of_group(group)) {
            *offset = read_to.offsets.get(usize::from(shard.0)).map_or(0, |offset| offset.cast_unsigned());
        }
        // A topic without a known id counts as the same, as it does for the archive.
        let is_same = read_to.log_id.as_ref().zip(log).is_none_or(|(read, own)| *read == own.to_string());
        is_same.then_some(offsets)
    };
    let is_asked = |day: &u32| *day >= stored.first_day || charged_days.contains(day);
    let offered = stored.days.iter().filter(|(day, run)| run.is_billed && is_asked(day));
    offered.map(|(&day, run)| BilledDay { day, read_to: run.read_to.as_ref().and_then(offsets) }).collect()
}

/// The first recent day that a group has handed over, and whose bill PostgreSQL has lost in a restore or a failover.
/// The group has dropped its own charges of that day, so the stored totals would free money that is spent.
pub fn lost_day(stored: &StoredBills, handed_over_days: &[u32]) -> Option<u32> {
    let is_lost = |day: &u32| *day >= stored.first_day && !stored.days.get(day).is_some_and(|run| run.is_billed);
    handed_over_days.iter().copied().find(is_lost)
}

/// The stored bills as one group takes them over.
#[derive(Debug)]
pub struct GroupBills<'a> {
    stored: &'a StoredBills,
    pub days: BilledDays,
    withheld: BTreeSet<u32>,
}

impl<'a> GroupBills<'a> {
    /// `offered`: each of the [`offered_days`], and whether the group hands it over.
    pub fn new(stored: &'a StoredBills, offered: impl IntoIterator<Item = (BilledDay, bool)>) -> GroupBills<'a> {
        let mut days = BilledDays { open_day: stored.open_day, first_day: stored.first_day, days: Vec::new() };
        let mut withheld =
            BTreeSet::from_iter(stored.days.iter().filter(|(_, run)| !run.is_billed).map(|(day, _)| *day));
        for (day, is_handed_over) in offered {
            if is_handed_over {
                days.days.push(day);
            } else {
                withheld.insert(day.day);
                days.open_day = days.open_day.min(day.day);
            }
        }
        GroupBills { stored, days, withheld }
    }

    /// The result fits into one command.
    pub fn of_campaign(&self, campaign_id: CampaignId, currency: Currency) -> CampaignBills {
        let Some(stored) = self.stored.campaigns.get(&(campaign_id, currency)) else { return CampaignBills::default() };
        let (first_day, withheld) = (self.days.first_day, &self.withheld);
        let withheld_amounts = stored.days.iter().filter(|(day, _)| withheld.contains(*day));
        let total = withheld_amounts.fold(stored.total, |total, (_, amounts)| total - *amounts);

        let billed = stored.lines.iter().filter(|(line, _)| line.day >= first_day && !withheld.contains(&line.day));
        let mut billed = Vec::from_iter(billed.cloned());
        billed.sort_by_key(|(line, _)| line.rank());
        // The total has the amounts of the oldest lines.
        billed.drain(..billed.len().saturating_sub(LINES_MAX));

        let imported = stored.imported.iter().filter(|(line, is_billed)| !*is_billed || withheld.contains(&line.day));
        let imported = merged(imported.map(|(line, _)| line.clone()).collect(), first_day, stored.local_days.clone());
        let mut bills = CampaignBills { total, billed, imported };
        if bills.size() > HAND_OVER_SIZE_MAX {
            let lines = bills.billed.iter_mut().map(|(line, _)| line).chain(&mut bills.imported);
            lines.for_each(|line| line.merge_runs(ALL_MINUTES, None));
        }
        bills
    }
}

/// Sorts imported lines, and merges those before `first_day` by their terms. `local_days` is what bills have charged.
fn merged(mut lines: Vec<Line>, first_day: u32, mut local_days: BTreeMap<LocalDay, Micros>) -> Vec<Line> {
    lines.sort_by_key(Line::rank);
    let mut merged: Vec<Line> = Vec::new();
    for mut line in lines {
        let is_old = line.day < first_day;
        if is_old {
            apply_daily_budget(&mut line, &mut local_days);
        }
        match merged.last_mut() {
            Some(last) if last.terms == line.terms && (is_old || last.day == line.day) => {
                absorb(last, line);
                last.merge_runs(if is_old { ALL_MINUTES } else { 1 }, None);
            }
            _ => merged.push(line),
        }
    }
    // Beyond the limit, the oldest lines share the largest of their budgets, which errs towards pausing.
    if merged.len() > LINES_MAX {
        for line in Vec::from_iter(merged.drain(1..=merged.len() - LINES_MAX)) {
            let first = &mut merged[0];
            first.terms.budget_micros = first.terms.budget_micros.max(line.terms.budget_micros);
            first.terms.daily = None;
            absorb(first, line);
            first.merge_runs(ALL_MINUTES, None);
        }
    }
    merged
}

fn absorb(line: &mut Line, other: Line) {
    line.free_micros = line.free_micros.saturating_add(other.free_micros);
    other.runs.into_iter().for_each(|run| line.add(run));
}

/// Makes the clicks beyond the line's daily budget free, so that the line can do without that budget.
fn apply_daily_budget(line: &mut Line, local_days: &mut BTreeMap<LocalDay, Micros>) {
    let Some(daily) = line.terms.daily.take().filter(|_| line.terms.budget_micros > 0) else { return };
    let spent_micros = local_days.entry(daily.day).or_default();
    let mut left_micros = daily.budget_micros.saturating_sub(*spent_micros).max(0);
    for run in &mut line.runs {
        let step_micros = if run.is_mixed { 1 } else { run.price_micros.max(1) };
        let paid_micros = run.micros.min(left_micros - left_micros % step_micros);
        left_micros = if paid_micros < run.micros { 0 } else { left_micros - paid_micros };
        *spent_micros = spent_micros.saturating_add(paid_micros);
        line.free_micros = line.free_micros.saturating_add(run.micros - paid_micros);
        run.micros = paid_micros;
    }
    line.runs.retain(|run| run.micros > 0);
}
