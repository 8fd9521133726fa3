//! The stages that search the touches of a day's window. A task takes one range of keys through the files of all days.
//!
//! `named` finds the users of the clicks that conversions name. `visitors` finds the touches of two kinds of users:
//! those who converted on the day, and a sample of those who clicked on it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;
use std::ops::RangeInclusive;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Finished, Part, Task, Work};
use clicktally_archive_file::LoggedConversion;
use clicktally_archive_file::touches::{Touch, TouchSearch, UserCipher};
use clicktally_database::Day;
use serde::{Deserialize, Serialize};

use super::paths::{Windows, converted};
use super::records::{LINKED, SAMPLED, put_linked};
use super::touch_file::TouchFile;
use super::touch_files::DayTouches;

/// Approximate maximum number of a day's clicks in the sample. A smaller day is taken whole.
const SAMPLE_TOUCHES_MAX: u64 = 1 << 16;
/// Maximum number of touches per task. A range of keys is halved while its files have more.
const TOUCHES_PER_TASK: u64 = 1 << 25;
/// A task's memory as a multiple of its input size. It covers the tables of wanted keys, one file and the outputs.
const MEMORY_FACTOR: u64 = 24;

/// The touches that a day's conversions may have.
pub(super) struct Search<'a> {
    pub(super) work: &'a Work,
    pub(super) day: Day,
    /// The touches of the day, and of the days before it, newest first.
    pub(super) days: &'a [DayTouches],
    /// The touches of the next day, for a conversion that is dated before midnight and names a click after it.
    pub(super) next_day: &'a DayTouches,
    pub(super) cipher: UserCipher,
}

/// The files that may have some keys.
#[derive(Serialize, Deserialize)]
struct RangeFiles {
    keys: RangeInclusive<u64>,
    days: Vec<Vec<TouchFile>>,
    next_day: Vec<TouchFile>,
}

impl Search<'_> {
    /// The number of users that each sampled user represents.
    pub(super) fn sample_weight(&self) -> u64 {
        self.days[0].by_user.iter().map(|file| file.touches).sum::<u64>().div_ceil(SAMPLE_TOUCHES_MAX).max(1)
    }

    /// Looks up the clicks that conversions name, and gives those conversions their links. `windows` is a shared input.
    pub(super) async fn named(&self, naming: Dataset, windows: &Dataset) -> Result<Vec<Finished<()>>, ArchiveError> {
        let parts = self.work.parts(self.day, vec![naming], MEMORY_FACTOR).await?;
        let mut tasks = Vec::new();
        for (mut part, files) in self.ranges(parts, |day| &day.by_click) {
            if !part.inputs[0].is_empty() {
                part.inputs.push(windows.clone());
                tasks.push(part.with(self.day, Named { files, cipher: self.cipher }));
            }
        }
        self.work.run(tasks).await
    }

    pub(super) async fn visitors(&self, visitors: Dataset) -> Result<Vec<Finished<()>>, ArchiveError> {
        // Widen the parts to cover all keys, because sampled users also fall between them. Without a visitor nothing is
        // attributed, so no sample is needed.
        let mut parts = self.work.parts(self.day, vec![visitors], MEMORY_FACTOR).await?;
        let mut last = u64::MAX;
        for (index, part) in parts.iter_mut().enumerate().rev() {
            part.keys = if index == 0 { 0 } else { *part.keys.start() }..=last;
            last = part.keys.start().saturating_sub(1);
        }
        let sampled_below = u64::MAX / self.sample_weight();
        let task =
            |(part, files): (Part, _)| part.with(self.day, Visitors { files, cipher: self.cipher, sampled_below });
        let tasks = self.ranges(parts, |day| &day.by_user).into_iter().map(task).collect();
        self.work.run(tasks).await
    }

    /// Splits the parts further, so that many touches are spread over many tasks even if there are few conversions. The
    /// input of a split part may have keys outside its range.
    fn ranges(&self, mut parts: Vec<Part>, files: fn(&DayTouches) -> &Vec<TouchFile>) -> Vec<(Part, RangeFiles)> {
        let touches_max = TOUCHES_PER_TASK.min(self.work.options.memory_bytes_max as u64 / 16);
        let mut ranges = Vec::new();
        while let Some(mut part) = parts.pop() {
            let (first, last) = part.keys.clone().into_inner();
            part.inputs[0].retain(|piece| piece.extent.first_key <= last && piece.extent.last_key >= first);
            let within = |day: &DayTouches| {
                let later = &files(day)[files(day).partition_point(|file| *file.keys.end() < first)..];
                later[..later.partition_point(|file| *file.keys.start() <= last)].to_vec()
            };
            let days = Vec::from_iter(self.days.iter().map(within));
            // Split at a round binary key, where files begin. A file that crosses the border would be read by both
            // halves.
            let border = (first ^ last).checked_ilog2().map(|bit| last >> bit << bit);
            let is_worth_it = |border: &u64| {
                let is_on_one_side = |file: &&TouchFile| file.keys.start() >= border || file.keys.end() < border;
                let divisible = days.iter().flatten().filter(|file| file.keys.start() < file.keys.end());
                divisible.filter(is_on_one_side).map(|file| file.touches).sum::<u64>() > touches_max
            };
            match border.filter(is_worth_it) {
                Some(border) => parts
                    .extend([first..=border - 1, border..=last].map(|keys| Part { keys, inputs: part.inputs.clone() })),
                None => ranges.push((part, RangeFiles { keys: first..=last, days, next_day: within(self.next_day) })),
            }
        }
        ranges
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Named {
    files: RangeFiles,
    cipher: UserCipher,
}

impl Task for Named {
    const STAGE: &'static str = "named";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let windows: Arc<Windows> = context.shared(1, identity)?;
        let RangeFiles { keys, days, next_day } = &self.files;
        // Both collections are keyed by click id and advertiser. If several days have the click, the newest day wins.
        let mut missing = BTreeSet::new();
        let mut named: BTreeMap<(u64, u64), Touch> = BTreeMap::new();
        let wanted = |conversion: &LoggedConversion<'_>| (conversion.click_id.unwrap_or(0), conversion.advertiser_id);
        context.each_record(0, &mut |key, fields| {
            missing.extend(keys.contains(&key).then(|| wanted(&LoggedConversion::take(fields))));
        })?;
        for files in days.iter().chain([next_day]) {
            let click_ids = missing.iter().map(|(click_id, _)| *click_id).collect();
            let search = TouchSearch { cipher: self.cipher, click_ids, ..TouchSearch::default() };
            for file in files.iter().filter(|_| !missing.is_empty()) {
                for touch in file.find(&search, context)? {
                    let click = (touch.click_id, touch.advertiser_id);
                    if missing.contains(&click) {
                        // Two clicks may share an id. The order of the files must not decide between them.
                        let newest = named.entry(click).or_insert(touch);
                        *newest = std::cmp::max_by_key(*newest, touch, |touch| (touch.event_time_ms, touch.user_key));
                    }
                }
            }
            missing.retain(|click| !named.contains_key(click));
        }
        context.try_each_record(0, &mut |context, key, fields| {
            if keys.contains(&key) {
                let conversion = LoggedConversion::take(fields);
                let click = named.get(&wanted(&conversion));
                let click = click.filter(|click| windows.time_after(click, conversion.event_time_ms).is_some());
                converted(&conversion, click).start(self.cipher, &mut context.outputs);
            }
            context.write_if_full()
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Visitors {
    files: RangeFiles,
    cipher: UserCipher,
    /// A user is sampled if the unencrypted user key is below this bound.
    sampled_below: u64,
}

/// Why the touches of a user with an advertiser are wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    Sampled,
    Converted,
    HasNamedClick,
}

impl Task for Visitors {
    const STAGE: &'static str = "visitors";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let RangeFiles { keys, days, next_day } = &self.files;
        // The wanted paths, by encrypted user and advertiser.
        let mut wanted = BTreeMap::new();
        let mut search = TouchSearch { cipher: self.cipher, ..TouchSearch::default() };
        context.each_record(0, &mut |user, mut fields| {
            if keys.contains(&user) {
                let reason = wanted.entry((user, fields.number())).or_insert(Reason::Converted);
                if fields.number() == 1 {
                    *reason = Reason::HasNamedClick;
                }
                search.stored_user_keys.insert(user);
            }
        })?;
        // The path of a user who did not convert ends on the day, so the next day is read before the sample is drawn.
        let earlier = days[1..].iter().map(|files| (files, 0));
        for (files, sampled_below) in [(next_day, 0), (&days[0], self.sampled_below)].into_iter().chain(earlier) {
            search.user_keys_below = sampled_below;
            if sampled_below == 0 && wanted.is_empty() {
                continue;
            }
            for file in files {
                for touch in file.find(&search, context)? {
                    let user = self.cipher.encrypt(touch.user_key);
                    if touch.user_key < sampled_below && keys.contains(&user) {
                        wanted.entry((user, touch.advertiser_id)).or_insert(Reason::Sampled);
                        search.stored_user_keys.insert(user);
                    }
                    let Some(&reason) = wanted.get(&(user, touch.advertiser_id)) else { continue };
                    let label = if reason == Reason::Sampled { SAMPLED } else { LINKED };
                    put_linked(&mut context.outputs, label, &touch, false);
                    if reason == Reason::HasNamedClick {
                        put_linked(&mut context.outputs, label, &touch, true);
                    }
                    context.write_if_full()?;
                }
            }
        }
        Ok(())
    }
}
