//! The join of a day's conversions with the touches of their windows.
//!
//! Only the touches of two kinds of users are kept: those who converted on the day, and a sample of those who clicked on
//! it. So memory follows from the day's conversions, and not from its clicks or the length of the history.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Planned, Task, Work, pieces_of};
use clicktally_archive_file::records::{Put, Take, click_id_of, click_key, each_in_piece};
use clicktally_archive_file::touches::{Touch, TouchSearch, UserCipher, user_key};
use clicktally_attribution::conversion::Conversion;
use clicktally_database::Day;
use clicktally_proto::click::shared_id::is_placeholder;
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};

use super::paths::{Converted, Windows};
use super::touch_file::TouchFile;
use super::touch_files::DayTouches;
use super::write_touches::{put_touch, take_touch};

/// The sample has about so many of the day's clicks at most. A smaller day is taken whole.
const SAMPLE_TOUCHES_MAX: u64 = 1 << 16;
/// A task reads files until they have so many.
const TOUCHES_PER_TASK: u64 = 1 << 22;

/// Keys of files, each with an advertiser.
type Keys = BTreeSet<(u64, u64)>;

/// Reads a record of [`Search`].
pub(super) fn found_touch(mut fields: Take<'_>) -> Touch {
    take_touch(fields.hash(), fields)
}

/// What [`super::credits`] needs.
pub(super) struct Joined {
    pub(super) converted: Vec<Converted>,
    /// The advertiser and the user of those of the sample who clicked on the day and did not convert on it.
    pub(super) unconverted: BTreeSet<(u64, u64)>,
    /// How many users each one of the sample stands for.
    pub(super) sample_weight: u64,
    pub(super) touches: Dataset,
}

pub(super) struct Join<'a> {
    pub(super) work: &'a Work,
    pub(super) day: Day,
    /// The touches of the day, and of the days before it, newest first.
    pub(super) days: &'a [DayTouches],
    /// Those of the next day, for a conversion that is dated before midnight and names a click after it.
    pub(super) next_day: &'a DayTouches,
    pub(super) cipher: UserCipher,
}

impl Join<'_> {
    pub(super) async fn of(&self, conversions: Vec<Conversion>, windows: &Windows) -> Result<Joined, ArchiveError> {
        let named = self.named_clicks(&conversions).await?;
        let converted = |conversion: Conversion| {
            let Conversion { advertiser_id, event_time_ms, value, goal, .. } = conversion;
            let user = (!is_placeholder(conversion.user_id.as_bytes())).then(|| user_key(&conversion.user_id));
            let click = conversion.click_id.and_then(|click_id| named.get(&(click_key(click_id), advertiser_id)));
            let timed = click.and_then(|touch| Some((Some(touch), windows.time_after(touch, event_time_ms)?)));
            let (click, event_time_ms) = timed.unwrap_or((None, event_time_ms));
            let users = BTreeSet::from_iter(user.into_iter().chain(click.map(|touch| touch.user_key)));
            let click = click.map(|touch| (touch.user_key, touch.click_id));
            Converted { advertiser_id, event_time_ms, value, goal, users: users.into_iter().collect(), click }
        };
        let converted = Vec::from_iter(conversions.into_iter().map(converted));
        let stored = |advertiser_id: u64, user: u64| (self.cipher.encrypt(user), advertiser_id);
        let mut visitors = Keys::new();
        converted.iter().for_each(|one| visitors.extend(one.users.iter().map(|user| stored(one.advertiser_id, *user))));

        let own = self.days.first().map_or(&[][..], |day| &day.by_user);
        let sample_weight = own.iter().map(|file| file.touches).sum::<u64>().div_ceil(SAMPLE_TOUCHES_MAX).max(1);
        let sample = self.search(own, |_| Some(Wanted::UsersBelow(u64::MAX / sample_weight))).await?;
        let (advertisers, mut unconverted) =
            (BTreeSet::from_iter(converted.iter().map(|one| one.advertiser_id)), BTreeSet::new());
        self.each(&sample, |Touch { advertiser_id, user_key, .. }| {
            if advertisers.contains(&advertiser_id) && !visitors.contains(&stored(advertiser_id, user_key)) {
                unconverted.insert((advertiser_id, user_key));
            }
        })
        .await?;
        // The path of a user who did not convert ends on the day.
        let mut touches =
            self.search(&self.next_day.by_user, |keys| within(&visitors, keys).map(Wanted::Users)).await?;
        visitors.extend(unconverted.iter().map(|(advertiser_id, user)| stored(*advertiser_id, *user)));
        for day in self.days {
            touches.extend(self.search(&day.by_user, |keys| within(&visitors, keys).map(Wanted::Users)).await?);
        }
        Ok(Joined { converted, unconverted, sample_weight, touches })
    }

    /// The newest touch with the id of each click that a conversion names.
    async fn named_clicks(&self, conversions: &[Conversion]) -> Result<BTreeMap<(u64, u64), Touch>, ArchiveError> {
        let mut missing: Keys =
            conversions.iter().filter_map(|one| Some((click_key(one.click_id?), one.advertiser_id))).collect();
        let mut named: BTreeMap<(u64, u64), Touch> = BTreeMap::new();
        for day in self.days.iter().chain([self.next_day]) {
            let found = self.search(&day.by_click, |keys| within(&missing, keys).map(Wanted::Clicks)).await?;
            self.each(&found, |touch| {
                let click = (click_key(touch.click_id), touch.advertiser_id);
                missing.remove(&click);
                // Two clicks may share an id. The order of the files must not decide between them.
                let newest = named.entry(click).or_insert(touch);
                *newest = std::cmp::max_by_key(*newest, touch, |touch| (touch.event_time_ms, touch.user_key));
            })
            .await?;
        }
        Ok(named)
    }

    /// `wanted`: of some files that follow each other, by their keys. `None`: they are not read.
    async fn search(
        &self,
        mut files: &[TouchFile],
        wanted: impl Fn(RangeInclusive<u64>) -> Option<Wanted>,
    ) -> Result<Dataset, ArchiveError> {
        let mut tasks = Vec::new();
        while !files.is_empty() {
            let mut touches = 0;
            let has_room = |file: &&TouchFile| {
                touches += file.touches;
                touches - file.touches < TOUCHES_PER_TASK
            };
            let some;
            (some, files) = files.split_at(files.iter().take_while(has_room).count());
            let Some(wanted) = wanted(*some[0].keys.start()..=*some[some.len() - 1].keys.end()) else { continue };
            let task = Search { files: some.to_vec(), cipher: self.cipher, wanted };
            tasks.push(Planned { task, inputs: Vec::new(), day: self.day, place: "0".to_owned() });
        }
        Ok(pieces_of(&self.work.run(tasks).await?, (0, 0)))
    }

    async fn each(&self, found: &Dataset, mut see: impl FnMut(Touch)) -> Result<(), ArchiveError> {
        let mut read = self.work.read(found);
        while let Some(pieces) = read.try_next().await? {
            each_in_piece(&pieces).for_each(|(_, fields)| see(found_touch(fields)));
        }
        Ok(())
    }
}

fn within(all: &Keys, keys: RangeInclusive<u64>) -> Option<Keys> {
    Some(Keys::from_iter(all.range((*keys.start(), 0)..=(*keys.end(), u64::MAX)).copied()))
        .filter(|some| !some.is_empty())
}

#[derive(Serialize, Deserialize)]
enum Wanted {
    Clicks(Keys),
    Users(Keys),
    /// The keys that are not encrypted.
    UsersBelow(u64),
}

/// Writes the touches that it finds under their advertiser.
#[derive(Serialize, Deserialize)]
pub(super) struct Search {
    files: Vec<TouchFile>,
    cipher: UserCipher,
    wanted: Wanted,
}

impl Task for Search {
    const STAGE: &'static str = "paths";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut search = TouchSearch { cipher: self.cipher, ..TouchSearch::default() };
        match &self.wanted {
            Wanted::Clicks(keys) => search.click_ids.extend(keys.iter().map(|(key, _)| click_id_of(*key))),
            Wanted::Users(keys) => search.stored_user_keys.extend(keys.iter().map(|(key, _)| *key)),
            Wanted::UsersBelow(key) => search.user_keys_below = *key,
        }
        let is_wanted = |touch: &Touch| match &self.wanted {
            Wanted::Clicks(keys) => keys.contains(&(click_key(touch.click_id), touch.advertiser_id)),
            Wanted::Users(keys) => keys.contains(&(self.cipher.encrypt(touch.user_key), touch.advertiser_id)),
            Wanted::UsersBelow(_) => true,
        };
        for file in &self.files {
            for touch in file.find(&search, context)?.into_iter().filter(is_wanted) {
                context.outputs.of((0, 0)).push(touch.advertiser_id, |fields| {
                    fields.hash(touch.user_key);
                    put_touch(&touch, fields);
                });
            }
            context.write_if_full()?;
        }
        Ok(())
    }
}
