//! Which touches are on a path. Pure.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive_file::LoggedConversion;
use clicktally_archive_file::touches::Touch;
use clicktally_attribution::Window;
use clicktally_proto::event_time::DAY_MS;
use serde::{Deserialize, Serialize};

pub use super::records::{Converted, Link, Outcome};

/// The newest touches of a user that are kept, for each advertiser.
const USER_TOUCHES_MAX: usize = 500;
/// A user id with more clicks on one advertiser in a day is treated as a crowd, not a person. Touches have no addresses
/// or user agents that could tell its people apart.
const PERSON_TOUCHES_PER_DAY_MAX: usize = 20;
/// How long a conversion may be dated before the click that it names, because clocks differ and exports truncate times.
pub const EARLY_MS_MAX: u64 = 15 * 60_000;

/// The attribution window in days, for each advertiser that has set its own.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Windows(pub BTreeMap<u64, u32>);

impl Windows {
    pub fn of(&self, advertiser_id: u64) -> Window {
        self.0.get(&advertiser_id).and_then(|days| Window::of_days(*days).ok()).unwrap_or_default()
    }

    /// The touch's age at `end_ms`, or `None` if it is outside the attribution window.
    pub fn age_ms(&self, touch: &Touch, end_ms: u64) -> Option<u64> {
        self.of(touch.advertiser_id).age_ms(touch.event_time_ms.cast_signed(), end_ms.cast_signed())
    }

    /// The effective time of a conversion that names this click, which is never before the click. `None` if the click
    /// cannot have earned the conversion.
    pub fn time_after(&self, named: &Touch, conversion_ms: u64) -> Option<u64> {
        let time_ms = conversion_ms.max(named.event_time_ms);
        (time_ms - conversion_ms <= EARLY_MS_MAX && self.age_ms(named, time_ms).is_some()).then_some(time_ms)
    }
}

/// Prepares a conversion for the join, before any link is followed. `named` is the click that it names, if
/// [`Windows::time_after`] allows that click.
pub fn converted<'a>(conversion: &LoggedConversion<'a>, named: Option<&Touch>) -> Converted<'a> {
    let LoggedConversion { advertiser_id, event_id, event_time_ms, value, goal, .. } = *conversion;
    let users = BTreeSet::from_iter(conversion.user_key.into_iter().chain(named.map(|touch| touch.user_key)));
    let users = users.into_iter().map(|user_key| Link { advertiser_id, user_key, click_id: None });
    Converted {
        advertiser_id,
        end_ms: named.map_or(event_time_ms, |touch| touch.event_time_ms.max(event_time_ms)),
        outcome: Outcome { event_time_ms, event_id, value, goal },
        links: users.chain(named.map(|touch| Link::to(touch, true))).collect(),
        touches: Vec::new(),
    }
}

/// The newest touches of each link. A named click has a link of its own, so it counts even if its user is a crowd.
#[derive(Debug, Default)]
pub struct LinkedTouches(BTreeMap<Link, Vec<Touch>>);

impl LinkedTouches {
    pub fn add(&mut self, link: Link, touch: Touch) {
        let touches = self.0.entry(link).or_insert_with(|| Vec::with_capacity(1));
        touches.push(touch);
        if touches.len() >= 2 * USER_TOUCHES_MAX {
            keep_newest(&link, touches);
        }
    }

    /// Call this after adding the last touch. It keeps each link's newest touches, and drops the links of crowds.
    pub fn finish(&mut self) {
        self.0.retain(|link, touches| {
            keep_newest(link, touches);
            let mut days = touches.chunk_by(|one, next| one.event_time_ms / DAY_MS == next.event_time_ms / DAY_MS);
            days.all(|day| day.len() <= PERSON_TOUCHES_PER_DAY_MAX)
        });
    }

    /// Takes the first link off a conversion, and adds that link's touches within the window.
    pub fn follow_link(&self, conversion: &mut Converted<'_>, windows: &Windows) {
        let link = conversion.links.remove(0);
        for touch in self.0.get(&link).into_iter().flatten() {
            let is_known = link.click_id.is_some() && conversion.touches.contains(touch);
            if !is_known && windows.age_ms(touch, conversion.end_ms).is_some() {
                conversion.touches.push(*touch);
            }
        }
    }

    /// The paths of users who did not convert. A window ends at its user's last touch, so no path is empty.
    pub fn unconverted(self, windows: &Windows) -> impl Iterator<Item = Vec<Touch>> {
        self.0.into_values().map(|mut touches| {
            let end_ms = touches[touches.len() - 1].event_time_ms;
            touches.retain(|touch| windows.age_ms(touch, end_ms).is_some());
            touches
        })
    }
}

fn keep_newest(link: &Link, touches: &mut Vec<Touch>) {
    touches.sort_unstable();
    touches.drain(..touches.len().saturating_sub(if link.click_id.is_some() { 1 } else { USER_TOUCHES_MAX }));
}
