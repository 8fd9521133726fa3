//! The key of a login service, which signs JSON Web Tokens for trials and measurements.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clicktally_proto::clock::{Clock, SystemClock};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

/// Its entry in an access file. A line with `keys_file` or `keys_url` must follow.
pub const ISSUER_ENTRY: &str = "[[issuers]]\nissuer = 'login'\naudience = 'clicktally'\nalgorithm = 'EdDSA'\n";

/// Each number is another key. All have the same key id, so that only the signature tells them apart.
#[derive(Debug, Clone, Copy)]
pub struct IssuerKey(pub u8);

impl IssuerKey {
    pub fn key_set(self) -> String {
        let public = URL_SAFE_NO_PAD.encode(self.pair().public_key());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": public}]}).to_string()
    }

    /// Valid for a day, unless the claims say otherwise.
    pub fn token(self, claims: Value) -> String {
        self.token_that_names("EdDSA", claims)
    }

    /// The same with a right signature, whatever algorithm its header names.
    pub fn token_that_names(self, algorithm: &str, mut claims: Value) -> String {
        let tomorrow_s = SystemClock.now_ms() / 1_000 + 86_400;
        for (name, default) in [("iss", json!("login")), ("aud", json!("clicktally")), ("exp", json!(tomorrow_s))] {
            if claims[name].is_null() {
                claims[name] = default;
            }
        }
        let parts = [json!({"alg": algorithm, "kid": "k"}), claims];
        let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(self.pair().sign(message.as_bytes())))
    }

    fn pair(self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0; 32]).expect("any 32 bytes are a seed")
    }
}
