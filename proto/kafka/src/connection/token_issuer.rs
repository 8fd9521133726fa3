//! Access tokens for OAUTHBEARER, by the client credentials grant of OAuth 2.0 (RFC 6749, section 4.4).
//!
//! All clients of a process share one token. It is renewed in the background after half of its life.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::cause::root_cause;
use parking_lot::Mutex;
use serde::Deserialize;

use super::Password;

const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
/// Between two requests, so that an issuer that fails is not flooded.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// Of a token whose issuer names no lifetime.
const DEFAULT_LIFE_S: u64 = 300;

static TOKENS: Mutex<BTreeMap<TokenIssuer, Cached>> = Mutex::new(BTreeMap::new());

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
    expires_in: Option<u64>,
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
            Ok(Granted { access_token, expires_in }) => {
                let life = Duration::from_secs(expires_in.unwrap_or(DEFAULT_LIFE_S));
                Cached { token: Ok(access_token), expires_at: now.saturating_add(life), fetch_at: now + life / 2 }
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
        let secret = self.client_secret.current()?;
        let granted = async {
            let client = reqwest::Client::builder().timeout(FETCH_TIMEOUT).redirect(reqwest::redirect::Policy::none());
            let request = client.build()?.post(&self.url).basic_auth(&self.client_id, Some(secret)).form(&form);
            request.send().await?.error_for_status()?.json().await
        };
        granted.await.map_err(|error| root_cause(&error))
    }
}
