//! How the URL of a tracker, a link or a postback would be read, for `link check` and the page. It counts nothing.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::click_fields::IncomingClick;
use clicktally_proto::ad_history::Made;
use clicktally_proto::click::json_object::JsonObject;
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::near_id::remedy;
use clicktally_proto::text::time::format_time;
use clicktally_state::catalogue::Campaign;
use clicktally_state::group_state::GroupState;
use serde::{Deserialize, Serialize};
use url::Url;
use utoipa::ToSchema;

use super::follow_link::campaign_of;
use super::tracker::{TrackerQuery, event_of_ad};
use super::tracker_url::{MADE_MS, when_made};
use crate::access::principal::Advertisers;
use crate::access::signed_link::{LinkError, LinkKeys, Pixel, Postback, SignedLink};
use crate::conversions::postback_query::PostbackQuery;
use crate::impressions::pixel::read_pixel;
use crate::problem::Problem;
use crate::quality::doubt::{Cause, Doubt, LinkKind};
use crate::request::body_bytes::BodyBytes;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkCheckInput {
    /// As a browser would request it, after the ad server or the shop has filled it in.
    pub url: String,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub struct LinkCheck {
    /// `tracker`, `link`, `postback`, or `impression` for the pixel of an ad.
    pub kind: String,
    /// Whether a person's request would be stored. The fraud rules may still find a click invalid.
    pub counts: bool,
    pub ad_id: Option<String>,
    pub campaign_id: Option<String>,
    /// Of a postback.
    pub advertiser_id: Option<String>,
    /// As it is stored. Null for a tracker that counts each visitor once a minute.
    pub event_id: Option<String>,
    pub user_id: Option<String>,
    pub publisher: Option<String>,
    /// The click that a postback names.
    pub click_id: Option<String>,
    pub value: Option<MoneyBody>,
    /// Where the browser goes on. `{click_id}` stands for the id of its click.
    pub next_hop: Option<String>,
    /// A sentence for each.
    pub doubts: Vec<String>,
    #[serde(skip)]
    made: Made,
}

impl LinkCheck {
    /// Knows only what is in the URL, so `campaign_id` is null for a link that follows its ad.
    ///
    /// # Errors
    /// The text is no URL, or has no token of these keys.
    pub fn of(url: &str, keys: &LinkKeys, now_ms: UnixMillis) -> Result<LinkCheck, String> {
        let parsed = Url::parse(url.trim()).map_err(|error| format!("give the whole URL, with https:// ({error})"))?;
        let query = parsed.query().unwrap_or_default();
        let (mut check, doubts, path) = match keys.read_link(query) {
            Ok((link, _)) => LinkCheck::of_link(&link, query, now_ms)?,
            Err(LinkError::Content(_)) if let Ok((pixel, _)) = keys.read_query(query) => {
                LinkCheck::of_pixel(pixel, query, now_ms)
            }
            Err(error @ LinkError::Content(_)) => {
                LinkCheck::of_postback(&keys.read_query(query).map_err(|_| error.to_string())?.0, query, now_ms)?
            }
            Err(error) => return Err(error.to_string()),
        };
        check.counts = !doubts.iter().any(|doubt| doubt.cause.is_loss());
        check.doubts = doubts.iter().map(|doubt| doubt.cause.told(&doubt.parameter)).collect();
        if !parsed.path().ends_with(path) {
            check.lose(format!("the path of a {} must be {path}", check.kind));
        }
        if parsed.fragment().is_some() {
            check.doubts.push("a browser does not send what follows the #: encode it as %23".to_owned());
        }
        Ok(check)
    }

    fn of_link(link: &SignedLink, query: &str, now_ms: UnixMillis) -> Result<Read, String> {
        let unreadable = |error| format!("the signed click is not valid: {error}");
        let mut tracked = link.tracker.as_ref().map(|tracker| (TrackerQuery::read(query, tracker), tracker));
        let mut signed = JsonObject::read(link.click.get().as_bytes()).map_err(unreadable)?;
        let made = when_made(link, &mut signed).map_err(|error| error.to_string())?;
        let hop = tracked.as_mut().map(|(read, tracker)| read.next_hop(&link.to, tracker));
        let (kind, click, next_hop, mut doubts) = match tracked.as_ref().zip(hop) {
            Some(((read, _), hop)) => {
                let click = read.click(signed).map_err(unreadable)?;
                let event_id = read.event_id.as_deref().map(|event| event_of_ad(&click, event).into());
                (LinkKind::Tracker, IncomingClick { event_id, ..click }, hop, read.doubts.clone())
            }
            None => {
                let click = IncomingClick::of(signed).map_err(unreadable)?;
                let doubts =
                    Vec::from_iter(click.event_id.is_none().then(|| Doubt::new(Cause::Refused, "event_id", "")));
                (LinkKind::Link, click, Some(link.to.clone()), doubts)
            }
        };
        doubts.extend((now_ms / 1_000 >= link.until).then(|| Doubt::new(Cause::Expired, "t", "")));
        let IncomingClick { ad_id, campaign_id, event_id, user_id, publisher, .. } = click;
        let [ad_id, campaign_id, event_id, user_id, publisher] =
            [ad_id, campaign_id, event_id, user_id, publisher].map(|text| text.map(String::from));
        let (kind, next_hop) = (kind.as_str().to_owned(), next_hop.filter(|to| !to.is_empty()));
        let check = LinkCheck {
            kind,
            ad_id,
            campaign_id,
            event_id,
            user_id,
            publisher,
            next_hop,
            made,
            ..LinkCheck::default()
        };
        Ok((check, doubts, "/v1/click"))
    }

    fn of_postback(signed: &Postback, query: &str, now_ms: UnixMillis) -> Result<Read, String> {
        let advertiser = TextId::of(signed.advertiser_id.as_str()).map_err(|error| format!("advertiser_id {error}"))?;
        let PostbackQuery { conversion, doubts } = PostbackQuery::read(query, advertiser, now_ms, true);
        let order = conversion.unwrap_or_default();
        let check = LinkCheck {
            kind: LinkKind::Postback.as_str().to_owned(),
            advertiser_id: Some(signed.advertiser_id.clone()),
            event_id: Some(order.event_id).filter(|id| !id.is_empty()),
            user_id: Some(order.user_id).filter(|id| !id.is_empty()),
            click_id: order.click_id.map(|id| id.to_string()),
            value: order.value.map(MoneyBody::from),
            ..LinkCheck::default()
        };
        Ok((check, doubts, "/v1/postback"))
    }

    fn of_pixel(pixel: Pixel, query: &str, now_ms: UnixMillis) -> Read {
        let (publisher, doubts) = read_pixel(&pixel, query, now_ms);
        let check = LinkCheck {
            kind: LinkKind::Impression.as_str().to_owned(),
            ad_id: Some(pixel.impression_of),
            campaign_id: pixel.campaign_id,
            publisher: Some(publisher).filter(|name| !name.is_empty()),
            made: Made::At(pixel.made_ms),
            ..LinkCheck::default()
        };
        (check, doubts, "/v1/impression")
    }

    fn lose(&mut self, doubt: String) {
        self.counts = false;
        self.doubts.push(doubt);
    }

    /// Adds what only a node knows.
    fn look_up(&mut self, state: &ApiState) {
        let id_of = |text: &str| TextId::of(text).ok().map(|named| named.id);
        if let Some(advertiser) = &self.advertiser_id {
            let is_own = |campaign: &Arc<Campaign>| Some(campaign.terms.advertiser_id) == id_of(advertiser);
            if !state.groups.iter().any(|group| group.read(GroupState::clone).campaigns().values().any(is_own)) {
                self.doubts.push(format!(
                    "the advertiser {advertiser} has no campaign, so no order is attributed: check its spelling"
                ));
            }
        }
        let Some(ad) = self.ad_id.clone() else { return };
        if self.campaign_id.is_none() {
            let Ok(campaign) = campaign_of(state, Some(&ad), self.made) else {
                return self.lose(Cause::Undated.told(MADE_MS));
            };
            if campaign != id_of(&ad).and_then(|ad| state.campaign_of_ad(ad)) {
                self.doubts
                    .push(format!("the ad {ad} has gone to another advertiser since, so its former campaign pays"));
            }
            self.campaign_id = campaign.map(|campaign| campaign.written());
        }
        match &self.campaign_id {
            None => self.lose(format!("the catalogue has no ad {ad}: assign it to a campaign")),
            Some(campaign) => self.doubts.extend(id_of(campaign).and_then(|id| why_unbilled(state, id, campaign))),
        }
        if self.kind == LinkKind::Tracker.as_str()
            && self
                .user_id
                .take_if(|user_id| state.click_gate.rules.lists.in_force().is_allowed(user_id, None))
                .is_some()
        {
            self.doubts.push(Cause::AllowedUser.told("user_id"));
        }
    }
}

/// Why a click that happens now may cost nothing.
fn why_unbilled(state: &ApiState, id: CampaignId, written: &str) -> Option<String> {
    if state.lacks_campaign(id) {
        let near = state.near_campaign(written, &Advertisers::of(None));
        let remedy = remedy(near.as_deref());
        return Some(format!("the campaign {written} is unknown, so its clicks are not billed: {remedy}"));
    }
    let now_ms = state.clock.now_ms();
    state.group_of(id)?.read(|replica| {
        let campaign = replica.campaign(id)?;
        let CampaignTerms { cost_per_click_micros, budget_micros, .. } = campaign.terms;
        let left_today = replica.delivered(id).and_then(|delivered| delivered.left_on_day_of(now_ms));
        let is_stopped =
            replica.campaign_state(id) != CampaignState::Active || replica.is_stopped(id, campaign.revision);
        let why = match replica.free_from_ms(id).filter(|from_ms| is_stopped || *from_ms <= now_ms) {
            Some(from_ms) => format!("is stopped, so its clicks are given away from {}", format_time(from_ms)),
            None if cost_per_click_micros == 0 => "has the price 0, so its clicks cost nothing".to_owned(),
            None if budget_micros.saturating_sub(replica.spent_micros(campaign)) < cost_per_click_micros => {
                "has spent its budget, so its clicks are given away".to_owned()
            }
            None if left_today.is_some_and(|left_micros| left_micros < cost_per_click_micros) => {
                "has spent its daily budget, so today's further clicks are given away".to_owned()
            }
            None => return None,
        };
        Some(format!("the campaign {written} {why}"))
    })
}

/// With the path that its kind has.
type Read = (LinkCheck, Vec<Doubt>, &'static str);

/// Check the URL of a tracker, a link or a postback
///
/// Says how the URL would be read: its ad, campaign and ids, where it leads, and each doubt. Nothing is counted.
#[utoipa::path(
    post, path = "/v1/links/check", tag = "ads", request_body = LinkCheckInput,
    responses(
        (status = 200, body = LinkCheck),
        (status = 400, description = "The URL has no token that is signed with a key of this node", body = Problem),
    )
)]
pub async fn check_link(State(state): State<Arc<ApiState>>, body: BodyBytes) -> Result<Json<LinkCheck>, Problem> {
    let LinkCheckInput { url } = body.json()?;
    let check = LinkCheck::of(&url, &state.links.keys(), state.clock.now_ms());
    let mut check = check.map_err(|detail| Problem::invalid(detail).at("url"))?;
    check.look_up(&state);
    Ok(Json(check))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::signed_link::secret_text;
    use crate::links::tracker_url::{NewTracker, signed_url};

    #[test]
    fn a_check_tells_how_a_url_is_read_and_whether_it_counts() {
        let keys = LinkKeys::new(&[("k".to_owned(), secret_text([7; 32]))].into()).unwrap();
        let to = "https://shop.example/?z={zoneid}".to_owned();
        let tracker = NewTracker { ad: "ad", to, days: Some(1), ..NewTracker::default() }.content(0);
        let url = signed_url(&keys, &tracker, "https://clicks.example", Some("revive")).unwrap();
        let filled = LinkCheck::of(&url.replace("{random}", "r").replace("{zoneid}", "7"), &keys, 0).unwrap();
        assert!(filled.counts && filled.doubts.is_empty(), "{filled:?}");
        assert_eq!([filled.event_id, filled.next_hop].map(Option::unwrap), ["ad:r", "https://shop.example/?z=7"]);
        assert_eq!(LinkCheck::of(&format!("{url}&evnt_id=1"), &keys, 0).unwrap().doubts.len(), 4);
        let postback = keys.sign(&Postback { advertiser_id: "acme".to_owned(), made_ms: 0 }).unwrap();
        for (url, now_ms, counts) in [
            (format!("{url}&url=https://evil.example"), 0, false),
            (url.clone(), 86_400_000, false),
            (format!("https://clicks.example/v1/postback?t={postback}&event_id=1&value=1,299"), 0, true),
            (format!("https://clicks.example/v1/postback?t={postback}"), 0, false),
            (format!("https://clicks.example/v1/click?t={postback}&event_id=1"), 0, false),
        ] {
            let check = LinkCheck::of(&url, &keys, now_ms).unwrap();
            assert!(check.counts == counts && !check.doubts.is_empty(), "{url}: {check:?}");
        }
        assert!(LinkCheck::of(&url.replace("t=k.", "t=j."), &keys, 0).unwrap_err().contains("not signed"));
    }
}
