//! The secret of a login: given, read from a file, or an access token for OAUTHBEARER.
//!
//! Tokens come by the client credentials grant of OAuth 2.0 (RFC 6749, section 4.4).
//! All clients of a process share one token. It is renewed in the background after half of its life.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::cause::root_cause;
use parking_lot::Mutex;
use serde::Deserialize;
use url::form_urlencoded::byte_serialize;

const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
/// Between two requests, so that an issuer that fails is not flooded.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// Of a token whose issuer names no lifetime.
const DEFAULT_LIFE_S: u64 = 300;

static TOKENS: Mutex<BTreeMap<TokenIssuer, Cached>> = Mutex::new(BTreeMap::new());

/// With OAUTHBEARER it is the token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Password {
    Given(String),
    /// Read for each login of the direct fetcher, and for each new client of the library. A client that can no longer
    /// log in gets no answers, and is replaced for that.
    InFile(PathBuf),
    FromIssuer(TokenIssuer),
}

impl Password {
    /// # Errors
    /// Why the file or the issuer gives none, for people.
    pub(crate) fn current(&self) -> Result<String, String> {
        match self {
            Password::Given(password) => Ok(password.clone()),
            Password::FromIssuer(issuer) => issuer.token(),
            Password::InFile(file) => std::fs::read_to_string(file)
                .map(|line| line.trim_end_matches(['\r', '\n']).to_owned())
                .map_err(|error| format!("cannot read [log] password_file, {}: {error}", file.display())),
        }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenIssuer {
    pub url: String,
    pub client_id: String,
    pub client_secret: Box<Password>,
    /// Empty: the issuer's default.
    pub scope: String,
}

/// Times are monotonic.
struct Cached {
    token: Result<String, String>,
    expires_at: Duration,
    fetch_at: Duration,
}

#[derive(Deserialize)]
struct Granted {
    access_token: String,
    expires_in: Option<Seconds>,
}

/// RFC 6749 asks for a number, but some issuers send its digits as a string.
#[derive(Deserialize)]
#[serde(untagged)]
enum Seconds {
    Number(u64),
    Text(String),
}

impl Granted {
    fn life(&self) -> Duration {
        Duration::from_secs(match &self.expires_in {
            Some(Seconds::Number(seconds)) => *seconds,
            Some(Seconds::Text(digits)) => digits.parse().unwrap_or(DEFAULT_LIFE_S),
            None => DEFAULT_LIFE_S,
        })
    }
}

impl TokenIssuer {
    /// Blocks only while there is no valid token.
    ///
    /// # Errors
    /// Why the issuer gave none, for people.
    pub(super) fn token(&self) -> Result<String, String> {
        let (mut tokens, now) = (TOKENS.lock(), SystemClock.monotonic());
        let unasked = || Cached { token: Ok(String::new()), expires_at: now, fetch_at: now };
        let cached = tokens.entry(self.clone()).or_insert_with(unasked);
        let issuer = self.clone();
        if cached.expires_at <= now {
            // The caller's thread may run a runtime, on which no other can block.
            let fetched = std::thread::spawn(move || issuer.fetch()).join();
            *cached = fetched.map_err(|_| "the request for a token panicked".to_owned())?;
        } else if cached.fetch_at <= now {
            cached.fetch_at = now + FETCH_PAUSE;
            std::thread::spawn(move || match issuer.fetch() {
                Cached { token: Err(reason), .. } => tracing::warn!(reason, "the Kafka token is not renewed yet"),
                renewed => drop(TOKENS.lock().insert(issuer, renewed)),
            });
        }
        cached.token.clone()
    }

    fn fetch(&self) -> Cached {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let granted = runtime.map_err(|error| error.to_string()).and_then(|runtime| runtime.block_on(self.request()));
        let now = SystemClock.monotonic();
        match granted {
            Ok(granted) => {
                let life = granted.life();
                Cached {
                    token: Ok(granted.access_token),
                    expires_at: now.saturating_add(life),
                    fetch_at: now + life / 2,
                }
            }
            Err(reason) => {
                let remedy = "check [log] oauth_token_url, oauth_scope, user and password";
                let token = Err(format!("{} gives no token: {reason}; {remedy}", self.url));
                Cached { token, expires_at: now + FETCH_PAUSE, fetch_at: now + FETCH_PAUSE }
            }
        }
    }

    async fn request(&self) -> Result<Granted, String> {
        let form = [("grant_type", "client_credentials"), ("scope", &self.scope)];
        let form: Vec<_> = form.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        let plain = [self.client_id.clone(), self.client_secret.current()?];
        let encoded = plain.each_ref().map(|text| byte_serialize(text.as_bytes()).collect::<String>());
        let granted = async {
            let client = reqwest::Client::builder().timeout(FETCH_TIMEOUT).redirect(reqwest::redirect::Policy::none());
            let client = client.build()?;
            let send =
                |[id, secret]: &[String; 2]| client.post(&self.url).basic_auth(id, Some(secret)).form(&form).send();
            // Section 2.3.1 requires the encoding, but some issuers do not decode.
            let mut answer = send(&encoded).await?;
            if encoded != plain && answer.status().is_client_error() {
                answer = send(&plain).await?;
            }
            answer.error_for_status()?.json::<Granted>().await
        };
        granted.await.map_err(|error: reqwest::Error| root_cause(&error))
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn issue_tokens(listener: TcpListener, credentials: &str, expires_in: &str) {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"grant_type=client_credentials") {
                assert!(client.read_buf(&mut request).await.unwrap() > 0);
            }
            let is_known = String::from_utf8_lossy(&request).contains(&STANDARD.encode(credentials));
            let status = if is_known { 200 } else { 403 };
            let body = format!(r#"{{"access_token":"t","expires_in":{expires_in}}}"#);
            let answer = format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}");
            client.write_all(answer.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn an_issuer_may_decode_the_credentials_or_not_and_may_quote_the_lifetime() {
        for (credentials, expires_in, life_s) in [
            ("urn%3Anode:a%2Bb+%25", r#""3599""#, Some(3_599)),
            ("urn:node:a+b %", "60", Some(60)),
            ("another:client", "60", None),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let issuer = TokenIssuer {
                url: format!("http://{}/token", listener.local_addr().unwrap()),
                client_id: "urn:node".into(),
                client_secret: Box::new(Password::Given("a+b %".into())),
                scope: String::new(),
            };
            tokio::spawn(issue_tokens(listener, credentials, expires_in));
            assert_eq!(issuer.request().await.ok().map(|granted| granted.life().as_secs()), life_s, "{credentials}");
        }
    }
}
