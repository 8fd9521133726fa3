//! Final rows of one minute in one record of `window_counts` (`schema/window_count.proto`), and the setting that
//! chooses this form.

use std::collections::BTreeMap;

use prost::Message;
use serde::{Deserialize, Serialize};

use crate::counts::cell_block::CellBlock;
use crate::counts::cell_counts::CellDelta;
use crate::counts::window_count::{WindowCount, WindowState};

/// The cells of one block. Without its sketch, a cell takes less than 256 bytes, including both texts.
pub const BLOCK_CELLS_MAX: usize = 2_048;
/// A block ends with the cell whose sketch reaches this sum.
pub const BLOCK_SKETCH_BYTES_MAX: usize = 256 * 1024;
const _: () = assert!(BLOCK_CELLS_MAX * 256 + BLOCK_SKETCH_BYTES_MAX < 900_000, "Kafka's default limit is 1 MB");

/// What a cluster publishes to `window_counts`: `[reports] rows`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportRows {
    /// A new cluster publishes blocks. Any other keeps its form.
    Auto,
    /// One `WindowCount` for each revision of each row.
    EveryRevision,
    FinalBlocks,
}

/// No tag is also one of [`WindowCount`], so a reader of either sees the other as an empty message.
#[derive(Clone, PartialEq, Message)]
pub struct WindowBlock {
    #[prost(uint32, tag = "100")]
    pub minute: u32,
    #[prost(uint64, tag = "101")]
    pub revision: u64,
    #[prost(bytes = "vec", tag = "102")]
    pub cluster: Vec<u8>,
    /// A [`CellBlock`] of this minute.
    #[prost(bytes = "vec", tag = "103")]
    pub cells: Vec<u8>,
    /// One for each cell.
    #[prost(int64, repeated, tag = "104")]
    pub spend_micros: Vec<i64>,
    /// The texts of those ads and campaigns that have one, by id.
    #[prost(btree_map = "fixed64, string", tag = "105")]
    pub texts: BTreeMap<u64, String>,
}

impl WindowBlock {
    /// Returns `None` if the record is not a block.
    pub fn of_record(value: &[u8]) -> Option<WindowBlock> {
        WindowBlock::decode(value).ok().filter(|block| !block.cells.is_empty())
    }

    /// Returns `None` if the block is damaged.
    pub fn into_rows(self) -> Option<Vec<WindowCount>> {
        let WindowBlock { minute, revision, cluster, cells, spend_micros, texts } = self;
        let cells = CellBlock::from_bytes(cells).unpack().ok()?;
        if cells.len() != spend_micros.len() || cells.iter().any(|cell| cell.key.minute.0 != minute) {
            return None;
        }
        let text_of = |id: u64| texts.get(&id).cloned().unwrap_or_default();
        let row = |(CellDelta { key, counts }, spend_micros): (CellDelta, i64)| WindowCount {
            spend_micros,
            revision,
            state: WindowState::Final.into(),
            cluster: cluster.clone(),
            ad_text: text_of(key.id.ad_id),
            campaign_text: text_of(key.id.campaign_id),
            ..WindowCount::of(key, &counts)
        };
        Some(cells.into_iter().zip(spend_micros).map(row).collect())
    }
}
