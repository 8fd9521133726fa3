//! Who sent a click, whatever its cookie and its agent: an IPv4 address, or an IPv6 /64.
//!
//! A click without consent loses its address. If that address clicks often, capture ends the click's `attributes` with
//! `"sender:TAG":null`, which no client can write. The tag is a hash under a key that one process holds in memory for an
//! hour, so nobody can get from it to the address. Its last byte tells the agents of that sender apart.

use std::hash::Hasher;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use clicktally_proto::click::dropped_fields::DroppedFields;
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::fault::is_broken;
use siphasher::sip::SipHasher13;

use crate::lists::Lists;

const TAG_START: &str = "\"sender:";
const TAG_DIGITS: usize = 16;
const TAG_END: &str = "\":null}";
/// The bits of a tag that stand for the agent. They are 0 without one.
pub const AGENT_BITS: u64 = 0xff;
const KEY_LIFE_MS: u64 = 60 * WINDOW_MS;
/// A sender gets no tag for so many clicks. Its count is halved each minute.
const UNTAGGED_CLICKS_MAX: u8 = 5;
const COUNTERS: usize = 1 << 22;

/// Whether the address has a meaning only inside one machine, network or carrier.
#[inline]
pub fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(ip) => {
            let [first, second, ..] = ip.octets();
            let is_inside_carrier = first == 100 && second & 0xc0 == 64;
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_inside_carrier
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// `None` unless the text is a list. A visitor makes one of `X-Forwarded-For` by sending that header, and must not hide by it.
pub fn last_public_address(list: &str) -> Option<IpAddr> {
    let entries = list.contains(',').then(|| list.rsplit(','))?;
    entries.filter_map(|entry| entry.trim().parse().ok()).find(|address| !is_private(*address))
}

/// 0 if the address names no single sender: a private or truncated one, or a listed relay.
pub fn sender_of(address: IpAddr, lists: &Lists) -> u64 {
    let bits = match address.to_canonical() {
        ip if is_private(ip) => 0,
        IpAddr::V4(ip) if ip.octets()[3] == 0 => 0,
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) if ip.to_bits() << 48 == 0 => 0,
        IpAddr::V6(ip) if is_broken("ipv6-host-is-sender") => ip.to_bits() as u64,
        // Addresses that wrap an IPv4 address have no prefix.
        IpAddr::V6(ip) if ip.segments()[0] < 0x2000 => 0,
        IpAddr::V6(ip) => (ip.to_bits() >> 64) as u64,
    };
    // An odd factor keeps different senders apart, and spreads them over the high bits.
    if lists.relays.contains(address) { 0 } else { bits.wrapping_mul(0x9e37_79b9_7f4a_7c15) }
}

/// The tag of a stored click, or 0.
pub fn tag_of(attributes: &str) -> u64 {
    let read = || {
        let rest = attributes.strip_suffix(TAG_END)?;
        let (rest, digits) = rest.split_at_checked(rest.len().checked_sub(TAG_DIGITS)?)?;
        u64::from_str_radix(digits, 16).ok().filter(|_| rest.ends_with(TAG_START))
    };
    read().unwrap_or(0)
}

/// Tags the clicks of busy senders when their addresses are dropped or truncated.
#[derive(Default)]
pub struct SenderTags(Mutex<Option<Counts>>);

struct Counts {
    key: (u64, u64),
    key_since_ms: UnixMillis,
    halved_ms: UnixMillis,
    /// Recent clicks by tag. A collision tags a click that needs no tag.
    clicks: Vec<u8>,
}

impl SenderTags {
    /// `minimise` drops the personal fields that must not be stored, and returns them. `new_key` must be random.
    pub fn minimise(
        &self,
        clicks: &mut [Click],
        lists: &Lists,
        new_key: fn() -> (u64, u64),
        minimise: impl Fn(&mut Click) -> DroppedFields,
    ) {
        let mut lost = Vec::new();
        for click in clicks {
            let DroppedFields { user_id, ip_address, user_agent } = minimise(click);
            if let Some(address) = ip_address
                && address != click.ip_address
                && let Ok(ip) = address.parse::<IpAddr>()
                && let sender @ 1.. = sender_of(ip, lists)
                && !lists.is_allowed(user_id.as_ref().unwrap_or(&click.user_id), ip)
            {
                let agent = user_agent.as_ref().unwrap_or(&click.user_agent);
                let agent_hash = (!agent.is_empty()).then(|| SipHasher13::new().hash(agent.as_bytes()));
                lost.push((sender, agent_hash, click));
            }
        }
        let Some(now_ms) = lost.first().map(|(.., click)| click.ingest_time_ms) else { return };
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.take_if(|counts| now_ms.saturating_sub(counts.key_since_ms) >= KEY_LIFE_MS);
        let new = || Counts { key: new_key(), key_since_ms: now_ms, halved_ms: now_ms, clicks: vec![0; COUNTERS] };
        let counts = counts.get_or_insert_with(new);
        counts.fade(now_ms);
        // A flood in one request is tagged from its first click on.
        lost.iter_mut().for_each(|(sender, agent, _)| *sender = counts.count(*sender, *agent));
        for (tag, _, click) in lost.into_iter().filter(|(tag, ..)| counts.clicks[counter(*tag)] > UNTAGGED_CLICKS_MAX) {
            let open = click.attributes.strip_suffix('}').map_or("{".to_owned(), |fields| format!("{fields},"));
            click.attributes = format!("{open}{TAG_START}{tag:016x}{TAG_END}");
        }
    }
}

fn counter(tag: u64) -> usize {
    (tag >> (u64::BITS - COUNTERS.ilog2())) as usize
}

impl Counts {
    fn fade(&mut self, now_ms: UnixMillis) {
        let minutes = now_ms.saturating_sub(self.halved_ms) / WINDOW_MS;
        if minutes > 0 {
            self.clicks.iter_mut().for_each(|clicks| *clicks >>= minutes.min(7));
            self.halved_ms += minutes * WINDOW_MS;
        }
    }

    /// Returns the sender's tag.
    fn count(&mut self, sender: u64, agent: Option<u64>) -> u64 {
        let mut hasher = SipHasher13::new_with_keys(self.key.0, self.key.1);
        hasher.write_u64(sender);
        let of_sender = hasher.finish() & !AGENT_BITS;
        hasher.write_u64(agent.unwrap_or(0));
        let tag = of_sender | agent.map_or(0, |_| hasher.finish() % AGENT_BITS + 1);
        self.clicks[counter(tag)] = self.clicks[counter(tag)].saturating_add(1);
        tag
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lists::Range;

    #[test]
    fn a_sender_is_a_public_address_or_a_whole_ipv6_prefix() {
        let lists = Lists { relays: Range::parse("198.51.100.0/24").into_iter().collect(), ..Lists::default() };
        let sender = |address: &str| sender_of(address.parse().unwrap(), &lists);
        assert_eq!(sender("2001:db8:1:2::1"), sender("2001:db8:1:2:aaaa::7"));
        assert_eq!(sender("192.0.2.1"), sender("::ffff:192.0.2.1"));
        assert!(sender("2001:db8:1:2::1") != sender("2001:db8:1:3::1") && sender("192.0.2.1") != sender("192.0.2.2"));
        for nobody in
            ["10.0.0.1", "100.64.0.1", "::1", "fd00::1", "64:ff9b::1", "192.0.2.0", "2001:db8:1::", "198.51.100.7"]
        {
            assert_eq!(sender(nobody), 0, "{nobody}");
        }
    }

    #[test]
    fn only_a_busy_sender_that_loses_its_address_is_tagged_and_only_for_an_hour() {
        let tags = SenderTags::default();
        let stored =
            |address: &str, count, minute: u64, key: fn() -> (u64, u64), drop: fn(&mut Click) -> DroppedFields| {
                let attributes = r#"{"publisher":"news"}"#.to_owned();
                let click = Click {
                    ip_address: address.into(),
                    ingest_time_ms: minute * WINDOW_MS,
                    attributes,
                    ..Click::default()
                };
                let mut clicks = vec![click; count];
                tags.minimise(&mut clicks, &Lists::default(), key, drop);
                assert_eq!(clicktally_proto::click::publisher::publisher_of(&clicks[0].attributes), "news");
                tag_of(&clicks[0].attributes)
            };
        let drop = |click: &mut Click| DroppedFields {
            ip_address: Some(std::mem::take(&mut click.ip_address)),
            ..DroppedFields::default()
        };
        assert_eq!(stored("192.0.2.1", 9, 0, || (1, 1), |_| DroppedFields::default()), 0);
        assert_eq!(stored("192.0.2.1", 5, 0, || (1, 1), drop), 0);
        let tag = stored("192.0.2.1", 1, 0, || (1, 1), drop);
        assert!(tag != 0 && ![0, tag].contains(&stored("192.0.2.2", 6, 0, || (1, 1), drop)));
        assert_eq!(stored("192.0.2.1", 1, 5, || (2, 2), drop), 0);
        assert_eq!(stored("192.0.2.1", 6, 59, || (2, 2), drop), tag);
        assert!(![0, tag].contains(&stored("192.0.2.1", 6, 60, || (2, 2), drop)));
    }
}
