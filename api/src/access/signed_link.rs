//! A link's token: `KEY.CONTENT.SIGNATURE`. The content is JSON, and the signature is HMAC-SHA256 over the first two
//! parts; both are in base64url without padding (`docs/guides/links.md`). The same keys sign trackers, pixels, postbacks and
//! prices (`docs/guides/prices.md`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use axum::http::Uri;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clicktally_capture::signatures::{PricedEvent, Signatures};
use clicktally_proto::signed_price::{PriceToken, SignedPrice};
use parking_lot::RwLock;
use ring::hmac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use thiserror::Error;
use url::Url;

use crate::request::pasted_query::decoded;

/// Browsers and proxies take longer URLs, but not all of them.
pub const TOKEN_BYTES_MAX: usize = 4_096;
/// Beyond this many, all trackers are forgotten. The frequent ones are soon back.
const TRACKERS_KEPT_MAX: usize = 8_192;
const SECRET_BYTES_MIN: usize = 32;
/// An entry of the key file with such a name revokes a token. The start of the token's signature follows.
const REVOKED: &str = "revoked:";
const REVOKED_CHARS: usize = 22;
/// A browser would run these, or show local data.
const REFUSED_SCHEMES: [&str; 8] =
    ["javascript", "vbscript", "data", "blob", "file", "filesystem", "about", "view-source"];
/// An HMAC-SHA256 in base64url.
const SIGNATURE_CHARS: usize = 43;

/// What is signed.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedLink {
    /// Where the browser goes on: an absolute URL. A tracker needs none.
    #[serde(default)]
    pub to: String,
    /// Unix seconds. Later the link still leads there, and counts nothing.
    pub until: u64,
    /// The click as `POST /v1/clicks` takes it. A link needs an `event_id`. No `timestamp` is needed: it is clicked now.
    pub click: Box<RawValue>,
    /// With it, the token counts every person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracker: Option<Tracker>,
}

/// What a tracker may take from its URL.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Tracker {
    /// Where `url=` may lead: a host with an optional port, or `*.` and a domain.
    pub hosts: Vec<String>,
    /// Parameters that are passed on, besides the usual ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pass: Vec<String>,
    /// Makes it differ from a revoked tracker with the same content.
    pub made_ms: u64,
}

/// What is signed for a shop that reports its conversions.
#[derive(Debug, Clone, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Postback {
    pub advertiser_id: String,
    /// As in [`Tracker`].
    #[serde(default)]
    pub made_ms: u64,
}

/// What is signed for the pixel that counts an ad's impressions.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pixel {
    /// The ad.
    pub impression_of: String,
    /// `None`: the one that the catalogue has for the ad at each impression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub campaign_id: Option<String>,
    /// Unix seconds. Later the pixel counts nothing.
    pub until: u64,
    pub made_ms: u64,
}

/// Why a token is refused. Where its link was to lead is unknown then.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LinkError {
    #[error("t must be a token as docs/guides/links.md describes it: KEY.CONTENT.SIGNATURE")]
    Malformed,
    #[error("the token was not signed with a key of this cluster, or has changed since")]
    Forged,
    #[error("the token was revoked: make a new one")]
    Revoked,
    #[error("the signed content is not valid: {0}")]
    Content(String),
}

/// Why a file of keys is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LinkKeyError {
    #[error("key '{0}' must have a name of letters, digits, - and _")]
    Name(String),
    #[error("key '{0}' must be at least {SECRET_BYTES_MIN} bytes in base64url: `clicktally link add-key` makes one")]
    Secret(String),
}

/// The keys by name. Links of every key that is here are followed, so a new one can be added before the old one goes.
#[derive(Clone, Default)]
pub struct LinkKeys {
    by_name: BTreeMap<String, hmac::Key>,
    secrets: BTreeMap<String, String>,
    /// The trackers that were read lately, by their tokens. Changed keys and revocations begin with none.
    trackers: Arc<RwLock<foldhash::HashMap<String, Arc<SignedLink>>>>,
}

impl fmt::Debug for LinkKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

impl LinkKeys {
    /// `secrets`: by the name of their key, in base64url, and the entries of [`revocation_of`].
    ///
    /// # Errors
    /// Names the key that cannot be used, and never its secret.
    pub fn new(secrets: &BTreeMap<String, String>) -> Result<LinkKeys, LinkKeyError> {
        let mut by_name = BTreeMap::new();
        for (name, secret) in secrets.iter().filter(|(name, _)| !name.starts_with(REVOKED)) {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            if name.is_empty() || !name.bytes().all(is_plain) {
                return Err(LinkKeyError::Name(name.clone()));
            }
            let secret = URL_SAFE_NO_PAD.decode(secret).ok().filter(|secret| secret.len() >= SECRET_BYTES_MIN);
            let secret = secret.ok_or_else(|| LinkKeyError::Secret(name.clone()))?;
            by_name.insert(name.clone(), hmac::Key::new(hmac::HMAC_SHA256, &secret));
        }
        Ok(LinkKeys { by_name, secrets: secrets.clone(), trackers: Arc::default() })
    }

    /// As [`LinkKeys::new`] takes them, for secondary regions.
    pub(crate) fn secrets(&self) -> &BTreeMap<String, String> {
        &self.secrets
    }

    /// Signs with the key whose name is the last in order. `None`: there is no key.
    pub fn sign(&self, content: &impl Serialize) -> Option<String> {
        let (name, key) = self.by_name.last_key_value()?;
        let content = serde_json::to_vec(content).ok()?;
        let signed = format!("{name}.{}", URL_SAFE_NO_PAD.encode(content));
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(key, signed.as_bytes()));
        Some(format!("{signed}.{signature}"))
    }

    /// # Errors
    /// [`LinkError::Forged`] is the answer to every signature that does not fit, whatever the content is.
    fn read<T: DeserializeOwned>(&self, token: &str) -> Result<(T, &hmac::Key), LinkError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(LinkError::Malformed);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(LinkError::Malformed)?;
        let (name, content) = signed.split_once('.').ok_or(LinkError::Malformed)?;
        let [signature, content] = [signature, content].map(|part| URL_SAFE_NO_PAD.decode(part));
        let key = self.by_name.get(name).ok_or(LinkError::Forged)?;
        hmac::verify(key, signed.as_bytes(), &signature.map_err(|_| LinkError::Malformed)?)
            .map_err(|_| LinkError::Forged)?;
        if self.secrets.contains_key(&revocation_of(token)) {
            return Err(LinkError::Revoked);
        }
        let content = serde_json::from_slice(&content.map_err(|_| LinkError::Malformed)?);
        Ok((content.map_err(|error| LinkError::Content(error.to_string()))?, key))
    }

    /// Reads the first `t` of a query string that is a token of these keys, and returns its content and its key. Other
    /// systems add parameters, repeat them, and join them with `?` or `&amp;`.
    ///
    /// # Errors
    /// That of the first `t`; `Malformed` if there is none.
    pub fn read_query<T: DeserializeOwned>(&self, query: &str) -> Result<(T, &hmac::Key), LinkError> {
        let mut first_error = None;
        for token in tokens_of(query) {
            match self.read(&token) {
                Ok(read) => return Ok(read),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or(LinkError::Malformed))
    }

    /// The same for a link or a tracker. Its destination is then as a `Location` header takes it.
    pub(crate) fn read_link(&self, query: &str) -> Result<(Arc<SignedLink>, &hmac::Key), LinkError> {
        let mut tokens = tokens_of(query);
        let only_token = tokens.next().filter(|_| tokens.next().is_none());
        let known = |token: &str| {
            Some((Arc::clone(self.trackers.read().get(token)?), self.by_name.get(token.split('.').next()?)?))
        };
        if let Some(known) = only_token.as_deref().and_then(known) {
            return Ok(known);
        }
        let (mut link, key) = self.read_query::<SignedLink>(query)?;
        if link.tracker.is_none() || !link.to.is_empty() {
            let wrong = || LinkError::Content("to must be an http(s) URL or the link of an app".into());
            link.to = destination(&link.to).ok_or_else(wrong)?;
        }
        let link = Arc::new(link);
        if let Some(token) = only_token.filter(|_| link.tracker.is_some()) {
            let mut trackers = self.trackers.write();
            if trackers.len() == TRACKERS_KEPT_MAX {
                trackers.clear();
            }
            trackers.insert(token, Arc::clone(&link));
        }
        Ok((link, key))
    }

    /// The impression token of one click, signed as [`LinkKeys::sign`] does. `lease`: empty if none pays.
    pub fn sign_price(&self, click: PricedEvent<'_>, price: SignedPrice, lease: &str) -> Option<String> {
        let (name, key) = self.by_name.last_key_value()?;
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(key, click.message(price).as_bytes()));
        Some(PriceToken { price, key: name, signature: &signature, lease }.to_string())
    }
}

impl Signatures for LinkKeys {
    fn verifies(&self, key: &str, message: &str, signature: &str) -> bool {
        let (Some(key), Ok(signature)) = (self.by_name.get(key), URL_SAFE_NO_PAD.decode(signature)) else {
            return false;
        };
        hmac::verify(key, message.as_bytes(), &signature).is_ok()
    }
}

/// The keys of links, and how many proxies stand before this node.
#[derive(Debug, Default)]
pub struct Links {
    keys: RwLock<Arc<LinkKeys>>,
    pub trusted_proxies: usize,
}

impl Links {
    pub fn new(keys: LinkKeys, trusted_proxies: usize) -> Links {
        Links { keys: RwLock::new(Arc::new(keys)), trusted_proxies }
    }

    pub(crate) fn keys(&self) -> Arc<LinkKeys> {
        Arc::clone(&self.keys.read())
    }

    /// Links of keys that are gone lead nowhere from now on.
    pub fn replace(&self, keys: LinkKeys) {
        *self.keys.write() = Arc::new(keys);
    }
}

/// A secret as the file of keys has it. It must be drawn at random.
pub fn secret_text(secret: [u8; SECRET_BYTES_MIN]) -> String {
    URL_SAFE_NO_PAD.encode(secret)
}

/// The destination as a `Location` header takes it: an international host in Punycode, other characters
/// percent-encoded. `None` for what may run as a script or end the header.
pub fn destination(to: &str) -> Option<String> {
    let is_absolute = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some();
    if to.bytes().all(|byte| byte.is_ascii_graphic()) && to.parse().is_ok_and(is_absolute) {
        return Some(to.to_owned());
    }
    let url = Url::parse(to).ok().filter(|url| !REFUSED_SCHEMES.contains(&url.scheme()))?;
    // A host with its port, such as `shop.example:8080`, is no link of an app.
    let is_port = url.path().split('/').next().is_some_and(|first| first.parse::<u16>().is_ok());
    let is_whole = url.has_authority() || matches!(url.scheme(), "tel" | "sms") || !is_port;
    (is_whole && !to.contains(char::is_control)).then(|| url.into())
}

/// The name of the entry in the key file that revokes a token.
pub fn revocation_of(token: &str) -> String {
    let signature = token.rsplit('.').next().unwrap_or_default();
    format!("{REVOKED}{}", signature.get(..REVOKED_CHARS).unwrap_or(signature))
}

/// The values of `t` in a query string or a whole URL.
pub fn tokens_of(query: &str) -> impl Iterator<Item = String> {
    let values = query.split(['&', '?', ';']).filter_map(|pair| pair.strip_prefix("t="));
    values.map(|value| leading_token(&decoded(value)).to_owned())
}

/// The token at the start of a text. A tracker or a mail program may have appended anything.
fn leading_token(text: &str) -> &str {
    let signature_at = text.match_indices('.').nth(1).map(|(dot, _)| dot + 1);
    signature_at.and_then(|start| text.get(..start + SIGNATURE_CHARS)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(names: &[&str]) -> LinkKeys {
        let secret = |name: &&str| ((*name).to_owned(), secret_text([name.as_bytes()[0]; 32]));
        LinkKeys::new(&names.iter().map(secret).collect()).unwrap()
    }

    fn link(to: &str) -> SignedLink {
        let click = RawValue::from_string(r#"{"ad_id":"ad_1","event_id":"a"}"#.to_owned()).unwrap();
        SignedLink { to: to.to_owned(), until: 1_800_000_000, click, tracker: None }
    }

    fn read(keys: &LinkKeys, token: &str) -> Result<SignedLink, LinkError> {
        keys.read_link(&format!("t={token}")).map(|(link, _)| Arc::unwrap_or_clone(link))
    }

    #[test]
    fn a_revocation_ends_one_token_and_is_no_key() {
        let mut secrets = keys(&["a"]).secrets;
        let [one, other] = ["https://a.example", "https://b.example"].map(|to| keys(&["a"]).sign(&link(to)).unwrap());
        secrets.insert(revocation_of(&one), "2027-01-01".to_owned());
        let keys = LinkKeys::new(&secrets).unwrap();
        assert_eq!(read(&keys, &one).unwrap_err(), LinkError::Revoked);
        assert_eq!(keys.sign(&read(&keys, &other).unwrap()), Some(other));
    }

    #[test]
    fn a_link_is_read_by_every_node_that_has_its_key_and_signed_with_the_last_one() {
        let token = keys(&["a", "b"]).sign(&link("https://shop.example/x?y=1#z")).unwrap();
        assert!(token.starts_with("b."));
        assert_eq!(read(&keys(&["b", "c"]), &token).unwrap().to, "https://shop.example/x?y=1#z");
        assert_eq!(read(&keys(&["a"]), &token).unwrap_err(), LinkError::Forged, "its key is gone");
        assert!(LinkKeys::default().sign(&link("https://shop.example")).is_none());
    }

    /// Flips each bit of each byte.
    #[test]
    fn a_changed_token_leads_nowhere() {
        let keys = keys(&["a"]);
        let token = keys.sign(&link("https://shop.example/")).unwrap();
        for place in 0..token.len() {
            for bit in 0..7 {
                let mut changed = token.clone().into_bytes();
                changed[place] ^= 1 << bit;
                let changed = String::from_utf8(changed).unwrap();
                assert!(keys.read::<SignedLink>(&changed).is_err(), "{changed}");
            }
        }
        for text in ["", ".", "..", "a.b.c", &"x".repeat(TOKEN_BYTES_MAX + 1)] {
            assert!(keys.read::<SignedLink>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_web_addresses_and_apps_are_followed() {
        let keys = keys(&["a"]);
        let read = |to: &str| read(&keys, &keys.sign(&link(to)).unwrap());
        for to in
            ["//evil.example", "/path", "javascript:alert(1)", "https://a.example/\r\nSet-Cookie: a", "https://", ""]
        {
            assert!(matches!(read(to), Err(LinkError::Content(_))), "{to}");
        }
        for to in ["JavaScript://%0aalert(1)", "file:///etc/passwd", "shop.example:8080/shoes"] {
            assert!(read(to).is_err(), "{to}");
        }
        let android = "intent://shoes/#Intent;scheme=shop;package=example.shop;end";
        for to in ["http://shop.example:8080/", "shop://shoes?ct={click_id}", "market://details?id=a.b", android] {
            assert_eq!(read(to).unwrap().to, to);
        }
        for to in ["tel:112", "intent:#Intent;package=example.shop;end", "geo:52.5,13.4", "example.shop:/shoes"] {
            assert_eq!(read(to).unwrap().to, to);
        }
    }

    #[test]
    fn a_destination_in_any_script_is_encoded_once() {
        let encoded = "https://xn--bcher-kva.example/gr%C3%B6%C3%9Fe%20m?q=%C3%A4";
        assert_eq!(destination("https://bücher.example/größe m?q=ä").unwrap(), encoded);
        assert_eq!(destination(encoded).unwrap(), encoded);
    }

    #[test]
    fn the_token_is_found_whatever_was_added() {
        let keys = keys(&["a"]);
        let token = keys.sign(&link("https://shop.example/")).unwrap();
        let queries =
            ["t=@&u=a&u=b", "t=@?u=a", "t=@%3Fu%3Da", "t=@).", "t=17&t=@&t=@", "u=%ff?t=@", "u=a&amp;t=@", "t=@/ä"];
        for query in queries {
            assert!(keys.read_link(&query.replace('@', &token)).is_ok(), "{query}");
        }
        for query in ["", "t=", "u=@", "t=b@"] {
            assert!(keys.read_link(&query.replace('@', &token)).is_err(), "{query}");
        }
    }

    #[test]
    fn a_weak_key_is_refused_and_its_secret_never_shown() {
        let refused = |name: &str, secret: &str| {
            LinkKeys::new(&BTreeMap::from([(name.to_owned(), secret.to_owned())])).unwrap_err().to_string()
        };
        let short = URL_SAFE_NO_PAD.encode("short");
        assert!(refused("a", &short).contains("add-key") && !refused("a", &short).contains(&short));
        assert!(refused("a.b", &secret_text([7; 32])).contains("letters"));
    }
}
