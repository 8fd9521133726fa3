//! `/v1/ads`: to which campaign each ad belongs, for clicks that name their ad only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_proto::command::{ADS_PER_COMMAND_MAX, AdEntry, AdMove, Command, KeepTexts, Outcome, Rejection};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;
use clicktally_state::ads::Ad;
use clicktally_state::group_state::GroupState;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::etag::{IfMatch, Tagged, tagged};
use super::fields::{PASSED_MAX, PATCHES_TRIED_MAX, PageRequest, invalid, own_id};
use crate::access::principal::Advertisers;
use crate::cluster::own_writes::commit;
use crate::problem::{ItemError, Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::json_fields::read_json;
use crate::request::json_items::{cut_items, is_ndjson};
use crate::request::page::cut_page;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

/// The most ads of one request.
pub const ITEMS_MAX: usize = 10_000;
const _: () = assert!(ITEMS_MAX <= ADS_PER_COMMAND_MAX);

#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdInput {
    /// Required with POST; with PUT it may be left out, or must equal the path.
    pub ad_id: Option<Scalar>,
    /// The campaign must exist.
    pub campaign_id: Scalar,
    /// Ignored, so that an answer can be sent back. `If-Match` guards against concurrent changes.
    pub revision: Option<u64>,
    /// Ignored, as `revision`.
    pub warnings: Option<Vec<String>>,
    /// Ignored, as `revision`.
    pub earlier: Option<Vec<EarlierCampaign>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct AdOutput {
    pub ad_id: String,
    pub campaign_id: String,
    /// Also the ETag.
    pub revision: u64,
    /// Only when one ad is read: the campaigns that it has left, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierCampaign>,
    /// For people, in the answer to a change: what needs attention.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Clicks that name only the ad count for this campaign if they happened by `until`, and after the entry before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EarlierCampaign {
    /// Null if the caller's key does not list its advertiser.
    pub campaign_id: Option<String>,
    pub until: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AdPage {
    /// In a stable order.
    pub items: Vec<AdOutput>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ImportedAds {
    /// How many ads of this request the catalogue has now.
    pub accepted: usize,
    /// The items that were refused, and why. The others are not affected.
    pub errors: Vec<ItemError>,
    /// For people: what needs attention.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// An ad, and the campaign that a request gives it.
struct Assignment {
    ad: TextId,
    campaign: TextId,
}

/// An assignment with what its group must know about the ad's past.
pub struct NewAd {
    pub ad: TextId,
    pub campaign: TextId,
    /// The campaigns that it leaves for other advertisers, each with the time.
    pub handovers: Vec<(UnixMillis, TextId)>,
    /// The same within one advertiser.
    pub moves: Vec<(UnixMillis, TextId)>,
    /// The only revision that it may replace; 0 for an ad that does not exist yet.
    pub expected_revision: Option<u64>,
}

/// Assign an ad to a campaign
///
/// Clicks on this ad that happen from now on and have no `campaign_id` count for this campaign, which must exist. Earlier
/// clicks keep their campaign, whenever they arrive. Trackers and links follow the ad, but not to another advertiser: they
/// then count for the campaign that the ad has left.
#[utoipa::path(
    put, path = "/v1/ads/{ad_id}", tag = "ads", request_body = AdInput,
    params(
        ("ad_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to replace; *: the ad must exist, at any revision"),
    ),
    responses(
        (status = 200, description = "Clicks that happen from now on get this campaign if they name none", body = AdOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The group is full", body = Problem),
        (status = 412, description = "The ad has changed in the meantime", body = Problem),
        (status = 503, description = "The commit timed out; the change may have been applied", body = Problem),
    )
)]
pub async fn put_ad(
    State(state): State<Arc<ApiState>>,
    PathText(ad_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<AdOutput>, Problem> {
    let input: AdInput = body.json()?;
    let path = text_id("ad_id", &ad_id).map_err(invalid("ad_id"))?;
    // The campaign or the ad may have changed through another node a moment ago.
    state.read_barriers().await?;
    let assignment = input.named(&state, Some(path))?;
    let expected_revision = match IfMatch::of(&headers)? {
        IfMatch::Absent => None,
        IfMatch::Revision(revision) => Some(revision),
        IfMatch::Exists => Some(look_up(&state, assignment.ad.id).map(|ad| ad.revision).ok_or_else(|| {
            let detail = format!("ad {ad_id} does not exist, so 'If-Match: *' fails: leave the header out");
            Problem::new(ProblemKind::RevisionMoved, detail)
        })?),
    };
    let (written, campaign_id) = (assignment.ad.written(), assignment.campaign.written());
    let (revision, ads) = set(&state, &[assignment], expected_revision).await?;
    let warnings = warnings(&ads);
    Ok(tagged(
        StatusCode::OK,
        revision,
        AdOutput { ad_id: written, campaign_id, revision, earlier: Vec::new(), warnings },
    ))
}

/// Get an ad
///
/// Returns the campaign of the ad. The `ETag` header is the revision. Clicks that have a `campaign_id` can name ads
/// that are not in the catalogue.
#[utoipa::path(
    get, path = "/v1/ads/{ad_id}", tag = "ads", params(("ad_id" = String, Path)),
    responses((status = 200, description = "With its ETag", body = AdOutput), (status = 404, body = Problem))
)]
pub async fn get_ad(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    PathText(ad_id): PathText,
) -> Result<Tagged<AdOutput>, Problem> {
    let id = text_id("ad_id", &ad_id).map_err(Problem::invalid)?.id;
    let ad = look_up(&state, id).filter(|ad| state.lists(&advertisers, ad.campaign_id)).ok_or_else(|| {
        Problem::new(ProblemKind::NotFound, format!("the catalogue has no ad {ad_id}; clicks may still name it"))
    })?;
    Ok(tagged(
        StatusCode::OK,
        ad.revision,
        AdOutput { earlier: earlier(&state, &advertisers, id), ..output(&state, id, ad) },
    ))
}

fn earlier(state: &ApiState, advertisers: &Advertisers, ad: AdId) -> Vec<EarlierCampaign> {
    let left = |replica: &GroupState| {
        BTreeSet::from_iter(replica.ad_history().handovers_of(ad).chain(replica.ad_history().moves_of(ad)))
    };
    let shown = |left: AdMove| EarlierCampaign {
        campaign_id: state.lists(advertisers, left.from).then(|| state.written(left.from)),
        until: format_time(left.at_ms),
    };
    state.group_of_ad(ad).into_iter().flat_map(|group| group.read(left)).map(shown).collect()
}

/// List ads
///
/// Returns one page of the ads in the catalogue, each with its campaign. Send `next_cursor` as `cursor` to get the next
/// page.
#[utoipa::path(
    get, path = "/v1/ads", tag = "ads",
    params(
        ("campaign_id" = Option<String>, Query, description = "only the ads of one campaign"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses((status = 200, body = AdPage), (status = 400, body = Problem))
)]
pub async fn list_ads(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    QueryParameters(mut parameters): QueryParameters,
) -> Result<Json<AdPage>, Problem> {
    let campaign = parameters.remove("campaign_id").map(|id| text_id("campaign_id", &id)).transpose();
    let campaign = campaign.map_err(Problem::invalid)?.map(|id| id.id);
    let page = PageRequest::of(&parameters)?;
    let mut found = BTreeMap::new();
    for group in &state.groups {
        found.extend(some_ads(&state, group, &advertisers, campaign, page));
    }
    let mut found = Vec::from_iter(found);
    let next = cut_page(&mut found, page.limit, |(id, _)| id.to_string());
    let items = found.into_iter().map(|(id, ad)| output(&state, id, ad)).collect();
    Ok(Json(AdPage { items, next_cursor: next.clone(), next }))
}

/// What a page may have of one group.
fn some_ads(
    state: &ApiState,
    group: &Group,
    advertisers: &Advertisers,
    campaign: Option<CampaignId>,
    page: PageRequest,
) -> Vec<(AdId, Ad)> {
    let (mut found, mut after) = (Vec::new(), page.after);
    while found.len() < page.items_wanted() {
        let wanted = if advertisers.are_all() && campaign.is_none() { page.items_wanted() } else { PASSED_MAX };
        let some = group.read(|state| state.some_ads(after, wanted));
        let Some((last, _)) = some.last() else { break };
        after = *last;
        let of_campaign = some.into_iter().filter(|(_, ad)| campaign.is_none_or(|only| only == ad.campaign_id));
        found.extend(of_campaign.filter(|(_, ad)| state.lists(advertisers, ad.campaign_id)));
    }
    found.truncate(page.items_wanted());
    found
}

/// Import ads
///
/// Assigns up to 10,000 ads to existing campaigns. An invalid item is listed under `errors` and does not affect the
/// others.
#[utoipa::path(
    post, path = "/v1/ads", tag = "ads",
    request_body(content = Vec<AdInput>, description = "One ad, an array of up to 10,000, or one per line (application/x-ndjson)"),
    responses(
        (status = 200, description = "Set, except those listed under `errors`", body = ImportedAds),
        (status = 400, description = "No ad of the request is valid", body = Problem),
        (status = 409, description = "The group is full", body = Problem),
        (status = 413, description = "More than 1 MiB (also decompressed) or more than 10,000 ads", body = Problem),
        (status = 503, description = "The commit timed out; retry the request", body = Problem),
    )
)]
pub async fn import_ads(
    State(state): State<Arc<ApiState>>,
    headers: HeaderMap,
    BodyBytes(body): BodyBytes,
) -> Result<Json<ImportedAds>, Problem> {
    // The campaign or the ad may have changed through another node a moment ago.
    state.read_barriers().await?;
    let mut by_group: BTreeMap<GroupId, Vec<Assignment>> = BTreeMap::new();
    let mut errors = Vec::new();
    for (index, item) in cut_items(&body, is_ndjson(&headers), ITEMS_MAX)?.into_iter().enumerate() {
        match read_json::<AdInput>(item).and_then(|input| input.named(&state, None)) {
            Ok(new) => by_group.entry(state.partitioner.group_of_ad(new.ad.id)).or_default().push(new),
            Err(problem) => {
                let field = problem.errors.first().and_then(|error| error.field.as_deref());
                errors.push(ItemError::new(index, field, ProblemKind::InvalidRequest, problem.detail.as_str()));
            }
        }
    }
    let accepted = by_group.values().map(Vec::len).sum();
    if accepted == 0 {
        let detail = "every item was refused: errors has the reason for each";
        return Err(Problem::new(ProblemKind::InvalidRequest, detail).with_errors(errors));
    }
    let mut ads = Vec::new();
    for assignments in by_group.values() {
        ads.extend(set(&state, assignments, None).await?.1);
    }
    Ok(Json(ImportedAds { accepted, errors, warnings: warnings(&ads) }))
}

/// Warns if some of these ads move to another advertiser.
fn warnings(ads: &[NewAd]) -> Vec<String> {
    let mut moved = ads.iter().filter(|new| !new.handovers.is_empty());
    let Some(first) = moved.next().map(|new| new.ad.written()) else { return Vec::new() };
    let others = match moved.count() {
        0 => String::new(),
        more => format!(", and so do {more} more"),
    };
    vec![format!(
        "ad {first} goes to another advertiser{others}. Make new trackers and links for it: the existing ones count \
         for the campaign that it has left. If you sign links yourself, give them campaign_id or made_ms, or they will not count"
    )]
}

impl AdInput {
    /// `path`: the id in the path of a PUT.
    fn named(self, state: &ApiState, path: Option<TextId>) -> Result<Assignment, Problem> {
        let ad = own_id("ad_id", path, self.ad_id).map_err(invalid("ad_id"))?;
        let campaign = text_id("campaign_id", &self.campaign_id.into_text()).map_err(invalid("campaign_id"))?;
        let exists =
            state.group_of(campaign.id).is_some_and(|group| group.read(|state| state.campaign(campaign.id).is_some()));
        if exists {
            Ok(Assignment { ad, campaign })
        } else {
            let detail = format!("campaign {} does not exist: create it first", campaign.written());
            Err(Problem::invalid(detail).at("campaign_id"))
        }
    }
}

impl Assignment {
    /// Whether the ad changes its advertiser depends on the campaign that it leaves, so the result expects the revision
    /// at which that campaign was read.
    fn as_of_now(&self, state: &ApiState, group: &Group) -> NewAd {
        let former = look_up(state, self.ad.id);
        let left = former.map(|ad| ad.campaign_id).filter(|from| *from != self.campaign.id).map(|from| {
            let now_ms = state.clock.now_ms();
            group.read(|replica| {
                // The order of an ad's moves is that of their times, and another node's clock may be ahead.
                let history = replica.ad_history();
                let last = history.handovers_of(self.ad.id).next_back().max(history.moves_of(self.ad.id).next_back());
                (last.map_or(now_ms, |last| now_ms.max(last.at_ms.saturating_add(1))), replica.text_id(from))
            })
        });
        let (moves, handovers) =
            left.into_iter().partition(|(_, from)| state.owner_of(from.id) == state.owner_of(self.campaign.id));
        NewAd {
            ad: self.ad.clone(),
            campaign: self.campaign.clone(),
            handovers,
            moves,
            expected_revision: Some(former.map_or(0, |ad| ad.revision)),
        }
    }
}

/// Sets ads of one group. Returns the revision that all of the ads have now, and the ads as they were set.
async fn set(
    state: &ApiState,
    assignments: &[Assignment],
    expected_revision: Option<u64>,
) -> Result<(u64, Vec<NewAd>), Problem> {
    let group = assignments.first().and_then(|first| state.group_of_ad(first.ad.id));
    let group =
        group.ok_or_else(|| Problem::new(ProblemKind::NotReady, "this node has no replica of the ads' group"))?;
    for _ in 0..PATCHES_TRIED_MAX {
        let ads = Vec::from_iter(assignments.iter().map(|assignment| assignment.as_of_now(state, group)));
        let mut revisions = ads.iter().filter_map(|new| new.expected_revision);
        if let Some(other) = expected_revision.and_then(|expected| revisions.find(|found| *found != expected)) {
            return Err(refused(Outcome::Rejected(Rejection::AdMoved(other))));
        }
        match set_in_group(group, &ads).await {
            Err(moved) if moved.r#type == ProblemKind::RevisionMoved.uri() => state.read_barriers().await?,
            decided => return Ok((decided?, ads)),
        }
    }
    Err(Problem::new(ProblemKind::Overloaded, "other requests keep changing these ads: retry"))
}

/// Sets ads of this group, and returns their revision. It does not require that their campaigns exist.
///
/// # Errors
/// The change was rejected, or is undecided.
#[clicktally_proto::boxed]
pub async fn set_in_group(group: &Group, ads: &[NewAd]) -> Result<u64, Problem> {
    let left = ads.iter().flat_map(|new| new.handovers.iter().chain(&new.moves)).map(|(_, from)| from);
    let texts = ads.iter().flat_map(|new| [&new.ad, &new.campaign]).chain(left);
    let texts: BTreeMap<u64, TextId> = texts.filter(|id| !id.text.is_empty()).map(|id| (id.id, id.clone())).collect();
    let texts: Vec<TextId> = texts.into_values().collect();
    for texts in texts.chunks(ITEMS_MAX) {
        match group.propose(&Command::KeepTexts(KeepTexts { span: None, texts: texts.into() })).await? {
            Outcome::Done | Outcome::AlreadyApplied => {}
            other => return Err(refused(other)),
        }
    }
    let entry = |new: &NewAd| AdEntry {
        ad_id: new.ad.id,
        campaign_id: new.campaign.id,
        expected_revision: new.expected_revision,
    };
    let left = |of: fn(&NewAd) -> &[(UnixMillis, TextId)]| {
        let of_ad = |new: &NewAd| {
            Vec::from_iter(of(new).iter().map(|(at_ms, from)| AdMove {
                ad_id: new.ad.id,
                at_ms: *at_ms,
                from: from.id,
            }))
        };
        ads.iter().flat_map(of_ad).collect()
    };
    let command = Command::SetAds {
        ads: ads.iter().map(entry).collect(),
        handovers: left(|new| &new.handovers),
        moves: left(|new| &new.moves),
    };
    match commit(group, &command).await? {
        Outcome::AdsSet { revision } => Ok(revision),
        other => Err(refused(other)),
    }
}

fn refused(outcome: Outcome) -> Problem {
    let Outcome::Rejected(rejection) = outcome else {
        return Problem::new(ProblemKind::Undecided, format!("unexpected outcome {outcome:?}"));
    };
    let kind = match rejection {
        Rejection::AdMoved(_) => ProblemKind::RevisionMoved,
        Rejection::TextTaken(_) => ProblemKind::AlreadyExists,
        Rejection::Limit(_) => ProblemKind::LimitReached,
        Rejection::NeedsUpgrade { .. } => ProblemKind::NotReady,
        _ => ProblemKind::InvalidRequest,
    };
    Problem::new(kind, rejection.to_string())
}

fn look_up(state: &ApiState, ad_id: u64) -> Option<Ad> {
    state.group_of_ad(ad_id)?.read(|state| state.ad(ad_id))
}

fn output(state: &ApiState, id: u64, ad: Ad) -> AdOutput {
    AdOutput {
        ad_id: state.written(id),
        campaign_id: state.written(ad.campaign_id),
        revision: ad.revision,
        earlier: Vec::new(),
        warnings: Vec::new(),
    }
}
