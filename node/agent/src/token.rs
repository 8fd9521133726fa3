//! The key, token or certificate that a command shows to nodes.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use reqwest::header::{AUTHORIZATION, HeaderValue};

/// A frozen node takes a request and never answers. The slowest answer of one that works is that to a change of
/// members, after two minutes.
const SILENCE_MAX: Duration = Duration::from_secs(150);

#[derive(Debug, Clone, Default, Args)]
pub struct TokenOptions {
    /// Key or token for the nodes, if they require one. Other users of the machine can read command lines, so prefer
    /// CLICKTALLY_TOKEN or --token-file.
    #[arg(long, global = true, env = "CLICKTALLY_TOKEN", hide_env_values = true, value_parser = parse_token)]
    pub token: Option<Token>,
    /// A file with the token; it takes precedence.
    #[arg(long, global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// A certificate and its key as PEM, for the admin interface of a node.
    #[arg(long, global = true, env = "CLICKTALLY_CLIENT_CERTIFICATE", value_name = "FILE")]
    pub client_certificate: Option<PathBuf>,
}

/// Refuses to print itself.
#[derive(Clone)]
pub struct Token(String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

/// Checks nothing: clap would print the value that it refuses.
#[allow(clippy::unnecessary_wraps)] // clap wants a result.
fn parse_token(text: &str) -> Result<Token, std::convert::Infallible> {
    Ok(Token(text.to_owned()))
}

impl TokenOptions {
    /// A client that sends the token with every request.
    ///
    /// # Errors
    /// The token cannot be read or sent.
    pub fn client(&self) -> anyhow::Result<reqwest::Client> {
        self.client_of(reqwest::Client::builder().read_timeout(SILENCE_MAX))
    }

    /// The same with other settings.
    pub(crate) fn client_of(&self, mut settings: reqwest::ClientBuilder) -> anyhow::Result<reqwest::Client> {
        if let Some(path) = &self.client_certificate {
            let pem = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
            let wrong = || format!("{} must have a certificate and its key, as PEM", path.display());
            settings = settings.identity(reqwest::Identity::from_pem(&pem).with_context(wrong)?);
        }
        let headers = self.authorization()?.map(|value| (AUTHORIZATION, value)).into_iter().collect();
        settings.default_headers(headers).build().context("the HTTP client cannot start")
    }

    /// The header that says who calls. `None` without a token.
    fn authorization(&self) -> anyhow::Result<Option<HeaderValue>> {
        let from_file = |path: &PathBuf| {
            std::fs::read_to_string(path).with_context(|| format!("cannot read the token in {}", path.display()))
        };
        let token = match (&self.token_file, &self.token) {
            (Some(path), _) => from_file(path)?,
            (None, Some(Token(token))) => token.clone(),
            (None, None) => return Ok(None),
        };
        let token = token.trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            bail!("the token is empty, or has invalid characters");
        }
        let mut header = HeaderValue::from_str(&format!("Bearer {token}"))
            .ok()
            .context("the token is not a valid HTTP header value")?;
        header.set_sensitive(true);
        Ok(Some(header))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_from_its_option_or_a_file_and_never_prints_itself() {
        assert_eq!(TokenOptions::default().authorization().unwrap(), None);
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, "from-the-file\n").unwrap();
        let given = parse_token("given-0123").unwrap();
        let options = TokenOptions { token: Some(given), ..TokenOptions::default() };
        assert_eq!(options.authorization().unwrap().unwrap(), "Bearer given-0123");
        let both = TokenOptions { token_file: Some(file), ..options };
        let header = both.authorization().unwrap().unwrap();
        assert_eq!(header, "Bearer from-the-file");
        for printed in [format!("{both:?}"), format!("{header:?}")] {
            assert!(!printed.contains("0123") && !printed.contains("from-the-file"), "{printed}");
        }
    }

    #[test]
    fn a_token_that_cannot_be_sent_is_refused_without_printing_it() {
        for wrong in ["", " ", "se cret", "se\ncret"] {
            let options = TokenOptions { token: Some(parse_token(wrong).unwrap()), ..TokenOptions::default() };
            assert!(!options.authorization().unwrap_err().to_string().contains("cret"));
        }
    }
}
