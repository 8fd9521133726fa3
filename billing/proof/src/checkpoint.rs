//! A signed root with its size, in the form of C2SP `tlog-checkpoint`, so that public witnesses can sign it as well.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::merkle::Hash;
use crate::note::{NoteError, PublicKey, SigningKey};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// Names the tree, such as `clicktally.example/invoices`.
    pub origin: String,
    pub size: u64,
    pub root: Hash,
}

impl Checkpoint {
    pub fn sign(&self, key: &SigningKey) -> String {
        let Checkpoint { origin, size, root } = self;
        assert!(!origin.is_empty() && !origin.contains('\n'), "an origin is one line");
        key.sign(&format!("{origin}\n{size}\n{}\n", STANDARD.encode(root)))
    }

    /// Reads a checkpoint that this key has signed. Later lines are left to extensions.
    ///
    /// # Errors
    /// `Form`; `Unsigned`; `Checkpoint`.
    pub fn open(note: &str, key: &PublicKey) -> Result<Checkpoint, NoteError> {
        Checkpoint::unverified(key.open(note)?)
    }

    /// Reads a checkpoint without a look at its signature: only for one that we have signed and stored ourselves.
    ///
    /// # Errors
    /// `Checkpoint`.
    pub fn unverified(note: &str) -> Result<Checkpoint, NoteError> {
        let mut lines = note.lines();
        let (Some(origin), Some(size), Some(root)) = (lines.next(), lines.next(), lines.next()) else {
            return Err(NoteError::Checkpoint);
        };
        let number: Option<u64> = size.parse().ok().filter(|number: &u64| number.to_string() == size);
        let root = STANDARD.decode(root).ok().and_then(|root| Hash::try_from(root).ok());
        match (number, root) {
            (Some(size), Some(root)) if !origin.is_empty() => Ok(Checkpoint { origin: origin.to_owned(), size, root }),
            _ => Err(NoteError::Checkpoint),
        }
    }
}
