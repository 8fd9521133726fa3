//! Tells a direct request from this machine from one that only arrives over loopback.
//!
//! A node without an access file takes every caller for an operator, so it answers only such requests. A loopback peer
//! is not enough: a proxy on this machine is one, and so is the operator's browser while it shows another site's page.
//! That page can post a form or a beacon to 127.0.0.1. It can also read answers, if its name comes to resolve to
//! 127.0.0.1 (DNS rebinding).

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, Version, header};
use axum::middleware::Next;
use axum::response::Response;
use thiserror::Error;

use super::source::Sources;
use crate::problem::{Problem, ProblemKind};

/// Besides those that begin with `x-forwarded-`.
const PROXY_HEADERS: [&str; 6] = ["forwarded", "via", "x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip"];

/// Why a request is not a direct one from this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum Foreign {
    #[error("comes from another machine")]
    Peer,
    #[error("has the header of a proxy")]
    Forwarded,
    #[error("uses HTTP/1.0, as nginx does when it forwards a request")]
    OldProtocol,
    #[error("names a host other than localhost or a loopback address")]
    Host,
    #[error("comes from the page of another site")]
    Page,
}

/// The other end of the connection. The listener names it for every request, so one without it is a call in this process.
pub(super) fn peer_of(request: &Parts) -> IpAddr {
    let peer = request.extensions.get::<ConnectInfo<SocketAddr>>();
    peer.map_or(Ipv4Addr::LOCALHOST.into(), |ConnectInfo(peer)| peer.ip().to_canonical())
}

pub(super) fn has_proxy_header(request: &Parts) -> bool {
    let is_of_proxy = |name: &str| name.starts_with("x-forwarded-") || PROXY_HEADERS.contains(&name);
    request.headers.keys().map(HeaderName::as_str).any(is_of_proxy)
}

/// # Errors
/// The request may come from another machine.
pub(super) fn require_direct(request: &Parts) -> Result<(), Foreign> {
    if !peer_of(request).is_loopback() {
        Err(Foreign::Peer)
    } else if has_proxy_header(request) {
        Err(Foreign::Forwarded)
    } else if request.version == Version::HTTP_10 {
        // With a bare `proxy_pass`, nginx adds no header and names the node's own address as the host.
        Err(Foreign::OldProtocol)
    } else if !hosts_of(request).all(is_own_host) {
        Err(Foreign::Host)
    } else {
        Ok(())
    }
}

/// HTTP/2 names the host in the URI.
fn hosts_of(request: &Parts) -> impl Iterator<Item = &[u8]> {
    let of_uri = request.uri.authority().map(|authority| authority.as_str().as_bytes());
    request.headers.get_all(header::HOST).into_iter().map(HeaderValue::as_bytes).chain(of_uri)
}

fn is_own_host(host: &[u8]) -> bool {
    Authority::try_from(host).is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name.parse().is_ok_and(|address: IpAddr| address.to_canonical().is_loopback())
    })
}

/// Another port of this machine is another site. A link may lead here, because its page cannot read what opens.
fn is_of_other_site(request: &Parts) -> bool {
    let text = |name: &str| request.headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_own = |origin: &str| {
        let host = origin.split_once("://").map(|(_, host)| host.as_bytes());
        host.is_some_and(|host| hosts_of(request).any(|own| own.eq_ignore_ascii_case(host)))
    };
    match (text("sec-fetch-site"), text("origin")) {
        // The origin of the node's own page may be `null`, by its referrer policy.
        (Some("same-origin"), origin) => !origin.is_none_or(|origin| origin == "null" || is_own(origin)),
        (_, Some(origin)) => !is_own(origin),
        (None | Some("none"), None) => false,
        (Some(_), None) => !(request.method.is_safe() && text("sec-fetch-dest") == Some("document")),
    }
}

/// What a route of a node without an access file admits besides direct requests.
#[derive(Clone, Default)]
pub(crate) struct Exceptions {
    pub(crate) sources: Sources,
    /// The origins whose pages may call the route in a browser of this machine.
    pub(crate) origins: Vec<String>,
}

impl Exceptions {
    fn check(&self, request: &Parts) -> Result<(), Foreign> {
        if self.sources.listed(&request.headers).is_some() {
            return Ok(());
        }
        require_direct(request)?;
        let origin = request.headers.get(header::ORIGIN);
        let is_allowed = origin.is_some_and(|origin| self.origins.iter().any(|allowed| origin == allowed));
        if !is_allowed && is_of_other_site(request) { Err(Foreign::Page) } else { Ok(()) }
    }
}

/// Runs before anything of the request's body is read.
pub(crate) async fn admit_own_machine(
    State(exceptions): State<Arc<Exceptions>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    exceptions.check(&head).map_err(|foreign| {
        let detail = format!(
            "this node has no keys, so it answers only direct requests from its own machine, and this one {foreign}: \
             make a key with `clicktally access create`, set [access] file, and send the key (docs/operating/security.md)"
        );
        Problem::new(ProblemKind::Forbidden, detail)
    })?;
    Ok(next.run(Request::from_parts(head, body)).await)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The head of a GET from this peer. Each line is `name: value`.
    pub(crate) fn head(peer: &str, lines: &[&str]) -> Parts {
        let request = Request::builder().extension(ConnectInfo(SocketAddr::new(peer.parse().unwrap(), 5_000)));
        let headers = lines.iter().map(|line| line.split_once(": ").unwrap());
        let request = headers.fold(request, |request, (name, value)| request.header(name, value.as_bytes()));
        request.body(()).unwrap().into_parts().0
    }

    fn refusal(request: &Parts) -> Option<Foreign> {
        Exceptions::default().check(request).err()
    }

    #[test]
    fn a_program_or_the_own_page_on_this_machine_is_answered() {
        for lines in [
            &["host: 127.0.0.1:8080"][..],
            &["host: LocalHost"],
            &["host: [::1]:8080", "origin: http://[::1]:8080"],
            &["host: localhost:8080", "origin: null", "sec-fetch-site: same-origin"],
            &["host: localhost:8080", "sec-fetch-site: none"],
            &["host: 127.0.0.1:8080", "sec-fetch-site: cross-site", "sec-fetch-dest: document"],
        ] {
            for peer in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
                assert_eq!(refusal(&head(peer, lines)), None, "{peer} {lines:?}");
            }
        }
    }

    #[test]
    fn a_proxy_a_rebound_name_and_the_page_of_another_site_are_refused() {
        const OWN: &str = "host: 127.0.0.1:8080";
        for (lines, foreign) in [
            (&[OWN, "x-forwarded-for: 127.0.0.1"][..], Foreign::Forwarded),
            (&[OWN, "x-forwarded-proto: https"], Foreign::Forwarded),
            (&[OWN, "forwarded: for=unknown"], Foreign::Forwarded),
            (&[OWN, "x-real-ip: 203.0.113.7"], Foreign::Forwarded),
            (&[OWN, "via: 1.1 edge"], Foreign::Forwarded),
            (&["host: ads.example:80", "origin: http://ads.example:80", "sec-fetch-site: same-origin"], Foreign::Host),
            (&["host: 127.0.0.1.ads.example"], Foreign::Host),
            (&["host: localhost.ads.example"], Foreign::Host),
            (&["host: 203.0.113.7"], Foreign::Host),
            (&[OWN, "host: ads.example"], Foreign::Host),
            (&[OWN, "origin: https://ads.example"], Foreign::Page),
            (&[OWN, "origin: http://127.0.0.1:3000"], Foreign::Page),
            (&[OWN, "origin: null"], Foreign::Page),
            (&[OWN, "sec-fetch-site: cross-site", "sec-fetch-dest: image"], Foreign::Page),
            (&[OWN, "sec-fetch-site: same-site", "sec-fetch-dest: iframe"], Foreign::Page),
        ] {
            assert_eq!(refusal(&head("127.0.0.1", lines)), Some(foreign), "{lines:?}");
        }
        assert_eq!(refusal(&head("10.0.0.9", &[OWN])), Some(Foreign::Peer));
        let mut request = head("127.0.0.1", &[]);
        request.uri = "https://ads.example/v1/campaigns".parse().unwrap();
        assert_eq!(refusal(&request), Some(Foreign::Host));
        let mut request = head("127.0.0.1", &[OWN]);
        request.version = Version::HTTP_10;
        assert_eq!(refusal(&request), Some(Foreign::OldProtocol));
    }
}
