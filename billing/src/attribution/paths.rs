//! The join of a day's conversions with the touches of their windows.
//!
//! Files are read one at a time, and only the touches of two kinds of users are kept: those who converted on the day,
//! and a sample of those who clicked on it. So memory follows from the day, and not from the length of the history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive_file::touches::{Touch, TouchSearch, UserCipher, user_key};
use clicktally_attribution::Window;
use clicktally_attribution::conversion::Conversion;

use super::touch_files::DayTouches;
use crate::error::BillingError;

/// The newest touches of a user that are kept, for each advertiser.
const USER_TOUCHES_MAX: usize = 500;
/// The sample has about so many of the day's clicks at most. A smaller day is taken whole.
const SAMPLE_TOUCHES_MAX: u64 = 1 << 16;

/// An advertiser, and the key of a user.
type Visitor = (u64, u64);

/// The advertisers' own windows.
pub(super) type Windows = BTreeMap<u64, Window>;

#[derive(Debug, Default)]
pub(super) struct Paths {
    cipher: UserCipher,
    windows: Windows,
    /// The touches that conversions name, by advertiser and click id.
    named: BTreeMap<(u64, u64), Touch>,
    /// Oldest first.
    touches: BTreeMap<Visitor, Vec<Touch>>,
    /// Those of the sample who clicked on the day and did not convert on it.
    unconverted: BTreeSet<Visitor>,
    /// How many users each one of the sample stands for.
    pub(super) sample_weight: u64,
}

impl Paths {
    /// `days`: the touches of the conversions' day, and of the days before it, newest first.
    pub(super) async fn find(
        store: &ArchiveStore,
        days: &[DayTouches],
        conversions: &[Conversion],
        windows: Windows,
        cipher: UserCipher,
    ) -> Result<Paths, BillingError> {
        let mut paths = Paths { cipher, windows, ..Paths::default() };
        paths.find_named(store, days, conversions).await?;
        for conversion in conversions {
            for visitor in paths.visitors_of(conversion) {
                paths.touches.entry(visitor).or_default();
            }
        }
        if let Some(day) = days.first() {
            paths.sample(store, day, conversions).await?;
        }
        let stored_user_keys = paths.touches.keys().map(|visitor| cipher.encrypt(visitor.1)).collect();
        let search = Arc::new(TouchSearch { cipher, stored_user_keys, ..TouchSearch::default() });
        for day in days {
            for place in 0..day.files() {
                paths.keep(day.find(store, place, &search).await?);
            }
        }
        paths.touches.values_mut().for_each(keep_newest);
        Ok(paths)
    }

    async fn find_named(
        &mut self,
        store: &ArchiveStore,
        days: &[DayTouches],
        conversions: &[Conversion],
    ) -> Result<(), BillingError> {
        let mut missing: BTreeSet<(u64, u64)> =
            conversions.iter().filter_map(|one| Some((one.advertiser_id, one.click_id?))).collect();
        for day in days {
            if missing.is_empty() {
                break;
            }
            let click_ids = missing.iter().map(|click| click.1).collect();
            let search = Arc::new(TouchSearch { cipher: self.cipher, click_ids, ..TouchSearch::default() });
            for place in 0..day.files() {
                for touch in day.find(store, place, &search).await? {
                    let click = (touch.advertiser_id, touch.click_id);
                    // Two clicks may share an id. The order of the files must not decide between them.
                    if missing.remove(&click) || self.named.get(&click).is_some_and(|other| is_later(&touch, other)) {
                        self.named.insert(click, touch);
                    }
                }
            }
        }
        Ok(())
    }

    async fn sample(
        &mut self,
        store: &ArchiveStore,
        day: &DayTouches,
        conversions: &[Conversion],
    ) -> Result<(), BillingError> {
        self.sample_weight = day.touches.div_ceil(SAMPLE_TOUCHES_MAX).max(1);
        let advertisers: BTreeSet<u64> = conversions.iter().map(|conversion| conversion.advertiser_id).collect();
        let user_keys_below = u64::MAX / self.sample_weight;
        let search = Arc::new(TouchSearch { cipher: self.cipher, user_keys_below, ..TouchSearch::default() });
        for place in 0..day.files() {
            for touch in day.find(store, place, &search).await? {
                let visitor = (touch.advertiser_id, touch.user_key);
                if advertisers.contains(&touch.advertiser_id) && !self.touches.contains_key(&visitor) {
                    self.unconverted.insert(visitor);
                }
            }
        }
        self.touches.extend(self.unconverted.iter().map(|visitor| (*visitor, Vec::new())));
        Ok(())
    }

    fn keep(&mut self, found: Vec<Touch>) {
        for touch in found {
            let Some(touches) = self.touches.get_mut(&(touch.advertiser_id, touch.user_key)) else { continue };
            touches.push(touch);
            if touches.len() >= 2 * USER_TOUCHES_MAX {
                keep_newest(touches);
            }
        }
    }

    pub(super) fn window_of(&self, advertiser_id: u64) -> Window {
        self.windows.get(&advertiser_id).copied().unwrap_or_default()
    }

    /// `None`: the touch is outside the window that ends at `end_ms`.
    fn age_ms(&self, touch: &Touch, end_ms: u64) -> Option<u64> {
        self.window_of(touch.advertiser_id).age_ms(touch.event_time_ms.cast_signed(), end_ms.cast_signed())
    }

    /// The user that a conversion names, and the user of the click that it names.
    fn visitors_of(&self, conversion: &Conversion) -> BTreeSet<Visitor> {
        let user = (!conversion.user_id.is_empty()).then(|| user_key(&conversion.user_id));
        let click = conversion.click_id.and_then(|click_id| self.named.get(&(conversion.advertiser_id, click_id)));
        let click = click.filter(|touch| self.age_ms(touch, conversion.event_time_ms).is_some());
        user.into_iter().chain(click.map(|touch| touch.user_key)).map(|key| (conversion.advertiser_id, key)).collect()
    }

    /// The touches of a conversion's window with their ages, oldest first.
    pub(super) fn converted(&self, conversion: &Conversion) -> Vec<(Touch, u64)> {
        let visitors = self.visitors_of(conversion);
        let touches = visitors.iter().filter_map(|visitor| self.touches.get(visitor)).flatten();
        let mut path: Vec<(Touch, u64)> =
            touches.filter_map(|touch| Some((*touch, self.age_ms(touch, conversion.event_time_ms)?))).collect();
        path.sort_by_key(|(touch, _)| (touch.event_time_ms, touch.click_id));
        path
    }

    /// The sampled paths of an advertiser that did not convert. The window of each ends at its last touch.
    pub(super) fn unconverted(&self, advertiser_id: u64) -> impl Iterator<Item = Vec<Touch>> {
        self.unconverted.range((advertiser_id, 0)..=(advertiser_id, u64::MAX)).filter_map(move |visitor| {
            let touches = self.touches.get(visitor)?;
            let end_ms = touches.last()?.event_time_ms;
            Some(touches.iter().filter(|touch| self.age_ms(touch, end_ms).is_some()).copied().collect())
        })
    }
}

fn is_later(touch: &Touch, other: &Touch) -> bool {
    (touch.event_time_ms, touch.user_key) > (other.event_time_ms, other.user_key)
}

fn keep_newest(touches: &mut Vec<Touch>) {
    touches.sort_unstable();
    touches.drain(..touches.len().saturating_sub(USER_TOUCHES_MAX));
}
