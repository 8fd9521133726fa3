//! The URLs that an operator pastes into an ad server or a shop: trackers, pixels and postbacks.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use serde::{Deserialize, Serialize};
use url::Url;
use utoipa::ToSchema;

use super::tracker_url::{AD_SERVERS, NewTracker, Unsigned, pixel_url, postback_url, signed_url};
use crate::access::principal::Tenant;
use crate::access::signed_link::destination;
use crate::catalogue::advertisers::known_advertiser;
use crate::cluster::own_writes::catch_up;
use crate::problem::{Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::path_text::PathText;
use crate::state::ApiState;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TrackerInput {
    /// Where browsers reach the nodes, such as `https://clicks.example`. Default: `[node] public_url`.
    #[schema(nullable = false)]
    pub base_url: Option<String>,
    /// The destination of the redirect: a web address or the link of an app. Without it the tracker answers 204.
    pub to: Option<String>,
    /// Adds the macros of this ad server: `revive`, `gam`, `kevel` or `openrtb`.
    #[serde(rename = "for")]
    pub ad_server: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PixelInput {
    /// Where browsers reach the nodes, such as `https://clicks.example`. Default: `[node] public_url`.
    #[schema(nullable = false)]
    pub base_url: Option<String>,
    /// Adds the macros of this ad server: `revive`, `gam`, `kevel` or `openrtb`.
    #[serde(rename = "for")]
    pub ad_server: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PostbackUrlInput {
    /// Where the shop reaches the nodes, such as `https://clicks.example`. Default: `[node] public_url`.
    #[schema(nullable = false)]
    pub base_url: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct TrackerOutput {
    pub url: String,
}

/// Make a tracker for an ad
///
/// Returns a signed URL that counts every person who clicks the ad, for the campaign that the ad has at the time of the
/// click. If the ad moves to another advertiser, the tracker counts for the campaign that the ad has left.
/// It lasts until `clicktally link revoke` ends it. The node needs `[capture] link_keys`.
#[utoipa::path(
    post, path = "/v1/ads/{ad_id}/tracker", tag = "ads", request_body = TrackerInput, params(("ad_id" = String, Path)),
    responses(
        (status = 200, body = TrackerOutput),
        (status = 400, description = "A field is not valid, or the node has no link key", body = Problem),
        (status = 404, description = "The catalogue has no such ad", body = Problem),
    )
)]
pub async fn make_tracker(
    State(state): State<Arc<ApiState>>,
    PathText(ad_id): PathText,
    body: BodyBytes,
) -> Result<Json<TrackerOutput>, Problem> {
    let TrackerInput { base_url, to, ad_server } = body.json::<TrackerInput>()?.checked()?;
    let base_url = base_of(&state, base_url)?;
    require_ad(&state, &ad_id).await?;
    let tracker = NewTracker { ad: &ad_id, to: to.unwrap_or_default(), ..NewTracker::default() };
    let link = tracker.content(state.clock.now_ms());
    answer(signed_url(&state.links.keys(), &link, &base_url, ad_server.as_deref()))
}

/// Make a pixel for an ad
///
/// Returns a signed URL that counts an impression of the ad each time it is loaded. It follows the ad as a tracker does,
/// and lasts until `clicktally link revoke` ends it. The node needs `[capture] link_keys`.
#[utoipa::path(
    post, path = "/v1/ads/{ad_id}/pixel", tag = "ads", request_body = PixelInput, params(("ad_id" = String, Path)),
    responses(
        (status = 200, body = TrackerOutput),
        (status = 400, description = "A field is not valid, or the node has no link key", body = Problem),
        (status = 404, description = "The catalogue has no such ad", body = Problem),
    )
)]
pub async fn make_pixel(
    State(state): State<Arc<ApiState>>,
    PathText(ad_id): PathText,
    body: BodyBytes,
) -> Result<Json<TrackerOutput>, Problem> {
    let PixelInput { base_url, ad_server } = body.json()?;
    let TrackerInput { base_url, ad_server, .. } = TrackerInput { base_url, to: None, ad_server }.checked()?;
    let base_url = base_of(&state, base_url)?;
    require_ad(&state, &ad_id).await?;
    let tracker = NewTracker { ad: &ad_id, ..NewTracker::default() };
    answer(pixel_url(&state.links.keys(), &tracker, &base_url, ad_server.as_deref(), state.clock.now_ms()))
}

/// Make a postback for an advertiser
///
/// Returns the signed URL at which the advertiser's shop reports conversions. The shop adds `click_id`, `event_id`,
/// `value`, `currency` and `goal`. It lasts until `clicktally link revoke` ends it. The node needs `[capture] link_keys`.
#[utoipa::path(
    post, path = "/v1/advertisers/{advertiser_id}/postback", tag = "advertisers", request_body = PostbackUrlInput,
    params(("advertiser_id" = String, Path)),
    responses(
        (status = 200, body = TrackerOutput),
        (status = 400, description = "A field is not valid, or the node has no link key", body = Problem),
        (status = 404, body = Problem),
    )
)]
pub async fn make_postback(
    State(state): State<Arc<ApiState>>,
    PathText(advertiser_id): PathText,
    body: BodyBytes,
) -> Result<Json<TrackerOutput>, Problem> {
    let PostbackUrlInput { base_url } = body.json()?;
    let base_url = base_of(&state, TrackerInput { base_url, to: None, ad_server: None }.checked()?.base_url)?;
    let advertiser_id = known_advertiser(&state, Tenant(None), &advertiser_id).await?.written;
    answer(postback_url(&state.links.keys(), advertiser_id, &base_url, state.clock.now_ms()))
}

fn base_of(state: &ApiState, base_url: Option<String>) -> Result<String, Problem> {
    let unset = || Problem::invalid("base_url is missing, and this node has no [node] public_url").at("base_url");
    base_url.or_else(|| state.public_url.clone()).ok_or_else(unset)
}

async fn require_ad(state: &ApiState, ad_id: &str) -> Result<(), Problem> {
    let ad = text_id("ad_id", ad_id).map_err(Problem::invalid)?;
    // Another node may have assigned the ad a moment ago.
    if let Some(group) = state.group_of_ad(ad.id) {
        catch_up(group).await;
    }
    if state.campaign_of_ad(ad.id).is_none() {
        let detail = format!("the catalogue has no ad {ad_id}: assign it to a campaign with PUT /v1/ads/{{ad_id}}");
        return Err(Problem::new(ProblemKind::NotFound, detail));
    }
    state.require_own_id(&ad)
}

fn answer(url: Result<String, Unsigned>) -> Result<Json<TrackerOutput>, Problem> {
    match url {
        Ok(url) => Ok(Json(TrackerOutput { url })),
        Err(error @ Unsigned::TooLong) => Err(Problem::invalid(format!("{error}: shorten to")).at("to")),
        Err(Unsigned::NoKey) => Err(Problem::invalid(
            "this node has no link key: make one with `clicktally link add-key`, and name its file in [capture] link_keys",
        )),
    }
}

impl TrackerInput {
    /// With both addresses as browsers take them.
    fn checked(self) -> Result<TrackerInput, Problem> {
        let is_base = |url: &Url| matches!(url.scheme(), "http" | "https") && url.query().or(url.fragment()).is_none();
        let wrong_base = || {
            let detail = "base_url must be an http(s) URL without a query, such as https://clicks.example";
            Problem::invalid(detail).at("base_url")
        };
        let base_url =
            self.base_url.map(|url| Url::parse(&url).ok().filter(is_base).ok_or_else(wrong_base)).transpose()?;
        let wrong_to = || {
            let detail = "to must be an http(s) URL or the link of an app, such as https://shop.example/shoes";
            Problem::invalid(detail).at("to")
        };
        let to = self.to.map(|to| destination(&to).ok_or_else(wrong_to)).transpose()?;
        let names = AD_SERVERS.map(|(name, _)| name);
        if self.ad_server.as_deref().is_some_and(|name| !names.contains(&name)) {
            return Err(Problem::invalid(format!("for must be one of {}", names.join(", "))).at("for"));
        }
        Ok(TrackerInput { base_url: base_url.map(String::from), to, ad_server: self.ad_server })
    }
}
