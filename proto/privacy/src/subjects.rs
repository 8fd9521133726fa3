//! A set of subjects, of which only the hashes are known.

use std::fmt;

use crate::names::{each_name_in_bytes, each_name_in_text};
use foldhash::{HashMap, HashSet};

use crate::subject::{LimitedId, Subject, SubjectHash, SubjectKey, addresses_in};

#[derive(Clone, Default)]
pub struct Subjects {
    pub(crate) key: SubjectKey,
    hashes: HashSet<SubjectHash>,
    /// The hashes of the user ids that are limited to a source.
    limited: HashMap<LimitedId, Vec<SubjectHash>>,
}

impl fmt::Debug for Subjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subjects({})", self.len())
    }
}

impl Subjects {
    pub fn new(key: SubjectKey, hashes: impl IntoIterator<Item = SubjectHash>) -> Subjects {
        let mut subjects = Subjects { key, ..Subjects::default() };
        subjects.extend(hashes);
        subjects
    }

    pub(crate) fn extend(&mut self, hashes: impl IntoIterator<Item = SubjectHash>) {
        for hash in hashes {
            if self.hashes.insert(hash)
                && let Some(id) = hash.limited_id()
            {
                self.limited.entry(id).or_default().push(hash);
            }
        }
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

    /// Whether the set has this subject, or the same user id without a limit.
    pub fn includes(&self, subject: &Subject) -> bool {
        let unlimited = subject.source().map(|_| self.key.of_user(subject.expose().as_bytes()));
        unlimited.into_iter().chain([self.key.hash(subject)]).any(|hash| self.hashes.contains(&hash))
    }

    /// For a record without a source, such as a conversion.
    pub fn has_user(&self, user_id: impl AsRef<[u8]>) -> bool {
        self.covers("", user_id, "")
    }

    /// Whether [`Subjects::found`] finds one. An empty set hashes nothing.
    pub fn covers(&self, source: &str, user_id: impl AsRef<[u8]>, ip_address: impl AsRef<[u8]>) -> bool {
        !self.is_empty() && self.found(source, user_id.as_ref(), ip_address.as_ref()).next().is_some()
    }

    /// The subjects that a record with these fields may belong to. An empty source may be any.
    pub fn found(&self, source: &str, user_id: &[u8], ip_address: &[u8]) -> impl Iterator<Item = SubjectHash> {
        let user_id = Some(user_id).filter(|id| !id.is_empty());
        let id = user_id.filter(|_| !self.limited.is_empty()).map(|id| self.key.limited_id(id));
        let limited = id.and_then(|id| self.limited.get(&id)).into_iter().flatten().copied();
        let is_in_source =
            move |hash: &SubjectHash| source.is_empty() || id.is_some_and(|id| *hash == self.key.in_source(id, source));
        let addresses = addresses_in(ip_address).map(move |address| self.key.of_address(address));
        let unlimited = user_id.map(|id| self.key.of_user(id)).into_iter().chain(addresses);
        unlimited.filter(move |hash| self.hashes.contains(hash)).chain(limited.filter(is_in_source))
    }

    pub fn is_in_bytes(&self, raw: &[u8]) -> bool {
        !self.found_in_bytes(raw).is_empty()
    }

    /// The subjects among [`each_name_in_bytes`].
    pub fn found_in_bytes(&self, raw: &[u8]) -> Vec<SubjectHash> {
        let mut found = Vec::new();
        if !self.is_empty() {
            each_name_in_bytes(raw, &mut |user_id, address| found.extend(self.found("", user_id, address)));
        }
        found
    }

    /// The subjects among [`each_name_in_text`].
    pub fn found_in_text(&self, text: &str) -> Vec<SubjectHash> {
        let mut found = Vec::new();
        each_name_in_text(text, &mut |user_id, address| found.extend(self.found("", user_id, address)));
        found
    }

    pub fn key(&self) -> SubjectKey {
        self.key
    }

    /// In order.
    pub fn hashes(&self) -> Vec<SubjectHash> {
        let mut hashes = Vec::from_iter(self.hashes.iter().copied());
        hashes.sort_unstable();
        hashes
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
        assert!(subjects().covers("east", "bob ", ""));
        let known = Subjects::of(&["2001:db8::1", "203.0.113.7:80"].map(|text| Subject::address(text).unwrap()));
        for spelling in [
            "2001:0DB8:0:0:0:0:0:1",
            "[2001:db8::1]",
            "[2001:db8::1]:443",
            "2001:db8::1%eth0",
            "for=\"[2001:db8::1]:443\";proto=https",
            "203.0.113.7:51234",
            "unknown, 203.0.113.7,10.0.0.1",
        ] {
            assert!(known.covers("", "", spelling), "{spelling}");
        }
        for (user_id, ip_address) in [("", ""), ("Bob", "2001:db8::11"), ("bobby", ""), ("2001:db8::1", "bob")] {
            assert!(!subjects().covers("", user_id, ip_address), "{user_id} {ip_address}");
        }
        assert_eq!(subjects().found("", b"bob", b"2001:db8::1").count(), 2);
    }

    #[test]
    fn a_limited_user_id_covers_its_source_and_records_without_one() {
        let bob = |source| Subject::of(Subject::user("bob").ok(), None, source).unwrap();
        let limited = Subjects::of(&[bob(Some("east"))]);
        assert_eq!(["east", "", "west"].map(|source| limited.covers(source, "bob", "")), [true, true, false]);
        assert_eq!(
            ["east", "", "west"].map(|source| bob(Some("east")).matches(source, "bob", "")),
            [true, false, false]
        );
        assert_eq!(
            [Some("east"), None, Some("west")].map(|source| limited.includes(&bob(source))),
            [true, false, false]
        );
        assert!(limited.is_in_bytes(b"by bob") && !limited.has_user("ann") && subjects().includes(&bob(Some("west"))));
    }

    #[test]
    fn a_text_names_a_subject_between_any_punctuation() {
        let naming = ["bob", "Farm of bob.", "#bob!", "«bob»", "bob-related", "by änn 7.", "from 2001:db8::1."];
        assert_eq!(naming.map(|text| subjects().found_in_text(text).is_empty()), [false; 7]);
        let others = ["", "bobby.", "änn 77", "2001:db8::11.", "bob_code"];
        assert_eq!(others.map(|text| subjects().found_in_text(text).is_empty()), [true; 5]);
    }

    #[test]
    fn a_malformed_record_names_a_subject_only_by_a_whole_value() {
        let naming: [&[u8]; 5] =
            [br#"{"user_id":"\u00e4nn 7","#, b"user:bob.", b"[2001:db8::1]:443", b"\x42\x03bobZ\xff", br#"{"id":"bob"#];
        assert_eq!(naming.map(|raw| subjects().is_in_bytes(raw)), [true; 5]);
        let others: [&[u8]; 4] = [br#"{"user_id":"bobby"}"#, b"2001:db8::11", b"\x42\x04bobZ", b"\x42"];
        assert_eq!(others.map(|raw| subjects().is_in_bytes(raw)), [false; 4]);
    }
}
