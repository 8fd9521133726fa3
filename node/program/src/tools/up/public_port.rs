//! The public port of `up --production`: its address for browsers, and where it listens. Pure.

use anyhow::{Context, ensure};
use clicktally_node::config::Config;
use reqwest::Url;

use super::HTTP_PORT;

/// The page and its cookie need the root of a host.
pub fn public_url_of(text: &str) -> anyhow::Result<Url> {
    ensure!(!text.is_empty(), "give --public-url, or set [node] public_url: the address at which browsers reach you");
    let is_root = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.as_str() == format!("{}/", url.origin().ascii_serialization())
    };
    let shown = text.rsplit('@').next().unwrap_or_default();
    let wrong =
        || format!("the public address must be like https://clicks.example.com, without a path; it is '{shown}'");
    Url::parse(text).ok().filter(is_root).with_context(wrong)
}

/// Where the public port listens. `None`: on any free port of the loopback interface.
pub fn listen_address(settings: &Config, public_url: &Url, http_port: u16) -> Option<String> {
    if settings.node.http_listen != Config::default().node.http_listen {
        return Some(settings.node.http_listen.clone());
    }
    match (http_port, settings.node.tls_certificate.is_empty()) {
        (0, _) => None,
        (port, true) => Some(format!("127.0.0.1:{port}")),
        (HTTP_PORT, false) => Some(format!("0.0.0.0:{}", public_url.port_or_known_default()?)),
        (port, false) => Some(format!("0.0.0.0:{port}")),
    }
}
