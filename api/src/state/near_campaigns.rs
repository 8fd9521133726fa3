//! The campaigns that unknown names may mean. A sender repeats its mistake, so each name is searched once a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// A sender may invent names. Beyond so many in a minute, none is searched.
const NAMES_MAX: usize = 100;
const LIFE: Duration = Duration::from_secs(60);

/// With the time at which it was last emptied.
#[derive(Debug, Default)]
pub struct NearCampaigns(Mutex<(Duration, BTreeMap<String, Option<String>>)>);

impl NearCampaigns {
    pub(crate) fn of(&self, name: &str, now: Duration, search: impl FnOnce() -> Option<String>) -> Option<String> {
        let mut known = self.0.lock();
        if now.saturating_sub(known.0) >= LIFE {
            *known = (now, BTreeMap::new());
        }
        if known.1.contains_key(name) || known.1.len() >= NAMES_MAX {
            return known.1.get(name)?.clone();
        }
        // Other requests get no answer for this name meanwhile, and do not wait for one.
        known.1.insert(name.to_owned(), None);
        drop(known);
        let near = search();
        self.0.lock().1.entry(name.to_owned()).and_modify(|known| known.clone_from(&near));
        near
    }
}
