//! Keys of programs and people. A key is valid until it is taken out of the access file.
//!
//! A key reads `ctk_ID_SECRET`. The file has the SHA-256 of the secret, and not the secret. The secret is 256 random
//! bits, so a slow hash would protect it no better.

use std::fmt;

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// Marks a key as ours, for people and for programs that look for leaked keys.
const PREFIX: &str = "ctk_";

/// A new key. Refuses to print its secret by accident.
pub struct NewKey {
    id: [u8; 8],
    secret: [u8; 32],
}

impl fmt::Debug for NewKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NewKey({})", self.id())
    }
}

impl NewKey {
    /// Both parts are drawn at random.
    pub fn new(id: [u8; 8], secret: [u8; 32]) -> NewKey {
        NewKey { id, secret }
    }

    pub fn id(&self) -> String {
        hex::encode(self.id)
    }

    /// What the access file has of the secret.
    pub fn secret_sha256(&self) -> String {
        hex::encode(digest_of(&hex::encode(self.secret)))
    }

    /// The key itself, for its owner.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}_{}", self.id(), hex::encode(self.secret))
    }
}

/// A key as a caller offers it.
#[derive(Clone, Copy)]
pub(super) struct OfferedKey<'a> {
    pub(super) id: &'a str,
    secret: &'a str,
}

impl<'a> OfferedKey<'a> {
    /// `None`: the text is no key.
    pub(super) fn read(text: &'a str) -> Option<OfferedKey<'a>> {
        let (id, secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
        Some(OfferedKey { id, secret })
    }

    /// Takes the same time whatever differs.
    pub(super) fn has_secret(self, sha256: &[u8; 32]) -> bool {
        digest_of(self.secret).ct_eq(sha256).into()
    }
}

fn digest_of(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

/// Whether the text has the form of a key.
pub fn is_key(text: &str) -> bool {
    OfferedKey::read(text).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_known_by_its_hash_and_no_other_text_passes() {
        let key = NewKey::new([7; 8], [9; 32]);
        let (text, sha256) = (key.reveal(), hex::decode(key.secret_sha256()).unwrap().try_into().unwrap());
        let offered = OfferedKey::read(&text).unwrap();
        assert!(offered.id == key.id() && offered.has_secret(&sha256));
        let shorter = &text[..text.len() - 1];
        assert!(!OfferedKey::read(shorter).unwrap().has_secret(&sha256));
        for other in ["", "ctk_", "ctk", &text[1..], "ctk_0707070707070707"] {
            assert!(OfferedKey::read(other).is_none(), "{other}");
        }
        assert!(!format!("{key:?}").contains(&hex::encode([9; 32])));
    }
}
