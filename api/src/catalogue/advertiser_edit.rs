//! What an advertiser with a credit limit may change of its own campaign. Pure.
//!
//! Clicks beyond the total or the daily budget are free, so neither may fall below what is spent and leased. Dates,
//! hours and pacing need no such rule: a click outside them is billed.

use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::Delivery;
use clicktally_proto::money::{Currency, Micros};

use super::fields::in_units;
use crate::problem::{Problem, ProblemKind};

/// Terms, and their delivery if they have one.
pub(super) type Terms<'a> = (&'a CampaignTerms, Option<&'a Delivery>);

#[derive(Debug, Clone, Copy)]
pub(super) struct EditFacts {
    pub(super) limit_currency: Currency,
    /// The new terms are for a later time.
    pub(super) is_planned: bool,
    /// Spent and leased.
    pub(super) used_micros: Micros,
    /// The same for the local day that the new delivery is in.
    pub(super) used_today_micros: Micros,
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
        let detail = format!("only the operator changes {field}: an advertiser changes budget and delivery");
        return Err(Problem::new(ProblemKind::Forbidden, detail).at(field));
    }
    check_budget(agreed, wanted.budget_micros, facts)?;
    let Some(delivery) = wanted_delivery else { return Ok(()) };
    let Some(daily_micros) = delivery.daily_budget_micros else { return Ok(()) };
    // In another time zone, today may be a day that has spent more.
    let is_tighter = agreed_delivery.is_none_or(|before| {
        before.local_time.zone() != delivery.local_time.zone()
            || before.daily_budget_micros.is_none_or(|before_micros| daily_micros < before_micros)
    });
    if is_tighter && daily_micros < facts.used_today_micros {
        let used = in_units(facts.used_today_micros, agreed.currency);
        let detail = format!("{used} is spent or leased today: give at least that, or pause the campaign");
        return Err(Problem::new(ProblemKind::AlreadySpent, detail).at("delivery.daily_budget"));
    }
    Ok(())
}

fn check_budget(agreed: &CampaignTerms, budget_micros: Micros, facts: EditFacts) -> Result<(), Problem> {
    let (kind, detail) = if budget_micros < agreed.budget_micros.min(facts.used_micros) {
        let used = in_units(facts.used_micros, agreed.currency);
        (ProblemKind::AlreadySpent, format!("{used} is spent or leased: give at least that, or pause the campaign"))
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
    use clicktally_proto::delivery::LocalTime;

    use super::*;

    const FACTS: EditFacts =
        EditFacts { limit_currency: Currency::USD, is_planned: false, used_micros: 60, used_today_micros: 20 };

    /// Status and field of the refusal; empty without one.
    fn refusal(agreed: Terms<'_>, wanted: Terms<'_>, facts: EditFacts) -> String {
        let written = |problem: Problem| format!("{} {}", problem.status, problem.errors[0].field.as_ref().unwrap());
        check_edit(agreed, wanted, facts).err().map(written).unwrap_or_default()
    }

    #[test]
    fn an_advertiser_changes_no_price_gets_no_free_clicks_and_undoes_no_budget_of_0() {
        let unused = EditFacts { used_micros: 0, ..FACTS };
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
        let terms = CampaignTerms::plain(7, 1, 100);
        let daily = |daily_budget_micros| Delivery { daily_budget_micros, ..Delivery::always(LocalTime::utc()) };
        let refused = "409 delivery.daily_budget";
        for (from, to, expected) in [(None, 19, refused), (Some(30), 19, refused), (Some(30), 20, ""), (Some(9), 9, "")]
        {
            assert_eq!(refusal((&terms, Some(&daily(from))), (&terms, Some(&daily(Some(to)))), FACTS), expected);
        }
    }
}
