//! Unpacks a block, and refuses one that is damaged. What it returns is in order, and has no cell twice.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{
    CLICKS, COMPACT, COSTS, DamagedCells, Guess, HAS_DIMENSIONS, INVALID, MARKS, NARROW_BYTES, NARROW_DIMENSIONS,
    SHARES_DIMENSIONS,
};
use crate::counts::cell_counts::CostSum;
use crate::counts::dimensions::Dimensions;
use crate::counts::user_mark::REGISTERS;
use crate::counts::user_sketch::UserSketch;
use crate::counts::window_cells::{Sparse, WindowCells};
use crate::event_time::Minute;
use crate::fault::is_broken;
use crate::identity::ids::{AdId, CampaignId};
use crate::money::Micros;
use crate::varint;

/// What a block has before its windows.
#[derive(Debug, Default)]
pub(super) struct Dictionary {
    is_compact: bool,
    /// Empty if the windows have their ids themselves.
    ads: Vec<(CampaignId, AdId)>,
    bytes: usize,
}

/// So many dictionaries are read at once at most, as a rule. Each takes about a megabyte.
const SPARES_MAX: usize = 4;

/// The memory of dictionaries that were given up. Fresh pages for each one would cost as much as reading it does.
/// Applies run on many threads, so it belongs to none of them.
fn spares() -> MutexGuard<'static, Vec<Vec<(CampaignId, AdId)>>> {
    static SPARES: Mutex<Vec<Vec<(CampaignId, AdId)>>> = Mutex::new(Vec::new());
    SPARES.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Dictionary {
    /// Leaves its memory to the next one that is [read briefly](read_brief_dictionary).
    pub(super) fn give_up(self) {
        if self.ads.capacity() == 0 {
            return;
        }
        let mut spares = spares();
        if spares.len() < SPARES_MAX {
            spares.push(self.ads);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.ads.len()
    }

    /// Where the first window begins.
    pub(super) fn end(&self) -> Position {
        Position { at: self.bytes, minute_before: None }
    }
}

/// Where a window begins.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    at: usize,
    minute_before: Option<Minute>,
}

pub(super) fn read_dictionary(packed: &[u8]) -> Result<Dictionary, DamagedCells> {
    read_dictionary_into(packed, Vec::new)
}

/// For a dictionary that is soon [given up](Dictionary::give_up).
pub(super) fn read_brief_dictionary(packed: &[u8]) -> Result<Dictionary, DamagedCells> {
    read_dictionary_into(packed, || spares().pop().unwrap_or_default())
}

/// `memory` is asked only if the block has ads in its dictionary.
fn read_dictionary_into(packed: &[u8], memory: fn() -> Vec<(CampaignId, AdId)>) -> Result<Dictionary, DamagedCells> {
    let none = Dictionary::default();
    if !packed.starts_with(&COMPACT) {
        return Ok(none);
    }
    let mut reader = Reader::new(packed, &none, Position { at: COMPACT.len(), minute_before: None });
    let length = reader.next_length()?;
    let mut ads = if length > 0 { memory() } else { Vec::new() };
    ads.clear();
    let (ads, repeats_an_ad) = reader.read_ids(length, ads)?;
    if repeats_an_ad && !ads.is_sorted_by(|a, b| a < b) {
        return Err(reader.damaged());
    }
    Ok(Dictionary { is_compact: true, ads, bytes: reader.at })
}

pub(super) fn read_windows(packed: &[u8]) -> Result<Vec<WindowCells>, DamagedCells> {
    let dictionary = read_dictionary(packed)?;
    let mut reader = Reader::new(packed, &dictionary, dictionary.end());
    std::iter::from_fn(|| reader.has_more().then(|| reader.read_window())).collect()
}

/// Cells of one ad differ in their dimensions, and are in the order of those. No branch depends on a cell.
fn are_ordered(ids: &[(CampaignId, AdId)], dimensions: &[Dimensions]) -> bool {
    if dimensions.is_empty() {
        return ids.is_sorted_by(|a, b| a != b);
    }
    let differ = ids.array_windows().map(|[a, b]| (a.0 ^ b.0) | (a.1 ^ b.1) != 0);
    differ.zip(dimensions.array_windows()).fold(true, |so_far, (differ, [a, b])| so_far & (differ | (a < b)))
}

pub(super) struct Reader<'a> {
    packed: &'a [u8],
    dictionary: &'a Dictionary,
    at: usize,
    minute_before: Option<Minute>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(packed: &'a [u8], dictionary: &'a Dictionary, position: Position) -> Reader<'a> {
        Reader { packed, dictionary, at: position.at, minute_before: position.minute_before }
    }

    pub(super) fn position(&self) -> Position {
        Position { at: self.at, minute_before: self.minute_before }
    }

    pub(super) fn has_more(&self) -> bool {
        self.at < self.packed.len()
    }

    fn damaged(&self) -> DamagedCells {
        DamagedCells { at: self.at }
    }

    #[inline(always)]
    fn next(&mut self) -> Result<u64, DamagedCells> {
        let damaged = self.damaged();
        varint::read(self.packed, &mut self.at).ok_or(damaged)
    }

    /// A number of items that take at least a byte each. The check keeps damaged bytes from reserving gigabytes.
    fn next_length(&mut self) -> Result<usize, DamagedCells> {
        let damaged = self.damaged();
        let length = usize::try_from(self.next()?).ok();
        length.filter(|length| *length <= self.packed.len() - self.at).ok_or(damaged)
    }

    fn read_minute(&mut self) -> Result<Minute, DamagedCells> {
        let step = u32::try_from(self.next()?).ok();
        // A repeated minute would repeat cells.
        let step = step.filter(|step| *step > 0 || self.minute_before.is_none());
        let minute = step.and_then(|step| self.minute_before.unwrap_or_default().0.checked_add(step));
        self.minute_before = minute.map(Minute);
        self.minute_before.ok_or(self.damaged())
    }

    /// As [`Reader::read_ids`].
    #[inline(never)]
    fn read_places(&mut self, cells: usize) -> Result<(Vec<(CampaignId, AdId)>, bool), DamagedCells> {
        let (packed, mut at) = (self.packed, self.at);
        let ads = self.dictionary.ads.as_slice();
        let (mut places, mut place, mut repeats) = (vec![0_u32; cells], 0_u64, 0);
        for own in &mut places {
            let step = varint::read(packed, &mut at).ok_or(DamagedCells { at })?;
            place = place.saturating_add(if is_broken("no-ad-skipped") { step.min(1) } else { step });
            repeats += usize::from(step == 0);
            *own = place as u32;
        }
        self.at = at;
        if !u32::try_from(place).is_ok_and(|last| (last as usize) < ads.len()) {
            return Err(self.damaged());
        }
        // The dictionary is larger than a core's cache. In a loop that does nothing else, the lookups overlap.
        let ids = places.iter().map(|place| ads[*place as usize]).collect();
        Ok((ids, repeats > usize::from(places.first() == Some(&0))))
    }

    pub(super) fn read_window(&mut self) -> Result<WindowCells, DamagedCells> {
        let minute = self.read_minute()?;
        let cells = self.next_length()?;
        if cells == 0 || u32::try_from(cells).is_err() {
            return Err(self.damaged());
        }
        let has_places = !self.dictionary.ads.is_empty();
        let (ids, repeats_an_ad) =
            if has_places { self.read_places(cells)? } else { self.read_ids(cells, Vec::new())? };
        let dimensions = self.read_dimensions(ids.len())?;
        if repeats_an_ad && !are_ordered(&ids, &dimensions) {
            return Err(self.damaged());
        }
        let clicks = self.read_clicks(ids.len())?;
        let invalid_clicks = self.read_sparse(&clicks, &INVALID)?;
        let mut costs = Vec::new();
        for (number, count) in self.read_sparse(&clicks, &COSTS)? {
            costs.push((number, CostSum { sum_micros: self.read_micros()?, count }));
        }
        let mut users = Vec::new();
        for (number, marks) in self.read_sparse(&clicks, &MARKS)? {
            users.push((number, self.read_sketch(marks)?));
        }
        Ok(WindowCells { minute, ids, dimensions, clicks, invalid_clicks, costs, users })
    }

    /// Empty if no cell has any.
    #[inline(never)]
    fn read_dimensions(&mut self, cells: usize) -> Result<Vec<Dimensions>, DamagedCells> {
        let before = self.at;
        let is_compact = self.dictionary.is_compact;
        let dimensions = match self.next()? {
            HAS_DIMENSIONS => {
                let mut dimensions = vec![Dimensions::NONE; cells];
                for of_cell in &mut dimensions {
                    *of_cell = self.next_dimensions()?;
                }
                dimensions
            }
            SHARES_DIMENSIONS if is_compact => vec![self.next_dimensions()?; cells],
            NARROW_DIMENSIONS if is_compact => {
                let column = self.packed[self.at..].get(..cells * NARROW_BYTES).ok_or(self.damaged())?;
                self.at += column.len();
                // Every number of three bytes is a combination.
                let of = |&[low, middle, high]: &[u8; NARROW_BYTES]| {
                    Dimensions::from_number(u32::from_le_bytes([low, middle, high, 0]))
                };
                column.as_chunks().0.iter().map(|bytes| of(bytes).unwrap_or_default()).collect()
            }
            _ => {
                self.at = before;
                return Ok(Vec::new());
            }
        };
        if dimensions.iter().all(|of_cell| *of_cell == Dimensions::NONE) { Err(self.damaged()) } else { Ok(dimensions) }
    }

    #[inline(always)]
    fn next_dimensions(&mut self) -> Result<Dimensions, DamagedCells> {
        u32::try_from(self.next()?).ok().and_then(Dimensions::from_number).ok_or(self.damaged())
    }

    /// Fills `ids`, which is empty. Also returns whether some ad may have several cells.
    #[inline(never)]
    fn read_ids(
        &mut self,
        mut left: usize,
        mut ids: Vec<(CampaignId, AdId)>,
    ) -> Result<(Vec<(CampaignId, AdId)>, bool), DamagedCells> {
        ids.reserve(left);
        let (mut campaign_id, mut repeats_an_ad) = (0_u64, false);
        while left > 0 {
            let step = self.next()?;
            if step >> 1 == 0 && !ids.is_empty() {
                return Err(self.damaged());
            }
            campaign_id = campaign_id.checked_add(step >> 1).ok_or(self.damaged())?;
            let ads = if step & 1 == 0 { 1 } else { self.next_length()?.saturating_add(2) };
            left = left.checked_sub(ads).ok_or(self.damaged())?;
            let mut ad_id = 0_u64;
            let (packed, mut at) = (self.packed, self.at);
            for _ in 0..ads {
                let step = varint::read_of_unforeseen_length(packed, &mut at).ok_or(DamagedCells { at })?;
                repeats_an_ad |= step == 0;
                ad_id = ad_id.checked_add(step).ok_or(DamagedCells { at })?;
                ids.push((campaign_id, ad_id));
            }
            self.at = at;
        }
        Ok((ids, repeats_an_ad))
    }

    fn read_form(&mut self, guesses: &[Guess]) -> Result<Option<Guess>, DamagedCells> {
        match usize::try_from(self.next()?).map_err(|_| self.damaged())? {
            0 => Ok(None),
            form => guesses.get(form - 1).copied().map(Some).ok_or(self.damaged()),
        }
    }

    /// Hands over the number and value of each cell that differs from the guess.
    fn read_exceptions(&mut self, cells: usize, mut take: impl FnMut(usize, u64)) -> Result<(), DamagedCells> {
        let mut next = 0_usize;
        for _ in 0..self.next_length()? {
            let skipped = usize::try_from(self.next()?).map_err(|_| self.damaged())?;
            let at = next.checked_add(skipped).filter(|at| *at < cells).ok_or(self.damaged())?;
            take(at, self.next()?);
            next = at + 1;
        }
        Ok(())
    }

    fn read_clicks(&mut self, cells: usize) -> Result<Vec<u64>, DamagedCells> {
        let Some(guess) = self.read_form(&CLICKS)? else {
            return (0..cells).map(|_| self.next()).collect();
        };
        let mut clicks = vec![guess(0); cells];
        self.read_exceptions(cells, |at, value| clicks[at] = value)?;
        Ok(clicks)
    }

    /// The values of one column, without zeros.
    fn read_sparse(&mut self, clicks: &[u64], guesses: &[Guess]) -> Result<Sparse<u64>, DamagedCells> {
        let mut column = Vec::new();
        let mut put = |number: usize, value: u64| {
            if value > 0 {
                column.push((number as u32, value));
            }
        };
        match self.read_form(guesses)? {
            None => {
                for number in 0..clicks.len() {
                    put(number, self.next()?);
                }
            }
            Some(guess) => {
                // Where the guess is that no cell has a value, read only the exceptions.
                let mut guessed = if guess(1) == 0 { &[][..] } else { clicks }.iter().enumerate().peekable();
                self.read_exceptions(clicks.len(), |at, value| {
                    while let Some((number, clicks)) = guessed.next_if(|(number, _)| *number < at) {
                        put(number, guess(*clicks));
                    }
                    guessed.next_if(|(number, _)| *number == at);
                    put(at, value);
                })?;
                guessed.for_each(|(number, clicks)| put(number, guess(*clicks)));
            }
        }
        Ok(column)
    }

    fn read_micros(&mut self) -> Result<Micros, DamagedCells> {
        Micros::try_from(self.next()?).map_err(|_| self.damaged())
    }

    fn read_sketch(&mut self, marks: u64) -> Result<UserSketch, DamagedCells> {
        let damaged = self.damaged();
        let marks = usize::try_from(marks).ok().filter(|marks| *marks <= REGISTERS).ok_or(damaged)?;
        let end = self.at + UserSketch::bytes_of(marks);
        let sketch = self.packed.get(self.at..end).and_then(|bytes| UserSketch::from_bytes(bytes).ok());
        self.at = end;
        sketch.filter(|sketch| sketch.marks() == marks).ok_or(damaged)
    }
}
