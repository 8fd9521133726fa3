//! Which clicks of a campaign-day are billed. Pure: usage, terms and what other days took of the budget go in.
//!
//! Terms *and* budget apply as of the click. A click is billed while everything billed up to it fits into the budget of
//! its own terms. So lowering a budget later refunds nothing, as in the stream, and raising a budget later pays for no
//! earlier click.
//!
//! Under one revision of terms, the clicks with the highest price are billed first. Cheaper ones use up the rest.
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

use clicktally_database::billing::{BilledByCampaign, BilledElsewhere, LineKey, LocalDayAmount, Usage};
use clicktally_database::catalog::Terms;
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::fault::is_broken;
use clicktally_proto::limits::BUDGET_MICROS_MAX;
use clicktally_proto::money::{Currency, Micros, price_of};
use clicktally_proto::signed_price::{SignedPrice, click_price};

use crate::error::BillingError;
use clicktally_database::billing::TermsTimeline;

/// Why valid clicks are not billed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BilledUsage {
    pub usage: Usage,
    /// Number of clicks billed, at most `usage.clicks`. `unbilled_cause` is set exactly when it is less.
    pub billed_clicks: u64,
    pub amount_micros: Micros,
    pub unbilled_cause: Option<UnbilledCause>,
}

/// The bill of a day.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Bill {
    /// The billed usages, ordered by campaign, revision and descending price.
    pub billed: Vec<BilledUsage>,
    /// The billed amount by local day, for campaigns with a delivery.
    pub local_days: Vec<LocalDayAmount>,
    /// One for each campaign and currency with terms, in that order.
    pub accounts: Vec<DayAccount>,
}

/// Running totals of this bill for one campaign in one currency.
#[derive(Debug, Default)]
struct BilledHere {
    amount_micros: Micros,
    local_days: BTreeMap<LocalDay, Micros>,
}

/// Bills whole clicks, terms in order of revision, while the budget of their own terms lasts.
///
/// `billed_elsewhere` is what the documents of all *other* days bill each campaign. This day leaves enough budget for
/// what later days have already billed. So `billed ≤ budget, as of each click` holds over all days in whatever order
/// they are run, and a rerun of a day gives the same bill.
///
/// # Errors
/// `Overflow` if an amount does not fit into 64 bits.
pub fn bill(
    usages: &[Usage],
    terms: &TermsTimeline,
    billed_elsewhere: &BilledByCampaign,
) -> Result<Bill, BillingError> {
    let mut sorted: Vec<Usage> = usages.iter().map(|usage| capped(*usage, terms)).collect();
    sorted.sort_unstable_by_key(|usage| {
        (usage.campaign_id, usage.terms_revision, usage.signed_price.map(Reverse), usage.local_day)
    });
    let mut billed_here: BTreeMap<(i64, Currency), BilledHere> = BTreeMap::new();
    let mut billed = Vec::with_capacity(sorted.len());
    let mut billable = billable_clicks(&sorted, terms, billed_elsewhere);
    for usage in sorted {
        let Some(agreed) = terms.get(usage.campaign_id, usage.terms_revision) else {
            let unbilled_cause = (usage.clicks > 0).then_some(UnbilledCause::UnknownCampaign);
            add(&mut billed, BilledUsage { usage, billed_clicks: 0, amount_micros: 0, unbilled_cause });
            continue;
        };
        if agreed.is_stopped && !is_broken("stop-billed") {
            let unbilled_cause = (usage.clicks > 0).then_some(UnbilledCause::Stopped);
            add(&mut billed, BilledUsage { usage, billed_clicks: 0, amount_micros: 0, unbilled_cause });
            continue;
        }
        let budget = (usage.campaign_id, agreed.currency);
        let here = billed_here.entry(budget).or_default();
        let elsewhere = billed_elsewhere.get(&budget);
        let elsewhere = elsewhere.filter(|_| !is_broken("budget-per-day"));
        let left_micros = budget_left(agreed, terms, elsewhere, here.amount_micros).min(day_left(
            agreed,
            usage.local_day,
            elsewhere,
            here,
        ));
        let price_micros = click_price(usage.signed_price, agreed.cost_per_click_micros);
        let clicks_max = billable.entry(usage.line()).or_default();
        let result = bill_one(usage, price_micros, left_micros, *clicks_max)?;
        *clicks_max -= result.billed_clicks;
        assert!(result.amount_micros <= left_micros, "a click is never billed beyond the budget of its terms");
        let sum = |billed: Micros| billed.checked_add(result.amount_micros).ok_or(BillingError::Overflow("an amount"));
        here.amount_micros = sum(here.amount_micros)?;
        if let Some(local_day) = usage.local_day {
            let of_day = here.local_days.entry(local_day).or_default();
            *of_day = sum(*of_day)?;
        }
        add(&mut billed, result);
    }
    let local_days = billed_here.into_iter().flat_map(|((campaign_id, currency), here)| {
        let amounts = here.local_days.into_iter().filter(|(_, amount_micros)| *amount_micros > 0);
        amounts.map(move |(local_day, amount_micros)| LocalDayAmount {
            campaign_id,
            currency,
            local_day,
            amount_micros,
        })
    });
    Ok(Bill { billed, local_days: local_days.collect() })
}

/// The valid clicks of each line, less those that were invoiced as given away.
fn billable_clicks(usages: &[Usage], terms: &TermsTimeline, elsewhere: &BilledByCampaign) -> BTreeMap<LineKey, u64> {
    let mut billable: BTreeMap<LineKey, u64> = BTreeMap::new();
    for usage in usages {
        *billable.entry(usage.line()).or_default() += usage.clicks;
    }
    for (&(campaign_id, revision, signed_price), clicks) in &mut billable {
        let given_away = terms.get(campaign_id, revision).and_then(|agreed| {
            let line = (revision, click_price(signed_price, agreed.cost_per_click_micros));
            elsewhere.get(&(campaign_id, agreed.currency))?.given_away.get(&line).copied()
        });
        *clicks = clicks.saturating_sub(given_away.unwrap_or(0));
    }
    billable
}

/// Drops a signed price that is not below the price of the terms. It changes nothing, so its clicks join the clicks
/// without a signed price.
fn capped(usage: Usage, terms: &TermsTimeline) -> Usage {
    let agreed = terms.get(usage.campaign_id, usage.terms_revision).filter(|_| !is_broken("signed-price-unbilled"));
    let is_lower = |signed: &SignedPrice| agreed.is_some_and(|agreed| signed.micros() < agreed.cost_per_click_micros);
    Usage { signed_price: usage.signed_price.filter(is_lower), ..usage }
}

/// Appends a result, and merges the local days of one campaign, revision and price into one entry.
fn add(billed: &mut Vec<BilledUsage>, result: BilledUsage) {
    let usage = Usage { local_day: None, ..result.usage };
    match billed.last_mut().filter(|last| last.usage.line() == usage.line()) {
        None => billed.push(BilledUsage { usage, ..result }),
        Some(sum) => {
            sum.usage.clicks += usage.clicks;
            sum.usage.invalid_clicks += usage.invalid_clicks;
            sum.billed_clicks += result.billed_clicks;
            sum.amount_micros += result.amount_micros;
            sum.unbilled_cause = sum.unbilled_cause.or(result.unbilled_cause);
        }
    }
}

/// The budget of the terms, capped at the current limit. Terms from before that limit must not overflow the sums that
/// other campaigns share.
fn budget_of(terms: &Terms) -> Micros {
    terms.budget_micros.min(BUDGET_MICROS_MAX)
}

/// The total budget that remains for clicks under `agreed`, after what was billed before them and what later days need.
fn budget_left(
    agreed: &Terms,
    terms: &TermsTimeline,
    elsewhere: Option<&BilledElsewhere>,
    here_micros: Micros,
) -> Micros {
    let (earlier_micros, later) = elsewhere.map_or((0, &[][..]), |billed| (billed.earlier_micros, &billed.later));
    assert!(earlier_micros >= 0, "documents of other days bill nothing or something, or the budget would grow");
    let mut billed_micros = earlier_micros.saturating_add(here_micros);
    let in_force = if is_broken("rerun-refunds") { terms.newest(agreed.campaign_id) } else { Some(agreed) };
    let mut left_micros = in_force.map_or(0, budget_of).saturating_sub(billed_micros);
    for (revision, amount_micros) in later.iter().filter(|(_, amount_micros)| *amount_micros > 0) {
        billed_micros = billed_micros.saturating_add(*amount_micros);
        // If the catalogue has lost a revision, assume a budget of 0, so that nothing is overbilled.
        let budget_micros = terms.get(agreed.campaign_id, *revision).map_or(0, budget_of);
        left_micros = left_micros.min(budget_micros.saturating_sub(billed_micros));
    }
    // The remainder is negative if the budget was lowered below the billed amount.
    left_micros.max(0)
}

/// The daily budget that remains under `agreed` on this local day. Unlimited if the terms have no daily budget.
fn day_left(
    agreed: &Terms,
    local_day: Option<LocalDay>,
    elsewhere: Option<&BilledElsewhere>,
    here: &BilledHere,
) -> Micros {
    let daily_budget = agreed.daily_budget_micros().filter(|_| !is_broken("daily-budget-unbilled"));
    let Some(daily_budget) = daily_budget else { return Micros::MAX };
    let local_day = local_day.expect("usage under terms with a daily budget is that of a local day");
    let elsewhere = elsewhere.filter(|_| !is_broken("local-day-billed-twice"));
    let of_neighbours = elsewhere.and_then(|billed| billed.local_days.get(&local_day)).copied().unwrap_or(0);
    let of_this_day = here.local_days.get(&local_day).copied().unwrap_or(0);
    daily_budget.saturating_sub(of_neighbours).saturating_sub(of_this_day).max(0)
}

fn bill_one(
    usage: Usage,
    price_micros: Micros,
    left_micros: Micros,
    clicks_max: u64,
) -> Result<BilledUsage, BillingError> {
    assert!(price_micros >= 0, "terms are read with a price of zero or more");
    // Clicks at a price of 0 always fit the budget.
    let affordable = left_micros.checked_div(price_micros).map_or(u64::MAX, i64::unsigned_abs);
    let billed_clicks = usage.clicks.min(affordable).min(clicks_max);
    let amount_micros = price_of(billed_clicks, price_micros).ok_or(BillingError::Overflow("an amount"))?;
    let unbilled_cause = (billed_clicks < usage.clicks).then_some(UnbilledCause::BudgetCap);
    Ok(BilledUsage { usage, billed_clicks, amount_micros, unbilled_cause })
}
