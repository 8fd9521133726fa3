//! Which touches are on a path. Pure.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive_file::LoggedConversion;
use clicktally_archive_file::touches::Touch;
use clicktally_attribution::Window;
use clicktally_proto::event_time::DAY_MS;
use serde::{Deserialize, Serialize};

use super::records::{Converted, Link, Outcome};

/// The newest touches of a user that are kept, for each advertiser.
const USER_TOUCHES_MAX: usize = 500;
/// An id with more of an advertiser's clicks in one day is a crowd. Touches have no addresses or agents to tell.
const PERSON_TOUCHES_PER_DAY_MAX: usize = 20;
/// A conversion may be dated so long before the click that it names: clocks differ, and exports cut times short.
pub(super) const EARLY_MS_MAX: u64 = 15 * 60_000;

/// The days of the advertisers' own windows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Windows(pub(super) BTreeMap<u64, u32>);

impl Windows {
    pub(super) fn of(&self, advertiser_id: u64) -> Window {
        self.0.get(&advertiser_id).and_then(|days| Window::of_days(*days).ok()).unwrap_or_default()
    }

    /// `None`: the touch is outside the window that ends at `end_ms`.
    pub(super) fn age_ms(&self, touch: &Touch, end_ms: u64) -> Option<u64> {
        self.of(touch.advertiser_id).age_ms(touch.event_time_ms.cast_signed(), end_ms.cast_signed())
    }

    /// When a conversion that names this click happened at the earliest. `None`: the click cannot have earned it.
    pub(super) fn time_after(&self, named: &Touch, conversion_ms: u64) -> Option<u64> {
        let time_ms = conversion_ms.max(named.event_time_ms);
        (time_ms - conversion_ms <= EARLY_MS_MAX && self.age_ms(named, time_ms).is_some()).then_some(time_ms)
    }
}

/// A conversion before its first link. `named`: the click that it names, if [`Windows::time_after`] allows that click.
pub(super) fn converted<'a>(conversion: &LoggedConversion<'a>, named: Option<&Touch>) -> Converted<'a> {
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
pub(super) struct LinkedTouches(BTreeMap<Link, Vec<Touch>>);

impl LinkedTouches {
    pub(super) fn add(&mut self, link: Link, touch: Touch) {
        let touches = self.0.entry(link).or_insert_with(|| Vec::with_capacity(1));
        touches.push(touch);
        if touches.len() >= 2 * USER_TOUCHES_MAX {
            keep_newest(&link, touches);
        }
    }

    /// After the last touch.
    pub(super) fn finish(&mut self) {
        self.0.retain(|link, touches| {
            keep_newest(link, touches);
            let mut days = touches.chunk_by(|one, next| one.event_time_ms / DAY_MS == next.event_time_ms / DAY_MS);
            days.all(|day| day.len() <= PERSON_TOUCHES_PER_DAY_MAX)
        });
    }

    /// Takes the first link off a conversion, and adds that link's touches within the window.
    pub(super) fn follow_link(&self, conversion: &mut Converted<'_>, windows: &Windows) {
        let link = conversion.links.remove(0);
        for touch in self.0.get(&link).into_iter().flatten() {
            let is_known = link.click_id.is_some() && conversion.touches.contains(touch);
            if !is_known && windows.age_ms(touch, conversion.end_ms).is_some() {
                conversion.touches.push(*touch);
            }
        }
    }

    /// The paths of users who did not convert. A window ends at its user's last touch, so no path is empty.
    pub(super) fn unconverted(self, windows: &Windows) -> impl Iterator<Item = Vec<Touch>> {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn touch(click_id: u64) -> Touch {
        Touch { advertiser_id: 1, user_key: 2, event_time_ms: DAY_MS + click_id, click_id, campaign_id: 3, ad_id: 4 }
    }

    #[test]
    fn a_conversion_may_be_a_little_earlier_than_the_click_that_it_names() {
        let times = [DAY_MS + 9, DAY_MS - EARLY_MS_MAX, DAY_MS - EARLY_MS_MAX - 1, 32 * DAY_MS];
        let found = times.map(|conversion_ms| Windows::default().time_after(&touch(0), conversion_ms));
        assert_eq!(found, [Some(DAY_MS + 9), Some(DAY_MS), None, None]);
    }

    #[test]
    fn the_id_of_a_crowd_links_only_the_named_click() {
        let path_length = |clicks: u64, named: Option<Touch>| {
            let conversion = LoggedConversion {
                advertiser_id: 1,
                event_id: "order",
                event_time_ms: 2 * DAY_MS,
                user_key: Some(2),
                click_id: None,
                value: None,
                goal: "",
            };
            let mut touches = LinkedTouches::default();
            for touch in (0..clicks).map(touch) {
                [false, true].into_iter().for_each(|is_named| touches.add(Link::to(&touch, is_named), touch));
            }
            touches.finish();
            let mut conversion = converted(&conversion, named.as_ref());
            while !conversion.links.is_empty() {
                touches.follow_link(&mut conversion, &Windows::default());
            }
            conversion.touches.len()
        };
        let named = Some(touch(0));
        assert_eq!([path_length(20, named), path_length(21, None), path_length(2_000, named)], [20, 0, 1]);
    }
}
