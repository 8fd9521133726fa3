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
        is_at(url, &self.host, self.is_wildcard, self.port)
    }

    /// Whether one of these patterns matches. Most are written in their normal form, and match without being parsed.
    pub(crate) fn any_matches(texts: &[String], url: &Url) -> bool {
        let matches_as_written = |text: &String| {
            let domain = text.strip_prefix("*.");
            let name = domain.unwrap_or(text.as_str());
            let is_plain = name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
            is_plain && url.domain().is_some() && is_at(url, text.trim_start_matches('*'), domain.is_some(), 443)
        };
        texts.iter().any(matches_as_written)
            || texts.iter().filter_map(|text| HostPattern::parse(text)).any(|pattern| pattern.matches(url))
    }
}

fn is_at(url: &Url, host: &str, is_wildcard: bool, port: u16) -> bool {
    let own = url.host_str().unwrap_or_default();
    let has_port = url.port_or_known_default() == Some(port) || (url.port().is_none() && port == 443);
    let has_host = if is_wildcard { own.ends_with(host) } else { own == host };
    has_host && has_port && !url.authority().contains('@')
}
