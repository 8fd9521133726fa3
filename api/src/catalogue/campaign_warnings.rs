//! What an accepted edit of a campaign did not do, or what is still missing before the campaign is invoiced.

use std::time::Duration;

use clicktally_database::catalog::{Advertiser, advertiser};
use clicktally_proto::identity::ids::AdvertiserId;
use serde_json::json;

use super::campaign_body::{CampaignOutput, NamedTerms};
use crate::queries::history_error::{HistoryError, configured, within};
use crate::state::ApiState;

/// Campaigns are edited while PostgreSQL is away, too. So an edit waits no longer than this for it.
const LOOK_UP_MAX: Duration = Duration::from_millis(500);

pub(super) type FoundAdvertiser = Result<Option<Advertiser>, HistoryError>;

pub(super) async fn look_up_advertiser(api: &ApiState, id: AdvertiserId) -> FoundAdvertiser {
    within(LOOK_UP_MAX, advertiser(configured(api.postgres.as_ref())?, id)).await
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
            "advertiser '{id}' has no address, so it gets no invoice: set one with PUT /v1/advertisers/{{advertiser_id}}"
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
