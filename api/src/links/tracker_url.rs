//! The URL of a tracker, as it is pasted into an ad server.

use url::{Url, form_urlencoded};

/// Each ad server, and the tracker's parameters with its macros. docs/guides/ad-servers.md has their sources.
pub const AD_SERVERS: [(&str, &str); 4] = [
    ("revive", "&event_id={random}&publisher={zoneid}"),
    ("gam", "&event_id=%%CACHEBUSTER%%&publisher=%%SITE%%"),
    ("kevel", "&event_id={{timestamp}}"),
    ("openrtb", "&event_id=${AUCTION_ID}-${AUCTION_IMP_ID}"),
];

/// `base`: where browsers reach the nodes. `to`: the signed destination, or nothing.
pub fn tracker_url(base: &str, token: &str, ad_server: Option<&str>, to: &str) -> String {
    let macros = AD_SERVERS.iter().find(|(name, _)| Some(*name) == ad_server).map_or("", |(_, macros)| macros);
    let next_hop = if to.is_empty() { "" } else { "&url=" };
    let to = String::from_iter(form_urlencoded::byte_serialize(to.as_bytes()));
    format!("{}/v1/click?t={token}{macros}{next_hop}{to}", base.trim_end_matches('/'))
}

/// The host and port of a web address, as a tracker signs them.
pub fn host_of(address: &str) -> Option<String> {
    let url = Url::parse(address).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    url.authority().rsplit('@').next().map(str::to_owned)
}
