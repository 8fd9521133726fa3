//! Which personal fields of a new click may be stored.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::dropped_fields::DroppedFields;
use clicktally_proto::click::record::Click;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::Subjects;
use crate::strip::strip;

/// Log files and query strings have no booleans.
const GIVEN: [&str; 4] = ["true", "1", "yes", "granted"];
const REFUSED: [&str; 4] = ["false", "0", "no", "denied"];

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
        if consent_of(click.attributes) == Some(false)
            || self.refused.covers(click.source, click.user_id, click.ip_address)
        {
            return Some(strip);
        }
        self.truncates_addresses.then_some(truncate_address)
    }

    /// Whether the bytes of a record that is no click must not be stored.
    pub fn withholds(&self, record: &[u8]) -> bool {
        str::from_utf8(record).ok().and_then(consent_of) == Some(false) || self.refused.is_in_bytes(record)
    }
}

/// The field `consent` of a JSON object, such as the attributes of a click. `None`: absent, or not a known word.
pub fn consent_of(object: &str) -> Option<bool> {
    #[derive(Deserialize)]
    struct Fields<'a> {
        #[serde(borrow)]
        consent: &'a RawValue,
    }
    if !object.contains("\"consent\"") {
        return None;
    }
    consent_word(serde_json::from_str::<Fields<'_>>(object).ok()?.consent.get().trim_matches('"'))
}

/// Ignores ASCII case and surrounding spaces.
pub fn consent_word(word: &str) -> Option<bool> {
    let is_in = |words: [&str; 4]| words.iter().any(|known| known.eq_ignore_ascii_case(word.trim()));
    if is_in(REFUSED) { Some(false) } else { is_in(GIVEN).then_some(true) }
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
    fn consent_is_a_boolean_or_a_known_word_at_the_top_of_the_object() {
        for (value, consent) in [
            ("false", Some(false)),
            ("0", Some(false)),
            ("\"FALSE\"", Some(false)),
            ("\"denied\"", Some(false)),
            ("true", Some(true)),
            ("\"CPXxRfAPXxRf\"", None),
            ("{\"consent\":false}", None),
        ] {
            assert_eq!(consent_of(&format!("{{\"a\": 1, \"consent\": {value} }}")), consent, "{value}");
        }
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
