//! Which clicks of a campaign-day are billed. Pure: usage, terms and what other days took of the budget go in.
//!
//! Terms *and* budget apply as of the click. A click is billed while everything billed up to it fits into the budget of
//! its own terms. So lowering a budget later refunds nothing, as in the stream, and raising a budget later pays for no
//! earlier click.
//!
//! Clicks are billed by terms, then by minute and ad, and there the dearest first. The first click that does not fit
//! closes its [`BudgetLine`], so cheaper clicks after it are given away too. That lets reports name the free clicks from
//! amounts alone (docs/decisions/089-billed-amounts.md).
//!
//! Clicks that were invoiced as given away stay free, even if a verdict frees budget afterwards.
//!
//! A daily budget applies in the same way, to a day in the campaign's time zone. Such a local day overlaps two of the
//! UTC days that are billed, and both share its budget. A first daily budget also counts the earlier clicks of its day.
//!
//! Terms of a campaign that has been stopped for a while give all their clicks away.
//!
//! A click is billed in the currency of the terms it fell under, whatever terms came later. A campaign's currency
//! cannot change any more (`api/src/catalogue/campaigns.rs`), but the catalogue may hold terms from before that rule.
//! Failing the run for such a campaign would block the day for ever, and skipping its clicks would refund what is
//! already invoiced. So each currency of a campaign has a budget of its own, and no sum mixes two.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use clicktally_database::billing::{
    BilledByCampaign, ClickOrder, Cut, DayAccount, LineKey, LocalDayAmount, TermsTimeline, Usage,
};
use clicktally_proto::account::{Amounts, Run, utc_day};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::{SignedPrice, click_price};
use serde::{Deserialize, Serialize};

use super::budget_left::{budget_left, day_left};
use super::budget_line::{BudgetLine, cost};
use crate::error::{BillingError, bigint};

/// Why valid clicks are not billed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UnbilledCause {
    BudgetCap,
    Stopped,
    UnknownCampaign,
}

impl UnbilledCause {
    pub fn as_str(self) -> &'static str {
        match self {
            UnbilledCause::BudgetCap => "budget_cap",
            UnbilledCause::Stopped => "stopped",
            UnbilledCause::UnknownCampaign => "unknown_campaign",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BilledUsage {
    /// The sum of a campaign's usages under one revision at one price. It has no local day, minute or ad.
    pub usage: Usage,
    /// Number of clicks billed, at most `usage.clicks`. `unbilled_cause` is set exactly when it is less.
    pub billed_clicks: u64,
    pub amount_micros: Micros,
    pub unbilled_cause: Option<UnbilledCause>,
}

/// The bill of a day. Each list is ordered by campaign.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bill {
    /// The billed usages, ordered by campaign, revision and descending price.
    pub billed: Vec<BilledUsage>,
    /// The billed amount by local day, for campaigns with a delivery.
    pub local_days: Vec<LocalDayAmount>,
    /// One for each campaign and currency with terms.
    pub accounts: Vec<DayAccount>,
    /// Where the clicks begin that budgets give away.
    pub cuts: Vec<Cut>,
}

/// Bills whole clicks in the order of their time, while the budget of their own terms lasts. `usages` may have any order.
///
/// `billed_elsewhere` is what the documents of all *other* days bill each campaign. This day leaves enough budget for
/// what later days have already billed. So `billed ≤ budget, as of each click` holds over all days in whatever order
/// they are run, and a rerun of a day gives the same bill.
///
/// # Errors
/// `Overflow` if a number of clicks does not fit into 63 bits.
pub fn bill(
    usages: &[Usage],
    terms: &TermsTimeline,
    billed_elsewhere: &BilledByCampaign,
) -> Result<Bill, BillingError> {
    bill_by(ClickOrder::ByTime, usages, terms, billed_elsewhere)
}

/// As [`bill`], in the order that the day goes by.
///
/// # Errors
/// As [`bill`].
pub fn bill_by(
    order: ClickOrder,
    usages: &[Usage],
    terms: &TermsTimeline,
    billed_elsewhere: &BilledByCampaign,
) -> Result<Bill, BillingError> {
    bigint(usages.iter().map(|usage| usage.clicks).fold(0, u64::saturating_add), "clicks")?;
    let mut open = OpenBill::new(order, usages, terms, billed_elsewhere);
    open.add(usages.to_vec());
    Ok(open.finish())
}

/// A bill that takes its clicks a few at a time. Its memory grows with its lines, and not with the minutes and ads.
pub(crate) struct OpenBill<'a> {
    order: ClickOrder,
    terms: &'a TermsTimeline,
    elsewhere: &'a BilledByCampaign,
    prices: BTreeMap<LineKey, PriceLine>,
    budgets: BTreeMap<(i64, Currency), BilledHere>,
}

/// The clicks of one campaign, revision and price.
struct PriceLine {
    billed: BilledUsage,
    /// The valid clicks that are still to be added.
    awaited_clicks: u64,
}

/// Running totals of this bill for one campaign in one currency.
#[derive(Default)]
struct BilledHere {
    amounts: Amounts,
    local_days: BTreeMap<LocalDay, Micros>,
    /// By UTC day, revision, and the local day of a daily budget.
    lines: BTreeMap<(u32, i64, Option<LocalDay>), BudgetLine>,
}

impl<'a> OpenBill<'a> {
    /// `sums` has all clicks that will be added, in any grouping.
    pub(crate) fn new(
        order: ClickOrder,
        sums: &[Usage],
        terms: &'a TermsTimeline,
        elsewhere: &'a BilledByCampaign,
    ) -> OpenBill<'a> {
        let mut prices = BTreeMap::new();
        for sum in sums {
            let key @ (campaign_id, terms_revision, signed_price) = capped(*sum, terms).line();
            let usage = Usage { campaign_id, terms_revision, signed_price, ..Usage::default() };
            let billed = BilledUsage { usage, billed_clicks: 0, amount_micros: 0, unbilled_cause: None };
            let line = prices.entry(key).or_insert(PriceLine { billed, awaited_clicks: 0 });
            line.billed.usage.add_clicks(sum);
            line.awaited_clicks += sum.clicks;
        }
        OpenBill { order, terms, elsewhere, prices, budgets: BTreeMap::new() }
    }

    /// Bills usages in any order. Their minutes must be later than those that their campaigns had in earlier calls.
    pub(crate) fn add(&mut self, mut usages: Vec<Usage>) {
        usages.iter_mut().for_each(|usage| *usage = capped(*usage, self.terms));
        let is_by_price = self.order == ClickOrder::ByPrice || is_broken("dearest-billed-first");
        let rank = |usage: &Usage| {
            let Usage { campaign_id, terms_revision, local_day, minute, ad_id, .. } = *usage;
            let price = usage.signed_price.map(Reverse);
            (
                campaign_id,
                utc_day(minute),
                terms_revision,
                price.filter(|_| is_by_price),
                local_day,
                minute,
                ad_id,
                price,
            )
        };
        usages.sort_unstable_by_key(rank);
        for equal in usages.chunk_by(|one, next| rank(one) == rank(next)) {
            let mut usage = equal[0];
            equal[1..].iter().for_each(|more| usage.add_clicks(more));
            self.pay(&usage);
        }
    }

    fn pay(&mut self, usage: &Usage) {
        let PriceLine { billed, awaited_clicks } = self.prices.get_mut(&usage.line()).expect("the sums have all lines");
        *awaited_clicks -= usage.clicks;
        let Some(agreed) = self.terms.get(usage.campaign_id, usage.terms_revision) else {
            billed.unbilled_cause = (billed.usage.clicks > 0).then_some(UnbilledCause::UnknownCampaign);
            return;
        };
        let budget = (usage.campaign_id, agreed.currency);
        let (here, elsewhere) = (self.budgets.entry(budget).or_default(), self.elsewhere.get(&budget));
        let price_micros = click_price(usage.signed_price, agreed.cost_per_click_micros);
        let invoiced_free = elsewhere.and_then(|billed| billed.given_away.get(&(usage.terms_revision, price_micros)));
        let invoiced_free = invoiced_free.copied().unwrap_or(0);
        let elsewhere = elsewhere.filter(|_| !is_broken("budget-per-day"));
        let total_left_micros = budget_left(agreed, self.terms, elsewhere, here.amounts.billed_micros);
        let left_micros =
            total_left_micros.min(day_left(agreed, self.terms, usage.local_day, elsewhere, &here.local_days));
        let daily_day = agreed.daily_budget_micros().and(usage.local_day);
        let line = here.lines.entry((utc_day(usage.minute), usage.terms_revision, daily_day));
        let line = line.or_insert_with(|| BudgetLine::new(agreed, usage));

        let is_stopped = agreed.is_stopped && !is_broken("stop-billed");
        let billable = billed.usage.clicks.saturating_sub(invoiced_free) - billed.billed_clicks;
        let wanted = if is_stopped { 0 } else { usage.clicks.min(billable) };
        // Clicks at a price of 0 always fit the budget.
        let affordable = left_micros.checked_div(price_micros).map_or(u64::MAX, i64::unsigned_abs);
        let paid = if line.is_closed() { 0 } else { wanted.min(affordable) };
        let paid_micros = cost(paid, price_micros);
        assert!((0..=left_micros).contains(&paid_micros), "a click is never billed beyond the budget of its terms");

        let is_by_time = self.order == ClickOrder::ByTime && !is_broken("cheaper-click-fills-budget");
        let closes = is_by_time && !is_stopped && !line.is_closed() && paid < usage.clicks && paid == affordable;
        // An invoice says only how many clicks of a price are free, so they are the last ones. The closing click stays in
        // its run even then, so that the campaign's account closes the line too.
        let free = (usage.clicks - paid - u64::from(closes)).min(invoiced_free.saturating_sub(*awaited_clicks));
        let run = Run::of(usage.minute, usage.ad_id, price_micros, usage.clicks - free);
        if closes {
            line.close_at(run);
        }
        line.add(run, paid_micros, cost(free, price_micros), cost(usage.late_clicks, price_micros));
        if paid < usage.clicks {
            billed.unbilled_cause = Some(if is_stopped { UnbilledCause::Stopped } else { UnbilledCause::BudgetCap });
            if !is_stopped && self.order == ClickOrder::ByTime {
                line.cut(usage, price_micros, paid);
            }
        }
        billed.billed_clicks += paid;
        billed.amount_micros += paid_micros;
        if let Some(local_day) = usage.local_day.filter(|_| paid_micros > 0) {
            *here.local_days.entry(local_day).or_default() += paid_micros;
        }
        let more = Amounts {
            billed_micros: paid_micros,
            gross_micros: cost(usage.clicks, price_micros),
            late_micros: 0,
            given_back_micros: cost(usage.given_back_clicks, price_micros),
            given_back_clicks: usage.given_back_clicks.cast_signed(),
        };
        here.amounts = here.amounts + more;
    }

    pub(crate) fn finish(self) -> Bill {
        assert!(self.prices.values().all(|line| line.awaited_clicks == 0), "every click is billed or has a cause");
        let mut bill = Bill { billed: self.prices.into_values().map(|line| line.billed).collect(), ..Bill::default() };
        bill.billed.sort_by_key(|BilledUsage { usage, .. }| {
            (usage.campaign_id, usage.terms_revision, usage.signed_price.map(Reverse))
        });
        for ((campaign_id, currency), here) in self.budgets {
            let amount =
                |(local_day, amount_micros)| LocalDayAmount { campaign_id, currency, local_day, amount_micros };
            bill.local_days.extend(here.local_days.into_iter().map(amount));
            let mut account = DayAccount { campaign_id, currency, amounts: here.amounts, lines: Vec::new() };
            here.lines.into_values().for_each(|line| line.finish(&mut account, &mut bill.cuts));
            account.lines.sort_by_key(|(line, _)| line.rank());
            bill.accounts.push(account);
        }
        bill
    }
}

/// Drops a signed price that is not below the price of the terms. It changes nothing, so its clicks join the clicks
/// without a signed price.
fn capped(usage: Usage, terms: &TermsTimeline) -> Usage {
    let agreed = terms.get(usage.campaign_id, usage.terms_revision).filter(|_| !is_broken("signed-price-unbilled"));
    let is_lower = |signed: &SignedPrice| agreed.is_some_and(|agreed| signed.micros() < agreed.cost_per_click_micros);
    Usage { signed_price: usage.signed_price.filter(is_lower), ..usage }
}
