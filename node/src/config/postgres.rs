//! `[postgres]`: the database, whose address may hold a password.

use std::fmt;

use url::Url;

use super::bound::{POSTGRES_URL, is_local_host};
use super::error::ConfigError;
use super::section::section;

/// The text shown instead of a secret.
pub(super) const MASK: &str = "********";

section! {
    ["postgres"] pub struct PostgresSection {
        /// The address of the database, `postgres://user:password@host:port/database`. With `?sslmode=verify-full` the
        /// connection is encrypted and the certificate checked; `&sslrootcert=FILE` names the CA certificates. A server on
        /// another machine needs at least `sslmode=require`, or `node.insecure`.
        /// `&password_file=FILE` names a file with the password, which may change while the node runs.
        pub url: String = "postgres://clicktally@127.0.0.1:5432/clicktally".into(), in POSTGRES_URL;
        /// The room that the database may take on its disk. An alert fires two weeks before it is used up. 0: unknown.
        pub disk_gib: u32 = 0, in 0..=1 << 30;
    }
}

impl PostgresSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }

    /// Whether the server is on another machine, and the driver may connect without TLS. As for the driver, a later
    /// parameter overrides an earlier one, and the URL overrides the environment.
    pub(super) fn is_remote_without_tls(&self) -> bool {
        let Ok(url) = Url::parse(&self.url) else { return false };
        let parameter = |names: [&str; 2]| {
            url.query_pairs().filter(|(name, _)| names.contains(&&**name)).last().map(|(_, value)| value.into_owned())
        };
        let variable = |name: &str| std::env::var(name).ok();
        let host = parameter(["host", "hostaddr"]).or(url.host_str().map(str::to_owned));
        let host = host.or_else(|| variable("PGHOSTADDR")).or_else(|| variable("PGHOST"));
        let is_socket = |host: &str| host.starts_with('/') || host.to_ascii_uppercase().starts_with("%2F");
        let mode = parameter(["sslmode", "ssl-mode"]).or_else(|| variable("PGSSLMODE")).unwrap_or_default();
        host.is_some_and(|host| !is_socket(&host) && !is_local_host(&host))
            && !["require", "verify-ca", "verify-full"].contains(&&*mode.to_ascii_lowercase())
    }
}

/// Shows the address, never the password.
impl fmt::Debug for PostgresSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgresSection({})", masked_url(&self.url))
    }
}

/// Hides the password of a URL, including a password in a parameter. A text that is not a URL is hidden as a whole,
/// because it may be a password after a typing mistake.
pub(super) fn masked_url(url: &str) -> String {
    if url.is_empty() {
        return String::new();
    }
    let Ok(mut masked) = Url::parse(url) else { return MASK.to_owned() };
    if masked.password().is_some() && masked.set_password(Some(MASK)).is_err() {
        return MASK.to_owned();
    }
    let hidden = |name: &str| name.to_ascii_lowercase().contains("password");
    if masked.query_pairs().any(|(name, _)| hidden(&name)) {
        let pairs: Vec<(String, String)> = masked
            .query_pairs()
            .map(|(name, value)| (name.to_string(), if hidden(&name) { MASK.to_owned() } else { value.to_string() }))
            .collect();
        masked.query_pairs_mut().clear().extend_pairs(pairs);
    }
    masked.into()
}
