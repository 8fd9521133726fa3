//! A person as a request names them, and the keyed hash that is stored in place of that name.

use std::fmt;
use std::hash::Hasher;
use std::net::IpAddr;

use siphasher::sip128::{Hasher128, SipHasher24};

/// A user id without surrounding blanks, or an address in any spelling. It does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct Subject(Name);

#[derive(Clone, PartialEq, Eq)]
enum Name {
    User(String),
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
            id => Ok(Subject(Name::User(id.to_owned()))),
        }
    }

    /// # Errors
    /// It is not one address.
    pub fn address(ip_address: &str) -> Result<Subject, String> {
        let wrong = || "ip_address must be one IPv4 or IPv6 address, without a port or a prefix length".to_owned();
        address_of(ip_address.as_bytes()).map(|address| Subject(Name::Address(address))).ok_or_else(wrong)
    }

    /// # Errors
    /// Both or neither is given, or the value is not valid.
    pub fn of(user_id: Option<&str>, ip_address: Option<&str>) -> Result<Subject, String> {
        match (user_id, ip_address) {
            (Some(user_id), None) => Subject::user(user_id),
            (None, Some(ip_address)) => Subject::address(ip_address),
            _ => Err("name the person by either user_id or ip_address".to_owned()),
        }
    }

    /// The field of a click that holds it.
    pub fn field(&self) -> &'static str {
        match self.0 {
            Name::User(_) => "user_id",
            Name::Address(_) => "ip_address",
        }
    }

    /// The value, for an answer to the caller that named it.
    pub fn expose(&self) -> String {
        match &self.0 {
            Name::User(id) => id.clone(),
            Name::Address(address) => address.to_string(),
        }
    }

    /// Whether a click with these fields is the subject's.
    pub fn matches(&self, user_id: &str, ip_address: &str) -> bool {
        match &self.0 {
            Name::User(id) => id == user_id.trim_ascii(),
            Name::Address(address) => address_of(ip_address.as_bytes()) == Some(*address),
        }
    }
}

pub(crate) fn address_of(text: &[u8]) -> Option<IpAddr> {
    std::str::from_utf8(text.trim_ascii()).ok()?.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// SipHash-2-4 with 128 bits, of a letter for the field and the value. Hashes are stored, so this never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubjectHash(pub [u8; 16]);

/// An installation has one key. It does not print.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct SubjectKey(pub [u8; 16]);

impl fmt::Debug for SubjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SubjectKey")
    }
}

impl SubjectKey {
    pub fn hash(&self, subject: &Subject) -> SubjectHash {
        match &subject.0 {
            Name::User(id) => self.of_user(id.as_bytes()),
            Name::Address(address) => self.of_address(*address),
        }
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
    }

    #[test]
    fn a_subject_names_one_person_and_never_prints() {
        let wrong = [(None, None), (Some(" "), None), (None, Some("203.0.113.0/24")), (Some("a"), Some("203.0.113.7"))];
        for (user_id, ip_address) in wrong {
            assert!(!Subject::of(user_id, ip_address).unwrap_err().contains("203"));
        }
        assert_eq!(format!("{:?}", Subject::user("ann").unwrap()), "Subject(user_id)");
    }
}
