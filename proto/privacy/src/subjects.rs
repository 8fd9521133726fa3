//! A set of subjects, of which only the hashes are known.

use std::fmt;

use foldhash::HashSet;

use crate::subject::{Subject, SubjectHash, SubjectKey, address_of};

/// The tags of `user_id` and `ip_address` in a Protobuf click.
const TAGS: [u8; 2] = [8 << 3 | 2, 9 << 3 | 2];

#[derive(Clone, Default)]
pub struct Subjects {
    pub(crate) key: SubjectKey,
    pub(crate) hashes: HashSet<SubjectHash>,
}

impl fmt::Debug for Subjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subjects({})", self.len())
    }
}

impl Subjects {
    pub fn new(key: SubjectKey, hashes: impl IntoIterator<Item = SubjectHash>) -> Subjects {
        Subjects { key, hashes: hashes.into_iter().collect() }
    }

    /// For a set that is not stored, and so needs no secret key.
    pub fn of(subjects: &[Subject]) -> Subjects {
        let key = SubjectKey::default();
        Subjects::new(key, subjects.iter().map(|subject| key.hash(subject)))
    }

    pub fn len(&self) -> usize {
        self.hashes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    pub fn has_user(&self, user_id: impl AsRef<[u8]>) -> bool {
        self.user(user_id.as_ref()).is_some()
    }

    pub fn has_address(&self, ip_address: impl AsRef<[u8]>) -> bool {
        self.address(ip_address.as_ref()).is_some()
    }

    /// Whether a click with these fields belongs to a subject. An empty set hashes nothing.
    pub fn covers(&self, user_id: impl AsRef<[u8]>, ip_address: impl AsRef<[u8]>) -> bool {
        !self.is_empty() && (self.has_user(user_id) || self.has_address(ip_address))
    }

    /// The subjects that a click with these fields belongs to.
    pub fn found(&self, user_id: impl AsRef<[u8]>, ip_address: impl AsRef<[u8]>) -> impl Iterator<Item = SubjectHash> {
        self.user(user_id.as_ref()).into_iter().chain(self.address(ip_address.as_ref()))
    }

    /// Whether bytes of unknown form name a subject: as a word, as a JSON string, or as a field of a Protobuf click.
    pub fn is_in_bytes(&self, raw: &[u8]) -> bool {
        let is_subject = |value: &[u8]| self.covers(value, value);
        let ends_word = |byte: &u8| *byte <= b' ' || b"\"',;=&?(){}[]<>|".contains(byte);
        let in_word = |word: &[u8]| is_subject(word) || word.split(|byte| b":/\\".contains(byte)).any(is_subject);
        let starts_at = |at: usize| match raw[at] {
            b'"' if at == 0 || raw[at - 1] != b'\\' => {
                let text = serde_json::Deserializer::from_slice(&raw[at..]).into_iter::<String>().next();
                text.and_then(Result::ok).is_some_and(|text| is_subject(text.as_bytes()))
            }
            tag => TAGS.contains(&tag) && with_length(&raw[at + 1..]).is_some_and(is_subject),
        };
        !self.is_empty() && (raw.split(ends_word).any(in_word) || (0..raw.len()).any(starts_at))
    }

    fn user(&self, user_id: &[u8]) -> Option<SubjectHash> {
        (!user_id.is_empty()).then(|| self.key.of_user(user_id)).filter(|hash| self.hashes.contains(hash))
    }

    fn address(&self, ip_address: &[u8]) -> Option<SubjectHash> {
        address_of(ip_address).map(|address| self.key.of_address(address)).filter(|hash| self.hashes.contains(hash))
    }
}

/// The value behind a Protobuf length below 1,024.
fn with_length(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [length @ 0..0x80, rest @ ..] => rest.get(..usize::from(*length)),
        [low, high @ 0..8, rest @ ..] => rest.get(..usize::from(low & 0x7f) | usize::from(*high) << 7),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subjects() -> Subjects {
        Subjects::of(
            &[Subject::user("änn 7"), Subject::user("bob"), Subject::address("2001:db8::1")].map(Result::unwrap),
        )
    }

    #[test]
    fn a_click_is_covered_by_its_user_or_by_its_address_in_any_spelling() {
        assert!(subjects().covers("bob ", "") && subjects().covers("", "2001:0DB8:0:0:0:0:0:1"));
        for (user_id, ip_address) in [("", ""), ("Bob", "2001:db8::11"), ("bobby", ""), ("2001:db8::1", "bob")] {
            assert!(!subjects().covers(user_id, ip_address), "{user_id} {ip_address}");
        }
        assert_eq!(subjects().found("bob", "2001:db8::1").count(), 2);
    }

    #[test]
    fn a_malformed_record_names_a_subject_only_by_a_whole_value() {
        let naming: [&[u8]; 5] =
            [br#"{"user_id":"\u00e4nn 7","#, b"user:bob", b"[2001:db8::1]:443", b"\x42\x03bobZ\xff", br#"{"id":"bob"#];
        assert_eq!(naming.map(|raw| subjects().is_in_bytes(raw)), [true; 5]);
        let others: [&[u8]; 4] = [br#"{"user_id":"bobby"}"#, b"2001:db8::11", b"\x42\x04bobZ", b"\x42"];
        assert_eq!(others.map(|raw| subjects().is_in_bytes(raw)), [false; 4]);
    }
}
