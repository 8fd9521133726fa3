//! Notices the event ids of trackers that many visitors share, as those of a cached page are. Its memory is fixed.
//!
//! One person may send an id from two addresses, or with two agents: an app's and a browser's. So an id is shared once
//! a visitor differs from the first in both, or comes from a third address.

use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;
use parking_lot::Mutex;

/// Of 16 bytes each.
const SLOTS: usize = 1 << 18;
/// For so long after its last click, a shared id keeps its slot against others.
const SHARED_MINUTES: u32 = 24 * 60;

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    event: u32,
    /// The minute of the last click. 0 while the id is not shared.
    shared_minute: u32,
    /// The first, and the second if there is one.
    addresses: [u16; 2],
    agent: u32,
}

#[derive(Debug, Default)]
pub struct FirstVisitors(Mutex<Vec<Slot>>);

fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

impl FirstVisitors {
    /// Whether the id has been another person's. Its first visitor keeps it.
    pub(crate) fn is_shared(&self, event: impl Hash, address: impl Hash, agent: impl Hash, minute: u32) -> bool {
        let (event, address, agent) = (hash(event), hash(address) as u16, hash(agent) as u32);
        let mut slots = self.0.lock();
        slots.resize(SLOTS, Slot::default());
        let (slot, event) = (&mut slots[event as usize % SLOTS], (event >> 32) as u32);
        if slot.event != event {
            if slot.shared_minute == 0 || slot.shared_minute + SHARED_MINUTES < minute {
                *slot = Slot { event, shared_minute: 0, addresses: [address; 2], agent };
            }
            return false;
        }
        let [first, second] = slot.addresses;
        let has_moved = slot.shared_minute == 0 && agent == slot.agent && (second == first || second == address);
        if address == first {
            return false;
        } else if has_moved {
            slot.addresses[1] = address;
            return false;
        }
        slot.shared_minute = minute;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_person_keeps_an_id_in_another_app_or_network_and_a_crowd_shares_it() {
        let visitors = FirstVisitors::default();
        let shared = |event: &str, visits: &[(&str, &str)]| {
            Vec::from_iter(visits.iter().map(|(address, agent)| u8::from(visitors.is_shared(event, address, agent, 9))))
        };
        assert_eq!(
            shared("own", &[("home", "app"), ("home", "browser"), ("street", "app"), ("street", "app")]),
            [0; 4]
        );
        assert_eq!(shared("42", &[("a", "one"), ("b", "other"), ("c", "one"), ("a", "one")]), [0, 1, 1, 0]);
        assert_eq!(shared("alike", &[("a", "one"), ("b", "one"), ("c", "one"), ("d", "one")]), [0, 0, 1, 1]);
        (0..4 * SLOTS).for_each(|unique| _ = visitors.is_shared(unique, "e", "one", 10));
        assert_eq!(shared("42", &[("f", "one")]), [1]);
    }
}
