//! A person as a request names them, and the keyed hash that is stored in place of that name.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::Hasher;
use std::net::{IpAddr, SocketAddr};

use clicktally_proto::click::json_object::JsonObject;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use siphasher::sip128::{Hasher128, SipHasher24};

/// A user id without surrounding blanks, or an address in any spelling. It does not print.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Subject(Name);

#[derive(Clone, PartialEq, Eq, Hash)]
enum Name {
    /// Without a source, the id matches in every source.
    User {
        id: String,
        source: Option<String>,
    },
    Address(IpAddr),
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subject({})", self.field())
    }
}

/// No error repeats the value.
impl Subject {
    /// # Errors
    /// The id is empty.
    pub fn user(user_id: &str) -> Result<Subject, String> {
        match user_id.trim_ascii() {
            "" => Err("user_id is empty, so it names no person".to_owned()),
            id => Ok(Subject(Name::User { id: id.to_owned(), source: None })),
        }
    }

    /// Reads a JSON value as the `user_id` of a click is read, so a long number keeps its digits.
    ///
    /// # Errors
    /// It is empty, or neither a string nor a whole number.
    pub fn user_in_json(user_id: &RawValue) -> Result<Subject, String> {
        let click = format!("{{\"user_id\":{user_id}}}");
        let id = JsonObject::read(click.as_bytes()).and_then(|mut fields| fields.name("user_id"));
        Subject::user(&id.map_err(|error| error.to_string())?.unwrap_or_default())
    }

    /// # Errors
    /// It is not one address.
    pub fn address(ip_address: &str) -> Result<Subject, String> {
        let wrong = || "ip_address must be one IPv4 or IPv6 address, not a list or a network".to_owned();
        address_of(ip_address).map(|address| Subject(Name::Address(address))).ok_or_else(wrong)
    }

    /// Limits the user ids among `subjects` to one source. `None` changes nothing.
    ///
    /// # Errors
    /// The source is empty, or there is no user id.
    pub fn limit(subjects: &mut [Subject], to: Option<&str>) -> Result<(), String> {
        let Some(name) = to else { return Ok(()) };
        if name.is_empty() {
            return Err("source is empty: name one, or leave it out to match in every source".to_owned());
        }
        if subjects.iter().all(|subject| matches!(subject.0, Name::Address(_))) {
            return Err("source limits only user ids: give a user_id, or leave source out".to_owned());
        }
        for subject in subjects {
            if let Name::User { source, .. } = &mut subject.0 {
                *source = Some(name.to_owned());
            }
        }
        Ok(())
    }

    /// The one subject of an export.
    ///
    /// # Errors
    /// Both or neither is given; or as [`Subject::address`] and [`Subject::limit`].
    pub fn of(user: Option<Subject>, ip_address: Option<&str>, source: Option<&str>) -> Result<Subject, String> {
        let mut subject = match (user, ip_address) {
            (Some(user), None) => user,
            (None, Some(ip_address)) => Subject::address(ip_address)?,
            _ => return Err("name the person by either user_id or ip_address".to_owned()),
        };
        Subject::limit(std::slice::from_mut(&mut subject), source)?;
        Ok(subject)
    }

    /// The source that a user id is limited to.
    pub fn source(&self) -> Option<&str> {
        match &self.0 {
            Name::User { source, .. } => source.as_deref(),
            Name::Address(_) => None,
        }
    }

    /// The field of a click that holds it.
    pub fn field(&self) -> &'static str {
        match self.0 {
            Name::User { .. } => "user_id",
            Name::Address(_) => "ip_address",
        }
    }

    /// The value, for an answer to the caller that named it.
    pub fn expose(&self) -> String {
        match &self.0 {
            Name::User { id, .. } => id.clone(),
            Name::Address(address) => address.to_string(),
        }
    }

    /// Whether a record with these fields is certainly the subject's. An export may show only such records.
    pub fn matches(&self, source: &str, user_id: &str, ip_address: &str) -> bool {
        match &self.0 {
            Name::User { id, .. } => id == user_id.trim_ascii() && self.source().is_none_or(|own| own == source),
            Name::Address(own) => addresses_in(ip_address.as_bytes()).any(|address| address == *own),
        }
    }
}

/// The addresses in a click's field. A producer in Kafka may write a list, as in `X-Forwarded-For` or `Forwarded`.
pub(crate) fn addresses_in(field: &[u8]) -> impl Iterator<Item = IpAddr> {
    field.split(|byte| b",; ".contains(byte)).filter_map(|part| address_of(str::from_utf8(part).ok()?))
}

/// One address, which may have a port, brackets, quotes, a zone, or `for=` before it.
fn address_of(text: &str) -> Option<IpAddr> {
    // Most words of a free text end here.
    if !text.contains(['.', ':']) {
        return None;
    }
    let text = text.trim_ascii();
    let address = text.parse::<IpAddr>().ok().or_else(|| {
        let forwarded = text.split_once('=').filter(|(name, _)| name.eq_ignore_ascii_case("for"));
        let text = forwarded.map_or(text, |(_, value)| value).trim_matches('"');
        let without_zone = text.split_once('%').map_or(text, |(address, _)| address);
        let with_port = text.parse::<SocketAddr>().ok().map(|socket| socket.ip());
        with_port.or_else(|| without_zone.trim_matches(['[', ']']).parse().ok())
    });
    address.map(|address| address.to_canonical())
}

/// SipHash-2-4 with 128 bits, of a letter for the field and the value. Hashes are stored, so this never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SubjectHash(pub [u8; 16]);

/// The hash of a user id that is limited to a source has three parts: 10 bytes of the id's hash, 4 of the source's, and
/// this mark. So a record without a source can be matched by the id alone. Another hash that happens to end in the mark
/// is harmless, because no id has its first part.
const LIMITED_MARK: [u8; 2] = *b"\x00s";

/// The first part of such a hash.
pub(crate) type LimitedId = [u8; 10];

impl SubjectHash {
    /// What an index of people knows it by. A limited user id has the same one in every source.
    pub fn mark(&self) -> u64 {
        u64::from_le_bytes(std::array::from_fn(|at| self.0[at]))
    }

    /// It is that of a user id in one source.
    pub fn is_limited(&self) -> bool {
        self.limited_id().is_some()
    }

    pub(crate) fn limited_id(&self) -> Option<LimitedId> {
        self.0.first_chunk().copied().filter(|_| self.0.ends_with(&LIMITED_MARK))
    }
}

/// An installation has one key. It does not print.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectKey(pub [u8; 16]);

impl fmt::Debug for SubjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SubjectKey")
    }
}

impl SubjectKey {
    pub fn hash(&self, subject: &Subject) -> SubjectHash {
        match &subject.0 {
            Name::User { id, source: None } => self.of_user(id.as_bytes()),
            Name::User { id, source: Some(source) } => self.in_source(self.limited_id(id.as_bytes()), source),
            Name::Address(address) => self.of_address(*address),
        }
    }

    /// The hashes of the different subjects, in the order of their first mention.
    pub fn hashes(&self, subjects: &[Subject]) -> Vec<SubjectHash> {
        let mut seen = BTreeSet::new();
        subjects.iter().map(|subject| self.hash(subject)).filter(|hash| seen.insert(*hash)).collect()
    }

    /// Adds the marks of all subjects that [`crate::Subjects::found`] may find in these fields.
    pub fn add_marks(&self, user_id: &[u8], ip_address: &[u8], marks: &mut Vec<u64>) {
        if !user_id.is_empty() {
            marks.extend([self.of_user(user_id), self.of(b'l', user_id.trim_ascii())].map(|hash| hash.mark()));
        }
        marks.extend(addresses_in(ip_address).map(|address| self.of_address(address).mark()));
    }

    pub(crate) fn limited_id(&self, user_id: &[u8]) -> LimitedId {
        let hash = self.of(b'l', user_id.trim_ascii());
        std::array::from_fn(|at| hash.0[at])
    }

    pub(crate) fn in_source(&self, id: LimitedId, source: &str) -> SubjectHash {
        let mut hash = self.of(b's', source.as_bytes());
        hash.0[..10].copy_from_slice(&id);
        hash.0[14..].copy_from_slice(&LIMITED_MARK);
        hash
    }

    pub(crate) fn of_user(&self, user_id: &[u8]) -> SubjectHash {
        self.of(b'u', user_id.trim_ascii())
    }

    pub(crate) fn of_address(&self, address: IpAddr) -> SubjectHash {
        match address {
            IpAddr::V4(address) => self.of(b'a', &address.octets()),
            IpAddr::V6(address) => self.of(b'a', &address.octets()),
        }
    }

    fn of(&self, field: u8, value: &[u8]) -> SubjectHash {
        let mut hasher = SipHasher24::new_with_key(&self.0);
        hasher.write(&[field]);
        hasher.write(value);
        SubjectHash(hasher.finish128().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_hash_never_changes() {
        let key = SubjectKey(std::array::from_fn(|at| at as u8));
        let hash = |subject: Result<Subject, String>| u128::from_be_bytes(key.hash(&subject.unwrap()).0);
        assert_eq!(hash(Subject::user("user-42")), 0x531d04a69434b5f311afe1f47595a4f2);
        assert_eq!(hash(Subject::address("::ffff:203.0.113.7")), 0x1de8f08a8ec1c97ac1bfde161968b5b3);
        assert_eq!(
            hash(Subject::of(Subject::user("user-42").ok(), None, Some("east"))),
            0x7d36ed9e03db743907bb9fde353b0073
        );
    }

    #[test]
    fn a_json_number_keeps_its_digits_or_is_refused() {
        let read = |json| Subject::user_in_json(serde_json::from_str(json).unwrap()).map(|user| user.expose());
        assert_eq!(read("123456789012345678901234").unwrap(), "123456789012345678901234");
        assert_eq!(read(r#""1201.0""#).unwrap(), "1201.0");
        for json in ["1201.0", "1.201e15", "null", "[1201]"] {
            assert!(!read(json).unwrap_err().contains("201"), "{json}");
        }
    }

    #[test]
    fn a_subject_names_one_person_and_never_prints() {
        let ann = || Subject::user("ann").ok();
        for (user, ip_address, source) in [
            (None, None, None),
            (None, Some("203.0.113.0/24"), None),
            (None, Some("203.0.113.7, 10.0.0.1"), None),
            (None, Some("203.0.113.7"), Some("east")),
            (ann(), Some("203.0.113.7"), None),
            (ann(), None, Some("")),
        ] {
            assert!(!Subject::of(user, ip_address, source).unwrap_err().contains("203"));
        }
        assert!(Subject::user(" ").is_err());
        assert_eq!(format!("{:?}", Subject::user("ann").unwrap()), "Subject(user_id)");
    }
}
