//! The clicks that this node has acknowledged lately, to tell a sender that it repeats one.
//!
//! This only informs. A repeat is written like any click, and the stream and the batch count it as a duplicate. So no
//! count depends on what a node remembers, or on which node a repeat reaches. The one exception is a tracker without
//! event ids, which remembers its visitors here across the end of a minute.

use std::hash::BuildHasher;
use std::time::Duration;

use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;
use foldhash::HashMap;
use foldhash::fast::FixedState;

/// A click is remembered for at least this long, unless [`GENERATION_CLICKS_MAX`] others follow it sooner.
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// Both generations take less than 20 MB.
const GENERATION_CLICKS_MAX: usize = 400_000;

/// Hashes of who has clicked, and when. The user is 0 if the click has neither a user id nor an address.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Visitor {
    user: u32,
    time: u32,
}

impl Visitor {
    #[allow(clippy::cast_possible_truncation)] // The low bits tell two values apart.
    pub(crate) fn of(click: &Click) -> Visitor {
        let name = [&click.user_id, &click.ip_address].into_iter().find(|name| !name.is_empty());
        let user = name.map_or(0, |name| FixedState::default().hash_one(name) as u32);
        Visitor { user, time: click.event_time_ms as u32 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Seen {
    Never,
    Before,
    /// The earlier click with this id had another user and another time.
    AsAnotherClick,
}

#[derive(Debug, Default)]
pub struct RecentClicks {
    young: HashMap<ClickId, Visitor>,
    old: HashMap<ClickId, Visitor>,
    young_since: Duration,
}

impl RecentClicks {
    /// Notes a click that is stored, and returns whether it was known. `now` is monotonic.
    pub(crate) fn note(&mut self, id: ClickId, now: Duration) -> bool {
        self.note_of(id, Visitor::default(), now) != Seen::Never
    }

    pub(crate) fn note_of(&mut self, id: ClickId, visitor: Visitor, now: Duration) -> Seen {
        if now >= self.young_since + WINDOW || self.young.len() == GENERATION_CLICKS_MAX {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.young_since = now;
        }
        let Some(first) = self.young.insert(id, visitor).or_else(|| self.old.get(&id).copied()) else {
            return Seen::Never;
        };
        self.young.insert(id, first);
        let has_other_user = first.user != visitor.user && first.user != 0 && visitor.user != 0;
        if has_other_user && first.time != visitor.time { Seen::AsAnotherClick } else { Seen::Before }
    }

    pub(crate) fn has(&self, id: ClickId) -> bool {
        self.young.contains_key(&id) || self.old.contains_key(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_click_is_known_for_a_window_and_forgotten_later() {
        let mut recent = RecentClicks::default();
        assert!(!recent.note(ClickId(1), Duration::ZERO) && !recent.note(ClickId(2), Duration::ZERO));
        assert!(recent.note(ClickId(1), Duration::ZERO) && recent.note(ClickId(1), WINDOW));
        assert!(!recent.note(ClickId(2), WINDOW * 2));
    }

    #[test]
    fn a_flood_takes_no_more_memory() {
        let mut recent = RecentClicks::default();
        assert!((0..3 * GENERATION_CLICKS_MAX as u64).all(|id| !recent.note(ClickId(id), Duration::ZERO)));
        assert_eq!(recent.young.len() + recent.old.len(), 2 * GENERATION_CLICKS_MAX);
    }
}
