//! The judged clicks of a group, in [`JUDGED_CLICK_BYTES`] each.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::money::Micros;
use clicktally_proto::verdict::VerdictTier;

use super::{Charge, Judged};
use crate::limits::JUDGED_CLICK_BYTES;

/// Number of hash partitions (shelves) of the table. They are copy-on-write, so a change after a snapshot copies only
/// the shelves that it touches.
pub(super) const SHELVES: u64 = 4_096;
/// The highest bits of an id divide a shelf into rows, because an insertion moves half of the clicks in its row.
const ROW_BITS: u32 = 5;

/// A [`Judged`] with its id, without padding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Packed {
    click: ClickId,
    decided_at_ms: UnixMillis,
    micros: Micros,
    minute: Minute,
    precedence: u8,
    is_of_day: bool,
    is_given_back: bool,
}

const _: () = assert!(size_of::<Packed>() as u64 == JUDGED_CLICK_BYTES);

impl Packed {
    fn of(click: ClickId, judged: Judged) -> Packed {
        let Judged { minute, charge: Charge { micros, is_of_day }, tier, decided_at_ms, is_given_back } = judged;
        Packed { click, decided_at_ms, micros, minute, precedence: tier.precedence(), is_of_day, is_given_back }
    }

    fn unpack(&self) -> Judged {
        let Packed { click: _, decided_at_ms, micros, minute, precedence, is_of_day, is_given_back } = *self;
        let tier = VerdictTier::ALL.into_iter().find(|tier| tier.precedence() == precedence);
        let tier = tier.unwrap_or(VerdictTier::Unspecified);
        Judged { minute, charge: Charge { micros, is_of_day }, tier, decided_at_ms, is_given_back }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct JudgedTable {
    /// The clicks by [`row_of`]. Each row is sorted by click id, and none is empty.
    rows: BTreeMap<u64, Arc<Vec<Packed>>>,
    /// How many clicks each minute has. No count is 0.
    by_minute: BTreeMap<Minute, u64>,
}

/// Hashes a click id to its shelf, evenly for both minted and foreign ids. A shelf's rows are in the order of their ids.
fn row_of(click: ClickId) -> u64 {
    let shelf = (click.0 ^ click.0 >> 22 ^ click.0 >> 40) % SHELVES;
    shelf << ROW_BITS | click.0 >> (u64::BITS - ROW_BITS)
}

fn uncount(by_minute: &mut BTreeMap<Minute, u64>, minute: Minute) {
    match by_minute.get_mut(&minute) {
        Some(clicks) if *clicks > 1 => *clicks -= 1,
        _ => drop(by_minute.remove(&minute)),
    }
}

impl JudgedTable {
    pub(super) fn get(&self, click: ClickId) -> Option<Judged> {
        let row = self.rows.get(&row_of(click))?;
        row.binary_search_by_key(&click, |packed| packed.click).ok().map(|place| row[place].unpack())
    }

    /// Returns whether the click is new.
    pub(super) fn insert(&mut self, click: ClickId, judged: Judged) -> bool {
        let row = Arc::make_mut(self.rows.entry(row_of(click)).or_default());
        *self.by_minute.entry(judged.minute).or_default() += 1;
        match row.binary_search_by_key(&click, |packed| packed.click) {
            Ok(place) => {
                uncount(&mut self.by_minute, row[place].minute);
                row[place] = Packed::of(click, judged);
                false
            }
            Err(place) => {
                // Grow by an eighth, because the default doubling would waste memory.
                if row.len() == row.capacity() {
                    row.reserve_exact(row.len() / 8 + 2);
                }
                row.insert(place, Packed::of(click, judged));
                true
            }
        }
    }

    /// Removes the clicks of earlier minutes from these shelves, and returns how many.
    pub(super) fn forget_before(&mut self, minute: Minute, shelves: Range<u64>) -> u64 {
        if self.by_minute.range(..minute).next().is_none() {
            return 0;
        }
        let mut forgotten = 0;
        let is_emptied = |_: &u64, row: &mut Arc<Vec<Packed>>| {
            let before = forgotten;
            for old in row.iter().filter(|packed| packed.minute < minute) {
                uncount(&mut self.by_minute, old.minute);
                forgotten += 1;
            }
            if forgotten > before {
                let row = Arc::make_mut(row);
                row.retain(|packed| packed.minute >= minute);
                row.shrink_to_fit();
            }
            row.is_empty()
        };
        self.rows.extract_if(shelves.start << ROW_BITS..shelves.end << ROW_BITS, is_emptied).for_each(drop);
        forgotten
    }

    /// The earliest minute from which at most `clicks_max` clicks are held, but never later than the newest minute.
    /// `None` if all clicks from `oldest` on fit.
    pub(super) fn first_minute_within(&self, oldest: Minute, clicks_max: u64) -> Option<Minute> {
        let mut minutes = self.by_minute.range(oldest..).rev();
        let mut held = *minutes.next()?.1;
        let last_too_many = minutes.find(|(_, clicks)| {
            held += **clicks;
            held > clicks_max
        });
        last_too_many.map(|(minute, _)| Minute(minute.0 + 1))
    }

    /// All judged clicks, ordered by shelf and then by id.
    pub(super) fn all(&self) -> impl Iterator<Item = (ClickId, Judged)> {
        self.rows.values().flat_map(|row| row.iter()).map(|packed| (packed.click, packed.unpack()))
    }
}
