//! What an advertiser with a credit limit may change of its own campaign. Pure.
//!
//! Clicks beyond the total or the daily budget are free, so neither may fall below what is spent, leased and at risk.
//! Dates, hours and pacing need no such rule: the clicks that are under way are billed, because a stop takes a while.

use clicktally_budget::BudgetAnswer;
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::Delivery;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::text::time::format_time;

use super::fields::{in_units, in_words};
use crate::problem::{Problem, ProblemKind, UsedQuota};

/// An advertiser cannot edit a campaign that got so many revisions in the last 24 hours. Revisions are kept for ever.
pub(super) const DAILY_REVISIONS_MAX: u32 = 100;

/// Terms, and their delivery if they have one.
pub(super) type Terms<'a> = (&'a CampaignTerms, Option<&'a Delivery>);

#[derive(Debug, Clone, Copy)]
pub(super) struct EditFacts {
    pub(super) limit_currency: Currency,
    /// The new terms are for a later time.
    pub(super) is_planned: bool,
    /// Spent and leased. Only a lowered budget needs it.
    pub(super) used_micros: Micros,
    /// Spent and leased on the local day that the new delivery is in.
    pub(super) used_today_micros: Micros,
    /// See [`unseen_micros`].
    pub(super) unseen_micros: Option<Micros>,
}

impl EditFacts {
    /// The least that a lowered budget must cover.
    fn floor_micros(self, used_micros: Micros) -> Result<Micros, Problem> {
        let detail = "this node cannot tell the money at risk, so it lowers no budget: retry, or pause the campaign";
        let unseen_micros = self.unseen_micros.ok_or_else(|| Problem::new(ProblemKind::NotReady, detail))?;
        Ok(used_micros.saturating_add(unseen_micros))
    }
}

/// The money at risk without leases: what clicks may cost that are not counted yet. `None` if the check cannot tell.
pub(super) fn unseen_micros(answer: &BudgetAnswer) -> Option<Micros> {
    let at_risk = answer.at_risk.filter(|_| answer.risk_inputs.blind_ms.is_some())?;
    Some(at_risk.amount_micros.saturating_sub(answer.risk_inputs.leased_micros).max(0))
}

/// `began_ms`: when the campaign's revisions took effect, newest first.
pub(super) fn check_rate(began_ms: &[UnixMillis], now_ms: UnixMillis) -> Result<(), Problem> {
    let oldest_ms = began_ms.get(DAILY_REVISIONS_MAX as usize - 1);
    let next_ms = oldest_ms.map_or(0, |oldest_ms| oldest_ms.saturating_add(DAY_MS));
    if next_ms <= now_ms {
        return Ok(());
    }
    let detail = format!(
        "the campaign has changed {DAILY_REVISIONS_MAX} times in 24 hours: edit it again at {}, or ask the operator",
        format_time(next_ms)
    );
    let seconds = |span_ms: u64| u32::try_from(span_ms.div_ceil(1_000)).unwrap_or(u32::MAX);
    let quota = UsedQuota {
        units_max: DAILY_REVISIONS_MAX,
        window_s: seconds(DAY_MS),
        retry_after_s: seconds(next_ms - now_ms),
    };
    Err(Problem { quota: Some(Box::new(quota)), ..Problem::new(ProblemKind::TooManyRequests, detail) })
}

/// A higher budget must also fit the credit limit, which the caller checks.
pub(super) fn check_edit(
    (agreed, agreed_delivery): Terms<'_>,
    (wanted, wanted_delivery): Terms<'_>,
    facts: EditFacts,
) -> Result<(), Problem> {
    let of_operator = [
        ("effective_from", facts.is_planned),
        ("advertiser_id", wanted.advertiser_id != agreed.advertiser_id),
        ("name", wanted.name != agreed.name),
        ("cost_per_click", wanted.cost_per_click_micros != agreed.cost_per_click_micros),
        ("tolerance", wanted.tolerance_micros != agreed.tolerance_micros),
    ];
    if let Some((field, _)) = of_operator.into_iter().find(|(_, is_changed)| *is_changed) {
        let detail =
            format!("only the operator changes the {}: an advertiser changes budget and delivery", in_words(field));
        return Err(Problem::new(ProblemKind::Forbidden, detail).at(field));
    }
    check_budget(agreed, wanted.budget_micros, facts)?;
    let Some(delivery) = wanted_delivery else { return Ok(()) };
    let Some(daily_micros) = delivery.daily_budget_micros else { return Ok(()) };
    let before_micros = agreed_delivery.and_then(|before| before.daily_budget_micros);
    if before_micros != Some(daily_micros) && daily_micros < agreed.cost_per_click_micros {
        let price = in_units(agreed.cost_per_click_micros, agreed.currency);
        let detail = format!("a click costs {price}: give at least that, or pause the campaign");
        return Err(Problem::new(ProblemKind::Forbidden, detail).at("delivery.daily_budget"));
    }
    // In another time zone, today may be a day that has spent more.
    let is_tighter = before_micros.is_none_or(|before_micros| daily_micros < before_micros)
        || agreed_delivery.is_some_and(|before| before.local_time.zone() != delivery.local_time.zone());
    let floor_micros = if is_tighter { facts.floor_micros(facts.used_today_micros)? } else { 0 };
    if daily_micros < floor_micros {
        let floor = in_units(floor_micros, agreed.currency);
        let detail = format!("{floor} is spent, leased or at risk today: give at least that, or pause the campaign");
        return Err(Problem::new(ProblemKind::AlreadySpent, detail).at("delivery.daily_budget"));
    }
    Ok(())
}

fn check_budget(agreed: &CampaignTerms, budget_micros: Micros, facts: EditFacts) -> Result<(), Problem> {
    let is_lower = budget_micros < agreed.budget_micros;
    let floor_micros = if is_lower { facts.floor_micros(facts.used_micros)?.min(agreed.budget_micros) } else { 0 };
    let (kind, detail) = if budget_micros < floor_micros {
        let floor = in_units(floor_micros, agreed.currency);
        let detail = format!("{floor} is spent, leased or at risk: give at least that, or pause the campaign");
        (ProblemKind::AlreadySpent, detail)
    } else if agreed.budget_micros == 0 && budget_micros > 0 {
        (ProblemKind::Forbidden, "the operator has set the budget to 0: ask the operator to raise it".to_owned())
    } else if agreed.budget_micros > 0 && budget_micros == 0 {
        (ProblemKind::Forbidden, "only the operator sets a budget of 0: pause the campaign instead".to_owned())
    } else if budget_micros > agreed.budget_micros && agreed.currency != facts.limit_currency {
        let (limit, own) = (facts.limit_currency, agreed.currency);
        let detail =
            format!("the credit limit is in {limit}, and this campaign in {own}: ask the operator to raise it");
        (ProblemKind::CreditShort, detail)
    } else {
        return Ok(());
    };
    Err(Problem::new(kind, detail).at("budget"))
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use clicktally_budget::{LaneFailure, close};
    use clicktally_proto::delivery::LocalTime;
    use clicktally_proto::money::Money;

    use super::*;

    const FACTS: EditFacts = EditFacts {
        limit_currency: Currency::USD,
        is_planned: false,
        used_micros: 55,
        used_today_micros: 15,
        unseen_micros: Some(5),
    };

    /// Status and field of the refusal; empty without one.
    fn refusal(agreed: Terms<'_>, wanted: Terms<'_>, facts: EditFacts) -> String {
        let written = |problem: Problem| format!("{} {}", problem.status, problem.errors[0].field.as_ref().unwrap());
        check_edit(agreed, wanted, facts).err().map(written).unwrap_or_default()
    }

    #[test]
    fn an_advertiser_changes_no_price_gets_no_free_clicks_and_undoes_no_budget_of_0() {
        let unused = EditFacts { used_micros: 0, used_today_micros: 0, unseen_micros: Some(0), ..FACTS };
        let in_euros = EditFacts { limit_currency: Currency::try_from("EUR".to_owned()).unwrap(), ..FACTS };
        for (from, (price, to), facts, expected) in [
            (100, (1, 60), FACTS, ""),
            (100, (1, 59), FACTS, "409 budget"),
            (50, (1, 50), FACTS, ""),
            (100, (2, 100), FACTS, "403 cost_per_click"),
            (100, (1, 100), EditFacts { is_planned: true, ..FACTS }, "403 effective_from"),
            (0, (1, 100), unused, "403 budget"),
            (100, (1, 0), unused, "403 budget"),
            (100, (1, 101), in_euros, "409 budget"),
            (100, (1, 99), in_euros, ""),
        ] {
            let (agreed, wanted) = (CampaignTerms::plain(7, 1, from), CampaignTerms::plain(7, price, to));
            assert_eq!(refusal((&agreed, None), (&wanted, None), facts), expected, "{from} to {to}");
        }
        let terms = CampaignTerms::plain(7, 3, 100);
        let daily = |micros| Delivery { daily_budget_micros: Some(micros), ..Delivery::always(LocalTime::utc()) };
        let (spent, below_a_click) = ("409 delivery.daily_budget", "403 delivery.daily_budget");
        for (from, to, facts, expected) in [
            (None, 19, FACTS, spent),
            (Some(30), 19, FACTS, spent),
            (Some(30), 20, FACTS, ""),
            (Some(9), 9, FACTS, ""),
            (None, 0, unused, below_a_click),
            (Some(30), 2, unused, below_a_click),
            (Some(30), 3, unused, ""),
            (Some(0), 0, unused, ""),
        ] {
            let (agreed, wanted) = (from.map(daily), daily(to));
            assert_eq!(
                refusal((&terms, agreed.as_ref()), (&terms, Some(&wanted)), facts),
                expected,
                "{from:?} to {to}"
            );
        }
    }

    #[test]
    fn leases_count_once_and_an_unknown_risk_allows_only_raises() {
        let mut answer = close(7, LaneFailure::Full, 0);
        answer.at_risk = Some(Money { amount_micros: 45, currency: Currency::USD });
        answer.risk_inputs.leased_micros = 40;
        let blind = EditFacts { unseen_micros: unseen_micros(&answer), ..FACTS };
        let status = |budget_micros| {
            let (agreed, wanted) = (CampaignTerms::plain(7, 1, 100), CampaignTerms::plain(7, 1, budget_micros));
            check_edit((&agreed, None), (&wanted, None), blind).err().map(|problem| problem.status)
        };
        assert_eq!([status(99), status(101)], [Some(503), None]);
        answer.risk_inputs.blind_ms = Some(2_000);
        assert_eq!(unseen_micros(&answer), Some(5));
    }

    #[test]
    fn an_edit_waits_until_the_hundredth_newest_revision_is_a_day_old() {
        let began_ms: Vec<UnixMillis> = (1..=100).rev().map(|second| second * 1_000).collect();
        assert_eq!(check_rate(&began_ms[..99], 101_000), Ok(()));
        assert_eq!(check_rate(&began_ms, DAY_MS + 1_000), Ok(()));
        let refused = check_rate(&began_ms, DAY_MS - 500).unwrap_err().into_response();
        assert_eq!(refused.status(), 429);
        assert_eq!(refused.headers()["retry-after"], "2");
        assert_eq!(refused.headers()["ratelimit-policy"], "\"requests\";q=100;w=86400");
    }
}
