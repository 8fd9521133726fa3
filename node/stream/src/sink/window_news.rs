//! Finds the rows of a group that are not in the `window_counts` topic yet, and what its leader may report afterwards.
//! Pure.

use std::sync::Arc;

use clicktally_proto::click_log::{OutRecord, WINDOW_COUNTS};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::DENSE_BYTES;
use clicktally_proto::counts::window_block::{BLOCK_CELLS_MAX, BLOCK_SKETCH_BYTES_MAX, WindowBlock};
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::money::Micros;
use clicktally_state::group_state::GroupState;
use clicktally_state::id_texts::IdTexts;
use clicktally_state::windows::Window;
use prost::Message;

/// The unpublished windows of a replica at one moment. It shares the windows by pointer, so the replica's lock is held
/// only briefly.
#[derive(Debug)]
pub struct WindowNews {
    cluster: Option<ClusterId>,
    publishes_blocks: bool,
    published_revision: u64,
    newest_revision: u64,
    windows: Vec<(Minute, Arc<Window>)>,
    texts: IdTexts,
}

impl WindowNews {
    pub fn of(state: &GroupState) -> WindowNews {
        WindowNews {
            cluster: state.cluster_id(),
            publishes_blocks: state.publishes_blocks(),
            published_revision: state.published_revision(),
            newest_revision: state.newest_revision(),
            windows: state.unpublished_windows(),
            texts: state.id_texts().clone(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }

    /// The revision to report as published once every record of [`WindowNews::records`] is durable, and not before.
    pub fn newest_revision(&self) -> u64 {
        self.newest_revision
    }

    /// Leaves out the minutes before this one, because PostgreSQL has them.
    pub fn skip_before(&mut self, complete_before: Minute) {
        self.windows.retain(|(minute, _)| *minute >= complete_before);
    }

    /// Counts the corrected rows that get no record, because they are not final.
    pub fn withheld_corrections(&self) -> u64 {
        let is_withheld = |window: &Window| self.publishes_blocks && window.state() == WindowState::Corrected;
        let windows = self.windows.iter().filter(|(_, window)| is_withheld(window));
        let rows = windows.flat_map(|(minute, window)| window.rows_after(*minute, self.published_revision));
        rows.filter(|row| row.state() == WindowState::Corrected).count() as u64
    }

    /// Makes the blocks of final windows, or one record for each changed row, as the caller asks for them.
    pub fn records(&self) -> impl Iterator<Item = OutRecord> {
        self.windows.iter().flat_map(move |(minute, window)| -> Vec<OutRecord> {
            if self.publishes_blocks {
                return self.blocks_of(*minute, window);
            }
            let rows = window.rows_after(*minute, self.published_revision);
            rows.map(|row| record_of(row, self.cluster, &self.texts)).collect()
        })
    }

    fn blocks_of(&self, minute: Minute, window: &Window) -> Vec<OutRecord> {
        let Some(revision) = window.newest_revision().filter(|_| window.state() == WindowState::Final) else {
            return Vec::new();
        };
        let (mut records, mut left) = (Vec::new(), window.cells().peekable());
        while left.peek().is_some() {
            let (mut cells, mut spend_micros, mut sketch_bytes) = (WindowCells::new(minute), Vec::new(), 0);
            for (id, cell) in left.by_ref().take(BLOCK_CELLS_MAX) {
                cells.push(id, cell.counts().clone());
                spend_micros.push(cell.spend_micros());
                sketch_bytes += (cell.users().marks() * size_of::<u16>()).min(DENSE_BYTES);
                if sketch_bytes >= BLOCK_SKETCH_BYTES_MAX {
                    break;
                }
            }
            records.push(self.block_of(cells, spend_micros, revision));
        }
        if is_broken("last-block-lost") {
            records.pop();
        }
        records
    }

    /// Encodes the cells as one block record. Its Kafka key is the revision, the minute and the first cell's id, so log
    /// compaction drops a block only if it was published again. The key is longer than any row's key, so a block and a
    /// row never replace each other.
    fn block_of(&self, cells: WindowCells, spend_micros: Vec<Micros>, revision: u64) -> OutRecord {
        let (minute, first) = (cells.minute.0, cells.id(0));
        let key = [revision, minute.into(), first.campaign_id, first.ad_id, first.dimensions.number().into()];
        let ids = cells.ids.iter().flat_map(|&(campaign_id, ad_id)| [campaign_id, ad_id]);
        let texts = ids.filter_map(|id| Some((id, self.texts.get(id)?.to_owned()))).collect();
        let block = WindowBlock {
            minute,
            revision,
            cluster: self.cluster.map(|cluster| cluster.0.to_vec()).unwrap_or_default(),
            cells: CellBlock::pack_windows(&[cells]).into_bytes(),
            spend_micros,
            texts,
        };
        let key = key.map(u64::to_be_bytes).concat();
        OutRecord { topic: WINDOW_COUNTS, partition: None, key, value: block.encode_to_vec() }
    }
}

/// Encodes one row as a Kafka record. Its key is (ad, minute, campaign, dimensions), so log compaction keeps the newest
/// value of each row.
fn record_of(mut row: WindowCount, cluster: Option<ClusterId>, texts: &IdTexts) -> OutRecord {
    let text_of = |id: u64| texts.get(id).unwrap_or_default().to_owned();
    (row.ad_text, row.campaign_text) = (text_of(row.ad_id), text_of(row.campaign_id));
    row.cluster = cluster.map(|cluster| cluster.0.to_vec()).unwrap_or_default();
    let dimensions = row.dimensions();
    let mut key = Vec::with_capacity(24);
    key.extend_from_slice(&row.ad_id.to_be_bytes());
    key.extend_from_slice(&row.minute.to_be_bytes());
    key.extend_from_slice(&row.campaign_id.to_be_bytes());
    if dimensions != Dimensions::NONE {
        key.extend_from_slice(&dimensions.number().to_be_bytes());
    }
    OutRecord { topic: WINDOW_COUNTS, partition: None, key, value: row.encode_to_vec() }
}
