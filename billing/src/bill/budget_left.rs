//! What the total budget and the daily budget have left for the next click.

use std::collections::BTreeMap;

use clicktally_database::billing::{BilledElsewhere, TermsTimeline};
use clicktally_database::catalog::Terms;
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::fault::is_broken;
use clicktally_proto::limits::BUDGET_MICROS_MAX;
use clicktally_proto::money::Micros;

/// The budget of the terms, capped at the current limit. Terms from before that limit must not overflow the sums that
/// other campaigns share.
pub(super) fn budget_of(terms: &Terms) -> Micros {
    terms.budget_micros.min(BUDGET_MICROS_MAX)
}

/// The total budget that remains for clicks under `agreed`, after what was billed before them and what later days need.
pub(super) fn budget_left(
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
pub(super) fn day_left(
    agreed: &Terms,
    terms: &TermsTimeline,
    local_day: Option<LocalDay>,
    elsewhere: Option<&BilledElsewhere>,
    here: &BTreeMap<LocalDay, Micros>,
) -> Micros {
    let daily_budget = agreed.daily_budget_micros().filter(|_| !is_broken("daily-budget-unbilled"));
    let Some(daily_budget) = daily_budget else { return Micros::MAX };
    let local_day = local_day.expect("usage under terms with a daily budget is that of a local day");
    let elsewhere = elsewhere.filter(|_| !is_broken("local-day-billed-twice"));
    let of_neighbours = elsewhere.and_then(|billed| billed.local_days.get(&local_day)).copied().unwrap_or(0);
    let of_this_day = here.get(&local_day).copied().unwrap_or(0);
    let later_micros = elsewhere.and_then(|billed| billed.later_local_days.get(&local_day));
    let mut rest_micros = later_micros.filter(|_| !is_broken("raise-refunds-its-day")).copied().unwrap_or(0);
    let mut billed_micros = (of_neighbours - rest_micros).saturating_add(of_this_day);
    let mut left_micros = daily_budget.saturating_sub(billed_micros);
    // The next UTC day begins with its clicks of this local day. Each must still fit the daily budget of its own terms.
    for (revision, amount_micros) in elsewhere.iter().flat_map(|billed| &billed.later) {
        let later_budget = terms.get(agreed.campaign_id, *revision).and_then(Terms::daily_budget_micros);
        let (Some(later_budget), micros @ 1..) = (later_budget, rest_micros.min(*amount_micros)) else { continue };
        rest_micros -= micros;
        billed_micros = billed_micros.saturating_add(micros);
        left_micros = left_micros.min(later_budget.saturating_sub(billed_micros));
    }
    left_micros.max(0)
}
