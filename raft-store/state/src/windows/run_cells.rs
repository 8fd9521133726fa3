//! The cells of a run, which may still be packed as their checkpoint had them.
//!
//! A replica that catches up gets many large runs, and may never be asked to read them. So a run is unpacked only when
//! it is first searched. Whether a run is packed is not part of the replicated state.

use std::borrow::Cow;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use clicktally_proto::counts::cell_block::PackedWindow;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::Minute;

#[derive(Debug)]
pub(super) struct RunCells {
    len: usize,
    has_dimensions: bool,
    /// The packed form. It is dropped once `unpacked` is set.
    packed: Mutex<Option<PackedWindow>>,
    unpacked: OnceLock<WindowCells>,
}

/// Compares the cells, and not their form.
impl PartialEq for RunCells {
    fn eq(&self, other: &RunCells) -> bool {
        self.read_once() == other.read_once()
    }
}

impl Eq for RunCells {}

impl RunCells {
    /// `packed` is the packed form of the same cells. If it is given, only the packed form is kept.
    pub(super) fn new(cells: WindowCells, packed: Option<PackedWindow>) -> RunCells {
        let (len, has_dimensions) = (cells.len(), cells.has_dimensions());
        let unpacked = if packed.is_some() { OnceLock::new() } else { OnceLock::from(lasting(cells)) };
        RunCells { len, has_dimensions, packed: Mutex::new(packed), unpacked }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn has_dimensions(&self) -> bool {
        self.has_dimensions
    }

    /// Returns the cells and keeps them unpacked. Use it for searches, which may be repeated.
    #[inline]
    pub(super) fn get(&self) -> &WindowCells {
        self.unpacked.get_or_init(|| {
            let packed = self.packed().take();
            let cells = packed.expect("cells are packed until they are unpacked").unpack();
            assert_eq!(cells.len(), self.len, "both forms have the same cells");
            lasting(cells)
        })
    }

    /// Returns the cells without keeping an unpacked copy. Use it for a full scan, which takes longer than unpacking
    /// does.
    pub(super) fn read_once(&self) -> Cow<'_, WindowCells> {
        let packed = self.packed().clone();
        match packed {
            Some(packed) => Cow::Owned(WindowCells { minute: Minute::default(), ..packed.unpack() }),
            None => Cow::Borrowed(self.get()),
        }
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        fn room<T>(column: &Vec<T>) -> usize {
            column.capacity() * size_of::<T>()
        }
        self.unpacked.get().map_or(
            0,
            |WindowCells { minute: _, ids, dimensions, clicks, invalid_clicks, costs, users }| {
                let sketches: usize = users.iter().map(|(_, users)| users.heap_bytes()).sum();
                room(ids)
                    + room(dimensions)
                    + room(clicks)
                    + room(invalid_clicks)
                    + room(costs)
                    + room(users)
                    + sketches
            },
        )
    }

    fn packed(&self) -> MutexGuard<'_, Option<PackedWindow>> {
        self.packed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Prepares cells for storage. Frees spare capacity, which the memory charge does not cover, and clears the minute,
/// which the window holds.
fn lasting(mut cells: WindowCells) -> WindowCells {
    let WindowCells { minute, ids, dimensions, clicks, invalid_clicks, costs, users } = &mut cells;
    *minute = Minute::default();
    ids.shrink_to_fit();
    dimensions.shrink_to_fit();
    clicks.shrink_to_fit();
    invalid_clicks.shrink_to_fit();
    costs.shrink_to_fit();
    users.shrink_to_fit();
    cells
}
