//! The first bytes of a log's part. They identify a part that has no opening yet, and one that a previous release
//! recorded.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// More bytes are not compared.
pub const HEAD_BYTES_MAX: usize = 1 << 10;

/// The hash of a part's first bytes. The lines themselves have addresses of people, so they are not kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    bytes: usize,
    sha256: String,
}

impl Head {
    /// `beginning`: the first bytes, as many as there are. More than [`HEAD_BYTES_MAX`] are ignored.
    pub fn of(beginning: &[u8]) -> Head {
        let head = &beginning[..beginning.len().min(HEAD_BYTES_MAX)];
        Head { bytes: head.len(), sha256: hex::encode(Sha256::digest(head)) }
    }

    /// True if a file with this beginning has the same first bytes.
    pub fn begins(&self, beginning: &[u8]) -> bool {
        beginning.get(..self.bytes).is_some_and(|head| Head::of(head) == *self)
    }

    /// True if it covers all bytes before this offset.
    pub fn reaches(&self, offset: u64) -> bool {
        self.bytes as u64 >= offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_begins_the_file_that_has_grown_and_no_other() {
        let head = Head::of(b"one\n");
        assert!(head.begins(b"one\n") && head.begins(b"one\ntwo\n"));
        assert!(!head.begins(b"one") && !head.begins(b"two\none\n"));
        let long = vec![b'x'; 2 * HEAD_BYTES_MAX];
        assert!(Head::of(&long).begins(&long[..HEAD_BYTES_MAX]) && !Head::of(&long).reaches(long.len() as u64));
    }
}
