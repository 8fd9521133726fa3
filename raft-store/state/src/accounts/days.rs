//! Who owns each day of a group, and at which offsets the stream has charged its clicks.
//!
//! A run reads the archive up to some offsets, while late clicks keep arriving. So the late charges of a day are kept in
//! batches by their arrival, and a hand-over drops only the batches that the run has read whole. A batch that straddles
//! the run's offsets stays, which errs towards pausing. Its unread click makes the day due, so the next run covers it.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::account::{BilledDay, BilledDays, Offsets};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use serde::{Deserialize, Serialize};

/// The batch of a day's clicks that were counted in their windows. Late batches have higher numbers.
pub(crate) const ON_TIME: u32 = 0;
const BATCH_MS: u64 = 600_000;
/// A hand-over finds the batches of a run that began up to ten hours ago.
const BATCHES_MAX: usize = 64;
/// Beyond this, the oldest day loses its offsets, and any bill of it covers all of its charges.
const DAYS_MAX: usize = 1_024;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ChargedDay {
    /// A run that has not read up to here lacks clicks that were counted in their windows.
    on_time: Offsets,
    /// Each late batch with the offsets up to which a run must have read to include it and all earlier batches.
    late: Vec<(u32, Offsets)>,
}

/// How much of the stream's charges a day's bill includes: all that were on time, and the late ones up to this batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Coverage(Option<(u32, Offsets)>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Days {
    /// Log index of the newest hand-over.
    pub(crate) revision: u64,
    days: BTreeMap<u32, ChargedDay>,
    /// The newest [`DAYS_MAX`] days that belong to their bills. They outlast their offsets, because a clock that was ahead
    /// makes a day old for a while, and opens its windows again when it is corrected.
    handed_over: BTreeSet<u32>,
}

fn has_read(read_to: &Offsets, needed: &Offsets) -> bool {
    read_to.iter().zip(needed).all(|(read_to, needed)| read_to >= needed)
}

impl ChargedDay {
    fn coverage(&self, billed: &BilledDay) -> Coverage {
        let is_read = |(_, needed): &&(u32, Offsets)| {
            billed.read_to.is_some_and(|read_to| has_read(&read_to, needed)) || is_broken("hand-over-drops-tail")
        };
        Coverage(self.late.iter().rfind(is_read).copied())
    }

    fn is_covered(&self, billed: &BilledDay) -> bool {
        self.coverage(billed).0 == self.late.last().copied()
    }
}

fn listed(billed: &BilledDays, day: u32) -> Option<&BilledDay> {
    billed.days.binary_search_by_key(&day, |billed| billed.day).ok().map(|index| &billed.days[index])
}

impl Days {
    pub(crate) fn charged(&self) -> impl Iterator<Item = u32> {
        self.days.keys().copied()
    }

    pub(crate) fn is_handed_over(&self, day: u32) -> bool {
        self.handed_over.contains(&day)
    }

    /// Records a charge of this day for the record at `offset` of a shard, and returns its batch. `late_at_ms`: when
    /// late clicks arrived.
    pub(crate) fn charge(&mut self, day: u32, salt: usize, offset: u64, late_at_ms: Option<UnixMillis>) -> u32 {
        // Only a clock that was wrong lets a day that is handed over have open windows.
        let is_on_time = late_at_ms.is_none() && !self.is_handed_over(day);
        let charged = self.open(day);
        if is_on_time {
            charged.on_time[salt] = charged.on_time[salt].max(offset + 1);
            return ON_TIME;
        }
        let (newest, mut needed) = charged.late.last().copied().unwrap_or_default();
        let batch = u32::try_from(late_at_ms.unwrap_or(0) / BATCH_MS + 1).unwrap_or(u32::MAX).max(newest);
        needed[salt] = needed[salt].max(offset + 1);
        charged.late.pop_if(|(last, _)| *last == batch);
        charged.late.push((batch, needed));
        charged.late.drain(..charged.late.len().saturating_sub(BATCHES_MAX));
        batch
    }

    /// Lists a day whose charges have no known offsets.
    pub(crate) fn list(&mut self, day: u32) {
        self.open(day);
    }

    fn open(&mut self, day: u32) -> &mut ChargedDay {
        if self.days.len() >= DAYS_MAX && !self.days.contains_key(&day) {
            self.days.pop_first();
        }
        self.days.entry(day).or_default()
    }

    /// `None`: the day stays with the stream, because its windows are open or the run lacks some of their clicks.
    pub(crate) fn coverage(&self, billed: &BilledDay, is_final: bool) -> Option<Coverage> {
        let uncharged = ChargedDay::default();
        let charged = self.days.get(&billed.day).unwrap_or(&uncharged);
        let has_on_time = billed.read_to.is_none_or(|read_to| has_read(&read_to, &charged.on_time));
        let is_whole = is_final && has_on_time || is_broken("open-day-handed-over");
        (self.is_handed_over(billed.day) || is_whole).then(|| charged.coverage(billed))
    }

    /// Whether the bills include the charges of this day and batch.
    pub(crate) fn covers(&self, billed: &BilledDays, day: u32, batch: u32) -> bool {
        match (self.days.get(&day), listed(billed, day)) {
            (Some(charged), Some(billed)) => {
                let covered = charged.coverage(billed).0.filter(|_| !is_broken("hand-over-keeps-tail"));
                charged.late.is_empty() || batch <= covered.map_or(ON_TIME, |(covered, _)| covered)
            }
            (Some(_), None) => false,
            (None, listed) => listed.is_some() || day < billed.open_day,
        }
    }

    /// The first day of which the bills lack some clicks.
    pub(crate) fn open_day(&self, billed: &BilledDays) -> u32 {
        let mut earlier = self.days.range(..billed.open_day);
        let open = earlier.find(|(day, charged)| !listed(billed, **day).is_some_and(|bill| charged.is_covered(bill)));
        open.map_or(billed.open_day, |(day, _)| *day)
    }

    /// `is_last`: every campaign has these bills, so the offsets that they cover are not needed any more.
    pub(crate) fn hand_over(&mut self, billed: &BilledDays, is_last: bool) {
        for bill in &billed.days {
            let is_old = bill.day < billed.first_day;
            if self.handed_over.insert(bill.day) && self.handed_over.len() > DAYS_MAX {
                self.handed_over.pop_first();
            }
            if is_old && self.days.get(&bill.day).is_none_or(|charged| is_last && charged.is_covered(bill)) {
                self.days.remove(&bill.day);
                if is_broken("old-day-reopens") {
                    self.handed_over.remove(&bill.day);
                }
            } else {
                let charged = self.open(bill.day);
                if is_last && charged.is_covered(bill) {
                    charged.late.clear();
                }
            }
        }
    }

    /// Any run that reads the adopted topic has read the previous one whole.
    pub(super) fn begin_log(&mut self) {
        for charged in self.days.values_mut() {
            charged.on_time = Offsets::default();
            charged.late.iter_mut().for_each(|(_, needed)| *needed = Offsets::default());
        }
    }
}
