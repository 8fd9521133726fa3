//! What one checkpoint counted in one minute of event time, column by column. The counting shard makes it, a
//! `CellBlock` packs it, and every replica reads it.
//!
//! A cell takes 24 bytes here, or 28 if any click of the window names a dimension, and what few cells have is kept
//! apart. So a walk over a hundred thousand cells reads little memory, and reads it in order.

use crate::counts::cell_counts::{CellDelta, CellId, CellKey, CostSum, Counts};
use crate::counts::dimensions::Dimensions;
use crate::counts::user_sketch::UserSketch;
use crate::event_time::Minute;
use crate::identity::ids::{AdId, CampaignId};

/// A column in which few cells have a value: each cell's number in its window, rising, and its value, never an empty
/// one.
pub type Sparse<T> = Vec<(u32, T)>;

/// The cells of one window, sorted by [`CellId`], each at most once. A cell's number is its index in `ids`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WindowCells {
    pub minute: Minute,
    pub ids: Vec<(CampaignId, AdId)>,
    /// One for each of `ids`, or empty if no cell has any.
    pub dimensions: Vec<Dimensions>,
    /// One for each of `ids`.
    pub clicks: Vec<u64>,
    pub invalid_clicks: Sparse<u64>,
    pub costs: Sparse<CostSum>,
    pub users: Sparse<UserSketch>,
}

impl WindowCells {
    pub fn new(minute: Minute) -> WindowCells {
        WindowCells { minute, ..WindowCells::default() }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Whether any cell has.
    pub fn has_dimensions(&self) -> bool {
        !self.dimensions.is_empty()
    }

    /// The number must be below [`WindowCells::len`].
    #[inline]
    pub fn id(&self, number: usize) -> CellId {
        let (campaign_id, ad_id) = self.ids[number];
        CellId { campaign_id, ad_id, dimensions: self.dimensions_of(number) }
    }

    #[inline]
    pub fn dimensions_of(&self, number: usize) -> Dimensions {
        if self.dimensions.is_empty() { Dimensions::NONE } else { self.dimensions[number] }
    }

    /// Whether all cells are before this one.
    #[inline]
    pub fn ends_before(&self, id: CellId) -> bool {
        self.ids.len().checked_sub(1).is_none_or(|last| self.id(last).is_before(id))
    }

    /// Appends a cell. Its id must be larger than all before.
    #[inline(always)]
    pub fn push(&mut self, id: CellId, counts: Counts) {
        assert!(self.ends_before(id), "cell {id:?} is out of order");
        let Counts { clicks, invalid_clicks, costs, users } = counts;
        let number = self.ids.len() as u32;
        if id.dimensions != Dimensions::NONE || self.has_dimensions() {
            self.dimensions.resize(self.ids.len(), Dimensions::NONE);
            self.dimensions.push(id.dimensions);
        }
        self.ids.push((id.campaign_id, id.ad_id));
        self.clicks.push(clicks);
        if invalid_clicks > 0 {
            self.invalid_clicks.push((number, invalid_clicks));
        }
        if costs != CostSum::default() {
            self.costs.push((number, costs));
        }
        if !users.is_empty() {
            self.users.push((number, users));
        }
    }

    /// The number of all clicks, valid and invalid.
    pub fn all_clicks(&self) -> u64 {
        self.clicks.iter().sum::<u64>() + self.invalid_clicks.iter().map(|(_, clicks)| clicks).sum::<u64>()
    }

    /// The cells one by one, in order.
    pub fn deltas(&self) -> impl Iterator<Item = CellDelta> {
        let mut cursor = Cursor::default();
        (0..self.len()).map(move |number| {
            let mut counts = Counts::default();
            cursor.add_next_to(&mut counts, self);
            CellDelta { key: CellKey { minute: self.minute, id: self.id(number) }, counts }
        })
    }
}

/// A position among the cells of a window, and the matching position in each sparse column.
#[derive(Debug, Default)]
pub struct Cursor {
    number: usize,
    invalid_clicks: usize,
    costs: usize,
    users: usize,
}

impl Cursor {
    pub fn at(cells: &WindowCells, number: usize) -> Cursor {
        let is_before = |held: u32| (held as usize) < number;
        Cursor {
            number,
            invalid_clicks: cells.invalid_clicks.partition_point(|(held, _)| is_before(*held)),
            costs: cells.costs.partition_point(|(held, _)| is_before(*held)),
            users: cells.users.partition_point(|(held, _)| is_before(*held)),
        }
    }

    /// That of the next cell.
    #[inline(always)]
    pub fn number(&self) -> usize {
        self.number
    }

    /// As [`Counts::merge`] with the next cell, whose counts are not built for that. There must be a next cell.
    #[inline(always)]
    pub fn add_next_to(&mut self, sum: &mut Counts, cells: &WindowCells) {
        let (Counts { clicks, invalid_clicks, costs, users }, number) = (sum, self.number);
        self.number += 1;
        *clicks = clicks.saturating_add(cells.clicks[number]);
        if let Some(own) = take(&cells.invalid_clicks, &mut self.invalid_clicks, number) {
            *invalid_clicks = invalid_clicks.saturating_add(*own);
        }
        if let Some(own) = take(&cells.costs, &mut self.costs, number) {
            costs.merge(*own);
        }
        if let Some(own) = take(&cells.users, &mut self.users, number) {
            users.merge(own);
        }
    }
}

#[inline(always)]
fn take<'a, T>(column: &'a Sparse<T>, at: &mut usize, number: usize) -> Option<&'a T> {
    let (_, value) = column.get(*at).filter(|(held, _)| *held as usize == number)?;
    *at += 1;
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dimensions_take_room_only_once_a_cell_has_some() {
        let id = |ad_id, country: &str| {
            let dimensions = Dimensions::of([b"", country.as_bytes(), b"", b""]);
            CellId { campaign_id: 1, ad_id, dimensions }
        };
        let clicks = |clicks| Counts { clicks, invalid_clicks: 1, ..Counts::default() };
        let mut window = WindowCells::new(Minute(3));
        window.push(id(1, ""), clicks(1));
        assert!(window.dimensions.is_empty());
        window.push(id(1, "DE"), clicks(2));
        window.push(id(1, "US"), clicks(4));
        window.push(id(2, "US"), clicks(8));
        assert_eq!((window.dimensions.len(), window.id(2)), (4, id(1, "US")));
    }
}
