//! Which personal fields of a new click may be stored.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::consent::{is_consent_name, is_given};
use clicktally_proto::click::dropped_fields::DroppedFields;
use clicktally_proto::click::json_object::JsonObject;
use clicktally_proto::click::record::Click;

use crate::Subjects;
use crate::strip::strip;

#[derive(Debug, Clone, Default)]
pub struct Collection {
    /// The people who have opted out or were erased.
    pub refused: Arc<Subjects>,
    pub truncates_addresses: bool,
}

impl Collection {
    /// Call it last: enrichment and the deny lists need the whole click. Idempotent.
    pub fn apply(&self, click: &mut Click) -> DroppedFields {
        let Some(change) = self.change_of(&BorrowedClick::of(click)) else { return DroppedFields::default() };
        change(click)
    }

    /// The same for a borrowed click. `None`: it stays as it is.
    pub fn applied_to(&self, click: &BorrowedClick<'_>) -> Option<Click> {
        let change = self.change_of(click)?;
        let mut owned = click.to_click();
        change(&mut owned);
        Some(owned)
    }

    fn change_of(&self, click: &BorrowedClick<'_>) -> Option<fn(&mut Click) -> DroppedFields> {
        if refuses_consent(click.attributes) || self.refused.covers(click.source, click.user_id, click.ip_address) {
            return Some(strip);
        }
        self.truncates_addresses.then_some(truncate_address)
    }

    /// Whether the bytes of a record that is no click must not be stored.
    pub fn withholds(&self, record: &[u8]) -> bool {
        refuses_consent(&String::from_utf8_lossy(record)) || self.refused.is_in_bytes(record)
    }
}

/// Whether a JSON object, such as the attributes of a click, has a field `consent` that is no known yes. In a text that is
/// no valid object, every field of that name counts.
fn refuses_consent(object: &str) -> bool {
    const NAME: &[u8] = b"consent";
    if !object.as_bytes().windows(NAME.len()).any(|word| word.eq_ignore_ascii_case(NAME)) {
        return false;
    }
    if let Ok(fields) = JsonObject::read(object.as_bytes()) {
        return fields.peek_all(is_consent_name).any(|value| !is_given(value));
    }
    let after_quotes = object.match_indices('"').filter_map(|(at, _)| object[at + 1..].split_once('"'));
    let named = after_quotes.filter(|(name, _)| is_consent_name(name));
    let mut values = named.filter_map(|(_, rest)| rest.trim_start().strip_prefix(':'));
    values.any(|rest| !rest.split([',', '}']).next().is_some_and(is_given))
}

fn truncate_address(click: &mut Click) -> DroppedFields {
    // A producer in Kafka may write any text, such as an address with its port.
    let network = click.ip_address.parse().map(|whole| network_of(whole).to_string()).unwrap_or_default();
    DroppedFields { ip_address: Some(std::mem::replace(&mut click.ip_address, network)), ..DroppedFields::default() }
}

/// The first address of the /24 (IPv4) or /48 (IPv6). Fraud detection uses the same networks.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => Ipv4Addr::from_bits(address.to_bits() & (u32::MAX << 8)).into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 80)).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Subject;

    #[test]
    fn a_consent_that_is_no_known_yes_is_a_refusal_also_in_a_broken_record() {
        for (value, refuses) in
            [("false", true), ("null", true), ("\"CPXxRf\"", true), ("true", false), ("\"t\"", false)]
        {
            for end in [" }", ", \"b\": \"cut", ", \"consent\": true}"] {
                assert_eq!(refuses_consent(&format!("{{\"a\": 1, \"consent\": {value}{end}")), refuses, "{value}{end}");
            }
        }
        assert!(refuses_consent(r#"{"Consent": false}"#) && refuses_consent(r#"{"CONSENT ": 0, "cut"#));
        assert!(!refuses_consent(r#"{"page": "consent", "a": {"consent": false}}"#));
    }

    #[test]
    fn an_opt_out_is_matched_before_the_address_is_truncated() {
        let refused = Subjects::of(&[Subject::user("ann").unwrap(), Subject::address("203.0.113.9").unwrap()]);
        let collection = Collection { refused: Arc::new(refused), truncates_addresses: true };
        for (sent, stored) in [
            (("ann", "192.0.2.7"), ("", "")),
            (("bob", "::ffff:203.0.113.9"), ("", "")),
            (("bob", "203.0.113.10"), ("bob", "203.0.113.0")),
            (("bob", "::ffff:203.0.113.10"), ("bob", "203.0.113.0")),
            (("bob", "2001:db8:1:2:3::4"), ("bob", "2001:db8:1::")),
            (("bob", "203.0.113.10:443"), ("bob", "")),
        ] {
            let mut click = Click { user_id: sent.0.to_owned(), ip_address: sent.1.to_owned(), ..Click::default() };
            collection.apply(&mut click);
            assert_eq!((click.user_id.as_str(), click.ip_address.as_str()), stored);
        }
        assert!(collection.withholds(br#"{"user_id":"ann"}"#) && collection.withholds(br#"{"consent":false}"#));
        assert!(!collection.withholds(br#"{"user_id":"bob"}"#));
    }
}
