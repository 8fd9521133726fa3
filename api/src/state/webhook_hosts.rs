//! The hosts to which the webhooks of advertisers may go: `[webhooks] allowed_hosts`. Pure.
//!
//! A URL is parsed once, and the parsed URL is the one that is checked and called.

use thiserror::Error;
use url::{Host, Url};

use crate::access::host_pattern::HostPattern;

const URL_BYTES_MAX: usize = 2_000;

/// Why a URL is not called. No message repeats its path, which may be a password.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RefusedUrl {
    #[error("this cluster allows no webhooks of advertisers: ask its operator to set [webhooks] allowed_hosts")]
    NoHosts,
    #[error("url must be an https:// URL of up to {URL_BYTES_MAX} bytes, without a user or a password")]
    Malformed,
    #[error("{0} is not an allowed host: ask the operator to add it to [webhooks] allowed_hosts")]
    NotAllowed(String),
}

#[derive(Debug, Clone, Default)]
pub struct WebhookHosts(Vec<HostPattern>);

impl WebhookHosts {
    /// A text that is not a pattern allows nothing.
    pub fn new(patterns: &[String]) -> WebhookHosts {
        WebhookHosts(patterns.iter().map(String::as_str).filter_map(HostPattern::parse).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// # Errors
    /// The URL has a host that is not listed, a user, or no TLS. Only a loopback host needs no TLS.
    pub fn check(&self, text: &str) -> Result<Url, RefusedUrl> {
        if self.0.is_empty() {
            return Err(RefusedUrl::NoHosts);
        }
        let url = Url::parse(text).map_err(|_| RefusedUrl::Malformed)?;
        let is_protected = url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url));
        let has_user = !url.username().is_empty() || url.password().is_some();
        if !is_protected || has_user || url.as_str().len() > URL_BYTES_MAX {
            return Err(RefusedUrl::Malformed);
        }
        let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or(RefusedUrl::Malformed)?;
        if !self.0.iter().any(|pattern| pattern.matches(&url)) {
            return Err(RefusedUrl::NotAllowed(format!("{host}:{port}")));
        }
        Ok(url)
    }
}

/// Whether the URL names this machine.
pub fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listed_host_and_port_is_called_and_only_loopback_without_tls() {
        let listed = ["Hooks.example.com", "*.example.org:8443", "127.0.0.1:9000", "[::1]:9000", "example.net:80"];
        let hosts = WebhookHosts::new(&listed.map(str::to_owned));
        for url in [
            "https://hooks.example.com/a?b=c",
            "https://HOOKS.example.com:443",
            "https://a.b.example.org:8443/",
            "http://127.0.0.1:9000/",
            "http://[::1]:9000/",
        ] {
            assert!(hosts.check(url).is_ok(), "{url}");
        }
        for url in [
            "hooks.example.com",
            "ftp://hooks.example.com:443/",
            "http://example.net/",
            "https://hooks.example.com:444/",
            "https://a.hooks.example.com/",
            "https://hooks.example.com.other.test/",
            "https://hooks.example.com@other.test/",
            "https://other.test\\@hooks.example.com/",
            "https://other.test#@hooks.example.com/",
            "https://me:word@hooks.example.com/",
            "https://example.org:8443/",
            "https://otherexample.org:8443/",
            "https://a.example.org/",
            "http://127.0.0.1:9001/",
            "http://localhost:9000/",
        ] {
            assert!(hosts.check(url).is_err(), "{url}");
        }
        let long = format!("https://hooks.example.com/{}", "a".repeat(URL_BYTES_MAX));
        assert_eq!(hosts.check(&long), Err(RefusedUrl::Malformed));
        assert_eq!(WebhookHosts::default().check("https://hooks.example.com/"), Err(RefusedUrl::NoHosts));
    }

    #[test]
    fn a_pattern_is_a_host_and_nothing_more() {
        for text in
            ["", "*", "*.", ".a.test", "a.*.test", "*.127.0.0.1", "https://a.test", "a.test/b", "me@a.test", "a:b"]
        {
            assert!(HostPattern::parse(text).is_none(), "{text}");
        }
    }
}
