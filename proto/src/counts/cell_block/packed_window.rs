//! A window that stays in its block until it is needed. Packed, a cell takes about a quarter of the memory.

use std::sync::{Arc, OnceLock};

use super::DamagedCells;
use super::reader::{Dictionary, Position, Reader, read_brief_dictionary, read_dictionary};
use crate::counts::window_cells::WindowCells;

/// A packed window keeps its whole block in memory. So it must have a cell for so many ads of the dictionary.
const ADS_PER_CELL_MAX: usize = 16;

#[derive(Debug)]
struct SharedBlock {
    packed: Vec<u8>,
    /// Read again when a window is first unpacked.
    dictionary: OnceLock<Dictionary>,
}

/// It was read once, so it is not damaged. A clone shares the block.
#[derive(Debug, Clone)]
pub struct PackedWindow {
    block: Arc<SharedBlock>,
    position: Position,
}

impl PackedWindow {
    pub fn unpack(&self) -> WindowCells {
        let SharedBlock { packed, dictionary } = &*self.block;
        let dictionary = dictionary.get_or_init(|| read_dictionary(packed).expect("the block was read before"));
        Reader::new(packed, dictionary, self.position).read_window().expect("the window was read before")
    }
}

/// The windows of a block. See [`super::CellBlock::into_windows`].
#[derive(Debug)]
pub struct BlockWindows {
    block: Arc<SharedBlock>,
    dictionary: Dictionary,
    /// `None` behind damage.
    next: Option<Position>,
}

impl BlockWindows {
    pub(super) fn of(packed: Vec<u8>) -> Result<BlockWindows, DamagedCells> {
        let dictionary = read_brief_dictionary(&packed)?;
        let block = Arc::new(SharedBlock { packed, dictionary: OnceLock::new() });
        Ok(BlockWindows { block, next: Some(dictionary.end()), dictionary })
    }
}

impl Drop for BlockWindows {
    fn drop(&mut self) {
        std::mem::take(&mut self.dictionary).give_up();
    }
}

impl Iterator for BlockWindows {
    type Item = Result<(WindowCells, Option<PackedWindow>), DamagedCells>;

    fn next(&mut self) -> Option<Self::Item> {
        let position = self.next.take()?;
        let mut reader = Reader::new(&self.block.packed, &self.dictionary, position);
        reader.has_more().then(|| {
            let cells = reader.read_window()?;
            self.next = Some(reader.position());
            let is_kept = (1..=ADS_PER_CELL_MAX * cells.len()).contains(&self.dictionary.len());
            Ok((cells, is_kept.then(|| PackedWindow { block: Arc::clone(&self.block), position })))
        })
    }
}
