//! SCRAM (RFC 5802, RFC 7677): a login that shows neither side the other's password, only that it knows it. Pure.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};
use thiserror::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScramHash {
    Sha256,
    Sha512,
}

/// Why a login cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum ScramError {
    #[error("the broker's login response is not valid SCRAM")]
    Malformed,
    #[error("the broker refuses the login: {0}")]
    Refused(String),
    #[error("the broker's SCRAM signature is invalid, so it may not be the intended broker")]
    Impostor,
}

/// One login, up to the broker's first answer.
#[derive(Debug)]
pub(crate) struct ScramLogin<'a> {
    hash: ScramHash,
    password: &'a str,
    nonce: String,
    first: String,
}

/// What the broker must prove at the end.
#[derive(Debug)]
pub(crate) struct ExpectedProof(Vec<u8>);

const NO_CHANNEL_BINDING: &str = "n,,";
/// Kafka's own clients go up to some ten thousand. More would let a broker keep us busy.
const ITERATIONS_MAX: u32 = 1_000_000;

impl ScramHash {
    fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            ScramHash::Sha256 => hmac::HMAC_SHA256,
            ScramHash::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), text).as_ref().to_vec()
    }

    fn digest(self, text: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            ScramHash::Sha256 => &digest::SHA256,
            ScramHash::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, text).as_ref().to_vec()
    }

    fn salted(self, password: &str, salt: &[u8], iterations: std::num::NonZeroU32) -> Vec<u8> {
        let (algorithm, bytes) = match self {
            ScramHash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            ScramHash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let mut salted = vec![0; bytes];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

impl<'a> ScramLogin<'a> {
    /// `nonce`: drawn at random for this login, of visible ASCII without a comma.
    pub(crate) fn new(hash: ScramHash, user: &str, password: &'a str, nonce: String) -> ScramLogin<'a> {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let first = format!("n={user},r={nonce}");
        ScramLogin { hash, password, nonce, first }
    }

    pub(crate) fn first_message(&self) -> String {
        format!("{NO_CHANNEL_BINDING}{}", self.first)
    }

    /// Answers the broker's first message.
    pub(crate) fn final_message(self, challenge: &str) -> Result<(String, ExpectedProof), ScramError> {
        let nonce = part(challenge, "r").filter(|nonce| nonce.starts_with(&self.nonce)).ok_or(ScramError::Malformed)?;
        let salt = part(challenge, "s").and_then(|salt| STANDARD.decode(salt).ok()).ok_or(ScramError::Malformed)?;
        let iterations = part(challenge, "i").and_then(|count| count.parse::<std::num::NonZeroU32>().ok());
        let iterations = iterations.filter(|count| count.get() <= ITERATIONS_MAX).ok_or(ScramError::Malformed)?;
        let salted = self.hash.salted(self.password, &salt, iterations);
        let without_proof = format!("c={},r={nonce}", STANDARD.encode(NO_CHANNEL_BINDING));
        let exchange = format!("{},{challenge},{without_proof}", self.first);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let signature = self.hash.hmac(&self.hash.digest(&client_key), exchange.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect();
        let server_key = self.hash.hmac(&salted, b"Server Key");
        let expected = self.hash.hmac(&server_key, exchange.as_bytes());
        Ok((format!("{without_proof},p={}", STANDARD.encode(proof)), ExpectedProof(expected)))
    }
}

impl ExpectedProof {
    /// Checks the broker's last message.
    pub(crate) fn check(&self, last: &str) -> Result<(), ScramError> {
        if let Some(reason) = part(last, "e") {
            return Err(ScramError::Refused(reason.to_owned()));
        }
        let proof = part(last, "v").and_then(|proof| STANDARD.decode(proof).ok()).ok_or(ScramError::Malformed)?;
        if proof == self.0 { Ok(()) } else { Err(ScramError::Impostor) }
    }
}

fn part<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exchange of RFC 7677, section 3.
    #[test]
    fn the_published_exchange_is_ours() {
        let login = ScramLogin::new(ScramHash::Sha256, "user", "pencil", "rOprNGfwEbeRWgbNEkqO".to_owned());
        assert_eq!(login.first_message(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let (answer, expected) = login.final_message(challenge).unwrap();
        assert_eq!(
            answer,
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        assert_eq!(expected.check("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));
        assert_eq!(expected.check("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5="), Err(ScramError::Malformed));
        assert_eq!(expected.check("v=AAAA"), Err(ScramError::Impostor));
        assert!(matches!(expected.check("e=invalid-proof"), Err(ScramError::Refused(_))));
    }

    #[test]
    fn a_challenge_for_someone_else_is_refused() {
        for challenge in
            ["", "r=other,s=W22Z,i=4096", "r=mine1,s=W22Z,i=0", "r=mine1,s=!,i=1", "r=mine1,s=W22Z,i=9999999"]
        {
            let login = ScramLogin::new(ScramHash::Sha512, "a,b=c", "p", "mine".to_owned());
            assert!(login.first_message().contains("a=2Cb=3Dc"));
            assert!(matches!(login.final_message(challenge), Err(ScramError::Malformed)), "{challenge}");
        }
    }
}
