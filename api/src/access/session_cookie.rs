//! The cookie of a browser that has signed in. No node stores anything about it, so every node accepts it.
//!
//! The cookie of a token is the token, which expires by itself. The cookie of a key is the key and an expiry, encrypted
//! with the hash that the access file has of the key. So a copy of the cookie reveals no key, a copy of the file makes
//! no cookie, and revoking the key ends the session.

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::access_file::AccessRules;
use super::api_key::OfferedKey;

const NAME: &str = "clicktally-session";
/// Begins the cookie of a key: `cts_ID.SEALED`, both parts in Base64.
const SEALED: &str = "cts_";
const LIFE_S: u64 = 12 * 60 * 60;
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

/// The value of the cookie for a key or a token that the rules accept. `nonce` is drawn at random.
pub(super) fn seal(rules: &AccessRules, credential: &str, now_s: u64, nonce: [u8; NONCE_LEN]) -> Option<String> {
    let Some(key) = OfferedKey::read(credential) else { return Some(credential.to_owned()) };
    let mut sealed = format!("{} {credential}", now_s + LIFE_S).into_bytes();
    let cipher = cipher_of(rules, key.id)?;
    cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(NAME), &mut sealed).ok()?;
    let sealed = [nonce.as_slice(), sealed.as_slice()].concat();
    Some(format!("{SEALED}{}.{}", URL_SAFE_NO_PAD.encode(key.id), URL_SAFE_NO_PAD.encode(sealed)))
}

/// The key or token in a cookie, which the caller must still check. `None`: the session has ended, or never began.
pub(super) fn open(rules: &AccessRules, value: &str, now_s: u64) -> Option<String> {
    let Some(parts) = value.strip_prefix(SEALED) else { return Some(value.to_owned()) };
    let (id, sealed) = parts.split_once('.')?;
    let id = String::from_utf8(URL_SAFE_NO_PAD.decode(id).ok()?).ok()?;
    let mut sealed = URL_SAFE_NO_PAD.decode(sealed).ok()?;
    let (nonce, sealed) = sealed.split_at_mut_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let opened = cipher_of(rules, &id)?.open_in_place(nonce, Aad::from(NAME), sealed).ok()?;
    let (ends_s, key) = std::str::from_utf8(opened).ok()?.split_once(' ')?;
    (now_s < ends_s.parse::<u64>().ok()?).then(|| key.to_owned())
}

fn cipher_of(rules: &AccessRules, key_id: &str) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, rules.secret_sha256(key_id)?).ok().map(LessSafeKey::new)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::super::access_file::tests::one_key_each;
    use super::*;

    #[test]
    fn the_cookie_of_a_key_hides_it_and_opens_only_unchanged_and_in_time() {
        let (rules, keys) = one_key_each();
        let cookie = seal(&rules, &keys[0], 100, [5; NONCE_LEN]).unwrap();
        assert!(!cookie.contains(keys[0].rsplit('_').next().unwrap()));
        assert_eq!(open(&rules, &cookie, 99 + LIFE_S).as_ref(), Some(&keys[0]));
        assert_eq!(open(&rules, &cookie, 100 + LIFE_S), None);
        for length in SEALED.len()..cookie.len() {
            assert_eq!(open(&rules, &cookie[..length], 100), None, "{length}");
        }
        let token = seal(&rules, "a.b.c", 100, [5; NONCE_LEN]).unwrap();
        assert_eq!(open(&rules, &token, 100).as_deref(), Some("a.b.c"));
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
