//! Hands OAUTHBEARER tokens to clients of the library. Its own callback runs only in clients that are polled.

#![allow(unsafe_code)]

use std::ffi::CString;
use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use rdkafka::ClientContext;
use rdkafka::client::Client;
use rdkafka_sys::RDKafkaRespErr;

use super::{KafkaConnection, Login, SaslMechanism};

const FEED_EVERY: Duration = Duration::from_secs(5);
/// What the library is told. The broker decides when a token has expired.
const NOMINAL_LIFE_MS: u64 = 60 * 60 * 1_000;

/// Keeps the token of one client current.
#[derive(Debug, Default)]
pub struct TokenFeed {
    fed_at: Option<Duration>,
}

impl TokenFeed {
    /// Call it whenever the client is used. It does nothing for other mechanisms.
    pub fn feed<C: ClientContext>(&mut self, connection: &KafkaConnection, client: &Client<C>) {
        let Some(login) = connection.login().filter(|login| login.mechanism == SaslMechanism::OAuthBearer) else {
            return;
        };
        let now = SystemClock.monotonic();
        if self.fed_at.is_some_and(|at| now < at + FEED_EVERY) {
            return;
        }
        self.fed_at = Some(now);
        if let Err(reason) = login.password.current().and_then(|token| set_token(client, login, &token)) {
            tracing::warn!(reason, "a Kafka client gets no new token");
        }
    }
}

fn set_token<C: ClientContext>(client: &Client<C>, login: &Login, token: &str) -> Result<(), String> {
    let invalid = || "the token is not a bearer token of RFC 6750: check [log] password_file".to_owned();
    let c_string = |text: &str| CString::new(text).map_err(|_| invalid());
    let (token, user) = (c_string(token)?, c_string(&login.user)?);
    let names_and_values = login.extensions.iter().flat_map(|(name, value)| [c_string(name), c_string(value)]);
    let names_and_values = names_and_values.collect::<Result<Vec<_>, _>>()?;
    let mut extensions: Vec<_> = names_and_values.iter().map(|text| text.as_ptr()).collect();
    let expires_at_ms = i64::try_from(SystemClock.now_ms() + NOMINAL_LIFE_MS).unwrap_or(i64::MAX);
    let mut reason = [0; 256];
    // SAFETY: the client and all strings outlive the call. The library copies the strings, reads `extensions.len()`
    // pointers, and writes at most `reason.len()` bytes.
    let outcome = unsafe {
        rdkafka_sys::rd_kafka_oauthbearer_set_token(
            client.native_ptr(),
            token.as_ptr(),
            expires_at_ms,
            user.as_ptr(),
            extensions.as_mut_ptr(),
            extensions.len(),
            reason.as_mut_ptr(),
            reason.len(),
        )
    };
    if outcome == RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR { Ok(()) } else { Err(invalid()) }
}
