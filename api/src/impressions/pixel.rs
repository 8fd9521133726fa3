//! `GET /v1/impression?t=TOKEN`: counts one impression in this node's memory, and answers with an image.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use clicktally_database::reports::impressions::{CountKey, hour_of};
use clicktally_proto::ad_history::Made;
use clicktally_proto::click::agent_rules::AgentRules;
use clicktally_proto::click::publisher::{is_publisher, shortened};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;

use crate::access::client_address::Client;
use crate::access::signed_link::Pixel;
use crate::capture::capture_metrics::IMPRESSIONS;
use crate::capture::post_clicks::is_prefetch;
use crate::conversions::postback::GIF;
use crate::problem::Problem;
use crate::quality::doubt::{Cause, Doubt, LinkKind};
use crate::request::pasted_query::{decoded, filled, pairs};
use crate::state::ApiState;

/// These load an image on behalf of a person who opens a mail.
const MAIL_PROXIES: [&str; 2] = ["GoogleImageProxy", "YahooMailProxy"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loader {
    Person,
    /// The page may never be shown, and does not load the pixel again if it is. So it is reported, and not counted.
    PrerenderedPage,
    Robot,
}

impl Loader {
    fn of(method: &Method, headers: &HeaderMap, rules: &AgentRules) -> Loader {
        let has = |value: &HeaderValue, word: &str| value.to_str().is_ok_and(|text| text.contains(word));
        let is_robot = |agent: &HeaderValue| {
            rules.is_robot(agent.as_bytes()) && !MAIL_PROXIES.iter().any(|proxy| has(agent, proxy))
        };
        if method == Method::HEAD || headers.get_all(header::USER_AGENT).iter().any(is_robot) {
            Loader::Robot
        } else if headers.get("sec-purpose").is_some_and(|purpose| has(purpose, "prerender")) {
            Loader::PrerenderedPage
        } else if is_prefetch(headers) {
            Loader::Robot
        } else {
            Loader::Person
        }
    }
}

/// Count an impression by pixel
///
/// Counts one impression of the ad that is signed in the token, and returns a transparent GIF. Declared robots, `HEAD`
/// requests and prefetches are not counted. Parameters other than these two are ignored, so a cache buster may be added.
/// A node stores its counts every 15 seconds, and nothing about the visitor.
#[utoipa::path(
    get, path = "/v1/impression", tag = "capture",
    params(
        ("t" = String, Query, description = "The token of `clicktally link make --impression`"),
        ("publisher" = Option<String>, Query, description = "the site or app, as the ad's tracker names it"),
    ),
    responses(
        (status = 200, description = "Also if nothing is counted; data quality shows why", content((String = "image/gif"))),
        (status = 400, description = "The token is not signed with a key of this cluster, or is revoked", body = Problem),
    )
)]
pub async fn get_impression(State(state): State<Arc<ApiState>>, request: Request) -> Result<Response, Problem> {
    let (request, _) = request.into_parts();
    let (query, now_ms) = (request.uri.query().unwrap_or_default(), state.clock.now_ms());
    let loader = Loader::of(&request.method, &request.headers, &state.click_gate.rules.agents);
    let is_seen = loader == Loader::Person;
    let note = |ad: &str, doubts| state.quality.add_doubts(LinkKind::Impression, ad, now_ms, doubts);
    let pixel = state.links.keys().read_query::<Pixel>(query).map(|(pixel, _)| pixel).map_err(|error| {
        note("", Vec::from_iter(is_seen.then(|| Doubt::new(Cause::BadToken, "t", ""))));
        Problem::invalid(format!("{error} (see `clicktally link make --impression`)"))
    })?;
    let mut outcome = "pixel_robot";
    if is_seen {
        let (publisher, mut doubts) = read_pixel(&pixel, query, now_ms);
        if !doubts.iter().any(|doubt| doubt.cause.is_loss()) {
            doubts.extend(count(&state, &request, &pixel, publisher).await.err());
        }
        outcome = if doubts.iter().any(|doubt| doubt.cause.is_loss()) { "pixel_lost" } else { "pixel" };
        note(&pixel.impression_of, doubts);
    }
    if loader == Loader::PrerenderedPage {
        note(&pixel.impression_of, vec![Doubt::of_request(Cause::Prerendered)]);
    }
    IMPRESSIONS.with_label_values(&[outcome]).inc();
    // A browser that kept the image would not report the next impression.
    Ok(([(header::CACHE_CONTROL, "no-store"), (header::CONTENT_TYPE, "image/gif")], GIF).into_response())
}

/// The publisher, which is empty if there is no usable one, and what is wrong with the URL.
pub(crate) fn read_pixel(pixel: &Pixel, query: &str, now_ms: UnixMillis) -> (String, Vec<Doubt>) {
    let (mut publisher, mut unusable) = (String::new(), None);
    for (name, value) in pairs(query).filter(|(name, value)| *name == "publisher" && !value.is_empty()) {
        match filled(value, decoded).filter(|text| is_publisher(text)) {
            Some(text) => publisher = shortened(text).into_owned(),
            None => unusable = Some(Doubt::unusable(name, value)),
        }
    }
    let expired = (now_ms / 1_000 >= pixel.until).then(|| Doubt::new(Cause::Expired, "t", ""));
    (publisher, unusable.into_iter().chain(expired).collect())
}

/// A doubt that is no loss belongs to an impression that has counted.
async fn count(state: &ApiState, request: &Parts, pixel: &Pixel, publisher: String) -> Result<(), Doubt> {
    let client = Client::of(request, state.links.trusted_proxies);
    let taken = state.address_rates.take_impressions(client, 1, state.clock.monotonic());
    taken.map_err(|_| Doubt::of_request(Cause::RateLimited))?;
    let refused = |field| Doubt::new(Cause::Refused, field, "");
    let ad = TextId::of(pixel.impression_of.as_str()).map_err(|_| refused("ad_id"))?;
    // As with a tracker, the pixel of an ad that has gone to another advertiser stays with its former campaign.
    let campaign_of = || match &pixel.campaign_id {
        Some(campaign) => TextId::of(campaign.as_str()).ok(),
        None => state.campaign_of_link(ad.id, Made::At(pixel.made_ms)).ok()?,
    };
    let mut campaign = campaign_of();
    if let Some(copy) = state.catalogue_copy.as_ref().filter(|_| campaign.is_none()) {
        copy.refresh().await;
        campaign = campaign_of();
    }
    let campaign = campaign.ok_or_else(|| refused("campaign_id"))?;
    let unknown = state.lacks_campaign(campaign.id).then(|| Doubt::new(Cause::UnknownCampaign, "campaign_id", ""));
    if !state.pixel_tally.add(CountKey { campaign, ad, hour: hour_of(state.clock.now_ms()), publisher }) {
        return Err(Doubt::of_request(Cause::TallyFull));
    }
    unknown.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mail_proxy_is_a_person_and_a_prerendered_page_is_no_robot() {
        for (name, value, expected) in [
            ("user-agent", "Mozilla/5.0 Gecko Firefox/11.0 (via ggpht.com GoogleImageProxy)", Loader::Person),
            ("user-agent", "YahooMailProxy; https://help.yahoo.com/kb/yahoo-mail-proxy-SLN28749.html", Loader::Person),
            ("user-agent", "Mozilla/5.0 (compatible; Googlebot/2.1)", Loader::Robot),
            ("sec-purpose", "prefetch;prerender", Loader::PrerenderedPage),
            ("sec-purpose", "prefetch", Loader::Robot),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), HeaderValue::from_static(value))]);
            assert_eq!(Loader::of(&Method::GET, &headers, &AgentRules::default()), expected, "{value}");
        }
    }
}
