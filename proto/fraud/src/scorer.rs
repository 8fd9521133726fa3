//! Judges the clicks of some slices within seconds.
//!
//! * Reads: the clicks of all partitions, in any order, and a watermark.
//! * Writes: a rule's findings when the watermark passes the second in which it fires; those on senders and on untimely
//!   clicks every 20 seconds; the model's at the end of the minute; the candidate's findings and the tallies a minute
//!   later, when no rule can mark a click any more.
//! * Promises: clicks wait for the watermark and are judged in a fixed order. An untimely click waits by its arrival,
//!   and is compared by event time with the untimely clicks that arrive within a minute of it. So results do not depend
//!   on the interleaving of partitions, or on which slices share a scorer or a thread, while the watermark keeps its
//!   delay and [`Judged::dropped`] is 0. A full slice drops its latest clicks and counts them; the caller reports that.
//! * On restart: a scorer from [`Scorer::settled_ms`] repeats the findings of its predecessor exactly.

use std::collections::BTreeMap;

use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::fault::is_broken;
use foldhash::{HashMap, HashSet};

use crate::floods::{Flooded, Floods, Hit};
use crate::intake::Intake;
use crate::judges::{Judged, Judges};
use crate::reason::Reason;
use crate::risks::Risks;
use crate::rules::{MinuteRules, may_be_crowd};
use crate::seen::{Reader, Seen};
use crate::settings::Mode;
use crate::sighting::{SLICES, Sighting, slice_of};
use crate::tally::Tallier;

/// A scorer needs the clicks of so much event time before its `from_ms`: one minute for the rules, and one more to
/// recognise the copies in that minute.
pub const WARM_UP_MS: u64 = 2 * WINDOW_MS;
/// The default bound for [`Scorer::new`]. A slice holds up to four times as many clicks, of about 200 bytes each.
pub const SLICE_CLICKS_MAX: usize = 250_000;
/// A click that is dated further ahead of its arrival is untimely, so that it cannot occupy memory.
pub const AHEAD_MS_MAX: u64 = WINDOW_MS;
const SECOND_MS: u64 = 1_000;
/// A table shrinks once it has this many times the room that it needs. It grows by doubling, so steady traffic never
/// shrinks it.
const ROOM_FACTOR_MAX: usize = 3;

pub struct Scorer {
    /// By number; `None` for those that it does not judge.
    slices: Vec<Option<(Slice, Bench)>>,
    reader: Reader,
    floods: Floods,
    judges: Judges,
    from_ms: UnixMillis,
    clicks_max: usize,
    /// Earlier clicks are ignored.
    start_ms: UnixMillis,
    event_time: Option<EventTimeRules>,
    /// A whole second. Earlier clicks are judged.
    watermark_ms: UnixMillis,
}

/// What a slice judges with, and its results. It holds nothing about any subject.
#[derive(Default)]
struct Bench {
    judges: Judges,
    from_ms: UnixMillis,
    clicks_max: usize,
    rules: MinuteRules,
    risks: Risks,
    tallier: Tallier,
    judged: Judged,
}

/// One slice's part of [`Scorer::advance_by`]. The parts may run in any order, on any threads.
pub struct SliceWork<'a> {
    slice: &'a mut Slice,
    bench: &'a mut Bench,
    /// The ends of the ticks that are due, and the senders that flood in each.
    ticks: &'a [(UnixMillis, Flooded)],
    watermark_ms: UnixMillis,
}

impl SliceWork<'_> {
    pub fn run(&mut self) {
        for (end_ms, flooded) in self.ticks {
            self.slice.tick(*end_ms, flooded, self.bench);
        }
        self.slice.judge_until(self.watermark_ms, self.bench);
        self.slice.turn_to(Minute::of(self.watermark_ms).start_ms(), self.bench);
    }
}

impl Scorer {
    /// Reports on the clicks of `slices` from the minute of `from_ms` on. The caller shows it all clicks from
    /// [`WARM_UP_MS`] before that minute. A slice judges the first `slice_clicks_max` clicks of each minute.
    pub fn new(judges: Judges, slices: &[u16], from_ms: UnixMillis, slice_clicks_max: usize) -> Scorer {
        let from_ms = Minute::of(from_ms).start_ms();
        let start_ms = if is_broken("scorer-starts-cold") { from_ms } else { from_ms.saturating_sub(WARM_UP_MS) };
        let slice = |number| {
            let mut bench = Bench { judges: judges.clone(), from_ms, clicks_max: slice_clicks_max, ..Bench::default() };
            bench.rules.spares_crowds = true;
            slices.contains(&number).then(|| (Slice { number, minute_ms: start_ms, ..Slice::default() }, bench))
        };
        Scorer {
            slices: (0..SLICES).map(slice).collect(),
            reader: Reader::default(),
            floods: Floods::default(),
            judges,
            from_ms,
            clicks_max: slice_clicks_max,
            start_ms,
            event_time: None,
            watermark_ms: start_ms,
        }
    }

    /// The watermark follows the ingest times by [`Scorer::delay_ms`], and a later click is untimely. A click that the stream
    /// does not count is on no budget, and is left to the review.
    #[must_use]
    pub fn with_event_time(self, rules: EventTimeRules) -> Scorer {
        Scorer { event_time: Some(rules), ..self }
    }

    /// How far the watermark is behind the ingest times. `u64::MAX` without [`Scorer::with_event_time`].
    pub fn delay_ms(&self) -> u64 {
        self.event_time.map_or(u64::MAX, |rules| rules.out_of_orderness_ms.min(WINDOW_MS))
    }

    /// New lists or models apply from now on.
    pub fn set_judges(&mut self, judges: Judges) {
        let keeps_risks = self.judges.rates_risks_like(&judges);
        for (_, bench) in self.slices.iter_mut().flatten() {
            bench.judges = judges.clone();
            if !keeps_risks {
                bench.risks = Risks::default();
            }
        }
        self.judges = judges;
    }

    /// Takes every click of every partition, in any order. Those of other slices only count against their senders.
    pub fn see(&mut self, click: &Sighting<'_>) {
        let seen = self.reader.read(click, click.subject(), &self.judges.lists);
        self.admit(seen, click.ingest_time_ms);
    }

    /// As [`Scorer::see`] for each click of the intake, which it empties. Returns how many there were.
    pub fn take(&mut self, intake: &mut Intake) -> usize {
        let clicks = intake.rows.len();
        intake.rows.drain(..).for_each(|(ingest_time_ms, click)| self.admit(click, ingest_time_ms));
        clicks
    }

    fn admit(&mut self, click: Seen, ingest_time_ms: UnixMillis) {
        let event_time_ms = click.event_time_ms;
        let Some(held_ms) = self.held_ms(event_time_ms, ingest_time_ms) else { return };
        let is_untimely = held_ms != event_time_ms;
        if is_untimely && is_broken("late-clicks-unscored") {
            return;
        }
        let is_uncounted =
            is_untimely && self.event_time.is_some_and(|rules| !rules.is_counted(event_time_ms, ingest_time_ms));
        let has_sender = click.is_judged() && click.sender != 0;
        let has_room = self.floods.held() < self.clicks_max.saturating_mul(2 * usize::from(SLICES));
        let mut hit = (has_sender && has_room).then(|| Hit {
            sender: click.sender,
            event_time_ms,
            fingerprint: click.fingerprint(),
        });
        if let Some((slice, bench)) = &mut self.slices[usize::from(slice_of(click.subject))] {
            let is_reported = held_ms >= self.from_ms;
            if is_uncounted {
                bench.judged.uncounted += u64::from(is_reported);
            } else {
                bench.judged.dropped += u64::from(is_reported && has_sender && !has_room);
                slice.hold(held_ms, Seen { is_untimely, is_warm_up: !is_reported, ..click }, bench);
            }
        } else if is_broken("senders-counted-by-slice") {
            hit = None;
        }
        if !is_uncounted {
            // The tick is judged also without a hit.
            self.floods.hold(held_ms, hit);
        }
    }

    /// The click waits until the watermark passes this time. `None`: the scorer ignores the click.
    fn held_ms(&self, event_time_ms: UnixMillis, ingest_time_ms: UnixMillis) -> Option<UnixMillis> {
        let in_time = ingest_time_ms.saturating_sub(self.delay_ms())..=ingest_time_ms.saturating_add(AHEAD_MS_MAX);
        let due_ms = if in_time.contains(&event_time_ms) { event_time_ms } else { ingest_time_ms };
        let is_ignored = self.judges.mode == Mode::Off || due_ms < self.start_ms;
        (!is_ignored).then_some(due_ms.max(self.watermark_ms))
    }

    /// Judges the whole seconds below `watermark_ms`. How often it is called changes no result.
    pub fn advance(&mut self, watermark_ms: UnixMillis) -> Judged {
        self.advance_by(watermark_ms, |works| works.iter_mut().for_each(|work| work.run()))
    }

    /// As [`Scorer::advance`], for a caller with threads. `run_all` must call [`SliceWork::run`] once on each part.
    pub fn advance_by(&mut self, watermark_ms: UnixMillis, run_all: impl FnOnce(&mut [SliceWork<'_>])) -> Judged {
        self.watermark_ms = self.watermark_ms.max(watermark_ms - watermark_ms % SECOND_MS);
        let watermark_ms = self.watermark_ms;
        let sender_clicks_max = self.judges.thresholds.address_clicks_per_minute;
        let ticks: Vec<_> = std::iter::from_fn(|| self.floods.tick(watermark_ms, sender_clicks_max)).collect();
        let slices = self.slices.iter_mut().flatten();
        let mut works: Vec<_> =
            slices.map(|(slice, bench)| SliceWork { slice, bench, ticks: &ticks, watermark_ms }).collect();
        run_all(&mut works);
        let mut all = Judged::default();
        works.into_iter().for_each(|work| all.append(std::mem::take(&mut work.bench.judged)));
        all
    }

    /// All findings and tallies of earlier clicks have been handed out. The next scorer takes this as its `from_ms`.
    pub fn settled_ms(&self) -> UnixMillis {
        let unsettled_ms = if is_broken("scorer-settles-early") { 0 } else { WINDOW_MS };
        Minute::of(self.watermark_ms).start_ms().saturating_sub(unsettled_ms).max(self.from_ms)
    }

    /// The clicks in memory.
    pub fn clicks_held(&self) -> usize {
        self.slices.iter().flatten().map(|(slice, _)| slice.waiting_count + slice.clicks.len()).sum()
    }
}

#[derive(Default)]
struct Slice {
    number: u16,
    /// Clicks ahead of the watermark, by their second.
    waiting: BTreeMap<u64, Vec<Seen>>,
    waiting_count: usize,
    /// The current minute.
    minute_ms: UnixMillis,
    /// The distinct clicks of the previous minute and then, from `current`, of the current one.
    clicks: Vec<Seen>,
    current: usize,
    /// For each click, the distance to its subject's previous judged click, or 0.
    steps: Vec<usize>,
    /// Each subject's latest judged click. Its untimely clicks have a chain of their own, under the inverted key.
    latest: HashMap<u64, usize>,
    /// The keys and event times of the untimely clicks that the next tick judges.
    untimely: Vec<(u64, UnixMillis)>,
    /// The identities of the current minute and of the previous one, copies included.
    identities: [HashSet<u64>; 2],
}

impl Slice {
    fn hold(&mut self, held_ms: UnixMillis, click: Seen, bench: &mut Bench) {
        self.waiting.entry(held_ms / SECOND_MS).or_default().push(click);
        self.waiting_count += 1;
        if self.waiting_count <= bench.clicks_max.saturating_mul(2) {
            return;
        }
        // The latest clicks go, because the bound of their minute would most likely drop them as well.
        let kept = bench.clicks_max + bench.clicks_max / 2;
        while self.waiting_count > kept
            && let Some(mut second) = self.waiting.last_entry()
        {
            let clicks = second.get_mut();
            let dropped = clicks.len().min(self.waiting_count - kept);
            clicks.sort_unstable_by_key(Seen::order);
            let gone = clicks.drain(clicks.len() - dropped..);
            bench.judged.dropped += gone.filter(|click| !click.is_warm_up).count() as u64;
            clicks.shrink_to_fit();
            self.waiting_count -= dropped;
            if clicks.is_empty() {
                second.remove();
            }
        }
    }

    fn judge_until(&mut self, watermark_ms: UnixMillis, bench: &mut Bench) {
        while let Some(second) = self.waiting.first_entry().filter(|second| *second.key() < watermark_ms / SECOND_MS) {
            let (second, mut clicks) = second.remove_entry();
            self.waiting_count -= clicks.len();
            self.turn_to(Minute::of(second * SECOND_MS).start_ms(), bench);
            if !is_broken("scored-by-arrival") {
                clicks.sort_unstable_by_key(Seen::order);
            } else {
                clicks.sort_by_key(|click| click.event_time_ms);
            }
            clicks.into_iter().for_each(|click| self.judge(click, bench));
        }
    }

    fn tick(&mut self, end_ms: UnixMillis, flooded: &Flooded, bench: &mut Bench) {
        self.judge_until(end_ms, bench);
        self.turn_to(Minute::of(end_ms - 1).start_ms(), bench);
        self.judge_untimely(bench);
        if flooded.is_empty() {
            return;
        }
        for click in &mut self.clicks {
            let mut floods = flooded.get(&click.sender).into_iter().flatten();
            if let Some(times) = floods.find(|times| times.contains(&click.event_time_ms)) {
                click.mark(Reason::AddressVelocity, *times.end(), &mut bench.judged.findings);
            }
        }
    }

    /// They arrive in any order, so each subject's chain is sorted, and judged again from its earliest new click on.
    fn judge_untimely(&mut self, bench: &mut Bench) {
        let (mut news, mut chain, mut sorted) = (std::mem::take(&mut self.untimely), Vec::new(), Vec::new());
        news.sort_unstable();
        news.dedup_by_key(|(key, _)| *key);
        for (key, earliest_ms) in news {
            chain.clear();
            chain.extend(std::iter::successors(self.latest.get(&key).copied(), |&at| earlier(&self.steps, at)));
            chain.sort_unstable_by_key(|&at| self.clicks[at].order());
            sorted.extend(chain.iter().map(|&at| self.clicks[at].clone()));
            let Bench { rules, judges, judged, .. } = bench;
            for newest in sorted.partition_point(|click| click.event_time_ms < earliest_ms)..sorted.len() {
                rules.judge(&mut sorted, newest, |at| at.checked_sub(1), &judges.thresholds, &mut judged.findings);
            }
            chain.iter().zip(sorted.drain(..)).for_each(|(&at, click)| self.clicks[at] = click);
        }
    }

    fn judge(&mut self, click: Seen, bench: &mut Bench) {
        let reported = u64::from(self.minute_ms >= bench.from_ms);
        let [current, previous] = &mut self.identities;
        if current.len() >= bench.clicks_max {
            return bench.judged.dropped += reported;
        }
        let identity = click.fingerprint();
        let is_copy = !current.insert(identity) || previous.contains(&identity);
        if is_copy && !is_broken("copies-scored") {
            return;
        }
        bench.judged.clicks += reported;
        let (newest, is_judged) = (self.clicks.len(), click.is_judged());
        let Seen { subject, is_untimely, event_time_ms, .. } = click;
        let key = if is_untimely { !subject } else { subject };
        let before = if is_judged { self.latest.insert(key, newest) } else { None };
        self.steps.push(before.map_or(0, |before| newest - before));
        self.clicks.push(click);
        if is_judged && is_untimely {
            self.untimely.push((key, event_time_ms));
        } else if is_judged {
            let Bench { rules, judges, judged, .. } = bench;
            let earlier = |at| earlier(&self.steps, at);
            rules.judge(&mut self.clicks, newest, earlier, &judges.thresholds, &mut judged.findings);
        }
    }

    fn turn_to(&mut self, minute_ms: UnixMillis, bench: &mut Bench) {
        // The tables are empty after two turns.
        for _ in 0..((minute_ms - self.minute_ms) / WINDOW_MS).min(2) {
            self.ask_models(bench);
            self.settle_previous(bench);
            self.minute_ms += WINDOW_MS;
        }
        self.minute_ms = minute_ms;
    }

    fn ask_models(&mut self, bench: &mut Bench) {
        if bench.judges.model.is_none() && bench.judges.candidate.is_none() {
            return;
        }
        let (mut is_done, mut minute) = (vec![false; self.clicks.len()], Vec::new());
        for newest in (self.current..self.clicks.len()).rev() {
            if !is_done[newest] && self.clicks[newest].is_judged() && !self.clicks[newest].is_untimely {
                let chain = std::iter::successors(Some(newest), |&at| earlier(&self.steps, at));
                minute.clear();
                minute.extend(chain.take_while(|&at| at >= self.current).inspect(|&at| is_done[at] = true));
                minute.reverse();
                if !may_be_crowd(&self.clicks, &minute) {
                    bench.risks.judge(&mut self.clicks, &minute, &bench.judges, &mut bench.judged.findings);
                }
            }
        }
    }

    fn settle_previous(&mut self, bench: &mut Bench) {
        let settled = self.current;
        // A late click is in the tallies of its minute if it arrives before they are written.
        let minute = self.minute_ms.saturating_sub(WINDOW_MS).max(bench.from_ms)..self.minute_ms;
        for click in self.clicks.iter().filter(|click| minute.contains(&click.event_time_ms)) {
            bench.judged.findings.extend(click.suspicion());
            bench.tallier.count(click, bench.judges.mode);
        }
        self.clicks.drain(..settled);
        bench.tallier.finish(self.number, &mut bench.judged.tallies);
        self.steps.drain(..settled);
        self.latest.retain(|_, at| at.checked_sub(settled).map(|moved| *at = moved).is_some());
        self.current = self.clicks.len();
        self.identities.swap(0, 1);
        self.identities[0].clear();
        self.free_spare_room();
    }

    /// Frees the room that an overload has left in the tables. The next minute is assumed to be like the last.
    fn free_spare_room(&mut self) {
        let needed = 2 * self.clicks.len().max(self.identities[1].len());
        if self.clicks.capacity() > ROOM_FACTOR_MAX * needed {
            self.clicks.shrink_to(needed);
            self.steps.shrink_to(needed);
            self.latest.shrink_to(needed);
        }
        if self.identities[0].capacity() > ROOM_FACTOR_MAX * needed {
            self.identities[0].shrink_to(needed / 2);
        }
    }
}

fn earlier(steps: &[usize], at: usize) -> Option<usize> {
    at.checked_sub(steps[at]).filter(|&before| before != at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_give_their_room_back_after_an_overload() {
        let judges = Judges { mode: Mode::Enforce, ..Judges::default() };
        let mut scorer = Scorer::new(judges, &Vec::from_iter(0..SLICES), 10 * WINDOW_MS, SLICE_CLICKS_MAX);
        let mut rooms = Vec::new();
        for (minute, clicks) in (10..).zip([1_000, 1_000, 1_000, 50_000, 1_000, 1_000, 1_000]) {
            for number in 0..clicks {
                let (time_ms, user_id) = (minute * WINDOW_MS + number, &number.to_string());
                let click = Sighting { click_id: time_ms, campaign_id: 1, user_id, ..Sighting::default() };
                scorer.see(&Sighting { event_time_ms: time_ms, ingest_time_ms: time_ms, ..click });
            }
            scorer.advance((minute + 1) * WINDOW_MS);
            let room = |(slice, _): &(Slice, Bench)| {
                let identities = slice.identities.iter().map(HashSet::capacity).sum::<usize>();
                slice.clicks.capacity() + slice.steps.capacity() + slice.latest.capacity() + identities
            };
            rooms.push(scorer.slices.iter().flatten().map(room).sum::<usize>());
        }
        assert!(rooms[3] > 10 * rooms[2] && rooms[6] < 2 * rooms[2], "{rooms:?}");
    }
}
