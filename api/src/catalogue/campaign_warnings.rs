//! What an accepted edit of a campaign did not do, or what is still missing before the campaign is invoiced.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use clicktally_database::catalog::{Advertiser, advertiser};
use clicktally_proto::command::TermsFields;
use clicktally_proto::delivery::Pacing;
use clicktally_proto::event_time::WINDOW_MS;
use clicktally_proto::identity::ids::AdvertiserId;
use serde_json::json;

use super::campaign_body::{CampaignOutput, NamedTerms};
use super::campaign_view::CampaignView;
use super::credit_account::credit_warning;
use super::fields::in_words;
use crate::queries::history_error::{HistoryError, configured, within};
use crate::state::ApiState;

/// Campaigns are edited while PostgreSQL is away, too. So an edit waits no longer than this for it.
const LOOK_UP_MAX: Duration = Duration::from_millis(500);

pub(super) type FoundAdvertiser = Result<Option<Advertiser>, HistoryError>;

pub(super) async fn look_up_advertiser(api: &ApiState, id: AdvertiserId) -> FoundAdvertiser {
    within(LOOK_UP_MAX, advertiser(configured(api.postgres.as_ref())?, id)).await
}

/// An operator may set any budget, but an advertiser with a limit of 0 is meant to spend only what it has paid.
pub(super) async fn prepayment_warning(api: &Arc<ApiState>, advertiser: &FoundAdvertiser) -> Option<String> {
    let known = advertiser.as_ref().ok()?.as_ref()?;
    known.credit_limit.filter(|limit| limit.amount_micros == 0)?;
    tokio::time::timeout(LOOK_UP_MAX, credit_warning(api, known)).await.ok()?
}

/// `effective_from_ms` is that of the terms in `answer`.
pub(super) fn warnings(
    asked: &NamedTerms,
    answer: &CampaignOutput,
    effective_from_ms: u64,
    advertiser: &FoundAdvertiser,
) -> Vec<String> {
    let (id, from) = (&answer.terms.advertiser_id, &answer.terms.effective_from);
    let mut warnings = Vec::from_iter(match advertiser {
        Ok(Some(known)) if known.address.is_some() => None,
        Ok(Some(_)) => Some(format!(
            "advertiser '{id}' has no address, so it gets no invoice: set one under Advertisers on the page, or with PUT \
             /v1/advertisers/{{advertiser_id}}"
        )),
        Ok(None) => {
            Some(format!("advertiser '{id}' is unknown, so it gets no invoice: create it with POST /v1/advertisers"))
        }
        Err(_) => Some(format!("advertiser '{id}' may be unknown: PostgreSQL did not answer in time")),
    });
    if asked.read.state.is_some_and(|state| state != answer.state) {
        warnings.push(format!("the campaign stays {}: an edit does not resume it", answer.state.as_str()));
    }
    let plans = asked.effective_from_ms.is_some_and(|asked_ms| asked_ms > effective_from_ms);
    if !plans && asked.read.planned.as_ref().is_some_and(|planned| json!(planned) != json!(answer.planned)) {
        warnings.push("planned is ignored: plan terms with effective_from, and cancel them with DELETE".to_owned());
    }
    if asked.read.revision.is_none() && asked.effective_from_ms.is_some_and(|asked_ms| asked_ms < effective_from_ms) {
        warnings.push(format!("these terms hold from {from}: only the first terms of a campaign can be dated back"));
    }
    warnings
}

/// What planned terms and the calendar will make of the edit. An advertiser gets these warnings too.
pub(super) fn schedule_warnings(asked: &NamedTerms, edited: &CampaignView, answer: &CampaignOutput) -> Vec<String> {
    let mut warnings = Vec::new();
    let changed_ms = asked.terms.effective_from_ms.max(asked.now_ms);
    for (plan, shown) in edited.planned.iter().zip(&answer.planned) {
        let from = &shown.effective_from;
        let changed = asked.fields.into_iter().flat_map(TermsFields::names);
        let replaced = changed.filter(|name| plan.fields.is_some_and(|fields| fields.has(name)));
        let replaced = Vec::from_iter(replaced.map(in_words));
        warnings.extend(match (plan.terms.effective_from_ms.cmp(&changed_ms), plan.fields) {
            (Ordering::Greater, None) => Some(format!("the operator has planned terms that replace these at {from}")),
            (Ordering::Greater, Some(_)) if !replaced.is_empty() => {
                Some(format!("the operator has planned another {} from {from}", replaced.join(" and ")))
            }
            (Ordering::Equal, None) if changed_ms > asked.now_ms => {
                Some(format!("the plan for {from} replaces all terms, so it undoes every edit until then"))
            }
            _ => None,
        });
        let merged = plan.delivery.as_deref().filter(|_| plan.terms.effective_from_ms >= changed_ms);
        if merged.is_some_and(|merged| merged.begins_ms + 1 == merged.ends_ms) {
            warnings.push(format!("from {from} the flight ends before it begins, so the campaign will not serve"));
        }
        if merged.is_some_and(|merged| merged.pacing != Pacing::AsSoonAsPossible && !merged.is_paced()) {
            warnings.push(format!("from {from} pacing has no effect, because it needs an end or a daily budget"));
        }
    }
    let moves_end_back = |ends_ms: u64| ends_ms.saturating_add(WINDOW_MS) < asked.now_ms;
    if asked.fields.is_some_and(|fields| fields.has("delivery.ends_at"))
        && asked.delivery.as_ref().is_some_and(|new| moves_end_back(new.ends_ms))
    {
        warnings.push(
            "the end is in the past, but an edit changes no earlier click: those until now stay billed".to_owned(),
        );
    }
    let moves_day = |fields: TermsFields| fields.has("delivery.time_zone") && !fields.has("delivery.daily_budget");
    if asked.fields.is_some_and(moves_day)
        && asked.delivery.as_ref().is_some_and(|new| new.daily_budget_micros.is_some())
    {
        warnings.push("the daily budget starts anew if the new time zone has another date".to_owned());
    }
    warnings
}
