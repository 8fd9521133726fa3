//! The first bytes of a log's part, by which it is found again after it was renamed, copied or compressed.
//!
//! An inode alone does not identify a part: the number is reused once a file is deleted, and a copy has another one.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// More bytes are not compared. Lines of a log have times, so the same kilobyte is rarely written twice.
pub const HEAD_BYTES_MAX: usize = 1 << 10;

/// Bytes of a hash that name a part.
const ID_BYTES: usize = 16;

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

    /// True if no further bytes will be added.
    pub fn is_full(&self) -> bool {
        self.bytes == HEAD_BYTES_MAX
    }

    pub fn is_longer_than(&self, other: &Head) -> bool {
        self.bytes > other.bytes
    }
}

/// The shortest beginning that tells a part from the others: its first `lines` lines that are not blank. `None` while
/// they are not complete. The header of a CSV file is the same in each part, so it needs two lines.
pub fn telling_beginning(beginning: &[u8], lines: usize) -> Option<&[u8]> {
    let beginning = &beginning[..beginning.len().min(HEAD_BYTES_MAX)];
    let mut end = 0;
    let mut found = 0;
    for line in beginning.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n")) {
        end += line.len();
        found += usize::from(!line.trim_ascii().is_empty());
        if found == lines {
            return Some(&beginning[..end]);
        }
    }
    (beginning.len() == HEAD_BYTES_MAX).then_some(beginning)
}

/// The identity of a part, which the identities of its lines are made of. The same file always has the same, so that
/// even a watcher that has lost its positions repeats clicks instead of adding some. `attempt` tells parts apart that
/// are equal in everything else.
pub fn part_id(watcher: &str, inode: u64, telling: &[u8], attempt: u32) -> String {
    let mut hasher = Sha256::new();
    hasher.update((watcher.len() as u64).to_le_bytes());
    hasher.update(watcher.as_bytes());
    hasher.update(inode.to_le_bytes());
    hasher.update(attempt.to_le_bytes());
    hasher.update(telling);
    hex::encode(&hasher.finalize()[..ID_BYTES])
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
        assert!(Head::of(&long).is_full() && Head::of(&long).begins(&long[..HEAD_BYTES_MAX]));
    }

    #[test]
    fn a_beginning_tells_once_its_lines_are_complete() {
        assert_eq!(telling_beginning(b"", 1), None);
        assert_eq!(telling_beginning(b"\n  \none", 1), None);
        assert_eq!(telling_beginning(b"\none\ntwo", 1), Some(&b"\none\n"[..]));
        assert_eq!(telling_beginning(b"header\none", 2), None);
        assert_eq!(telling_beginning(b"header\none\ntwo\n", 2), Some(&b"header\none\n"[..]));
        let endless = vec![b'x'; 2 * HEAD_BYTES_MAX];
        assert_eq!(telling_beginning(&endless, 1).map(<[u8]>::len), Some(HEAD_BYTES_MAX));
    }

    #[test]
    fn the_identity_of_a_part_is_stable_and_depends_on_all_of_it() {
        let id = part_id("web-1", 7, b"one\n", 0);
        assert_eq!(id, "814fb61b1f7416bac514dfafb5be60bf", "another build repeats the same identities");
        let others = [
            part_id("web-2", 7, b"one\n", 0),
            part_id("web-1", 8, b"one\n", 0),
            part_id("web-1", 7, b"two\n", 0),
            part_id("web-1", 7, b"one\n", 1),
        ];
        assert!(others.iter().all(|other| *other != id));
    }
}
