//! What a tracker takes from its URL: the fields of its click, and the next hop. Pure.
//!
//! A bad value never loses the click: it is left out, and data quality shows it. Only a bad `url` refuses it.

use std::borrow::Cow;

use clicktally_capture::click_fields::IncomingClick;
use clicktally_proto::click::consent::consent_word;
use clicktally_proto::click::json_object::{JsonError, JsonObject};
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, PUBLISHER_BYTES_MAX, USER_ID_BYTES_MAX};
use sha2::{Digest, Sha256};

use super::next_hop::{FILL, filled_in, is_signed, on_signed_host, unwrapped, with_passed};
use crate::access::signed_link::Tracker;
use crate::quality::doubt::{Cause, Doubt};
use crate::request::pasted_query::{decoded, decoded_id, filled, filled_name, is_consent, is_unfilled, pairs};

/// A URL may have any number of parameters.
const DOUBTS_MAX: usize = 16;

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

/// Of a repeated parameter, the last usable value counts. Consent is given only if every value gives it.
#[derive(Debug, Default)]
pub(super) struct TrackerQuery<'a> {
    pub(super) event_id: Option<Cow<'a, str>>,
    pub(super) user_id: Option<Cow<'a, str>>,
    publisher_json: Option<String>,
    consent: Option<bool>,
    url: Option<String>,
    /// The `url` was pasted without encoding, so the parameters after it are its own.
    is_url_open: bool,
    /// For the macros of the signed destination. These and the passed values are as they were sent.
    fills: Vec<(usize, &'a str)>,
    passed: Vec<(&'a str, &'a str)>,
    pub(super) doubts: Vec<Doubt>,
}

impl<'a> TrackerQuery<'a> {
    pub(super) fn read(query: &'a str, tracker: &Tracker) -> TrackerQuery<'a> {
        let mut read = TrackerQuery::default();
        for (name, value) in pairs(query) {
            if read.is_url_open {
                read.take_after_open_url(name, value, tracker);
            } else {
                read.take(name, value, tracker);
            }
        }
        read
    }

    fn take(&mut self, name: &'a str, value: &'a str, tracker: &Tracker) {
        match name {
            "event_id" => {
                self.event_id = self.text(name, value, filled(value, decoded_id), usize::MAX).or(self.event_id.take())
            }
            "user_id" => {
                self.user_id =
                    self.text(name, value, filled(value, decoded_id), USER_ID_BYTES_MAX).or(self.user_id.take())
            }
            "publisher" => {
                let publisher = self.text(name, value, filled_name(value), PUBLISHER_BYTES_MAX);
                self.publisher_json =
                    publisher.and_then(|name| serde_json::to_string(&name).ok()).or(self.publisher_json.take());
            }
            "consent" => {
                let word = consent_word(&decoded(value));
                self.consent = Some(word == Some(true) && self.consent != Some(false));
                if word.is_none() {
                    self.note_unusable(name, value);
                }
            }
            "url" => self.take_url(value, tracker),
            "t" => {}
            _ if let Some(number) = name.strip_prefix(FILL).and_then(|number| number.parse().ok()) => {
                // The shop gets nothing rather than the macro's name.
                self.fills.push((number, if is_unfilled(value) { "" } else { value }));
                if is_unfilled(value) {
                    self.note_unusable(name, value);
                }
            }
            _ if is_consent(name) => {
                self.take("consent", value, tracker);
                self.passed.retain(|(earlier, _)| *earlier != name);
                self.passed.extend(is_passed(name, tracker).then_some((name, value)));
            }
            _ if !is_passed(name, tracker) => self.note(Doubt::unknown(name, value)),
            _ if value.is_empty() || is_unfilled(value) => self.note_unusable(name, value),
            _ => {
                self.passed.retain(|(earlier, _)| *earlier != name);
                self.passed.push((name, value));
            }
        }
    }

    fn take_url(&mut self, value: &'a str, tracker: &Tracker) {
        let (address, appended) = value.split_once('?').unzip();
        if address.unwrap_or(value).contains(':') && (appended.is_some() || !value.contains("%3F")) {
            (self.url, self.is_url_open) = (Some(value.to_owned()), appended.is_some());
            return;
        }
        let url = unwrapped(address.unwrap_or(value));
        // An address may end in `{click_id}`, and is no macro for that.
        if url.contains(':') || filled(value, decoded).is_some() {
            self.url = Some(url);
        } else {
            self.note_unusable("url", value);
        }
        // A system that takes the tracker for a landing page begins its own parameters with `?`.
        if let Some((name, value)) = appended.and_then(|pair| pair.split_once('=')).filter(|(name, _)| *name != "url") {
            self.take(name, value, tracker);
        }
    }

    /// The parameter is the shop's. If the tracker lacks one of that name, an ad server may have appended it, so both get
    /// it. Only a user id must not reach the shop by mistake. An event id is not taken, because the shop's would make
    /// many people one click.
    fn take_after_open_url(&mut self, name: &'a str, value: &'a str, tracker: &Tracker) {
        let is_lacking = match name {
            "event_id" => self.event_id.is_none(),
            "user_id" => self.user_id.is_none(),
            "publisher" => self.publisher_json.is_none(),
            _ => is_consent(name) && self.consent != Some(false),
        };
        if is_lacking {
            self.note(Doubt::new(Cause::AfterOpenUrl, name, value));
        }
        if is_lacking && name != "event_id" {
            self.take(name, value, tracker);
        }
        if !(is_lacking && name == "user_id") {
            self.url.get_or_insert_default().extend(["&", name, "=", value]);
        }
    }

    fn text(
        &mut self,
        name: &str,
        value: &'a str,
        filled: Option<Cow<'a, str>>,
        bytes_max: usize,
    ) -> Option<Cow<'a, str>> {
        let text = filled.filter(|text| text.len() <= bytes_max && !text.contains(char::is_control));
        if text.is_none() {
            self.note_unusable(name, value);
        }
        text
    }

    /// An empty value says that there is none.
    fn note_unusable(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.note(Doubt::unusable(name, value));
        }
    }

    pub(super) fn note(&mut self, doubt: Doubt) {
        self.doubts.extend((self.doubts.len() < DOUBTS_MAX || doubt.cause.is_loss()).then_some(doubt));
    }

    /// Where the browser goes on; empty if nowhere. `None`: the tracker does not allow its `url`.
    pub(super) fn next_hop(&mut self, signed_to: &str, tracker: &Tracker) -> Option<String> {
        let to = match self.url.take().filter(|url| !is_signed(url, signed_to)) {
            None => filled_in(signed_to, &self.fills),
            Some(url) => on_signed_host(&url, &tracker.hosts).or_else(|| {
                self.note(Doubt::of_unsigned(&url));
                None
            })?,
        };
        Some(with_passed(&to, &self.passed))
    }

    /// The signed click with the fields of this query, but without an event id. What is signed wins, except over a
    /// refusal of consent.
    pub(super) fn click<'s>(&'s self, mut signed: JsonObject<'s>) -> Result<IncomingClick<'s>, JsonError> {
        // A record has these two in its attributes, which are JSON.
        if let Some(json) = &self.publisher_json {
            signed.or_insert("publisher", json);
        }
        match self.consent {
            Some(true) => signed.or_insert("consent", "true"),
            Some(false) => signed.set("consent", "false"),
            None => {}
        }
        // A signed event id is replaced, whatever it is.
        let _ = signed.name("event_id");
        let user_id = self.user_id.as_deref().filter(|_| !signed.has("user_id")).map(Cow::Borrowed);
        IncomingClick::of(signed).map(|click| IncomingClick { user_id: user_id.or(click.user_id), ..click })
    }
}

/// The stored event id. Two ad servers may count alike, and the ads of one page may share a cache buster.
pub(super) fn event_of_ad(click: &IncomingClick<'_>, event: &str) -> String {
    let ad = click.ad_id.as_deref().unwrap_or_default();
    if ad.len() + event.len() < EVENT_ID_BYTES_MAX {
        return format!("{ad}:{event}");
    }
    format!("{ad}:{}", hex::encode(Sha256::digest(event.as_bytes())))
}

fn is_passed(name: &str, tracker: &Tracker) -> bool {
    name.starts_with("utm_") || PASSED.contains(&name) || tracker.pass.iter().any(|listed| listed == name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;
    use url::Url;

    use super::*;
    use crate::links::tracker_url::tracker_url;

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
                "https://de.brand.example/a?b=%26&c=2&event_id=e&gclid=g",
            ),
            ("url=https://shop.example/?a=1&url=x&user_id=u", "https://shop.example/?a=1&url=x"),
            ("url=https%3A%2F%2Fshop.example%2F%3Fq%3D%E4?gclid=g", "https://shop.example/?q=%E4&gclid=g"),
            ("utm_term=[DE]%20K%E4se+[a]", "https://shop.example/shoes?utm_medium=own&utm_term=[DE]%20K%E4se+[a]#red"),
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
        assert_eq!(hop("tel:+15550100", "gclid=g&url=tel:+15550100").as_deref(), Some("tel:+15550100"));
        let android = "intent://shoes/#Intent;scheme=shop;end";
        assert_eq!(hop(android, "url=intent://shoes/").as_deref(), Some(android));
        let app = hop("shop://shoes", "url=shop%3A%2F%2Fshoes&gclid=g");
        assert_eq!((app.as_deref(), hop("", "gclid=g").as_deref()), (Some("shop://shoes?gclid=g"), Some("")));
    }

    #[test]
    fn a_click_has_the_usable_values_and_an_event_id_of_its_ad() {
        let click = |query: &str| {
            let read = Box::leak(Box::new(TrackerQuery::read(query.to_owned().leak(), &tracker())));
            let signed = r#"{"ad_id": "ad", "publisher": "signed", "event_id": []}"#;
            let mut click = read.click(JsonObject::read(signed.as_bytes()).unwrap()).unwrap();
            click.event_id = Some(event_of_ad(&click, read.event_id.as_deref().unwrap_or("visitor")).into());
            (click, Vec::from_iter(read.doubts.iter().map(|doubt| doubt.parameter.as_str())).join(" "))
        };
        let sent = |click: serde_json::Value| IncomingClick::read(click.to_string().leak().as_bytes()).unwrap();
        let whole =
            json!({"ad_id": "ad", "publisher": "signed", "event_id": "ad:e+1", "user_id": "u", "consent": false});
        assert_eq!(click("event_id=e+1&user_id=u&publisher=p&consent=0&user_id="), (sent(whole), String::new()));
        assert_eq!(click("url=https://shop.example/?a=1&event_id=42").0.event_id.unwrap(), "ad:visitor");
        let bare = json!({"ad_id": "ad", "publisher": "signed", "event_id": "ad:visitor", "consent": false});
        let unfilled = format!("event_id=%%CACHEBUSTER%%&user_id={}&consent=${{GDPR}}", "u".repeat(300));
        assert_eq!(click(&unfilled), (sent(bare), "event_id user_id consent".to_owned()));
        for refusal in ["Consent=0", "consent=1&CONSENT%20=0", "url=https://shop.example/?a=1&Consent=0"] {
            assert_eq!(click(refusal).0.consent, Some(false), "{refusal}");
        }
        let consents = ["", "consent=t", "consent=", "consent=refused", "consent=0&consent=1"];
        assert_eq!(
            consents.map(|query| click(query).0.consent),
            [None, Some(true), Some(false), Some(false), Some(false)]
        );
        assert_eq!(click(&format!("event_id={}", "e".repeat(300))).0.event_id.unwrap().len(), 3 + 64);
    }

    /// What a browser sends of a URL.
    fn sent_query(url: &str) -> String {
        Url::parse(url).unwrap().query().unwrap().to_owned()
    }

    proptest! {
        /// An ad server replaces the macros and appends text, all without encoding.
        #[test]
        fn a_url_of_plain_replacing_and_appending_keeps_its_impression_and_its_host_or_has_a_doubt(
            to in "https://shop\\.example/(a|größe|\\{zoneid\\})(\\?(event_id=42&|user_id=9&|url=x&|q=a\\+b&)?z=\\{zoneid\\})?(#top)?",
            zone in "([a-z0-9+/=%?;:@ ä\\\\]|&x=|\\.\\./|//evil\\.example){0,6}",
            passed in "([a-zA-Z0-9+/=]|%E4|%20|\\[DE\\]){1,6}",
            url in prop::option::of("https://(shop|evil)\\.example/b\\?lang=en(&event_id=42|&user_id=9|&url=https://evil\\.example)?"),
            joint in "&|&amp;|\\?",
        ) {
            let to = crate::access::signed_link::destination(&to).unwrap();
            let made = tracker_url("https://clicks.example", "a.b.c", Some("revive"), &to);
            let mut built = made.replace("{random}", "r+1").replace("{zoneid}", &zone) + &joint + "gclid=" + &passed;
            built.extend(url.iter().map(|url| format!("&url={url}")));
            let (query, tracker) = (sent_query(&built), tracker());
            let mut read = TrackerQuery::read(&query, &tracker);
            prop_assert_eq!(read.event_id.as_deref(), Some("r+1"));
            let Some(hop) = read.next_hop(&to, &tracker) else {
                prop_assert!(url.is_some_and(|url| url.starts_with("https://evil")));
                prop_assert_eq!(read.doubts.last().map(|doubt| doubt.cause), Some(Cause::UrlNotSigned));
                return Ok(());
            };
            let hop = Url::parse(&hop).unwrap();
            prop_assert_eq!(hop.host_str(), Some("shop.example"));
            prop_assert!(pairs(hop.query().unwrap()).any(|pair| pair == ("gclid", &passed)), "{}", hop);
            match url {
                Some(url) => prop_assert!(hop.as_str().starts_with(&url) || !read.doubts.is_empty(), "{}", hop),
                None if to.contains("z=") && read.doubts.is_empty() => {
                    let arrived = pairs(hop.query().unwrap()).find(|(name, _)| *name == "z").unwrap().1;
                    prop_assert_eq!(decoded(arrived), decoded(&zone));
                }
                None => {}
            }
        }
    }
}
