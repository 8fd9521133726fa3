//! The paths of some advertisers, from the touches of their visitors. Pure.

use std::collections::BTreeMap;

use clicktally_archive_file::touches::Touch;
use clicktally_attribution::Window;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::money::Money;
use serde::{Deserialize, Serialize};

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

/// A conversion.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Converted {
    pub(super) advertiser_id: u64,
    pub(super) event_time_ms: u64,
    pub(super) value: Option<Money>,
    /// Empty if it has none.
    pub(super) goal: String,
    /// The user that it names, and the user of the click that it names, in order.
    pub(super) users: Vec<u64>,
    /// The user and the id of the click that it names.
    pub(super) click: Option<(u64, u64)>,
}

#[derive(Debug)]
pub(super) struct Paths {
    pub(super) windows: Windows,
    /// By advertiser and user.
    touches: BTreeMap<(u64, u64), Vec<Touch>>,
    /// The clicks that conversions name, by advertiser, user and id. They count even if their user is a crowd.
    named: BTreeMap<(u64, (u64, u64)), Option<Touch>>,
}

impl Paths {
    pub(super) fn new(windows: Windows, conversions: &[Converted]) -> Paths {
        let named = conversions.iter().filter_map(|one| Some(((one.advertiser_id, one.click?), None))).collect();
        Paths { windows, touches: BTreeMap::new(), named }
    }

    pub(super) fn add(&mut self, touch: Touch) {
        if let Some(newest) = self.named.get_mut(&(touch.advertiser_id, (touch.user_key, touch.click_id))) {
            *newest = (*newest).max(Some(touch));
        }
        let touches = self.touches.entry((touch.advertiser_id, touch.user_key)).or_default();
        touches.push(touch);
        if touches.len() >= 2 * USER_TOUCHES_MAX {
            keep_newest(touches);
        }
    }

    /// After the last touch.
    pub(super) fn finish(&mut self) {
        self.touches.values_mut().for_each(keep_newest);
        self.touches.retain(|_, touches| {
            let mut days = touches.chunk_by(|one, next| one.event_time_ms / DAY_MS == next.event_time_ms / DAY_MS);
            days.all(|day| day.len() <= PERSON_TOUCHES_PER_DAY_MAX)
        });
    }

    /// The touches of a conversion's window with their ages, oldest first.
    pub(super) fn converted(&self, conversion: &Converted) -> Vec<(Touch, u64)> {
        let touches =
            conversion.users.iter().filter_map(|user| self.touches.get(&(conversion.advertiser_id, *user))).flatten();
        let named = conversion.click.and_then(|click| self.named.get(&(conversion.advertiser_id, click))?.as_ref());
        let named = named.filter(|named| !touches.clone().any(|touch| touch == *named));
        let mut path: Vec<(Touch, u64)> = touches
            .chain(named)
            .filter_map(|touch| Some((*touch, self.windows.age_ms(touch, conversion.event_time_ms)?)))
            .collect();
        path.sort_by_key(|(touch, _)| (touch.event_time_ms, touch.click_id));
        path
    }

    /// The path of a visitor who did not convert. Its window ends at its last touch.
    pub(super) fn unconverted(&self, visitor: &(u64, u64)) -> Option<Vec<Touch>> {
        let touches = self.touches.get(visitor)?;
        let end_ms = touches.last()?.event_time_ms;
        Some(touches.iter().filter(|touch| self.windows.age_ms(touch, end_ms).is_some()).copied().collect())
    }
}

fn keep_newest(touches: &mut Vec<Touch>) {
    touches.sort_unstable();
    touches.drain(..touches.len().saturating_sub(USER_TOUCHES_MAX));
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
        let path_length = |clicks: u64, click: Option<(u64, u64)>| {
            let converted = [Converted {
                advertiser_id: 1,
                event_time_ms: 2 * DAY_MS,
                value: None,
                goal: String::new(),
                users: vec![2],
                click,
            }];
            let mut paths = Paths::new(Windows::default(), &converted);
            (0..clicks).for_each(|click_id| paths.add(touch(click_id)));
            paths.finish();
            paths.converted(&converted[0]).len()
        };
        assert_eq!(
            [path_length(20, Some((2, 0))), path_length(21, None), path_length(2_000, Some((2, 0)))],
            [20, 0, 1]
        );
    }
}
