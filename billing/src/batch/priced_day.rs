//! Prices a counted day, for its bill, for imports, for `simulate` and for a rescore.
//!
//! The coordinator bills the sums of each campaign. Sums have no order, which matters to a campaign with several prices
//! or a spent budget. So the stage `price` bills those campaigns again from their cells, one minute after the other.

use std::collections::BTreeSet;
use std::mem::take;
use std::ops::Range;

use clicktally_archive::work::{Context, Planned, Task, Work};
use clicktally_archive::{ArchiveError, batches};
use clicktally_archive_file::records::campaign_keys;
use clicktally_archive_file::scan::ScannedCell;
use clicktally_database::Day;
use clicktally_database::billing::{ClickOrder, DayBudgets};
use clicktally_proto::money::Currency;
use serde::{Deserialize, Serialize};

use super::count::{CountedDay, local_days_of, usage_of};
use crate::bill::{Bill, BilledByCampaign, BilledUsage, OpenBill, Terms, TermsTimeline, UnbilledCause, Usage, bill_by};
use crate::error::BillingError;

/// The cells of one task, unless a single campaign has more. The task streams them.
const TASK_BYTES: u64 = 32 << 20;

fn has_clicks(usage: &Usage) -> bool {
    usage.clicks + usage.invalid_clicks > 0
}

/// The items of one campaign in a list that is ordered by campaign.
fn of_campaign<T>(all: &[T], campaign_id: i64, campaign_of: fn(&T) -> i64) -> &[T] {
    let rest = &all[all.partition_point(|item| campaign_of(item) < campaign_id)..];
    &rest[..rest.partition_point(|item| campaign_of(item) == campaign_id)]
}

impl CountedDay {
    /// The campaigns with copies of clicks, in order.
    pub(crate) fn campaigns(&self) -> Vec<i64> {
        Vec::from_iter(BTreeSet::from_iter(self.usages.iter().map(|sum| sum.usage.campaign_id)))
    }

    /// `terms` must be those by which the day was counted.
    ///
    /// # Errors
    /// `Overflow`; those of the tasks.
    #[clicktally_proto::boxed]
    pub(crate) async fn bill(
        &self,
        work: &Work,
        day: Day,
        terms: &TermsTimeline,
        budgets: &DayBudgets,
    ) -> Result<Bill, BillingError> {
        let sums = Vec::from_iter(self.usages.iter().map(|sum| sum.usage).filter(has_clicks));
        let mut bill = bill_by(budgets.order, &sums, terms, &budgets.elsewhere)?;
        if budgets.order == ClickOrder::ByPrice {
            return Ok(bill);
        }
        let needs_order = |billed: &&BilledUsage| {
            billed.usage.signed_price.is_some() || billed.unbilled_cause == Some(UnbilledCause::BudgetCap)
        };
        let ordered = BTreeSet::from_iter(bill.billed.iter().filter(needs_order).map(|of| of.usage.campaign_id));
        let priced = work.run(self.plan(day, &ordered, &sums, terms, &budgets.elsewhere)).await?;

        bill.billed.retain(|billed| !ordered.contains(&billed.usage.campaign_id));
        bill.local_days.retain(|amount| !ordered.contains(&amount.campaign_id));
        bill.accounts.retain(|account| !ordered.contains(&account.campaign_id));
        bill.cuts.clear();
        for Bill { billed, local_days, accounts, cuts } in priced.into_iter().map(|task| task.output) {
            bill.billed.extend(billed);
            bill.local_days.extend(local_days);
            bill.accounts.extend(accounts);
            bill.cuts.extend(cuts);
        }
        bill.billed.sort_by_key(|billed| billed.usage.campaign_id);
        bill.local_days.sort_by_key(|amount| amount.campaign_id);
        bill.accounts.sort_by_key(|account| account.campaign_id);
        bill.cuts.sort_by_key(|cut| cut.campaign_id);
        Ok(bill)
    }

    /// Gives each of the campaigns to one task, with the pieces that have its cells.
    fn plan(
        &self,
        day: Day,
        campaigns: &BTreeSet<i64>,
        sums: &[Usage],
        terms: &TermsTimeline,
        elsewhere: &BilledByCampaign,
    ) -> Vec<Planned<Price>> {
        let cells = &self.cells;
        assert!(cells.is_sorted_by_key(|piece| piece.extent.first_key), "a campaign's minutes come in order");
        let with_pieces = |campaign_id: &i64| {
            let keys = campaign_keys(campaign_id.cast_unsigned());
            let first = cells.partition_point(|piece| piece.extent.last_key < *keys.start());
            (first..cells.partition_point(|piece| piece.extent.first_key <= *keys.end()), *campaign_id)
        };
        let mut placed: Vec<(Range<usize>, i64)> = campaigns.iter().map(with_pieces).collect();
        placed.sort_by_key(|(pieces, _)| (pieces.start, pieces.end));
        // Small campaigns share a piece, which counts once.
        let neighbours = placed.chunk_by(|one, next| one.0 == next.0);
        let bytes = |some: &&[(Range<usize>, i64)]| -> u64 {
            cells[some[0].0.clone()].iter().map(|piece| piece.extent.bytes).sum()
        };
        let mut tasks = Vec::new();
        for batch in batches(neighbours, TASK_BYTES, bytes, |_, _| true) {
            let mut task = Price { day, sums: Vec::new(), terms: Vec::new(), elsewhere: BilledByCampaign::new() };
            let mut pieces = BTreeSet::new();
            for (own_pieces, campaign_id) in batch.into_iter().flatten() {
                let own_terms = of_campaign(terms.all(), *campaign_id, |terms| terms.campaign_id);
                for currency in BTreeSet::<Currency>::from_iter(own_terms.iter().map(|terms| terms.currency)) {
                    let budget = (*campaign_id, currency);
                    task.elsewhere.extend(elsewhere.get(&budget).map(|billed| (budget, billed.clone())));
                }
                task.terms.extend_from_slice(own_terms);
                task.sums.extend_from_slice(of_campaign(sums, *campaign_id, |usage| usage.campaign_id));
                pieces.extend(own_pieces.clone());
            }
            let inputs = vec![pieces.into_iter().map(|index| cells[index].clone()).collect()];
            tasks.push(Planned { task, inputs, day, place: tasks.len().to_string() });
        }
        tasks
    }
}

/// Bills the campaigns of `sums`. Its input may have cells of others too.
#[derive(Serialize, Deserialize)]
pub(super) struct Price {
    day: Day,
    sums: Vec<Usage>,
    terms: Vec<Terms>,
    elsewhere: BilledByCampaign,
}

impl Task for Price {
    const STAGE: &'static str = "price";
    const IS_KEPT: bool = false;
    type Output = Bill;

    fn run(self, context: &mut Context<'_>) -> Result<Bill, ArchiveError> {
        let terms = TermsTimeline::new(self.terms);
        let local_days = local_days_of(self.day, &terms);
        let mut open = OpenBill::new(ClickOrder::ByTime, &self.sums, &terms, &self.elsewhere);
        let (mut open_key, mut of_key) = (0, Vec::new());
        context.each_record(0, &mut |key, fields| {
            if std::mem::replace(&mut open_key, key) != key {
                open.add(take(&mut of_key));
            }
            let cell = ScannedCell::take(fields);
            if terms.newest(cell.campaign_id.cast_signed()).is_some() {
                of_key.extend(Some(usage_of(&cell, &local_days)).filter(has_clicks));
            }
        })?;
        open.add(of_key);
        Ok(open.finish())
    }
}
