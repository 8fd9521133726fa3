//! What a planned PUT changes, and what a cut of a budget has changed in the plans. Pure.

use clicktally_proto::command::{CampaignTerms, TermsFields};
use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::money::Micros;
use clicktally_proto::text::time::format_time;
use serde_json::json;

use super::campaign_body::{Plan, TermsOutput};
use super::campaign_view::CampaignView;

pub(super) const NOTHING_PLANNED: &str = "these terms equal those before their time, so the plan changes nothing: to \
                                          plan a field whatever is edited meanwhile, name it in a PATCH";

/// The fields in which planned terms differ from the terms that precede them. Without `delivery`, no field of the
/// delivery differs.
pub(super) fn changed_fields(
    current: &CampaignView,
    terms: &CampaignTerms,
    delivery: Option<&Delivery>,
) -> TermsFields {
    let always = Delivery::always(LocalTime::utc());
    let mut terms_before = &current.campaign.terms;
    let mut delivery_before = current.delivery.as_deref().unwrap_or(&always);
    for plan in current.planned.iter().filter(|plan| plan.terms.effective_from_ms < terms.effective_from_ms) {
        terms_before = &*plan.terms;
        delivery_before = plan.delivery.as_deref().unwrap_or(delivery_before);
    }
    // The stored offsets of a time zone depend on the day of the edit, so terms are compared as they are written.
    let before = json!(TermsOutput::of(terms_before, Some(delivery_before), |_| String::new()));
    let after = json!(TermsOutput::of(terms, delivery.or(Some(delivery_before)), |_| String::new()));
    TermsFields::of(|name| {
        let path = format!("/{}", name.replace('.', "/"));
        before.pointer(&path) != after.pointer(&path)
    })
}

/// Says which planned budgets an edit has lowered or cancelled. `before` and `after` are the plans around that edit.
pub(super) fn cut_notes(before: &[Plan], after: &[Plan]) -> Vec<String> {
    let total = |plan: &Plan| Some(plan.terms.budget_micros);
    let daily = |plan: &Plan| plan.delivery.as_ref().map(|own| own.daily_budget_micros.unwrap_or(Micros::MAX));
    let mut notes = Vec::new();
    for plan in before {
        let revised = after.iter().find(|revised| revised.terms.effective_from_ms == plan.terms.effective_from_ms);
        for (field, words, planned_micros, revised_micros) in [
            ("budget", "budget", total(plan), revised.and_then(total)),
            ("delivery.daily_budget", "daily budget", daily(plan), revised.and_then(daily)),
        ] {
            if plan.fields.is_none_or(|fields| fields.has(field)) && revised_micros < planned_micros {
                let from = format_time(plan.terms.effective_from_ms);
                let result = if revised.is_some() { "it keeps the lower amount" } else { "it is cancelled" };
                notes.push(format!("the plan for {from} would have raised the {words} again, so {result}"));
            }
        }
    }
    notes
}
