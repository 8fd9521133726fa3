//! How well a link works.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

/// How bytes get from one node to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkQuality {
    pub is_cut: bool,
    pub delay: Duration,
    /// The most that one connection carries in one direction.
    pub bytes_per_s: Option<NonZeroU32>,
    /// A connection breaks when it has carried so many pieces, up to 64 KiB each.
    pub breaks_after: Option<u32>,
}

/// A fault of one node and a fault of the whole network may overlap. Each ends without ending the other.
#[derive(Debug, Default)]
pub struct Qualities {
    pub everywhere: LinkQuality,
    /// By the sending and the receiving node. A link that is absent is perfect but for what is wrong everywhere.
    pub links: BTreeMap<(u64, u64), LinkQuality>,
}

impl Qualities {
    /// What the faults of this link add up to.
    pub fn of(&self, link: (u64, u64)) -> LinkQuality {
        let (all, own) = (self.everywhere, self.links.get(&link).copied().unwrap_or_default());
        LinkQuality {
            is_cut: all.is_cut || own.is_cut,
            delay: all.delay + own.delay,
            bytes_per_s: all.bytes_per_s.into_iter().chain(own.bytes_per_s).min(),
            breaks_after: all.breaks_after.into_iter().chain(own.breaks_after).min(),
        }
    }
}
