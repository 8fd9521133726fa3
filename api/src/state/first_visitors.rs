//! Notices the event ids of trackers that many visitors share, as those of a cached page are. Its memory is fixed.
//!
//! One person may send an id twice, with another agent and from another network: an app does so on IPv4, and its browser
//! on IPv6 or through a relay. So an id is shared once it comes from a third network, or with a second user id.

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
    /// The first user id. 0 while there is none.
    user: u32,
}

#[derive(Debug, Default)]
pub struct FirstVisitors(Mutex<Vec<Slot>>);

fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

impl FirstVisitors {
    /// Whether the id has been another person's. Its first visitor keeps it.
    pub(crate) fn is_shared(&self, event: impl Hash, address: impl Hash, user: Option<&str>, minute: u32) -> bool {
        let (event, address, user) = (hash(event), hash(address) as u16, user.map_or(0, |user| hash(user) as u32 | 1));
        let mut slots = self.0.lock();
        slots.resize(SLOTS, Slot::default());
        let (slot, event) = (&mut slots[event as usize % SLOTS], (event >> 32) as u32);
        if slot.event != event {
            if slot.shared_minute == 0 || slot.shared_minute + SHARED_MINUTES < minute {
                *slot = Slot { event, shared_minute: 0, addresses: [address; 2], user };
            }
            return false;
        }
        let [first, second] = slot.addresses;
        let is_first_visitor = if user != 0 && slot.user != 0 {
            user == slot.user
        } else {
            address == first || slot.shared_minute == 0 && (second == first || second == address)
        };
        if !is_first_visitor {
            slot.shared_minute = minute;
        } else if slot.shared_minute == 0 {
            slot.user = slot.user.max(user);
            slot.addresses[1] = if second == first { address } else { second };
        }
        !is_first_visitor
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn one_person_keeps_an_id_in_another_network_and_a_crowd_shares_it() {
        let visitors = FirstVisitors::default();
        let shared = |event: &str, visits: &[(&str, Option<&str>)]| {
            Vec::from_iter(visits.iter().map(|(address, user)| u8::from(visitors.is_shared(event, address, *user, 9))))
        };
        let (ann, bob) = (Some("ann"), Some("bob"));
        assert_eq!(shared("own", &[("home", None), ("relay", ann), ("street", ann), ("home", None)]), [0; 4]);
        assert_eq!(shared("users", &[("a", ann), ("a", bob), ("b", None), ("c", ann)]), [0, 1, 1, 0]);
        assert_eq!(shared("42", &[("a", None), ("b", None), ("c", None), ("d", None), ("a", None)]), [0, 0, 1, 1, 0]);
        (0..4 * SLOTS).for_each(|unique| _ = visitors.is_shared(unique, "e", None, 10));
        assert_eq!(shared("42", &[("f", None)]), [1]);
    }

    proptest! {
        /// Each person sends from two networks, with or without a user id, and in any order with the others.
        #[test]
        fn people_with_ids_of_their_own_count_once_each(visits in prop::collection::vec((0..9_u8, any::<bool>(), any::<bool>()), 1..40)) {
            let visitors = FirstVisitors::default();
            for (person, network, is_named) in visits {
                let user = is_named.then(|| person.to_string());
                prop_assert!(!visitors.is_shared(person, (person, network), user.as_deref(), 9));
            }
        }
    }
}
