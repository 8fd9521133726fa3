//! The cookie of a browser that has signed in. No node stores anything about it until it signs out, so every node
//! accepts it.
//!
//! It is an expiry and the key or token, encrypted, so a copy of the cookie reveals neither. A key is encrypted with the
//! hash that the access file has of it. So a copy of the file makes no cookie, and revoking the key ends the session. A
//! token is encrypted with a secret that the nodes share through PostgreSQL, and so is the advertiser of a sign-in link.

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clicktally_proto::event_time::UnixMillis;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::access_file::AccessRules;
use super::api_key::OfferedKey;

const NAME: &str = "clicktally-session";
/// Begins the cookie of a key: `cts_ID.SEALED`, both parts in Base64.
const SEALED_KEY: &str = "cts_";
/// Begins the cookie of a token: `ctt_SEALED`.
const SEALED_TOKEN: &str = "ctt_";
/// Begins the cookie of an advertiser that has signed in by a link: `ctl_SEALED`.
const SEALED_LINK: &str = "ctl_";
pub(super) const LIFE_S: u64 = 12 * 60 * 60;
/// Browsers drop a cookie whose name and value exceed 4,096 bytes.
pub(crate) const VALUE_BYTES_MAX: usize = 4_096 - NAME.len() - 1;

/// Another site cannot make a browser send this header, because no route allows it in a preflight request.
pub(crate) const PAGE_HEADER: &str = "x-clicktally-page";

/// The value of the cookie, if the request has one. HTTP/2 may send a header for each cookie.
pub(super) fn offered(headers: &HeaderMap) -> Option<&str> {
    // The cookies of other programs on this host may have any bytes.
    let cookies =
        headers.get_all(header::COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut cookies = cookies.filter_map(|cookie| std::str::from_utf8(cookie).ok());
    cookies.find_map(|cookie| cookie.trim().strip_prefix(NAME)?.strip_prefix('=').filter(|value| !value.is_empty()))
}

/// The `Set-Cookie` header that answers a request. `None` removes the cookie.
pub(crate) fn set_cookie(request: &HeaderMap, value: Option<&str>) -> String {
    // A proxy may end TLS, so only the browser knows whether the page was loaded without it.
    let is_plain = request.get(header::ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"http://"));
    let secure = if is_plain { "" } else { "; Secure" };
    let (value, life_s) = value.map_or(("", 0), |value| (value, LIFE_S));
    format!("{NAME}={value}; Path=/; Max-Age={life_s}; HttpOnly; SameSite=Strict{secure}")
}

/// What the cookies are encrypted with.
#[derive(Clone, Copy)]
pub(super) struct Secrets<'a> {
    pub(super) rules: &'a AccessRules,
    /// `None`: this node does not have it yet.
    pub(super) of_tokens: Option<[u8; 32]>,
}

/// What a session has its rights from.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Credential {
    /// A key or a token.
    Bearer(String),
    /// An advertiser's sign-in link, and when it was made.
    Link { advertiser: String, made_ms: UnixMillis },
}

/// The value of the cookie for a credential that the gate accepts. `nonce` is drawn at random.
pub(super) fn seal(
    secrets: Secrets<'_>,
    credential: &Credential,
    now_s: u64,
    nonce: [u8; NONCE_LEN],
) -> Option<String> {
    let (prefix, secret, content) = match credential {
        Credential::Link { advertiser, made_ms } => {
            (SEALED_LINK.to_owned(), secrets.of_tokens?, format!("{made_ms} {advertiser}").into_bytes())
        }
        Credential::Bearer(text) => match OfferedKey::read(text) {
            Some(key) => {
                let prefix = format!("{SEALED_KEY}{}.", URL_SAFE_NO_PAD.encode(key.id));
                (prefix, *secrets.rules.secret_sha256(key.id)?, text.as_bytes().to_vec())
            }
            None => (SEALED_TOKEN.to_owned(), secrets.of_tokens?, packed(text)?),
        },
    };
    let content = [format!("{} ", now_s + LIFE_S).into_bytes(), content].concat();
    Some(format!("{prefix}{}", URL_SAFE_NO_PAD.encode(encrypted(&secret, nonce, content)?)))
}

/// The credential in a cookie, which the caller must still check, and the second at which the cookie expires. `None`:
/// it has expired, or was never valid. A cookie has only one spelling, because the decoder of Base64 is strict, and
/// because a token begins with a brace where a link has a number.
pub(super) fn open(secrets: Secrets<'_>, value: &str, now_s: u64) -> Option<(Credential, u64)> {
    let (credential, ends_s) = if let Some(parts) = value.strip_prefix(SEALED_KEY) {
        let (id, sealed) = parts.split_once('.')?;
        let id = String::from_utf8(URL_SAFE_NO_PAD.decode(id).ok()?).ok()?;
        let (key, ends_s) = unsealed(secrets.rules.secret_sha256(&id)?, sealed)?;
        (Credential::Bearer(String::from_utf8(key).ok()?), ends_s)
    } else if let Some(sealed) = value.strip_prefix(SEALED_TOKEN) {
        let (token, ends_s) = unsealed(&secrets.of_tokens?, sealed)?;
        (Credential::Bearer(unpacked(&token)), ends_s)
    } else if let Some(sealed) = value.strip_prefix(SEALED_LINK) {
        let (link, ends_s) = unsealed(&secrets.of_tokens?, sealed)?;
        let (made_ms, advertiser) = std::str::from_utf8(&link).ok()?.split_once(' ')?;
        (Credential::Link { advertiser: advertiser.to_owned(), made_ms: made_ms.parse().ok()? }, ends_s)
    } else {
        return None;
    };
    (now_s < ends_s).then_some((credential, ends_s))
}

fn unsealed(secret: &[u8; 32], sealed: &str) -> Option<(Vec<u8>, u64)> {
    let opened = decrypted(secret, URL_SAFE_NO_PAD.decode(sealed).ok()?)?;
    let space = opened.iter().position(|byte| *byte == b' ')?;
    Some((opened[space + 1..].to_vec(), std::str::from_utf8(&opened[..space]).ok()?.parse().ok()?))
}

/// The nonce, the encrypted content, and a tag that shows any change.
pub(super) fn encrypted(secret: &[u8; 32], nonce: [u8; NONCE_LEN], mut content: Vec<u8>) -> Option<Vec<u8>> {
    let cipher = cipher_of(secret)?;
    cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(NAME), &mut content).ok()?;
    Some([nonce.as_slice(), content.as_slice()].concat())
}

/// The inverse of [`encrypted`]. `None`: the secret is another one, or the bytes were changed.
pub(super) fn decrypted(secret: &[u8; 32], mut sealed: Vec<u8>) -> Option<Vec<u8>> {
    let (nonce, sealed) = sealed.split_at_mut_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    Some(cipher_of(secret)?.open_in_place(nonce, Aad::from(NAME), sealed).ok()?.to_vec())
}

/// Header, claims and signature of a token without their Base64, so that the cookie is hardly longer than the token.
/// A zero byte separates them, because JSON has none.
fn packed(token: &str) -> Option<Vec<u8>> {
    let parts: Option<Vec<Vec<u8>>> = token.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).ok()).collect();
    Some(parts?.join(&0_u8))
}

fn unpacked(packed: &[u8]) -> String {
    let parts: Vec<String> = packed.splitn(3, |byte| *byte == 0).map(|part| URL_SAFE_NO_PAD.encode(part)).collect();
    parts.join(".")
}

fn cipher_of(secret: &[u8; 32]) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, secret).ok().map(LessSafeKey::new)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::super::access_file::tests::one_key_each;
    use super::*;

    #[test]
    fn a_cookie_hides_its_key_or_token_and_opens_only_unchanged_and_in_time() {
        let (rules, keys) = one_key_each();
        let secrets = Secrets { rules: &rules, of_tokens: Some([9; 32]) };
        // Its signature has zero bytes.
        let token = format!("e30.e30.{}", "AAEC".repeat(1_000));
        let link = Credential::Link { advertiser: "Acme Ltd".to_owned(), made_ms: 7 };
        let of_token = Credential::Bearer(token.clone());
        for credential in [Credential::Bearer(keys[0].clone()), of_token.clone(), link] {
            let cookie = seal(secrets, &credential, 100, [5; NONCE_LEN]).unwrap();
            let (Credential::Bearer(text) | Credential::Link { advertiser: text, .. }) = &credential;
            assert!(!cookie.contains(text.rsplit(['_', '.']).next().unwrap()) && cookie.len() <= VALUE_BYTES_MAX);
            assert!(open(secrets, &cookie, 99 + LIFE_S) == Some((credential, 100 + LIFE_S)));
            assert!(open(secrets, &cookie, 100 + LIFE_S).is_none());
            for length in (SEALED_KEY.len()..cookie.len()).take(200) {
                assert!(open(secrets, &cookie[..length], 100).is_none(), "{length}");
            }
            assert!(open(secrets, &format!("{cookie}="), 100).is_none());
        }
        let renamed = seal(secrets, &of_token, 100, [5; NONCE_LEN]).unwrap().replacen(SEALED_TOKEN, SEALED_LINK, 1);
        assert!(open(secrets, &renamed, 100).is_none());
        assert!(open(secrets, &token, 100).is_none(), "a token that is not sealed");
    }

    #[test]
    fn the_cookie_is_found_among_others_and_needs_tls_unless_the_page_has_none() {
        let mut headers = HeaderMap::new();
        headers.append(header::COOKIE, HeaderValue::from_static("clicktally-session_2=no"));
        headers.append(header::COOKIE, HeaderValue::from_bytes(b"town=K\xf6ln; clicktally-session=yes").unwrap());
        assert_eq!(offered(&headers), Some("yes"));
        assert!(set_cookie(&headers, Some("yes")).ends_with("HttpOnly; SameSite=Strict; Secure"));
        headers.insert(header::ORIGIN, HeaderValue::from_static("http://127.0.0.1:8080"));
        assert!(set_cookie(&headers, Some("yes")).ends_with("HttpOnly; SameSite=Strict"));
    }
}
