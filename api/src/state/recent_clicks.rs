//! The clicks that this node has acknowledged lately, to tell a sender that it repeats one.
//!
//! This only informs. A repeat is written like any click, and the stream and the batch count it as a duplicate. So no
//! count depends on what a node remembers, or on which node a repeat reaches. The one exception is a tracker without
//! event ids, which remembers its visitors here across the end of a minute.

use std::time::Duration;

use clicktally_proto::identity::ids::ClickId;
use foldhash::HashSet;

/// A click is remembered for at least this long, unless [`GENERATION_CLICKS_MAX`] others follow it sooner.
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// Both generations take less than 10 MB.
const GENERATION_CLICKS_MAX: usize = 400_000;

#[derive(Debug, Default)]
pub struct RecentClicks {
    young: HashSet<ClickId>,
    old: HashSet<ClickId>,
    young_since: Duration,
}

impl RecentClicks {
    /// Notes a click that is stored, and returns whether it was known. `now` is monotonic.
    pub(crate) fn note(&mut self, id: ClickId, now: Duration) -> bool {
        if now >= self.young_since + WINDOW || self.young.len() == GENERATION_CLICKS_MAX {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.young_since = now;
        }
        !self.young.insert(id) || self.old.contains(&id)
    }

    pub(crate) fn has(&self, id: ClickId) -> bool {
        self.young.contains(&id) || self.old.contains(&id)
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
