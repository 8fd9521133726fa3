//! Judges the clicks of some slices within seconds.
//!
//! * Reads: the clicks of all partitions, in any order, and a watermark.
//! * Writes: a rule's findings when the watermark passes the second in which it fires; the model's at the end of the
//!   minute; the candidate's findings and the tallies a minute later, when no rule can mark a click any more.
//! * Promises: clicks wait for the watermark and are judged in a fixed order. So results do not depend on the
//!   interleaving of partitions, or on which slices share a scorer, while [`Judged::untimely`] and
//!   [`Judged::dropped`] are 0. A full slice drops its latest clicks and counts them; the caller reports that count.
//! * On restart: a scorer from [`Scorer::settled_ms`] repeats the findings of its predecessor exactly.

use std::collections::BTreeMap;

use clicktally_proto::event_time::{Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::fault::is_broken;
use foldhash::{HashMap, HashSet};

use crate::judges::{Judged, Judges};
use crate::risks::Risks;
use crate::rules::MinuteRules;
use crate::seen::{Reader, Seen};
use crate::settings::Mode;
use crate::sighting::{SLICES, Sighting, slice_of};
use crate::tally::Tallier;

/// A scorer needs the clicks of so much event time before its `from_ms`: one minute for the rules, and one more to
/// recognise the copies in that minute.
pub const WARM_UP_MS: u64 = 2 * WINDOW_MS;
/// The default bound for [`Scorer::new`]. A slice holds up to four times as many clicks, of about 170 bytes each.
pub const SLICE_CLICKS_MAX: usize = 250_000;
/// A click that is dated further ahead of its arrival is left to the review, so that it cannot occupy memory.
pub const AHEAD_MS_MAX: u64 = WINDOW_MS;
const SECOND_MS: u64 = 1_000;

pub struct Scorer {
    /// By number; `None` for those of other scorers.
    slices: Vec<Option<Slice>>,
    reader: Reader,
    bench: Bench,
    /// A whole second. Earlier clicks are judged.
    watermark_ms: UnixMillis,
}

/// What the slices share. It holds nothing about any subject.
struct Bench {
    judges: Judges,
    from_ms: UnixMillis,
    clicks_max: usize,
    rules: MinuteRules,
    risks: Risks,
    tallier: Tallier,
    judged: Judged,
}

impl Scorer {
    /// Reports on the clicks of `slices` from the minute of `from_ms` on. The caller shows it all clicks from
    /// [`WARM_UP_MS`] before that minute. A slice judges the first `slice_clicks_max` clicks of each minute.
    pub fn new(judges: Judges, slices: &[u16], from_ms: UnixMillis, slice_clicks_max: usize) -> Scorer {
        let from_ms = Minute::of(from_ms).start_ms();
        let start_ms = if is_broken("scorer-starts-cold") { from_ms } else { from_ms.saturating_sub(WARM_UP_MS) };
        let slice =
            |number| slices.contains(&number).then(|| Slice { number, minute_ms: start_ms, ..Slice::default() });
        let (rules, risks, tallier, judged) = Default::default();
        Scorer {
            slices: (0..SLICES).map(slice).collect(),
            reader: Reader::default(),
            bench: Bench { judges, from_ms, clicks_max: slice_clicks_max, rules, risks, tallier, judged },
            watermark_ms: start_ms,
        }
    }

    /// New lists or models apply from now on.
    pub fn set_judges(&mut self, judges: Judges) {
        self.bench.judges = judges;
        self.bench.risks = Risks::default();
    }

    /// Whether the click's subject is in one of its slices.
    pub fn wants(&self, click: &Sighting<'_>) -> bool {
        self.slices[usize::from(click.slice())].is_some()
    }

    /// Takes any click of any partition, in any order. It ignores those of other slices.
    pub fn see(&mut self, click: &Sighting<'_>) {
        let (subject, bench) = (click.subject(), &mut self.bench);
        let Some(slice) = &mut self.slices[usize::from(slice_of(subject))] else { return };
        if bench.judges.mode == Mode::Off {
            return;
        }
        let time_ms = click.event_time_ms;
        if time_ms < self.watermark_ms || time_ms > click.ingest_time_ms.saturating_add(AHEAD_MS_MAX) {
            bench.judged.untimely += u64::from(time_ms >= bench.from_ms);
            return;
        }
        slice.hold(self.reader.read(click, subject, &bench.judges.lists), bench);
    }

    /// Judges the whole seconds below `watermark_ms`. How often it is called changes no result.
    pub fn advance(&mut self, watermark_ms: UnixMillis) -> Judged {
        self.watermark_ms = self.watermark_ms.max(watermark_ms - watermark_ms % SECOND_MS);
        for slice in self.slices.iter_mut().flatten() {
            slice.advance(self.watermark_ms, &mut self.bench);
        }
        let mut judged = std::mem::take(&mut self.bench.judged);
        judged.findings.retain(|finding| finding.event_time_ms >= self.bench.from_ms);
        judged
    }

    /// All findings and tallies of earlier clicks have been handed out. The next scorer takes this as its `from_ms`.
    pub fn settled_ms(&self) -> UnixMillis {
        let unsettled_ms = if is_broken("scorer-settles-early") { 0 } else { WINDOW_MS };
        Minute::of(self.watermark_ms).start_ms().saturating_sub(unsettled_ms).max(self.bench.from_ms)
    }

    /// The clicks in memory.
    pub fn clicks_held(&self) -> usize {
        self.slices.iter().flatten().map(|slice| slice.waiting_count + slice.clicks.len()).sum()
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
    /// Each subject's latest judged click.
    latest: HashMap<u64, usize>,
    /// The identities of the current minute and of the previous one, copies included.
    identities: [HashSet<u64>; 2],
}

impl Slice {
    fn hold(&mut self, click: Seen, bench: &mut Bench) {
        self.waiting.entry(click.event_time_ms / SECOND_MS).or_default().push(click);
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
            bench.judged.dropped += gone.filter(|click| click.event_time_ms >= bench.from_ms).count() as u64;
            clicks.shrink_to_fit();
            self.waiting_count -= dropped;
            if clicks.is_empty() {
                second.remove();
            }
        }
    }

    fn advance(&mut self, watermark_ms: UnixMillis, bench: &mut Bench) {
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
        self.turn_to(Minute::of(watermark_ms).start_ms(), bench);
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
        let before = if is_judged { self.latest.insert(click.subject, newest) } else { None };
        self.steps.push(before.map_or(0, |before| newest - before));
        self.clicks.push(click);
        if is_judged {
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
        }
        self.minute_ms = minute_ms;
    }

    fn ask_models(&mut self, bench: &mut Bench) {
        if bench.judges.model.is_none() && bench.judges.candidate.is_none() {
            return;
        }
        let (mut is_done, mut minute) = (vec![false; self.clicks.len()], Vec::new());
        for newest in (self.current..self.clicks.len()).rev() {
            if !is_done[newest] && self.clicks[newest].is_judged() {
                let chain = std::iter::successors(Some(newest), |&at| earlier(&self.steps, at));
                minute.clear();
                minute.extend(chain.take_while(|&at| at >= self.current).inspect(|&at| is_done[at] = true));
                minute.reverse();
                bench.risks.judge(&mut self.clicks, &minute, &bench.judges, &mut bench.judged.findings);
            }
        }
    }

    fn settle_previous(&mut self, bench: &mut Bench) {
        let settled = self.current;
        for click in self.clicks.drain(..settled).filter(|click| click.event_time_ms >= bench.from_ms) {
            bench.judged.findings.extend(click.suspicion());
            bench.tallier.count(&click, bench.judges.mode);
        }
        bench.tallier.finish(self.number, &mut bench.judged.tallies);
        self.steps.drain(..settled);
        self.latest.retain(|_, at| at.checked_sub(settled).map(|moved| *at = moved).is_some());
        self.current = self.clicks.len();
        self.identities.swap(0, 1);
        self.identities[0].clear();
    }
}

fn earlier(steps: &[usize], at: usize) -> Option<usize> {
    at.checked_sub(steps[at]).filter(|&before| before != at)
}
