//! Who sends clicks. The authenticated source scopes a producer's event ids, so one producer cannot suppress the
//! clicks of another.

use std::collections::BTreeMap;
use std::fmt;

use axum::http::{HeaderMap, header};
use clicktally_capture::source_name::{ANONYMOUS, ROBOT_ON_LINK, is_source_name};
use subtle::ConstantTimeEq;

use super::principal::{Principal, UNNAMED};
use crate::problem::{Problem, ProblemKind};

/// The source of all clicks by links. So a link that was signed again with a new key is still the same click.
pub(crate) const SIGNED_LINK: &str = "signed link";
/// The source of all clicks by trackers. Anybody can choose their event ids, so they must not meet those of links.
pub(crate) const TRACKER: &str = "signed link (tracker)";
/// The source of the batches of all pixels.
pub(crate) const PIXEL: &str = "signed link (pixel)";

/// The source of a caller that has passed the gate. It must not share its event ids with others.
pub(crate) fn source_of(Principal { name, .. }: &Principal) -> Result<&str, Problem> {
    if is_source_name(name) && ![ANONYMOUS, SIGNED_LINK, TRACKER, ROBOT_ON_LINK, UNNAMED].contains(&name.as_str()) {
        return Ok(name);
    }
    let detail = "a sender of clicks needs a name of its own, of 1 to 64 bytes: that of its key, or sub in its token";
    Err(Problem::new(ProblemKind::Forbidden, detail))
}

/// Bearer tokens and the source that each one names. Refuses to print its tokens.
#[derive(Clone, Default)]
pub struct Sources {
    by_token: BTreeMap<String, String>,
    /// The origins whose pages send without a token.
    open_origins: Vec<String>,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").field("names", &self.by_token.values().collect::<Vec<_>>()).finish()
    }
}

impl Sources {
    pub fn new(by_token: BTreeMap<String, String>) -> Sources {
        Sources { by_token, open_origins: Vec::new() }
    }

    /// Lets pages of these origins send without a token, as `anonymous`. Any program can claim an origin.
    pub fn open_to(self, open_origins: Vec<String>) -> Sources {
        Sources { open_origins, ..self }
    }

    pub(crate) fn has_tokens(&self) -> bool {
        !self.by_token.is_empty()
    }

    /// The source of a request that its route has admitted without a key; `None` if tokens are configured and the request
    /// has no known one.
    pub(crate) fn authenticate(&self, headers: &HeaderMap) -> Option<&str> {
        if self.has_tokens() { self.listed(headers) } else { Some(ANONYMOUS) }
    }

    /// The entry of `[[sources]]` that the request matches. It needs no key, and may come from anywhere.
    pub(crate) fn listed(&self, headers: &HeaderMap) -> Option<&str> {
        let Some(authorization) = headers.get(header::AUTHORIZATION) else {
            let origin = headers.get(header::ORIGIN)?;
            return self.open_origins.iter().any(|open| origin == open).then_some(ANONYMOUS);
        };
        let (scheme, offered) = authorization.to_str().ok()?.trim().split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let offered = offered.trim_start();
        // Compares every token, each in full, so the time taken does not show how close a guess is. Lengths are no
        // secret.
        self.by_token.iter().fold(None, |found, (token, source)| {
            let is_same: bool = token.as_bytes().ct_eq(offered.as_bytes()).into();
            if is_same { Some(source.as_str()) } else { found }
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn a_token_names_its_source_and_no_other_gets_in() {
        let tokens = [("secret", "shop"), ("hidden", "news"), ("secret-too", "blog")];
        let sources =
            Sources::new(tokens.map(|(token, source)| (token.to_owned(), source.to_owned())).into_iter().collect());
        let authenticate = |value: &'static str| {
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, HeaderValue::from_static(value))]);
            sources.authenticate(&headers).map(str::to_owned)
        };
        assert_eq!(sources.authenticate(&HeaderMap::new()), None);
        for (token, source) in [("Bearer secret", "shop"), ("Bearer hidden", "news"), ("Bearer secret-too", "blog")] {
            assert_eq!(authenticate(token).as_deref(), Some(source));
        }
        // The name of a scheme has no case (RFC 9110, 11.1); a token has.
        for scheme in ["bearer secret", "BEARER secret", "Bearer  secret", " bearer secret "] {
            assert_eq!(authenticate(scheme).as_deref(), Some("shop"), "{scheme}");
        }
        for refused in [
            "Bearer SECRET",
            "Bearersecret",
            "bearer",
            "Bearer secre",
            "Bearer secret2",
            "Bearer ",
            "secret",
            "Basic secret",
        ] {
            assert_eq!(authenticate(refused), None, "{refused}");
        }
        assert!(!format!("{sources:?}").contains("secret"));
    }

    #[test]
    fn without_tokens_every_caller_is_anonymous() {
        assert_eq!(Sources::default().authenticate(&HeaderMap::new()), Some(ANONYMOUS));
    }
}
