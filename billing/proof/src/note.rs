//! Signed notes, as C2SP `signed-note` defines them: a text, an empty line, and a line for each signature. Witnesses
//! may add theirs.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use sha2::{Digest, Sha256};
use thiserror::Error;

const ED25519_KEY: u8 = 1;
/// Begins the text of a secret key.
const SECRET: &str = "PRIVATE+KEY+";

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NoteError {
    #[error("a key is written as NAME+HASH+BASE64")]
    Key,
    #[error("a secret key is written as PRIVATE+KEY+NAME+HASH+BASE64")]
    SecretKey,
    #[error("it is not a signed note: a text, an empty line, and signatures")]
    Form,
    #[error("it has no valid signature of {0}")]
    Unsigned(String),
    #[error("it is signed, but is not a checkpoint: it needs an origin, a size and a root")]
    Checkpoint,
}

/// What readers of notes know of their signer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    name: String,
    key: [u8; 32],
}

pub struct SigningKey {
    name: String,
    pair: Ed25519KeyPair,
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SigningKey({})", self.name)
    }
}

impl PublicKey {
    /// # Errors
    /// `Key`.
    pub fn read(text: &str) -> Result<PublicKey, NoteError> {
        let mut parts = text.trim().splitn(3, '+');
        let (Some(name), Some(hash), Some(key)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(NoteError::Key);
        };
        let bytes = STANDARD.decode(key).map_err(|_| NoteError::Key)?;
        let Some((&ED25519_KEY, key)) = bytes.split_first() else { return Err(NoteError::Key) };
        let key = PublicKey { name: name.to_owned(), key: key.try_into().map_err(|_| NoteError::Key)? };
        let is_named = !name.is_empty() && !name.contains(char::is_whitespace);
        if is_named && u32::from_str_radix(hash, 16) == Ok(u32::from_be_bytes(key.hash())) {
            Ok(key)
        } else {
            Err(NoteError::Key)
        }
    }

    /// Tells signatures of one name apart.
    fn hash(&self) -> [u8; 4] {
        let digest =
            Sha256::new().chain_update(&self.name).chain_update([b'\n', ED25519_KEY]).chain_update(self.key).finalize();
        [digest[0], digest[1], digest[2], digest[3]]
    }

    /// The text of a note that this key has signed, with its last line break.
    ///
    /// # Errors
    /// `Form`; `Unsigned`.
    pub fn open<'a>(&self, note: &'a str) -> Result<&'a str, NoteError> {
        let end = note.rfind("\n\n").ok_or(NoteError::Form)? + 1;
        let (text, signatures) = (&note[..end], &note[end + 1..]);
        if !signatures.ends_with('\n') || signatures.lines().any(|line| !line.starts_with("\u{2014} ")) {
            return Err(NoteError::Form);
        }
        let is_ours = |line: &str| {
            let (name, signature) = line.strip_prefix("\u{2014} ")?.split_once(' ')?;
            let signature = STANDARD.decode(signature).ok().filter(|_| name == self.name)?;
            let signature = signature.strip_prefix(&self.hash())?;
            UnparsedPublicKey::new(&ED25519, self.key).verify(text.as_bytes(), signature).ok()
        };
        let is_signed = signatures.lines().any(|line| is_ours(line).is_some());
        if is_signed { Ok(text) } else { Err(NoteError::Unsigned(self.name.clone())) }
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = STANDARD.encode([&[ED25519_KEY][..], &self.key].concat());
        write!(f, "{}+{:08x}+{key}", self.name, u32::from_be_bytes(self.hash()))
    }
}

impl SigningKey {
    /// `seed`: 32 random bytes, which are the secret. `None` if the name is empty or has a space or a plus.
    pub fn of_seed(name: &str, seed: &[u8; 32]) -> Option<SigningKey> {
        let is_named = !name.is_empty() && !name.contains(|letter: char| letter.is_whitespace() || letter == '+');
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok().filter(|_| is_named)?;
        Some(SigningKey { name: name.to_owned(), pair })
    }

    /// The secret text of the key of a seed, as Go's package `sumdb/note` writes it. `None` as for
    /// [`SigningKey::of_seed`].
    pub fn secret_text(name: &str, seed: &[u8; 32]) -> Option<String> {
        let hash = u32::from_be_bytes(SigningKey::of_seed(name, seed)?.public().hash());
        let secret = STANDARD.encode([&[ED25519_KEY][..], seed].concat());
        Some(format!("{SECRET}{name}+{hash:08x}+{secret}"))
    }

    /// # Errors
    /// `SecretKey`. It never repeats the text.
    pub fn read(secret_text: &str) -> Result<SigningKey, NoteError> {
        let read = || {
            let (name, rest) = secret_text.trim().strip_prefix(SECRET)?.split_once('+')?;
            let (_, secret) = rest.split_once('+')?;
            let bytes = STANDARD.decode(secret).ok()?;
            let seed: [u8; 32] = bytes.strip_prefix(&[ED25519_KEY])?.try_into().ok()?;
            // The hash shows that the name belongs to the key.
            let is_whole = SigningKey::secret_text(name, &seed)? == secret_text.trim();
            SigningKey::of_seed(name, &seed).filter(|_| is_whole)
        };
        read().ok_or(NoteError::SecretKey)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn public(&self) -> PublicKey {
        let mut key = [0; 32];
        key.copy_from_slice(self.pair.public_key().as_ref());
        PublicKey { name: self.name.clone(), key }
    }

    /// `text` ends with a line break.
    pub fn sign(&self, text: &str) -> String {
        assert!(text.ends_with('\n'), "a signed text ends with a line break");
        let signature = [&self.public().hash()[..], self.pair.sign(text.as_bytes()).as_ref()].concat();
        format!("{text}\n\u{2014} {} {}\n", self.name, STANDARD.encode(signature))
    }
}
