//! Which clicks of a campaign-day are billed. Pure: usage, terms and what other days took of the budget go in.
//!
//! Terms *and* budget apply as of the click. A click is billed while everything billed up to it fits into the budget of
//! its own terms. So a budget that is lowered later takes nothing back, as the stream takes nothing back, and a budget
//! that is raised later pays for no earlier click.
//!
//! Under one revision of terms, the clicks with the highest price are billed first. Cheaper ones use up the rest.
//!
//! Clicks that were invoiced as given away stay free, even if a verdict frees budget afterwards.
//!
//! A budget for the day holds for a day in the campaign's time zone, in the same way. Such a day has parts in two of
//! the days that are billed, and they share its budget. A first daily budget also counts the earlier clicks of its day.
//!
//! Terms of a campaign that has been stopped for a while give all their clicks away.
//!
//! A click is billed in the currency of the terms it fell under, whatever terms came later. A campaign's currency
//! cannot change any more (`api/src/catalogue/campaigns.rs`), but the catalogue may hold terms from before that rule.
//! A run that failed for such a campaign could never succeed again, and one that did not bill them would refund what is
//! invoiced already. So each currency of a campaign has a budget of its own, and no sum mixes two.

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
    /// At most `usage.clicks`; the cause is set exactly when it is less.
    pub billed_clicks: u64,
    pub amount_micros: Micros,
    pub unbilled_cause: Option<UnbilledCause>,
}

/// The bill of a day.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Bill {
    /// In order of campaign and revision, and then the highest price first.
    pub billed: Vec<BilledUsage>,
    /// What of it is for each local day of campaigns with a delivery.
    pub local_days: Vec<LocalDayAmount>,
}

/// What this bill has so far of one campaign in one currency.
#[derive(Debug, Default)]
struct BilledHere {
    amount_micros: Micros,
    local_days: BTreeMap<LocalDay, Micros>,
}

/// Bills whole clicks, terms in order of revision, while the budget of their own terms lasts.
///
/// `billed_elsewhere` is what documents of all *other* days bill each campaign. What later days billed fits into their
/// budgets after this day, too. So `billed ≤ budget, as of each click` holds over all days in whatever order they are
/// run, and a rerun of one gives the same again.
///
/// # Errors
/// `Overflow` when a click count times a price does.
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

/// A signed price that is not below that of the terms changes nothing, so its clicks join those without one.
fn capped(usage: Usage, terms: &TermsTimeline) -> Usage {
    let agreed = terms.get(usage.campaign_id, usage.terms_revision).filter(|_| !is_broken("signed-price-unbilled"));
    let is_lower = |signed: &SignedPrice| agreed.is_some_and(|agreed| signed.micros() < agreed.cost_per_click_micros);
    Usage { signed_price: usage.signed_price.filter(is_lower), ..usage }
}

/// One result for each campaign, revision and price, whatever local days its clicks are of.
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

/// Terms from before budgets had a bound must not make the sums of other campaigns overflow.
fn budget_of(terms: &Terms) -> Micros {
    terms.budget_micros.min(BUDGET_MICROS_MAX)
}

/// What a click under `agreed` may cost, after everything that was billed before it.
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
        // A revision that the catalogue has lost leaves no room.
        let budget_micros = terms.get(agreed.campaign_id, *revision).map_or(0, budget_of);
        left_micros = left_micros.min(budget_micros.saturating_sub(billed_micros));
    }
    // Below zero where the budget was lowered under what was billed already: nothing is left.
    left_micros.max(0)
}

/// What the day's budget of a click's own terms has left.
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
    // Free clicks are always within the budget.
    let affordable = left_micros.checked_div(price_micros).map_or(u64::MAX, i64::unsigned_abs);
    let billed_clicks = usage.clicks.min(affordable).min(clicks_max);
    let amount_micros = price_of(billed_clicks, price_micros).ok_or(BillingError::Overflow("an amount"))?;
    let unbilled_cause = (billed_clicks < usage.clicks).then_some(UnbilledCause::BudgetCap);
    Ok(BilledUsage { usage, billed_clicks, amount_micros, unbilled_cause })
}

#[cfg(test)]
mod tests {
    use clicktally_proto::delivery::{Delivery, LocalTime, Pacing};
    use clicktally_proto::money::Currency;
    use proptest::prelude::*;

    use super::*;

    fn terms(revision: i64, price: i64, budget: i64) -> Terms {
        Terms {
            campaign_id: 1,
            revision,
            advertiser_id: 9,
            name: "shoes".to_owned(),
            currency: Currency::USD,
            cost_per_click_micros: price,
            budget_micros: budget,
            effective_from_ms: 0,
            delivery: None,
            is_stopped: false,
            counts_whole_day: true,
        }
    }

    fn usage(terms_revision: i64, clicks: u64) -> Usage {
        Usage { campaign_id: 1, terms_revision, signed_price: None, local_day: None, clicks, invalid_clicks: 0 }
    }

    fn billed_before(earlier_micros: i64) -> BilledElsewhere {
        BilledElsewhere { earlier_micros, ..BilledElsewhere::default() }
    }

    fn earlier(earlier_micros: i64) -> BilledByCampaign {
        BTreeMap::from([((1, Currency::USD), billed_before(earlier_micros))])
    }

    fn amounts(usages: &[Usage], timeline: &TermsTimeline, elsewhere: &BilledByCampaign) -> Vec<i64> {
        bill(usages, timeline, elsewhere).unwrap().billed.iter().map(|billed| billed.amount_micros).collect()
    }

    #[test]
    fn a_budget_applies_as_of_the_click() {
        let timeline = TermsTimeline::new([terms(1, 100, 1_000), terms(2, 100, 500), terms(3, 100, 1_200)]);
        // Lowered under what was billed: nothing is taken back, and nothing more is billed before it is raised.
        assert_eq!(amounts(&[usage(1, 8), usage(2, 3), usage(3, 9)], &timeline, &earlier(0)), [800, 0, 400]);
        // The same, on days of their own.
        assert_eq!(amounts(&[usage(2, 3)], &timeline, &earlier(800)), [0]);
        assert_eq!(amounts(&[usage(3, 9)], &timeline, &earlier(800)), [400]);
        // A raised budget pays for no earlier click.
        assert_eq!(amounts(&[usage(2, 9), usage(3, 1)], &timeline, &earlier(0)), [500, 100]);
    }

    #[test]
    fn a_day_that_is_run_after_a_later_one_leaves_that_one_its_budget() {
        let timeline = TermsTimeline::new([terms(1, 100, 1_000), terms(2, 100, 500), terms(3, 100, 2_000)]);
        let later = |later: &[(i64, i64)]| {
            let billed = BilledElsewhere { later: later.to_vec(), ..BilledElsewhere::default() };
            BTreeMap::from([((1, Currency::USD), billed)])
        };
        assert_eq!(amounts(&[usage(1, 9)], &timeline, &later(&[(2, 400)])), [100], "500 were agreed on the later day");
        assert_eq!(amounts(&[usage(1, 9)], &timeline, &later(&[(2, 0), (3, 1_500)])), [500], "and 2,000 after it");
        assert_eq!(amounts(&[usage(1, 9)], &timeline, &later(&[(7, 1)])), [0], "terms that are not there any more");
    }

    #[test]
    fn clicks_that_were_invoiced_as_given_away_stay_free_when_budget_is_freed() {
        let timeline = TermsTimeline::new([terms(1, 100, 500)]);
        let freed = BilledElsewhere { given_away: BTreeMap::from([((1, 100), 3)]), ..billed_before(300) };
        let freed = BTreeMap::from([((1, Currency::USD), freed)]);
        let billed = [2, 3, 4, 9].map(|clicks| amounts(&[usage(1, clicks)], &timeline, &freed)[0]);
        assert_eq!(billed, [0, 0, 100, 200], "only further clicks are billed, within the budget");
    }

    #[test]
    fn the_parts_of_a_local_day_share_its_budget() {
        let with_days = |revision, daily_budget_micros| Terms {
            delivery: Some(Delivery {
                daily_budget_micros,
                pacing: Pacing::Even,
                ..Delivery::always(LocalTime::utc())
            }),
            ..terms(revision, 100, 1_500)
        };
        let timeline = TermsTimeline::new([with_days(1, Some(500)), with_days(2, Some(700)), with_days(3, None)]);
        let on = |revision, day, clicks| Usage { local_day: Some(LocalDay(day)), ..usage(revision, clicks) };
        let usages = [on(1, 8, 9), on(1, 9, 3), on(2, 9, 9), on(3, 9, 9)];
        // The day before has billed 400 of local day 8.
        let local_days = BTreeMap::from([(LocalDay(8), 400)]);
        let elsewhere = BilledElsewhere { earlier_micros: 400, local_days, ..BilledElsewhere::default() };
        let bill = bill(&usages, &timeline, &BTreeMap::from([((1, Currency::USD), elsewhere)])).unwrap();
        // 100 and 300; 400 up to the day's 700; and the 300 that the campaign has left.
        assert_eq!(bill.billed.iter().map(|billed| billed.amount_micros).collect::<Vec<_>>(), [400, 400, 300]);
        assert_eq!(bill.billed[0].usage.clicks, 12);
        assert_eq!(bill.billed[0].unbilled_cause, Some(UnbilledCause::BudgetCap));
        let days: Vec<_> = bill.local_days.iter().map(|day| (day.local_day.0, day.amount_micros)).collect();
        assert_eq!(days, [(8, 100), (9, 1_000)]);
    }

    #[test]
    fn what_the_budget_does_not_cover_is_given_away_in_whole_clicks_and_named() {
        let timeline = TermsTimeline::new([terms(1, 300, 1_000)]);
        let billed = bill(&[usage(1, 5)], &timeline, &BTreeMap::new()).unwrap().billed;
        assert_eq!((billed[0].billed_clicks, billed[0].amount_micros), (3, 900));
        assert_eq!(billed[0].unbilled_cause, Some(UnbilledCause::BudgetCap));
        // Other days left 350: one click more would cost 600.
        let billed = bill(&[usage(1, 5)], &timeline, &earlier(650)).unwrap().billed;
        assert_eq!((billed[0].billed_clicks, billed[0].amount_micros), (1, 300));
    }

    #[test]
    fn clicks_of_a_campaign_without_terms_are_not_billable_and_shown_so() {
        let billed = bill(&[usage(0, 5)], &TermsTimeline::default(), &BTreeMap::new()).unwrap().billed;
        assert_eq!((billed[0].billed_clicks, billed[0].unbilled_cause), (0, Some(UnbilledCause::UnknownCampaign)));
    }

    #[test]
    fn terms_in_a_currency_since_left_are_billed_in_it_and_against_their_own_budget() {
        let euro = Currency::try_from("EUR".to_owned()).unwrap();
        let in_euro = |revision| Terms { currency: euro, ..terms(revision, 1, 100) };
        let timeline = TermsTimeline::new([terms(1, 10, 100), terms(2, 10, 70), in_euro(3)]);
        let usages = [usage(1, 5), usage(2, 5), usage(3, 5)];
        let elsewhere = BTreeMap::from([((1, euro), billed_before(98)), ((1, Currency::USD), billed_before(0))]);
        let billed = bill(&usages, &timeline, &elsewhere).unwrap().billed;
        // Seven of ten clicks in dollars, and the euros that other days billed leave room for two clicks.
        assert_eq!(billed.iter().map(|b| b.billed_clicks).collect::<Vec<_>>(), [5, 2, 2]);
        assert_eq!(billed.iter().map(|b| b.amount_micros).collect::<Vec<_>>(), [50, 20, 2]);
    }

    #[test]
    fn no_budget_is_larger_than_its_bound_whatever_old_terms_say() {
        let timeline = TermsTimeline::new([terms(1, BUDGET_MICROS_MAX / 2, i64::MAX)]);
        let billed = bill(&[usage(1, 5)], &timeline, &BTreeMap::new()).unwrap().billed;
        assert_eq!((billed[0].billed_clicks, billed[0].amount_micros), (2, BUDGET_MICROS_MAX));
        let timeline = TermsTimeline::new([terms(1, 5_000_000_000_000_000_000, i64::MAX)]);
        assert_eq!(bill(&[usage(1, 5)], &timeline, &BTreeMap::new()).unwrap().billed[0].billed_clicks, 0);
    }

    #[test]
    fn a_price_that_overflows_is_an_error_not_a_wrong_amount() {
        let timeline = TermsTimeline::new([terms(1, 0, 0)]);
        assert_eq!(bill(&[usage(1, u64::MAX)], &timeline, &BTreeMap::new()).ok(), None);
    }

    proptest! {
        #[test]
        fn no_campaign_is_ever_billed_beyond_its_budget(
            budget in 0_i64..1_000_000, elsewhere in 0_i64..1_500_000,
            prices in proptest::collection::vec(0_i64..5_000, 1..4), clicks in 0_u64..1_000) {
            let timeline = TermsTimeline::new((1..).zip(&prices).map(|(revision, price)| terms(revision, *price, budget)));
            let usages: Vec<Usage> = (1..).zip(&prices).map(|(revision, _)| usage(revision, clicks)).collect();
            let billed = bill(&usages, &timeline, &earlier(elsewhere)).unwrap().billed;
            let total: i64 = billed.iter().map(|b| b.amount_micros).sum();
            prop_assert!(total <= (budget - elsewhere).max(0));
            for b in &billed {
                prop_assert_eq!(b.unbilled_cause.is_some(), b.billed_clicks < b.usage.clicks);
            }
        }
    }
}
