//! Which values a key may have. The check, its error and `docs/configuration.md` all come from here.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clicktally_api::access::host_pattern::HostPattern;
use clicktally_billing::nights::Schedule;
use clicktally_capture::source_name::is_source_name;
use clicktally_forms::codes;
use clicktally_proto::region::{REGION_NUMBER_MAX, is_region_name};
use url::{Host, Url};

use super::error::{ConfigError, invalid};

pub(super) trait Bound<T> {
    /// Completes "KEY must be …".
    fn allowed(&self) -> String;

    fn allows(&self, value: &T) -> bool;

    /// The refused value, for the error. `None`: it may be a secret.
    fn shown(&self, value: &T) -> Option<String>;
}

/// # Errors
/// Names the key and what it may be.
pub(super) fn check<T>(section: &str, key: &str, bound: &impl Bound<T>, value: &T) -> Result<(), ConfigError> {
    if bound.allows(value) {
        return Ok(());
    }
    let is = bound.shown(value).map(|shown| format!(", is {shown}")).unwrap_or_default();
    invalid(format!("{section}.{key} must be {}{is}", bound.allowed()))
}

/// A key without a default.
pub(super) struct IfSet(pub RangeInclusive<u32>);

impl Bound<Option<u32>> for IfSet {
    fn allowed(&self) -> String {
        self.0.allowed()
    }

    fn allows(&self, value: &Option<u32>) -> bool {
        value.is_none_or(|value| self.0.contains(&value))
    }

    fn shown(&self, value: &Option<u32>) -> Option<String> {
        value.map(|value| value.to_string())
    }
}

/// A number within limits, both inclusive.
impl<T: PartialOrd + Display> Bound<T> for RangeInclusive<T> {
    fn allowed(&self) -> String {
        format!("{} to {}", self.start(), self.end())
    }

    fn allows(&self, value: &T) -> bool {
        self.contains(value)
    }

    fn shown(&self, value: &T) -> Option<String> {
        Some(value.to_string())
    }
}

/// One of a few numbers.
pub(super) struct OneOf(pub(super) &'static [u8]);

impl Bound<u8> for OneOf {
    fn allowed(&self) -> String {
        self.0.iter().map(u8::to_string).collect::<Vec<_>>().join(" or ")
    }

    fn allows(&self, value: &u8) -> bool {
        self.0.contains(value)
    }

    fn shown(&self, value: &u8) -> Option<String> {
        Some(value.to_string())
    }
}

/// `true` or `false`.
pub(super) struct Switch;

impl Bound<bool> for Switch {
    fn allowed(&self) -> String {
        "true or false".to_owned()
    }

    fn allows(&self, _: &bool) -> bool {
        true
    }

    fn shown(&self, value: &bool) -> Option<String> {
        Some(value.to_string())
    }
}

/// An enum, whose type has no other value. The text lists the variants.
pub(super) struct Variants(pub(super) &'static str);

impl<T> Bound<T> for Variants {
    fn allowed(&self) -> String {
        self.0.to_owned()
    }

    fn allows(&self, _: &T) -> bool {
        true
    }

    fn shown(&self, _: &T) -> Option<String> {
        None
    }
}

/// A text that the other texts below constrain: what is allowed, and the test for it.
pub(super) struct Text {
    allowed: &'static str,
    allows: fn(&str) -> bool,
    is_secret: bool,
}

impl Bound<String> for Text {
    fn allowed(&self) -> String {
        self.allowed.to_owned()
    }

    fn allows(&self, value: &String) -> bool {
        (self.allows)(value)
    }

    fn shown(&self, value: &String) -> Option<String> {
        (!self.is_secret).then(|| format!("'{}'", value.escape_debug()))
    }
}

/// The name of a cluster goes into the headers of peers.
pub(super) const CLUSTER_NAME: Text = Text {
    allowed: "1 to 64 printable ASCII characters",
    allows: |text| is_source_name(text) && text.is_ascii(),
    is_secret: false,
};

/// The name of a source is a part of the identity of its clicks.
pub(super) const SOURCE_NAME: Text =
    Text { allowed: "1 to 64 bytes without control characters", allows: is_source_name, is_secret: false };

/// An address to listen on.
pub(super) const LISTEN_ADDRESS: Text =
    Text { allowed: "IP:PORT with a port above 0", allows: is_listen_address, is_secret: false };

pub(super) const OPTIONAL_LISTEN_ADDRESS: Text =
    Text { allowed: "IP:PORT, or empty", allows: |text| text.is_empty() || is_listen_address(text), is_secret: false };

/// An address that others connect to; it may be left empty.
pub(super) const ADVERTISED_ADDRESS: Text =
    Text { allowed: "HOST:PORT, or empty", allows: |text| text.is_empty() || is_host_and_port(text), is_secret: false };

/// Kafka's bootstrap servers.
pub(super) const BROKERS: Text =
    Text { allowed: "HOST:PORT, or several separated by commas", allows: are_hosts_and_ports, is_secret: false };

pub(super) const OPTIONAL_ADDRESSES: Text = Text {
    allowed: "HOST:PORT, several separated by commas, or empty",
    allows: |text| text.is_empty() || are_hosts_and_ports(text),
    is_secret: false,
};

pub(super) const TOPIC_PREFIX: Text = Text {
    allowed: "up to 100 letters of ASCII, digits, dots, hyphens or underscores",
    allows: |text| text.len() <= 100 && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)),
    is_secret: false,
};

/// It gets a secret.
pub(super) const TOKEN_URL: Text = Text {
    allowed: "an https:// URL, or empty",
    allows: |text| text.is_empty() || is_protected(text),
    is_secret: true,
};

/// Paths are appended to it.
pub(super) const BASE_URL: Text = Text {
    allowed: "an http(s):// URL without a user or a query, or empty",
    allows: |text| text.is_empty() || is_base_url(text),
    is_secret: true,
};

/// The address of PostgreSQL, which may hold a password.
pub(super) const POSTGRES_URL: Text =
    Text { allowed: "postgres://USER:PASSWORD@HOST:PORT/DATABASE", allows: is_postgres_url, is_secret: true };

/// Where the archive is.
pub(super) const ARCHIVE_LOCATION: Text = Text {
    allowed: "a folder, s3://BUCKET/PREFIX, or empty",
    allows: is_archive_location,
    // A location with credentials in it is refused, and must not be shown.
    is_secret: true,
};

/// A file that may be left out.
pub(super) const OPTIONAL_FILE: Text =
    Text { allowed: "a file, or empty", allows: |text| !text.contains('\0'), is_secret: false };

pub(super) const RESTORE_NAME: Text = Text {
    allowed: "a time such as 20261130T031500Z, or empty",
    allows: |text| text.is_empty() || text.len() == 16 && text.bytes().all(|byte| b"0123456789TZ".contains(&byte)),
    is_secret: false,
};

pub(super) const OPTIONAL_FOLDER: Text = Text { allowed: "a folder, or empty", ..OPTIONAL_FILE };

/// The first part of invoice numbers, which stand in URLs and file names.
pub(super) const SERIES: Text = Text {
    allowed: "1 to 20 letters of ASCII, digits or hyphens",
    allows: |text| {
        (1..=20).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    },
    is_secret: false,
};

pub(super) const SCHEDULE: Text = Text {
    allowed: "a cron expression of five fields, or empty",
    allows: |text| text.is_empty() || text.split_whitespace().count() == 5 && Schedule::new(text, "UTC").is_ok(),
    is_secret: false,
};

pub(super) const TIME_ZONE: Text = Text {
    allowed: "a time zone of the IANA list, such as Europe/Lisbon",
    allows: |text| Schedule::new("0 0 * * *", text).is_ok(),
    is_secret: false,
};

pub(super) const COUNTRY: Text = Text {
    allowed: "two capital letters of ISO 3166-1, or empty",
    allows: |text| text.is_empty() || text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_uppercase()),
    is_secret: false,
};

pub(super) const IBAN: Text = Text {
    allowed: "an IBAN with correct check digits, or empty",
    allows: |text| text.is_empty() || codes::iban(text).is_some(),
    is_secret: false,
};

pub(super) const BIC: Text = Text {
    allowed: "a BIC of 8 or 11 characters, or empty",
    allows: |text| text.is_empty() || codes::bic(text).is_some(),
    is_secret: false,
};

pub(super) const PARAGRAPH: Text = Text {
    allowed: "up to 1000 bytes without control characters",
    allows: |text| text.len() <= 1_000 && !text.chars().any(char::is_control),
    is_secret: false,
};

pub(super) const OPTIONAL_TEXT: Text = Text {
    allowed: "up to 200 bytes without control characters",
    allows: |text| text.len() <= 200 && !text.chars().any(char::is_control),
    is_secret: false,
};

pub(super) const TLS_VERSION: Text =
    Text { allowed: "\"1.2\" or \"1.3\"", allows: |text| matches!(text, "1.2" | "1.3"), is_secret: false };

/// The user of another system, if there is one.
pub(super) const USER: Text = Text {
    allowed: "up to 256 characters without control characters, or empty",
    allows: |text| text.chars().count() <= 256 && !text.chars().any(char::is_control),
    is_secret: false,
};

/// The same of a password.
pub(super) const PASSWORD: Text = Text { is_secret: true, ..USER };

/// A bearer token.
pub(super) const TOKEN: Text =
    Text { allowed: "16 to 512 visible ASCII characters", allows: is_token, is_secret: true };

fn is_base_url(text: &str) -> bool {
    !text.contains(['@', '?', '#', ' ']) && Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
}

fn is_token(text: &str) -> bool {
    (16..=512).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_listen_address(text: &str) -> bool {
    text.parse::<SocketAddr>().is_ok_and(|address| address.port() != 0)
}

fn are_hosts_and_ports(text: &str) -> bool {
    text.split(',').all(|address| is_host_and_port(address.trim()))
}

pub(super) fn is_host_and_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let is_ipv6 = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .is_some_and(|host| host.parse::<std::net::Ipv6Addr>().is_ok());
    let is_port = port.parse::<u16>().is_ok_and(|port| port != 0) && port.bytes().all(|byte| byte.is_ascii_digit());
    !host.is_empty() && (is_name || is_ipv6) && is_port
}

/// Whether nobody on the way can read or change what goes to this URL.
pub(crate) fn is_protected(url: &str) -> bool {
    let Ok(url) = Url::parse(url) else { return false };
    let address: Option<IpAddr> = match url.host() {
        Some(Host::Ipv4(address)) => Some(address.into()),
        Some(Host::Ipv6(address)) => Some(address.into()),
        _ => None,
    };
    url.scheme() == "https" || address.is_some_and(|address| address.is_loopback())
}

/// Whether a host of a URL or of `HOST:PORT` is this machine.
pub(super) fn is_local_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

fn is_postgres_url(text: &str) -> bool {
    Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "postgres" | "postgresql"))
}

fn is_archive_location(text: &str) -> bool {
    match text.split_once("://") {
        None | Some(("file", _)) => !text.contains('\0'),
        Some(("s3", rest)) => {
            let bucket = rest.split('/').next().unwrap_or("");
            (3..=63).contains(&bucket.len())
                && bucket
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte))
        }
        Some(_) => false,
    }
}

pub(super) const REGION_NAME: Text = Text {
    allowed: "a name of up to 32 lowercase letters, digits, hyphens and underscores, or empty",
    allows: |text| text.is_empty() || is_region_name(text),
    is_secret: false,
};

pub(super) struct RegionNames;

impl Bound<Vec<String>> for RegionNames {
    fn allowed(&self) -> String {
        format!("a list of up to {REGION_NUMBER_MAX} different names of regions")
    }

    fn allows(&self, value: &Vec<String>) -> bool {
        let is_new_name = |(place, name): (usize, &String)| is_region_name(name) && !value[..place].contains(name);
        value.len() <= usize::from(REGION_NUMBER_MAX) && value.iter().enumerate().all(is_new_name)
    }

    fn shown(&self, value: &Vec<String>) -> Option<String> {
        Some(format!("{value:?}"))
    }
}

/// Web origins, as browsers send them.
pub(super) struct Origins;

impl Bound<Vec<String>> for Origins {
    fn allowed(&self) -> String {
        "a list of origins such as https://shop.example.com, without a path or a wildcard".to_owned()
    }

    fn allows(&self, value: &Vec<String>) -> bool {
        let is_origin = |text: &String| Url::parse(text).is_ok_and(|url| url.origin().ascii_serialization() == *text);
        value.iter().all(|text| is_origin(text) && !text.contains('*'))
    }

    fn shown(&self, value: &Vec<String>) -> Option<String> {
        Some(format!("{value:?}"))
    }
}

/// The hosts of webhooks.
pub(super) struct HostPatterns;

impl Bound<Vec<String>> for HostPatterns {
    fn allowed(&self) -> String {
        "a list of `HOST` or `*.DOMAIN`, each with an optional `:PORT`".to_owned()
    }

    fn allows(&self, value: &Vec<String>) -> bool {
        value.iter().all(|text| HostPattern::parse(text).is_some())
    }

    /// A whole URL in its place may be a password.
    fn shown(&self, _: &Vec<String>) -> Option<String> {
        None
    }
}

/// A folder.
pub(super) struct Folder;

impl Bound<PathBuf> for Folder {
    fn allowed(&self) -> String {
        "a folder".to_owned()
    }

    fn allows(&self, value: &PathBuf) -> bool {
        !value.as_os_str().is_empty()
    }

    fn shown(&self, value: &PathBuf) -> Option<String> {
        Some(format!("'{}'", value.display()))
    }
}
