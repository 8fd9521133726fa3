//! Packs the cell deltas of one checkpoint column by column, so that a measure which no cell has costs nothing.
//!
//! A block is its windows in order of time, all varints except sketches:
//!
//! ```text
//! window   = minute − minute before ‖ cells ‖ { campaign } ‖ [ 2 ‖ { dimensions } ] ‖ clicks ‖ invalid
//!            ‖ costs ‖ { cost sum } ‖ marks ‖ { sketch }
//! campaign = (id − id before) << 1 ‖ ad id                                     one cell
//!          | (id − id before) << 1 | 1 ‖ cells − 2 ‖ { ad id − ad id before }  several
//! column   = 0 ‖ { value }                                                     each cell's value
//!          | guess ‖ exceptions ‖ { cells since the last one ‖ value }         the values that differ from the guess
//! ```
//!
//! `UserSketch::write_to` writes the sketches. A column may follow a guess: one click; no invalid click; a cost for
//! no click or for every click; a user for no click or for every click. Only cells that have cost sums and sketches
//! list them.
//!
//! If any cell has dimensions, those of each cell come before the clicks. A 2 announces them, because no column of
//! clicks begins with it.
//!
//! That is the plain form, which every build reads. The compact form saves bytes and time:
//!
//! ```text
//! block  = 0 ‖ 0 ‖ ads ‖ { campaign } ‖ { window }        a dictionary of ads, which may be empty
//! window = … ‖ cells ‖ { place − place before } ‖ …       instead of { campaign }, if the dictionary has ads
//!        | … ‖ 3 ‖ dimensions ‖ clicks ‖ …                if all cells have the same dimensions
//!        | … ‖ 4 ‖ { dimensions } ‖ clicks ‖ …            three bytes each, lowest first, if that is enough
//! ```

mod dictionary;
mod packed_window;
mod reader;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use self::dictionary::AdDictionary;
pub use self::packed_window::{BlockWindows, PackedWindow};
use crate::counts::cell_counts::CellDelta;
use crate::counts::window_cells::{Sparse, WindowCells};
use crate::fault::is_broken;
use crate::identity::ids::{AdId, CampaignId};
use crate::varint;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellBlock {
    /// Clones share the bytes: a shard keeps its recent cells, and proposes them until there is an answer.
    packed: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a block of cell deltas is damaged at byte {at}")]
pub struct DamagedCells {
    pub at: usize,
}

/// Room for a cell with dimensions whose ad is named by text. Memory that is never written costs nothing.
const CELL_BYTES_USUAL: usize = 20;

/// Says that the dimensions of the cells follow.
const HAS_DIMENSIONS: u64 = 2;

/// Says that all cells have the dimensions that follow. Only in a compact block.
const SHARES_DIMENSIONS: u64 = 3;
/// Says that the dimensions of the cells follow in [`NARROW_BYTES`] each, which is enough for all that name no region.
/// Only in a compact block.
const NARROW_DIMENSIONS: u64 = 4;
const NARROW_BYTES: usize = 3;
/// How a compact block begins. A plain one never does, because no window is empty.
const COMPACT: [u8; 2] = [0, 0];

/// The most probable value of a column, given the clicks of its cell.
type Guess = fn(u64) -> u64;

const CLICKS: [Guess; 1] = [|_| 1];
const _: () = assert!(CLICKS.len() < HAS_DIMENSIONS as usize);
const INVALID: [Guess; 1] = [|_| 0];
const COSTS: [Guess; 2] = [|_| 0, |clicks| clicks];
const MARKS: [Guess; 2] = [|_| 0, |clicks| clicks];

impl CellBlock {
    /// Takes windows in order of time, none empty. Ids are below 2^63, and cost sums are not negative.
    pub fn pack_windows(windows: &[WindowCells]) -> CellBlock {
        CellBlock::pack_as(windows, None)
    }

    /// As [`CellBlock::pack_windows`], in the compact form.
    pub fn pack_compactly(windows: &[WindowCells]) -> CellBlock {
        CellBlock::pack_with(windows, &AdDictionary::of(windows))
    }

    /// As [`CellBlock::pack_compactly`], for a caller that has the dictionary of these windows.
    pub fn pack_with(windows: &[WindowCells], dictionary: &AdDictionary) -> CellBlock {
        CellBlock::pack_as(windows, Some(dictionary))
    }

    pub fn is_compact(&self) -> bool {
        self.packed.starts_with(&COMPACT)
    }

    /// The form is compact if there is a dictionary, also where it does not pay and is left out.
    fn pack_as(windows: &[WindowCells], dictionary: Option<&AdDictionary>) -> CellBlock {
        let cells: usize = windows.iter().map(WindowCells::len).sum();
        let mut packed = Vec::with_capacity(cells * CELL_BYTES_USUAL + 64);
        assert!(dictionary.is_none_or(|it| it.places.len() == cells), "the dictionary has a place for each cell");
        let is_compact = dictionary.is_some();
        // A shard that catches up meets the same ads minute after minute. Others have most cells in one minute.
        let dictionary = dictionary.filter(|_| windows.iter().all(|window| 2 * window.len() < cells));
        if is_compact {
            packed.extend(COMPACT);
            write_ids(dictionary.map_or(&[], |dictionary| &dictionary.ads), &mut packed);
        }
        let mut places = dictionary.map(|dictionary| dictionary.places.as_slice());
        let mut minute_before = None;
        for window in windows {
            let minute = u64::from(window.minute.0);
            assert!(minute_before.is_none_or(|before| before < minute), "windows are packed in order of time");
            assert!(!window.is_empty(), "an empty window would not unpack");
            varint::write(minute - minute_before.unwrap_or(0), &mut packed);
            minute_before = Some(minute);
            match places.as_mut().and_then(|places| places.split_off(..window.len())) {
                Some(places) => write_places(places, &mut packed),
                None => write_ids(&window.ids, &mut packed),
            }
            write_dimensions(window, is_compact, &mut packed);
            write_counts(window, &mut packed);
        }
        CellBlock { packed: packed.into_boxed_slice().into() }
    }

    /// Sorts `cells`. Each key occurs at most once, ids are below 2^63, and cost sums are not negative.
    pub fn pack(cells: &mut [CellDelta]) -> CellBlock {
        cells.sort_unstable_by_key(|cell| cell.key);
        let windows = cells.chunk_by(|a, b| a.key.minute == b.key.minute).map(|cells| {
            let mut window = WindowCells::new(cells[0].key.minute);
            for CellDelta { key, counts } in cells {
                window.push(key.id, counts.clone());
            }
            window
        });
        CellBlock::pack_windows(&windows.collect::<Vec<_>>())
    }

    /// Returns the windows in order of time. None is empty.
    pub fn unpack_windows(&self) -> Result<Vec<WindowCells>, DamagedCells> {
        reader::read_windows(&self.packed)
    }

    /// As [`CellBlock::unpack_windows`], one window at a time, so that all use the same memory. A large window of a
    /// block with a dictionary comes with its packed form, which is worth keeping. Nothing follows an error.
    pub fn into_windows(self) -> Result<BlockWindows, DamagedCells> {
        BlockWindows::of(self.into_bytes())
    }

    /// Returns the cells in the order of their keys.
    pub fn unpack(&self) -> Result<Vec<CellDelta>, DamagedCells> {
        Ok(self.unpack_windows()?.iter().flat_map(WindowCells::deltas).collect())
    }

    /// The bytes are checked when they are unpacked.
    pub fn from_bytes(packed: Vec<u8>) -> CellBlock {
        CellBlock { packed: packed.into() }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.packed.into()
    }

    pub fn packed_bytes(&self) -> usize {
        self.packed.len()
    }
}

fn write_counts(window: &WindowCells, packed: &mut Vec<u8>) {
    let clicks = &window.clicks;
    assert_eq!(clicks.len(), window.ids.len(), "every cell has clicks");
    write_column(clicks, clicks.iter().copied(), &CLICKS, packed);
    write_sparse(clicks, &window.invalid_clicks, |invalid| *invalid, &INVALID, packed);
    write_sparse(clicks, &window.costs, |costs| costs.count, &COSTS, packed);
    for (_, costs) in &window.costs {
        assert!(costs.count > 0 && costs.sum_micros >= 0, "only costs above zero are added up: {costs:?}");
        varint::write(costs.sum_micros.unsigned_abs(), packed);
    }
    write_sparse(clicks, &window.users, |users| users.marks() as u64, &MARKS, packed);
    window.users.iter().for_each(|(_, users)| users.write_to(packed));
}

fn write_ids(ids: &[(CampaignId, AdId)], packed: &mut Vec<u8>) {
    varint::write(ids.len() as u64, packed);
    let mut campaign_before = 0;
    for ads in ids.chunk_by(|a, b| a.0 == b.0) {
        let campaign_id = ads[0].0;
        let step = campaign_id - campaign_before;
        assert!(step < 1 << 63, "campaign ids are at most ID_MAX, so a step has room for one bit");
        campaign_before = campaign_id;
        varint::write(step << 1 | u64::from(ads.len() > 1), packed);
        if ads.len() > 1 {
            varint::write(ads.len() as u64 - 2, packed);
        }
        let mut ad_before = 0;
        for (_, ad_id) in ads {
            varint::write_of_unforeseen_length(ad_id - ad_before, packed);
            ad_before = *ad_id;
        }
    }
}

fn write_places(places: &[u32], packed: &mut Vec<u8>) {
    varint::write(places.len() as u64, packed);
    let mut before = 0;
    for place in places {
        varint::write(u64::from(place - before), packed);
        before = *place;
    }
}

fn write_dimensions(window: &WindowCells, is_compact: bool, packed: &mut Vec<u8>) {
    let Some(first) = window.dimensions.first() else { return };
    assert_eq!(window.dimensions.len(), window.ids.len(), "every cell has dimensions, or none has");
    let numbers = window.dimensions.iter().map(|of_cell| of_cell.number());
    if is_compact && (numbers.clone().all(|number| number == first.number()) || is_broken("dimensions-shared")) {
        varint::write(SHARES_DIMENSIONS, packed);
        varint::write(first.number().into(), packed);
    } else if is_compact && numbers.clone().fold(0, u32::max) < 1 << (8 * NARROW_BYTES) {
        varint::write(NARROW_DIMENSIONS, packed);
        packed.extend(numbers.map(u32::to_le_bytes).flat_map(|[low, middle, high, _]| [low, middle, high]));
    } else {
        varint::write(HAS_DIMENSIONS, packed);
        numbers.for_each(|number| varint::write(number.into(), packed));
    }
}

/// Writes a column in which few cells have a value.
fn write_sparse<T>(clicks: &[u64], column: &Sparse<T>, value: fn(&T) -> u64, guesses: &[Guess], packed: &mut Vec<u8>) {
    if column.is_empty() {
        // The first guess is that no cell has a value, and there are no exceptions.
        packed.extend([1, 0]);
        return;
    }
    let mut numbers = column.iter().peekable();
    let values = (0..clicks.len() as u32)
        .map(move |number| numbers.next_if(|(held, _)| *held == number).map_or(0, |(_, held)| value(held)));
    write_column(clicks, values, guesses, packed);
}

fn write_column(clicks: &[u64], values: impl Iterator<Item = u64> + Clone, guesses: &[Guess], packed: &mut Vec<u8>) {
    let wrong = |guess: Guess| values.clone().zip(clicks).filter(|(value, clicks)| *value != guess(**clicks)).count();
    let best = (1_u64..).zip(guesses).map(|(form, guess)| (wrong(*guess), form, *guess)).min_by_key(|best| best.0);
    // An exception takes about two bytes, a value about one.
    let Some((exceptions, form, guess)) = best.filter(|best| best.0 * 2 <= clicks.len()) else {
        varint::write(0, packed);
        values.for_each(|value| varint::write(value, packed));
        return;
    };
    varint::write(form, packed);
    varint::write(exceptions as u64, packed);
    let mut next = 0;
    for (at, (value, clicks)) in values.zip(clicks).enumerate() {
        if value != guess(*clicks) {
            varint::write((at - next) as u64, packed);
            varint::write(value, packed);
            next = at + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::counts::cell_counts::{CellId, CellKey, CostSum, Counts};
    use crate::counts::dimensions::Dimensions;
    use crate::counts::user_mark::UserMark;
    use crate::counts::user_sketch::UserSketch;
    use crate::event_time::Minute;
    use crate::identity::id_text::{TEXT_IDS_FROM, id_of};

    /// By minute, campaign, ad and dimensions.
    type Raw = BTreeMap<(u32, u64, u64, u32), Counts>;

    fn cells_of(raw: Raw) -> Vec<CellDelta> {
        let key = |(minute, campaign_id, ad_id, dimensions)| {
            let dimensions = Dimensions::from_number(dimensions).unwrap();
            CellKey { minute: Minute(minute), id: CellId { campaign_id, ad_id, dimensions } }
        };
        raw.into_iter().map(|(raw, counts)| CellDelta { key: key(raw), counts }).collect()
    }

    fn sketch_of(users: std::ops::Range<u32>) -> UserSketch {
        let mut sketch = UserSketch::default();
        users.filter_map(|user| UserMark::of(&user.to_le_bytes())).for_each(|mark| sketch.insert(mark));
        sketch
    }

    fn compact(plain: &CellBlock) -> CellBlock {
        CellBlock::pack_compactly(&plain.unpack_windows().unwrap())
    }

    /// A number, or the id of a text.
    fn id(count: u64) -> impl Strategy<Value = u64> {
        prop_oneof![0..count, TEXT_IDS_FROM..TEXT_IDS_FROM + count]
    }

    /// In many blocks no cell has any.
    fn dimensions() -> impl Strategy<Value = u32> {
        prop_oneof![8 => Just(0_u32), 2 => 0_u32..3, 1 => (1_u32 << 24) - 2..1 << 24, 1 => prop_oneof![Just(1 << 24), Just(3_907_015_679)]]
    }

    prop_compose! {
        fn counts()(
            clicks in prop_oneof![Just(1_u64), 0_u64..1 << 60], invalid_clicks in prop_oneof![5 => Just(0_u64), 1 => 0_u64..3],
            costs in proptest::option::of((1_u64..9, 0..i64::MAX)), is_each_costed in any::<bool>(),
            users in prop_oneof![4 => Just(0_u32), 4 => Just(1_u32), 4 => 0_u32..30, 1 => 0_u32..3_000],
        ) -> Counts {
            let costs = costs.map_or(CostSum::default(), |(count, sum_micros)| {
                CostSum { sum_micros, count: if is_each_costed { clicks.max(1) } else { count } }
            });
            Counts { clicks, invalid_clicks, costs, users: sketch_of(0..users) }
        }
    }

    proptest! {
        #[test]
        fn unpacking_returns_the_sorted_cells(
            raw in proptest::collection::btree_map((0_u32..5, id(2), prop_oneof![id(3), id(1_000)], dimensions()), counts(), 0..60)
        ) {
            let sorted = cells_of(raw);
            let mut shuffled = sorted.clone();
            shuffled.reverse();
            let plain = CellBlock::pack(&mut shuffled);
            prop_assert_eq!(&plain.unpack().unwrap(), &sorted);
            prop_assert_eq!(compact(&plain).unpack().unwrap(), sorted);
            let windows: Vec<_> = compact(&plain).into_windows().unwrap().map(Result::unwrap).collect();
            // Each one unpacks by itself, so the last is asked first.
            prop_assert!(windows.iter().rev().all(|(cells, packed)| packed.iter().all(|packed| packed.unpack() == *cells)));
            prop_assert!(windows.into_iter().map(|(cells, _)| cells).eq(plain.unpack_windows().unwrap()));
            prop_assert!(compact(&plain).is_compact() && !plain.is_compact());
        }

        #[test]
        fn damage_is_an_error_not_a_panic(packed in proptest::collection::vec(prop_oneof![Just(0_u8), Just(1), any::<u8>()], 0..64)) {
            let block = CellBlock::from_bytes(packed);
            for window in block.unpack_windows().unwrap_or_default() {
                prop_assert!((1..window.len()).all(|cell| window.id(cell - 1) < window.id(cell)), "the same cell twice");
                prop_assert!(window.users.is_sorted_by(|a, b| a.0 < b.0));
            }
        }

        #[test]
        fn a_flipped_byte_never_panics(
            raw in proptest::collection::btree_map((0_u32..4, id(2), id(9), dimensions()), counts(), 1..20),
            at in any::<prop::sample::Index>(), value in prop_oneof![0_u8..4, any::<u8>()], is_compact in any::<bool>(),
        ) {
            let plain = CellBlock::pack(&mut cells_of(raw));
            let mut packed = if is_compact { compact(&plain) } else { plain }.into_bytes();
            *at.get_mut(&mut packed) = value;
            let block = CellBlock::from_bytes(packed);
            prop_assert!(block.unpack().unwrap_or_default().is_sorted_by(|a, b| a.key < b.key), "the same cell twice");
            let one_by_one: Result<Vec<_>, _> = block.clone().into_windows().and_then(|all| all.map(|window| Ok(window?.0)).collect());
            prop_assert_eq!(one_by_one, block.unpack_windows());
        }
    }

    #[test]
    fn only_large_windows_of_a_block_with_a_dictionary_stay_packed() {
        let are_packed = |ads_by_minute: &[u64]| {
            let keys = (0..).zip(ads_by_minute).flat_map(|(minute, ads)| (0..*ads).map(move |ad| (minute, 1, ad, 0)));
            let block = compact(&CellBlock::pack(&mut cells_of(keys.map(|key| (key, Counts::default())).collect())));
            block.into_windows().unwrap().map(|window| window.unwrap().1.is_some()).collect::<Vec<_>>()
        };
        assert_eq!(are_packed(&[160, 9, 10, 160]), [true, false, true, true]);
        assert_eq!(are_packed(&[160, 10, 150]), [false; 3], "one minute has half of the cells");
    }

    #[test]
    fn ids_up_to_the_limit_and_any_count_are_carried() {
        let counts = Counts { clicks: u64::MAX, invalid_clicks: u64::MAX, ..Counts::default() };
        let key = |campaign_id, ad_id| CellKey::plain(Minute(u32::MAX), campaign_id, ad_id);
        let most = i64::MAX.unsigned_abs();
        let cells = [key(0, most), key(most, 0), key(most, most)].map(|key| CellDelta { key, counts: counts.clone() });
        assert_eq!(CellBlock::pack(&mut cells.clone()).unpack().unwrap(), cells);
    }

    /// One shard's cells for this many clicks of one minute, in the mix of the figures in performance.md: 100,000 ads
    /// of 1,000 campaigns by Zipf's law (skew 1), with a different user for every click.
    fn share_of_a_shard(clicks: u32, with_users: bool) -> Vec<CellDelta> {
        let weights: f64 = (1..=100_000).map(|rank| 1.0 / f64::from(rank)).sum();
        let mut cells = Raw::new();
        let mut behind = 0.0;
        let mut user = 0;
        for ad in 1..=100_000_u32 {
            // Each ad gets its share of clicks in turn. So at least as many ads are clicked as in a random draw.
            behind += f64::from(clicks) / f64::from(ad) / weights;
            while behind >= 1.0 {
                behind -= 1.0;
                user += 1;
                let key = (29_000_000, u64::from(ad % 1_000 + 1), u64::from(ad), 0);
                let counts = cells.entry(key).or_default();
                counts.clicks += 1;
                if with_users {
                    counts.users.merge(&sketch_of(user..user + 1));
                }
            }
        }
        cells_of(cells)
    }

    #[test]
    fn the_same_texts_in_twenty_minutes_take_a_fifth_of_the_bytes_in_the_compact_form() {
        let dimensions = Dimensions::of([b"desktop", b"PT", b"11", b"banner"]);
        let of_texts = |cell: &CellDelta, minute| {
            let [campaign_id, ad_id] =
                [cell.key.id.campaign_id, cell.key.id.ad_id].map(|id| id_of(&format!("a{id}")).unwrap());
            CellDelta {
                key: CellKey { minute: Minute(minute), id: CellId { campaign_id, ad_id, dimensions } },
                counts: cell.counts.clone(),
            }
        };
        let share = share_of_a_shard(10_000, false);
        let mut cells: Vec<CellDelta> =
            share.iter().flat_map(|cell| (0..20).map(move |minute| of_texts(cell, minute))).collect();
        let plain = CellBlock::pack(&mut cells);
        assert!(compact(&plain).packed_bytes() * 5 < plain.packed_bytes());
    }

    #[test]
    fn a_cell_takes_some_three_bytes_and_a_user_two_more() {
        // One second of one shard, at 2,800 and at a million clicks/s in all.
        for (clicks, bytes_per_cell_max) in [(175, 3.5), (62_500, 3.0)] {
            let mut plain = share_of_a_shard(clicks, false);
            let mut with_users = share_of_a_shard(clicks, true);
            let marks: usize = with_users.iter().map(|cell| cell.counts.users.marks()).sum();
            let plain_bytes = CellBlock::pack(&mut plain).packed_bytes() as f64;
            let bytes = CellBlock::pack(&mut with_users).packed_bytes() as f64;
            let cells = plain.len() as f64;
            assert!(plain_bytes / cells <= bytes_per_cell_max, "{} bytes a cell", plain_bytes / cells);
            assert!((bytes - plain_bytes) / marks as f64 <= 2.1, "{bytes} with {marks} marks, {plain_bytes} without");
        }
    }
}
