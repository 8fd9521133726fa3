//! Logs in at a broker, over a connection that is encrypted already, or stays on this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use ring::rand::{SecureRandom, SystemRandom};

use super::broker_connection::{BrokerConnection, BrokerError, protocol};
use crate::connection::scram::ScramLogin;
use crate::connection::{Login, SaslMechanism};

/// From here on the answers of a login come in messages of the protocol.
const HANDSHAKE_VERSION: i16 = 1;
const AUTHENTICATE_VERSION: i16 = 0;

impl BrokerConnection {
    /// # Errors
    /// [`BrokerError::Refused`] if the broker does not take the user, the password or the mechanism.
    pub(super) async fn log_in(&mut self, login: &Login) -> Result<(), BrokerError> {
        let mechanism = StrBytes::from_static_str(login.mechanism.name());
        let question = SaslHandshakeRequest::default().with_mechanism(mechanism);
        let asked = self.ask(ApiKey::SaslHandshake, HANDSHAKE_VERSION, &question, Duration::ZERO);
        let answer: SaslHandshakeResponse = asked.await?.message;
        if ResponseError::try_from_code(answer.error_code).is_some() {
            let offered: Vec<&str> = answer.mechanisms.iter().map(|name| &**name).collect();
            let (wanted, offered) = (login.mechanism.name(), offered.join(", "));
            return Err(BrokerError::Refused(format!("it offers {offered}, and not {wanted}")));
        }
        let password = login.password.clone();
        let password = tokio::task::spawn_blocking(move || password.current()).await.map_err(protocol)?;
        if login.mechanism == SaslMechanism::OAuthBearer {
            // An issuer that is away may come back.
            let token = password.map_err(|reason| BrokerError::Io(std::io::Error::other(reason)))?;
            // RFC 7628: the broker answers a token that it accepts with nothing.
            let refusal = self.authenticate(bearer_message(&token, &login.extensions)).await?;
            let refused = || BrokerError::Refused(format!("it rejects the token: {refusal}"));
            return if refusal.is_empty() { Ok(()) } else { Err(refused()) };
        }
        let password = password.map_err(BrokerError::Refused)?;
        let Some(hash) = login.mechanism.scram() else {
            self.authenticate(format!("\0{}\0{}", login.user, password)).await?;
            return Ok(());
        };
        let refused = |error: crate::connection::scram::ScramError| BrokerError::Refused(error.to_string());
        let scram = ScramLogin::new(hash, &login.user, &password, nonce()?);
        let challenge = self.authenticate(scram.first_message()).await?;
        let (answer, expected) = scram.final_message(&challenge).map_err(refused)?;
        let last = self.authenticate(answer).await?;
        expected.check(&last).map_err(refused)
    }

    async fn authenticate(&mut self, text: String) -> Result<String, BrokerError> {
        let question = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(text));
        let asked = self.ask(ApiKey::SaslAuthenticate, AUTHENTICATE_VERSION, &question, Duration::ZERO);
        let answer: SaslAuthenticateResponse = asked.await?.message;
        if let Some(code) = ResponseError::try_from_code(answer.error_code) {
            let reason = answer.error_message.map_or_else(|| code.to_string(), |reason| reason.to_string());
            return Err(BrokerError::Refused(reason));
        }
        String::from_utf8(answer.auth_bytes.to_vec())
            .map_err(|_| BrokerError::Protocol("the broker's login response is not valid UTF-8".to_owned()))
    }
}

/// The client's first message of RFC 7628, section 3.1.
fn bearer_message(token: &str, extensions: &BTreeMap<String, String>) -> String {
    let pairs: Vec<_> = extensions.iter().map(|(name, value)| format!("{name}={value}\x01")).collect();
    format!("n,,\x01auth=Bearer {token}\x01{}\x01", pairs.concat())
}

fn nonce() -> Result<String, BrokerError> {
    let mut random = [0_u8; 18];
    let drawn = SystemRandom::new().fill(&mut random);
    drawn.map_err(|_| BrokerError::Protocol("the system's random number generator failed".to_owned()))?;
    Ok(hex::encode(random))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extensions_follow_the_token() {
        assert_eq!(bearer_message("t", &BTreeMap::new()), "n,,\x01auth=Bearer t\x01\x01");
        let extensions = BTreeMap::from([("cluster".into(), "c-1".into()), ("pool".into(), "p,q".into())]);
        assert_eq!(bearer_message("t", &extensions), "n,,\x01auth=Bearer t\x01cluster=c-1\x01pool=p,q\x01\x01");
    }

    #[test]
    fn no_login_repeats_the_random_part_of_another() {
        assert_ne!(nonce().unwrap(), nonce().unwrap());
    }
}
