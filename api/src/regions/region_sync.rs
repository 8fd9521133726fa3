//! `POST /v1/regions/sync`: what a secondary region copies from the primary.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use clicktally_database::privacy::{NumberedRequest, hashes_of, requests_after};
use clicktally_privacy::request::RequestKind;
use clicktally_privacy::{SubjectHash, SubjectKey};
use clicktally_proto::identity::ids::AdId;
use clicktally_raft_store::regions::progress;
use clicktally_state::ads::Ad;
use clicktally_state::group_state::GroupState;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::catalogue::ads::ITEMS_MAX;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::state::region_link::fit::RegionFit;
use crate::state::region_rates::Delivered;
use crate::state::{ApiState, READY_STALENESS_MAX};

/// One request may have a million subjects.
const REQUESTS_DEADLINE: Duration = Duration::from_secs(30);

/// The parts that are wanted. The primary's settings are always sent.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SyncQuestion {
    pub link_keys: bool,
    /// Asks for the erasures and opt-outs with a higher number.
    pub requests_after: Option<i64>,
    pub ads_after: Option<AdCursor>,
}

/// A position among the ads of one group, which are ordered by revision and then by id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdCursor {
    pub group: u16,
    pub revision: u64,
    pub ad: u64,
}

/// Each list is one page.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct SyncAnswer {
    pub primary: RegionFit,
    /// What the primary has read of each secondary.
    pub delivered: BTreeMap<String, Delivered>,
    /// The secrets, by the names of their keys.
    pub link_keys: BTreeMap<String, String>,
    pub requests: Vec<CopiedRequest>,
    pub ads: Vec<CopiedAd>,
    /// Null if there are no ads.
    pub next_ads: Option<AdCursor>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CopiedAd {
    pub ad_id: String,
    pub campaign_id: String,
    /// The campaigns that the ad has left for other advertisers, by the time of the move in epoch milliseconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub handovers: BTreeMap<u64, String>,
    /// The same for its recent moves within one advertiser.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub moves: BTreeMap<u64, String>,
}

/// An erasure or an opt-out. It holds keyed hashes, and no subject.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct CopiedRequest {
    pub number: i64,
    pub id: String,
    pub is_erasure: bool,
    pub requested_at_ms: u64,
    /// The key of the hashes, in hexadecimal.
    pub key: String,
    /// 32 hexadecimal digits for each subject.
    pub hashes: String,
}

impl CopiedRequest {
    fn of(NumberedRequest { number, request, key, hashes }: NumberedRequest) -> CopiedRequest {
        CopiedRequest {
            number,
            is_erasure: request.kind == RequestKind::Erasure,
            requested_at_ms: request.requested_at_ms,
            id: request.id,
            key: hex::encode(key.0),
            hashes: hex::encode(hashes),
        }
    }

    pub fn kind(&self) -> RequestKind {
        if self.is_erasure { RequestKind::Erasure } else { RequestKind::OptOut }
    }

    /// # Errors
    /// The key or the hashes are not hexadecimal.
    pub fn subjects(&self) -> Result<(SubjectKey, Vec<SubjectHash>), hex::FromHexError> {
        let mut key = SubjectKey::default();
        hex::decode_to_slice(&self.key, &mut key.0)?;
        Ok((key, hashes_of(&hex::decode(&self.hashes)?)))
    }
}

/// Copy what a secondary region needs
///
/// The nodes of a secondary call this at the primary, for its settings, link keys, ads, opt-outs and erasures. The
/// answer holds secrets, so only the role `region` may call it.
#[utoipa::path(
    post, path = "/v1/regions/sync", tag = "regions", request_body = SyncQuestion,
    responses((status = 200, body = SyncAnswer), (status = 503, description = "A replica is stale, or PostgreSQL did not answer", body = Problem))
)]
pub async fn sync_region(State(state): State<Arc<ApiState>>, body: BodyBytes) -> Result<Json<SyncAnswer>, Problem> {
    if !state.region_link.is_primary() {
        return Err(Problem::invalid("this cluster is not a primary region: set [region] name in its configuration"));
    }
    let question: SyncQuestion = body.json()?;
    let mut answer = SyncAnswer { primary: state.region_link.own(), ..SyncAnswer::default() };
    let regions = progress(state.groups.iter().map(|group| &**group));
    answer.delivered = regions.iter().map(|region| (region.name.clone(), Delivered::of(region))).collect();
    if question.link_keys {
        answer.link_keys.clone_from(state.links.keys().secrets());
    }
    if let Some(number) = question.requests_after {
        let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
        let requests = within(REQUESTS_DEADLINE, requests_after(database, number)).await.map_err(unavailable)?;
        answer.requests = requests.into_iter().map(CopiedRequest::of).collect();
    }
    if let Some(after) = question.ads_after {
        (answer.ads, answer.next_ads) = ads_after(&state, after).await?;
    }
    Ok(Json(answer))
}

async fn ads_after(state: &ApiState, after: AdCursor) -> Result<(Vec<CopiedAd>, Option<AdCursor>), Problem> {
    let group = state.groups.get(usize::from(after.group));
    let group = group.ok_or_else(|| Problem::invalid(format!("the primary has no group {}", after.group)))?;
    if group.staleness().is_none_or(|age| age > READY_STALENESS_MAX) {
        return Err(Problem::new(ProblemKind::NotReady, "this node's catalogue may be stale: retry"));
    }
    // It reads every ad of the group, so it works on a copy of the state's pointers, and holds no lock.
    let state = group.read(GroupState::clone);
    let page = tokio::task::spawn_blocking(move || {
        let ads = page_of(state.some_ads(0, usize::MAX), after);
        let next = ads.last().map(|(id, ad)| AdCursor { revision: ad.revision, ad: *id, ..after });
        let written = |id: u64| state.text_of(id).map_or_else(|| id.to_string(), str::to_owned);
        let copied = ads.iter().map(|(id, ad)| CopiedAd {
            ad_id: written(*id),
            campaign_id: written(ad.campaign_id),
            handovers: state.ad_history().handovers_of(*id).map(|left| (left.at_ms, written(left.from))).collect(),
            moves: state.ad_history().moves_of(*id).map(|left| (left.at_ms, written(left.from))).collect(),
        });
        (copied.collect::<Vec<_>>(), next)
    });
    page.await.map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))
}

fn page_of(mut ads: Vec<(AdId, Ad)>, after: AdCursor) -> Vec<(AdId, Ad)> {
    ads.retain(|(id, ad)| (ad.revision, *id) > (after.revision, after.ad));
    ads.sort_unstable_by_key(|(id, ad)| (ad.revision, *id));
    ads.truncate(ITEMS_MAX);
    ads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_has_the_rest_of_a_revision_and_the_ads_that_have_changed() {
        let set_by = |revision| Ad { campaign_id: 1, revision };
        let mut ads: Vec<(AdId, Ad)> = (1..=10_001).map(|id| (id, set_by(5))).collect();
        assert_eq!(page_of(ads.clone(), AdCursor::default()).last(), Some(&(10_000, set_by(5))));
        ads[0].1 = set_by(9);
        let after = AdCursor { group: 0, revision: 5, ad: 10_000 };
        assert_eq!(page_of(ads, after), [(10_001, set_by(5)), (1, set_by(9))]);
    }
}
