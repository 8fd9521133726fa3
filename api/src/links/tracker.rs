//! What a tracker takes from its URL: the fields of its click, and the next hop. Pure.
//!
//! A bad value never loses the click: it is left out, and data quality shows it. Only a bad `url` refuses it.

use std::borrow::Cow;

use clicktally_capture::click_fields::IncomingClick;
use clicktally_privacy::consent::consent_word;
use clicktally_proto::click::json_object::{JsonError, JsonObject};
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, LABEL_BYTES_MAX, USER_ID_BYTES_MAX};
use sha2::{Digest, Sha256};
use url::{Url, form_urlencoded};

use crate::access::host_pattern::HostPattern;
use crate::access::signed_link::{Tracker, destination};
use crate::request::pasted_query::{decoded, filled, is_macro, pairs};

/// The click ids of ad platforms. They are passed on, and so is every `utm_` parameter.
const PASSED: [&str; 11] = [
    "gclid",
    "gbraid",
    "wbraid",
    "dclid",
    "gad_source",
    "gad_campaignid",
    "msclkid",
    "fbclid",
    "ttclid",
    "twclid",
    "li_fat_id",
];

/// Of a repeated parameter, the last usable value counts.
#[derive(Debug, Default)]
pub(super) struct TrackerQuery<'a> {
    event_id: Option<Cow<'a, str>>,
    user_id: Option<Cow<'a, str>>,
    publisher: Option<Cow<'a, str>>,
    consent: Option<bool>,
    url: Option<String>,
    passed: Vec<(&'a str, Cow<'a, str>)>,
    /// The fields that were sent with an unfilled macro or an invalid value.
    pub(super) unusable: Vec<&'static str>,
}

impl<'a> TrackerQuery<'a> {
    pub(super) fn read(query: &'a str, tracker: &Tracker) -> TrackerQuery<'a> {
        let mut read = TrackerQuery::default();
        // A `url` that was pasted without encoding has its own parameters after it.
        let mut is_url_open = false;
        for (name, value) in pairs(query) {
            match name {
                "event_id" => read.event_id = read.text("event_id", value, usize::MAX).or(read.event_id),
                "user_id" => read.user_id = read.text("user_id", value, USER_ID_BYTES_MAX).or(read.user_id),
                "publisher" => read.publisher = read.text("publisher", value, LABEL_BYTES_MAX).or(read.publisher),
                "consent" => {
                    let consent = consent_word(&decoded(value));
                    read.unusable.extend((consent.is_none() && !value.is_empty()).then_some("consent"));
                    read.consent = consent.or(read.consent);
                }
                "url" if value.contains("://") && (value.contains('?') || !value.contains("%3F")) => {
                    (read.url, is_url_open) = (Some(value.to_owned()), value.contains('?'));
                }
                // An address may end in `{click_id}`, and is no macro for that.
                "url" if decoded(value).contains(':') || filled(value).is_some() => {
                    read.url = Some(decoded(value).into())
                }
                "url" => {}
                _ if is_url_open => read.url.get_or_insert_default().extend(["&", name, "=", value]),
                _ if is_passed(name, tracker) && !value.is_empty() && !is_macro(value) => {
                    read.passed.retain(|(earlier, _)| *earlier != name);
                    read.passed.push((name, decoded(value)));
                }
                _ => {}
            }
        }
        read
    }

    fn text(&mut self, field: &'static str, value: &'a str, bytes_max: usize) -> Option<Cow<'a, str>> {
        let text = filled(value).filter(|text| text.len() <= bytes_max && !text.contains(char::is_control));
        self.unusable.extend((text.is_none() && !value.is_empty()).then_some(field));
        text
    }

    pub(super) fn user_id(&self) -> Option<&str> {
        self.user_id.as_deref()
    }

    /// Where the browser goes on; empty if nowhere. `None`: the tracker does not allow its `url`.
    pub(super) fn next_hop(&self, signed_to: &str, tracker: &Tracker) -> Option<String> {
        let to = match self.url.as_deref() {
            None => signed_to.to_owned(),
            Some(url) if destination(url).is_some_and(|url| url == signed_to) => signed_to.to_owned(),
            Some(url) => {
                // The browser gets the URL as it was parsed here, so it cannot read another host in it.
                let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
                HostPattern::any_matches(&tracker.hosts, &url).then(|| url.into())?
            }
        };
        Some(if to.is_empty() { to } else { self.with_passed(&to) })
    }

    /// A parameter that the destination has itself stays as it is.
    fn with_passed(&self, to: &str) -> String {
        let (address, fragment) = to.split_at(to.find('#').unwrap_or(to.len()));
        let own = address.split_once('?').map(|(_, query)| query);
        let is_new = |name: &str| !pairs(own.unwrap_or_default()).any(|(own, _)| own == name);
        let new = self.passed.iter().filter(|(name, _)| is_new(name));
        let added = form_urlencoded::Serializer::new(String::new()).extend_pairs(new).finish();
        let joint = match own {
            _ if added.is_empty() => "",
            None => "?",
            Some("") => "",
            Some(_) => "&",
        };
        [address, joint, &added, fragment].concat()
    }

    /// The signed click with the fields of this query. What is signed wins. `of_visitor` gives the event id if the
    /// query has none.
    pub(super) fn click(
        &self,
        signed: JsonObject<'_>,
        of_visitor: impl FnOnce() -> String,
    ) -> Result<IncomingClick, JsonError> {
        let quoted = |text: &str| serde_json::to_string(text).ok();
        let user_id = self.user_id.as_deref().and_then(quoted);
        let publisher = self.publisher.as_deref().and_then(quoted);
        let consent = self.consent.map(|is_given| if is_given { "true" } else { "false" });
        let mut fields = signed;
        for (field, json) in
            [("user_id", user_id.as_deref()), ("publisher", publisher.as_deref()), ("consent", consent)]
        {
            if let Some(json) = json {
                fields.or_insert(field, json);
            }
        }
        // A signed event id is replaced, whatever it is.
        let _ = fields.name("event_id");
        let mut click = IncomingClick::of(fields)?;
        // Two ad servers may count alike, and the ads of one page may share a cache buster.
        let ad = click.ad_id.as_deref().unwrap_or_default();
        let event: Cow<'_, str> = self.event_id.as_deref().map_or_else(|| of_visitor().into(), Cow::Borrowed);
        let fits = ad.len() + event.len() < EVENT_ID_BYTES_MAX;
        let event = if fits { event } else { hex::encode(Sha256::digest(event.as_bytes())).into() };
        click.event_id = Some(format!("{ad}:{event}"));
        Ok(click)
    }
}

fn is_passed(name: &str, tracker: &Tracker) -> bool {
    name.starts_with("utm_") || PASSED.contains(&name) || tracker.pass.iter().any(|listed| listed == name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const TO: &str = "https://shop.example/shoes?utm_medium=own#red";

    fn tracker() -> Tracker {
        let hosts = vec!["shop.example".to_owned(), "*.brand.example".to_owned()];
        Tracker { hosts, pass: vec!["sub".to_owned()], made_ms: 0 }
    }

    fn hop(signed_to: &str, query: &str) -> Option<String> {
        TrackerQuery::read(query, &tracker()).next_hop(signed_to, &tracker())
    }

    #[test]
    fn the_next_hop_is_on_a_signed_host_and_gets_the_listed_parameters() {
        for (query, to) in [
            ("url={lpurl}&other=1&utm_term={keyword}", TO),
            ("gclid=a%2Bb&utm_medium=x&sub=0", "https://shop.example/shoes?utm_medium=own&gclid=a%2Bb&sub=0#red"),
            (
                "url=https%3A%2F%2FSHOP.example%2Fa%3Fct%3D%7Bclick_id%7D&gclid=g",
                "https://shop.example/a?ct={click_id}&gclid=g",
            ),
            (
                "gclid=g&url=https://de.brand.example/a?b=%26&c=2&event_id=e",
                "https://de.brand.example/a?b=%26&c=2&gclid=g",
            ),
            ("url=https://shop.example%5C@evil.example", ""),
            ("url=https%3A%2F%2Fshop.example%5C@evil.example", "https://shop.example/@evil.example"),
        ] {
            assert_eq!(hop(TO, query).unwrap_or_default(), to, "{query}");
        }
        for url in [
            "https://evil.example/",
            "https://shop.example.evil.example/",
            "https://evilshop.example/",
            "https://evilbrand.example/",
            "https://sh%D0%BEp.example/",
            "https://shop.example@evil.example/",
            "https://evil.example@de.brand.example/",
            "https://shop.example:8443/",
            "//evil.example",
            "javascript://shop.example/%0aalert(1)",
            "market://details?id=other",
        ] {
            assert_eq!(hop("market://details?id=shop", &format!("url={url}")), None, "{url}");
        }
        let app = hop("shop://shoes", "url=shop%3A%2F%2Fshoes&gclid=g");
        assert_eq!((app.as_deref(), hop("", "gclid=g").as_deref()), (Some("shop://shoes?gclid=g"), Some("")));
    }

    #[test]
    fn a_click_has_the_usable_values_and_an_event_id_of_its_ad() {
        let click = |query: &str| {
            let read = TrackerQuery::read(query, &tracker());
            let signed = r#"{"ad_id": "ad", "publisher": "signed", "event_id": []}"#;
            (read.click(JsonObject::read(signed.as_bytes()).unwrap(), || "visitor".to_owned()).unwrap(), read.unusable)
        };
        let sent = |click: serde_json::Value| IncomingClick::read(click.to_string().as_bytes()).unwrap();
        let whole =
            json!({"ad_id": "ad", "publisher": "signed", "event_id": "ad:e 1", "user_id": "u", "consent": false});
        assert_eq!(click("event_id=e+1&user_id=u&publisher=p&consent=0&user_id="), (sent(whole), vec![]));
        let bare = json!({"ad_id": "ad", "publisher": "signed", "event_id": "ad:visitor"});
        let unfilled = format!("event_id=%%CACHEBUSTER%%&user_id={}&consent=${{GDPR}}", "u".repeat(300));
        assert_eq!(click(&unfilled), (sent(bare), vec!["event_id", "user_id", "consent"]));
        assert_eq!(click(&format!("event_id={}", "e".repeat(300))).0.event_id.unwrap().len(), 3 + 64);
    }
}
