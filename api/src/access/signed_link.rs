//! A link's token: `KEY.CONTENT.SIGNATURE`. The content is JSON, and the signature is HMAC-SHA256 over the first two
//! parts; both are in base64url without padding (`docs/guides/links.md`). The same keys sign prices (`docs/guides/prices.md`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use axum::http::Uri;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clicktally_proto::impression_token::ImpressionToken;
use clicktally_proto::signed_price::{PriceToken, SignedPrice};
use parking_lot::RwLock;
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use thiserror::Error;
use url::{Url, form_urlencoded};

/// Browsers and proxies take longer URLs, but not all of them.
pub const TOKEN_BYTES_MAX: usize = 4_096;
const SECRET_BYTES_MIN: usize = 32;
/// An HMAC-SHA256 in base64url.
const SIGNATURE_CHARS: usize = 43;

/// What is signed.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedLink {
    /// Where the browser goes on: an absolute URL.
    pub to: String,
    /// Unix seconds. Later the link still leads there, and counts nothing.
    pub until: u64,
    /// The click as `POST /v1/clicks` takes it. Its `event_id` is required, and a `timestamp` is not: it is clicked
    /// now.
    pub click: Box<RawValue>,
}

/// Why a token is refused. Where its link was to lead is unknown then.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LinkError {
    #[error("t must be a token as docs/guides/links.md describes it: KEY.CONTENT.SIGNATURE")]
    Malformed,
    #[error("the token was not signed with a key of this cluster, or has changed since")]
    Forged,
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
}

impl fmt::Debug for LinkKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

impl LinkKeys {
    /// `secrets`: by the name of their key, in base64url.
    ///
    /// # Errors
    /// Names the key that cannot be used, and never its secret.
    pub fn new(secrets: &BTreeMap<String, String>) -> Result<LinkKeys, LinkKeyError> {
        let mut by_name = BTreeMap::new();
        for (name, secret) in secrets {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            if name.is_empty() || !name.bytes().all(is_plain) {
                return Err(LinkKeyError::Name(name.clone()));
            }
            let secret = URL_SAFE_NO_PAD.decode(secret).ok().filter(|secret| secret.len() >= SECRET_BYTES_MIN);
            let secret = secret.ok_or_else(|| LinkKeyError::Secret(name.clone()))?;
            by_name.insert(name.clone(), hmac::Key::new(hmac::HMAC_SHA256, &secret));
        }
        Ok(LinkKeys { by_name, secrets: secrets.clone() })
    }

    /// As [`LinkKeys::new`] takes them, for secondary regions.
    pub(crate) fn secrets(&self) -> &BTreeMap<String, String> {
        &self.secrets
    }

    /// Signs with the key whose name is the last in order. `None`: there is no key.
    pub fn sign(&self, link: &SignedLink) -> Option<String> {
        let (name, key) = self.by_name.last_key_value()?;
        let content = serde_json::to_vec(link).ok()?;
        let signed = format!("{name}.{}", URL_SAFE_NO_PAD.encode(content));
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(key, signed.as_bytes()));
        Some(format!("{signed}.{signature}"))
    }

    /// # Errors
    /// [`LinkError::Forged`] is the answer to every signature that does not fit, whatever the content is.
    pub fn read(&self, token: &str) -> Result<SignedLink, LinkError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(LinkError::Malformed);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(LinkError::Malformed)?;
        let (name, content) = signed.split_once('.').ok_or(LinkError::Malformed)?;
        let [signature, content] = [signature, content].map(|part| URL_SAFE_NO_PAD.decode(part));
        let key = self.by_name.get(name).ok_or(LinkError::Forged)?;
        hmac::verify(key, signed.as_bytes(), &signature.map_err(|_| LinkError::Malformed)?)
            .map_err(|_| LinkError::Forged)?;
        let content = content.map_err(|_| LinkError::Malformed)?;
        let link: SignedLink =
            serde_json::from_slice(&content).map_err(|error| LinkError::Content(error.to_string()))?;
        let to = web_address(&link.to).ok_or_else(|| LinkError::Content("to must be an http(s) URL".into()))?;
        Ok(SignedLink { to, ..link })
    }

    /// Reads the first `t` of a query string that is a token of these keys. Trackers add parameters, repeat them, and
    /// join them with `?` or `&amp;`.
    ///
    /// # Errors
    /// That of the first `t`; `Malformed` if there is none.
    pub fn read_query(&self, query: &str) -> Result<SignedLink, LinkError> {
        let query = query.replace(['?', ';'], "&");
        let mut first_error = None;
        for (_, value) in form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name == "t") {
            match self.read(leading_token(&value)) {
                Ok(link) => return Ok(link),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or(LinkError::Malformed))
    }

    /// The impression token of one click, signed as [`LinkKeys::sign`] does. `lease`: empty if none pays.
    pub fn sign_price(&self, click: PricedEvent<'_>, price: SignedPrice, lease: &str) -> Option<String> {
        let (name, key) = self.by_name.last_key_value()?;
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(key, click.message(price).as_bytes()));
        Some(PriceToken { price, key: name, signature: &signature, lease }.to_string())
    }

    /// Whether one of these keys has signed this price for this click.
    pub fn has_signed(&self, click: PricedEvent<'_>, token: &PriceToken<'_>) -> bool {
        self.verifies(token.key, &click.message(token.price), token.signature)
    }

    /// Whether one of these keys has signed this impression for this click.
    pub(crate) fn has_shown(&self, click: PricedEvent<'_>, token: &ImpressionToken<'_>) -> bool {
        let message = format!("shown1\n{}\n{}\n{}", token.until_s, click.campaign, click.event_id);
        self.verifies(token.key, &message, token.signature)
    }

    fn verifies(&self, key: &str, message: &str, signature: &str) -> bool {
        let (Some(key), Ok(signature)) = (self.by_name.get(key), URL_SAFE_NO_PAD.decode(signature)) else {
            return false;
        };
        hmac::verify(key, message.as_bytes(), &signature).is_ok()
    }
}

/// The click that a price or an impression is signed for, so that the token fits no other one.
#[derive(Debug, Clone, Copy)]
pub struct PricedEvent<'a> {
    /// As its user writes it.
    pub campaign: &'a str,
    pub event_id: &'a str,
}

impl PricedEvent<'_> {
    /// Neither what a link signs nor the id of a campaign has a line feed, so no two things have the same message.
    fn message(self, price: SignedPrice) -> String {
        format!("price1\n{}\n{}\n{}", price.micros(), self.campaign, self.event_id)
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
pub fn web_address(to: &str) -> Option<String> {
    let is_absolute = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some();
    if to.bytes().all(|byte| byte.is_ascii_graphic()) && to.parse().is_ok_and(is_absolute) {
        return Some(to.to_owned());
    }
    let url = Url::parse(to).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    (!to.contains(char::is_control)).then(|| url.into())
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
        SignedLink { to: to.to_owned(), until: 1_800_000_000, click }
    }

    #[test]
    fn a_link_is_read_by_every_node_that_has_its_key_and_signed_with_the_last_one() {
        let token = keys(&["a", "b"]).sign(&link("https://shop.example/x?y=1#z")).unwrap();
        assert!(token.starts_with("b."));
        assert_eq!(keys(&["b", "c"]).read(&token).unwrap().to, "https://shop.example/x?y=1#z");
        assert_eq!(keys(&["a"]).read(&token).unwrap_err(), LinkError::Forged, "its key is gone");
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
                assert!(keys.read(&changed).is_err(), "{changed}");
            }
        }
        for text in ["", ".", "..", "a.b.c", &"x".repeat(TOKEN_BYTES_MAX + 1)] {
            assert!(keys.read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_web_addresses_are_followed() {
        let keys = keys(&["a"]);
        let read = |to: &str| keys.read(&keys.sign(&link(to)).unwrap());
        for to in
            ["//evil.example", "/path", "javascript:alert(1)", "https://a.example/\r\nSet-Cookie: a", "https://", ""]
        {
            assert!(matches!(read(to), Err(LinkError::Content(_))), "{to}");
        }
        assert!(read("http://shop.example:8080/").is_ok());
    }

    #[test]
    fn a_destination_in_any_script_is_encoded_once() {
        let encoded = "https://xn--bcher-kva.example/gr%C3%B6%C3%9Fe%20m?q=%C3%A4";
        assert_eq!(web_address("https://bücher.example/größe m?q=ä").unwrap(), encoded);
        assert_eq!(web_address(encoded).unwrap(), encoded);
    }

    #[test]
    fn the_token_is_found_whatever_was_added() {
        let keys = keys(&["a"]);
        let token = keys.sign(&link("https://shop.example/")).unwrap();
        let queries =
            ["t=@&u=a&u=b", "t=@?u=a", "t=@%3Fu%3Da", "t=@).", "t=17&t=@&t=@", "u=%ff?t=@", "u=a&amp;t=@", "t=@/ä"];
        for query in queries {
            assert!(keys.read_query(&query.replace('@', &token)).is_ok(), "{query}");
        }
        for query in ["", "t=", "u=@", "t=b@"] {
            assert!(keys.read_query(&query.replace('@', &token)).is_err(), "{query}");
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
