//! Sets of address ranges.

use std::net::IpAddr;

use ipnet::IpNet;

/// Addresses of one family, with both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Range {
    first: IpAddr,
    last: IpAddr,
}

impl Range {
    /// Reads `ADDRESS`, `ADDRESS/PREFIX` or `FIRST-LAST`. The prefix 0 is refused, because it matches every click.
    pub fn parse(text: &str) -> Option<Range> {
        let (first, last): (IpAddr, IpAddr) = if let Ok(address) = text.parse() {
            (address, address)
        } else if let Some((first, last)) = text.split_once('-') {
            (first.trim().parse().ok()?, last.trim().parse().ok()?)
        } else {
            let (address, prefix) = text.split_once('/')?;
            let network = IpNet::new(address.parse().ok()?, prefix.parse().ok().filter(|bits| *bits > 0)?).ok()?;
            (network.network(), network.broadcast())
        };
        let (first, last) = (first.to_canonical(), last.to_canonical());
        (first.is_ipv4() == last.is_ipv4() && first <= last).then_some(Range { first, last })
    }

    pub fn is_ipv4(self) -> bool {
        self.first.is_ipv4()
    }

    /// How many addresses it holds.
    pub fn addresses(self) -> u128 {
        let number = |address| match address {
            IpAddr::V4(address) => u128::from(address.to_bits()),
            IpAddr::V6(address) => address.to_bits(),
        };
        (number(self.last) - number(self.first)).saturating_add(1)
    }

    /// The address of a range that has only one.
    pub fn single(self) -> Option<IpAddr> {
        (self.first == self.last).then_some(self.first)
    }
}

/// Sorted and without overlaps, so that a lookup is one binary search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranges(Vec<Range>);

impl Ranges {
    pub(super) fn add_to(&self, hasher: &mut impl sha2::Digest) {
        hasher.update((self.0.len() as u64).to_le_bytes());
        for address in self.0.iter().flat_map(|range| [range.first, range.last]) {
            hasher.update(match address {
                IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
                IpAddr::V6(address) => address.octets(),
            });
        }
    }

    /// How many addresses the chosen ranges hold.
    pub fn addresses(&self, is_chosen: fn(Range) -> bool) -> u128 {
        self.0.iter().filter(|range| is_chosen(**range)).fold(0, |sum, range| sum.saturating_add(range.addresses()))
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.get(self.0.partition_point(|range| range.last < address)).is_some_and(|range| range.first <= address)
    }
}

impl FromIterator<Range> for Ranges {
    fn from_iter<I: IntoIterator<Item = Range>>(ranges: I) -> Ranges {
        let mut ranges: Vec<Range> = ranges.into_iter().collect();
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.first <= kept.last;
            if overlaps {
                kept.last = kept.last.max(next.last);
            }
            overlaps
        });
        ranges.shrink_to_fit();
        Ranges(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_ranges_hold_exactly_their_addresses_and_the_families_stay_apart() {
        let texts = ["10.0.0.0/8", "10.1.0.0/16", "192.0.2.5-192.0.2.9", "::/8", "::ffff:198.51.100.0/120"];
        let ranges: Ranges = texts.into_iter().map(|text| Range::parse(text).unwrap()).collect();
        for inside in ["10.0.0.0", "10.255.255.255", "::ffff:10.2.0.0", "192.0.2.9", "::1", "198.51.100.255"] {
            assert!(ranges.contains(inside.parse().unwrap()), "{inside}");
        }
        for outside in ["9.255.255.255", "11.0.0.0", "192.0.2.4", "192.0.2.10", "2001:db8::1"] {
            assert!(!ranges.contains(outside.parse().unwrap()), "{outside}");
        }
        for wrong in ["", "10.0.0", "10.0.0.0/33", "0.0.0.0/0", "10.0.0.2-10.0.0.1", "10.0.0.1-::1"] {
            assert_eq!(Range::parse(wrong), None, "{wrong}");
        }
    }
}
