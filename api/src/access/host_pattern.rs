//! The hosts to which a tracker may redirect, or a webhook may go. Pure.

use url::Url;

/// `HOST` or `*.DOMAIN`, with an optional port.
#[derive(Debug, Clone)]
pub struct HostPattern {
    /// In the normal form of URLs. That of a wildcard begins with its dot.
    host: String,
    is_wildcard: bool,
    port: u16,
}

impl HostPattern {
    /// The port is 443 unless the text has one.
    pub fn parse(text: &str) -> Option<HostPattern> {
        let (is_wildcard, rest) = text.strip_prefix("*.").map_or((false, text), |rest| (true, rest));
        let is_plain = rest.chars().all(|letter| letter.is_alphanumeric() || "-._:[]".contains(letter));
        let url = Url::parse(&format!("https://{rest}")).ok().filter(|_| is_plain && !rest.starts_with('.'))?;
        let host = if is_wildcard { format!(".{}", url.domain()?) } else { url.host_str()?.to_owned() };
        Some(HostPattern { host, is_wildcard, port: url.port_or_known_default()? })
    }

    /// Without a port, the pattern also matches plain HTTP. A URL with a user matches nothing.
    pub(crate) fn matches(&self, url: &Url) -> bool {
        let host = url.host_str().unwrap_or_default();
        let has_port = url.port_or_known_default() == Some(self.port) || (url.port().is_none() && self.port == 443);
        let has_host = if self.is_wildcard { host.ends_with(self.host.as_str()) } else { host == self.host };
        has_host && has_port && !url.authority().contains('@')
    }
}
