//! The keys of several sorted lists of cells as one list, and the place of each cell in it.
//!
//! The lists are merged in pairs, because a hash table of their keys would not fit a core's cache.

use std::borrow::Borrow;
use std::hint::select_unpredictable;

use crate::counts::cell_counts::{CellId, joined};
use crate::counts::window_cells::WindowCells;
use crate::identity::ids::{AdId, CampaignId};

/// The whole id of a cell, or its leading part.
pub trait CellsKey: Copy {
    fn of(cells: &WindowCells, number: usize) -> Self;
    /// As `self < other`, without branches.
    fn precedes(self, other: Self) -> bool;
}

impl CellsKey for CellId {
    #[inline(always)]
    fn of(cells: &WindowCells, number: usize) -> CellId {
        cells.id(number)
    }

    #[inline(always)]
    fn precedes(self, other: CellId) -> bool {
        self.is_before(other)
    }
}

impl CellsKey for (CampaignId, AdId) {
    #[inline(always)]
    fn of(cells: &WindowCells, number: usize) -> Self {
        cells.ids[number]
    }

    #[inline(always)]
    fn precedes(self, other: Self) -> bool {
        joined(self) < joined(other)
    }
}

#[derive(Debug)]
pub struct KeyUnion<K> {
    /// Sorted, each at most once.
    pub keys: Vec<K>,
    /// The place in `keys` of each cell, list after list.
    pub places: Vec<u32>,
}

impl<K: CellsKey> KeyUnion<K> {
    pub fn of(lists: &[impl Borrow<WindowCells>]) -> KeyUnion<K> {
        match lists {
            [] => KeyUnion { keys: Vec::new(), places: Vec::new() },
            [cells] => KeyUnion::of_one(cells.borrow()),
            [all_but_last @ .., _] => {
                // Each half has about half of the cells, so a long list takes part in few merges.
                let cells: usize = lists.iter().map(|cells| cells.borrow().len()).sum();
                let mut before = 0;
                let is_in_first_half = |own: &usize| {
                    before += own;
                    2 * before - own <= cells
                };
                let lengths = all_but_last.iter().map(|cells| cells.borrow().len());
                let (earlier, later) = lists.split_at(lengths.take_while(is_in_first_half).count().max(1));
                KeyUnion::of(earlier).merge(&KeyUnion::of(later))
            }
        }
    }

    fn of_one(cells: &WindowCells) -> KeyUnion<K> {
        let mut keys: Vec<K> = (0..cells.len()).map(|number| K::of(cells, number)).collect();
        let mut places = vec![0; keys.len()];
        let Some(mut last) = keys.first().copied() else { return KeyUnion { keys, places } };
        let mut place = 0;
        for number in 1..keys.len() {
            place += usize::from(last.precedes(keys[number]));
            last = keys[number];
            (keys[place], places[number]) = (last, place as u32);
        }
        keys.truncate(place + 1);
        KeyUnion { keys, places }
    }

    fn merge(mut self, later: &KeyUnion<K>) -> KeyUnion<K> {
        let (ours, theirs) = (self.keys.as_slice(), later.keys.as_slice());
        let mut keys = Vec::with_capacity(ours.len() + theirs.len());
        let (mut our_places, mut their_places) = (vec![0; ours.len()], vec![0; theirs.len()]);
        let (mut left, mut right) = (0, 0);
        while let (Some(our_key), Some(their_key)) = (ours.get(left), theirs.get(right)) {
            // Which key comes first is unpredictable, so there is no branch. The later one gets a new place next time.
            let (takes_ours, takes_theirs) = (!their_key.precedes(*our_key), !our_key.precedes(*their_key));
            (our_places[left], their_places[right]) = (keys.len() as u32, keys.len() as u32);
            keys.push(*select_unpredictable(takes_ours, our_key, their_key));
            left += usize::from(takes_ours);
            right += usize::from(takes_theirs);
        }
        let rest = our_places[left..].iter_mut().chain(&mut their_places[right..]);
        rest.zip(keys.len() as u32..).for_each(|(place, next)| *place = next);
        keys.extend(ours[left..].iter().chain(&theirs[right..]));

        self.places.iter_mut().for_each(|place| *place = our_places[*place as usize]);
        self.places.extend(later.places.iter().map(|place| their_places[*place as usize]));
        KeyUnion { keys, places: self.places }
    }
}
