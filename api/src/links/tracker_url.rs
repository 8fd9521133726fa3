//! What a tracker signs, and its URL as it is pasted into an ad server. Pure.

use clicktally_capture::click_fields::ClickRefusal;
use clicktally_proto::ad_history::Made;
use clicktally_proto::click::json_object::JsonObject;
use clicktally_proto::event_time::UnixMillis;
use serde_json::json;
use serde_json::value::to_raw_value;
use thiserror::Error;
use url::{Url, form_urlencoded};

use super::next_hop::{FILL, macros_of};
use crate::access::signed_link::{LinkKeys, Pixel, Postback, SignedLink, TOKEN_BYTES_MAX, Tracker};

/// A pasted tracker must not stop counting by itself.
const TRACKER_DAYS: u64 = 36_500;

/// Each ad server, and the tracker's parameters with its macros. docs/guides/ad-servers.md has their sources.
pub const AD_SERVERS: [(&str, &str); 4] = [
    ("revive", "&event_id={random}&publisher={zoneid}"),
    ("gam", "&event_id=%%CACHEBUSTER%%&publisher=%%SITE%%"),
    ("kevel", "&event_id={{timestamp}}"),
    ("openrtb", "&event_id=${AUCTION_ID}-${AUCTION_IMP_ID}"),
];

#[derive(Debug, Clone, Default)]
pub struct NewTracker<'a> {
    pub ad: &'a str,
    /// `None`: the one that the catalogue has for the ad at each click.
    pub campaign: Option<&'a str>,
    /// As a `Location` header takes it, or empty.
    pub to: String,
    /// Where `url=` may lead, besides the host of `to`.
    pub hosts: Vec<String>,
    pub pass: Vec<String>,
    /// `None`: it counts without end.
    pub days: Option<u64>,
}

impl NewTracker<'_> {
    pub fn content(self, now_ms: UnixMillis) -> SignedLink {
        let click = json!({ "ad_id": self.ad, "campaign_id": self.campaign });
        let hosts = host_of(&self.to).into_iter().chain(self.hosts).collect();
        SignedLink {
            to: self.to,
            until: after_days_s(now_ms, self.days.unwrap_or(TRACKER_DAYS)),
            click: to_raw_value(&click).expect("a JSON value can be serialised"),
            tracker: Some(Tracker { hosts, pass: self.pass, made_ms: now_ms }),
        }
    }
}

/// The field of a link's click that says when the link was made. A tracker has that time in [`Tracker`].
pub const MADE_MS: &str = "made_ms";

/// Takes [`MADE_MS`] out of the signed click.
pub(super) fn when_made(link: &SignedLink, signed: &mut JsonObject<'_>) -> Result<Made, ClickRefusal> {
    let of_click = signed.name(MADE_MS)?.and_then(|made_ms| made_ms.parse().ok());
    let made_ms = of_click.or(link.tracker.as_ref().map(|tracker| tracker.made_ms)).filter(|made_ms| *made_ms > 0);
    Ok(made_ms.map_or(Made::Unknown, Made::At))
}

/// The ad of a signed click, as it is written there. Empty if it has none.
pub(super) fn ad_of(link: &SignedLink) -> String {
    let click = JsonObject::read(link.click.get().as_bytes());
    click.and_then(|mut click| click.name("ad_id")).ok().flatten().unwrap_or_default().into_owned()
}

/// In Unix seconds.
pub fn after_days_s(now_ms: UnixMillis, days: u64) -> u64 {
    (now_ms / 1_000).saturating_add(days.saturating_mul(86_400))
}

/// Why there is no URL. The caller knows the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unsigned {
    #[error("there is no link key")]
    NoKey,
    #[error("the token would have more than {TOKEN_BYTES_MAX} bytes")]
    TooLong,
}

/// The URL of a link or a tracker.
///
/// # Errors
/// See [`Unsigned`].
pub fn signed_url(keys: &LinkKeys, link: &SignedLink, base: &str, ad_server: Option<&str>) -> Result<String, Unsigned> {
    let token = keys.sign(link).ok_or(Unsigned::NoKey)?;
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Unsigned::TooLong);
    }
    Ok(tracker_url(base, &token, ad_server, if link.tracker.is_some() { &link.to } else { "" }))
}

/// `base`: where browsers reach the nodes. `to`: the signed destination, or nothing.
pub fn tracker_url(base: &str, token: &str, ad_server: Option<&str>, to: &str) -> String {
    let macros = macros_for(ad_server);
    // Encoding hides the destination's macros from the ad server, so each is also a parameter.
    let fills = String::from_iter(macros_of(to).into_iter().zip(1..).map(|(found, n)| format!("&{FILL}{n}={found}")));
    let next_hop = if to.is_empty() { "" } else { "&url=" };
    let to = String::from_iter(form_urlencoded::byte_serialize(to.as_bytes()));
    format!("{}/v1/click?t={token}{macros}{fills}{next_hop}{to}", base.trim_end_matches('/'))
}

/// The URL of the pixel that counts the impressions of a tracker's ad, with the same publishers as the tracker.
///
/// # Errors
/// `NoKey`.
pub fn pixel_url(
    keys: &LinkKeys,
    tracker: &NewTracker<'_>,
    base: &str,
    ad_server: Option<&str>,
    now_ms: UnixMillis,
) -> Result<String, Unsigned> {
    let pixel = Pixel {
        impression_of: tracker.ad.to_owned(),
        campaign_id: tracker.campaign.map(str::to_owned),
        until: after_days_s(now_ms, tracker.days.unwrap_or(TRACKER_DAYS)),
        made_ms: now_ms,
    };
    let token = keys.sign(&pixel).ok_or(Unsigned::NoKey)?;
    // The macro of the event id makes each URL differ, so that no cache answers it.
    let macros = macros_for(ad_server).replace("event_id", "cb");
    Ok(format!("{}/v1/impression?t={token}{macros}", base.trim_end_matches('/')))
}

/// The URL at which an advertiser's shop reports conversions.
///
/// # Errors
/// `NoKey`.
pub fn postback_url(
    keys: &LinkKeys,
    advertiser_id: String,
    base: &str,
    now_ms: UnixMillis,
) -> Result<String, Unsigned> {
    let token = keys.sign(&Postback { advertiser_id, made_ms: now_ms }).ok_or(Unsigned::NoKey)?;
    Ok(format!("{}/v1/postback?t={token}", base.trim_end_matches('/')))
}

fn macros_for(ad_server: Option<&str>) -> &'static str {
    AD_SERVERS.iter().find(|(name, _)| Some(*name) == ad_server).map_or("", |(_, macros)| macros)
}

/// The host and port of a web address, as a tracker signs them.
fn host_of(address: &str) -> Option<String> {
    let url = Url::parse(address).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    url.authority().rsplit('@').next().map(str::to_owned)
}
