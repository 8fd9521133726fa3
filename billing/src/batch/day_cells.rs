//! The cells of a day. They are counted shard by shard and read minute by minute, so a temporary file holds them.

use std::sync::Arc;

use clicktally_archive::spill::BlockFile;
use clicktally_archive_file::scan::ScannedCell;
use clicktally_database::billing::StagedCell;
use clicktally_proto::event_time::Minute;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;

use super::cell_block;
use super::totals::StagedTotals;
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// A piece takes no further minute once it has so many packed bytes, about 50,000 cells of shards.
const PIECE_BYTES: usize = 1 << 20;
/// The next piece is merged while PostgreSQL takes one.
const PIECES_AT_ONCE: usize = 2;

/// Clones share the cells.
#[derive(Clone, Default)]
pub(crate) struct DayCells(Arc<Mutex<Counted>>);

#[derive(Default)]
struct Counted {
    blocks: BlockFile<Minute>,
    totals: StagedTotals,
}

impl DayCells {
    /// Adds cells of a shard, best sorted by minute. Blocks.
    pub(super) fn add(&self, cells: &[ScannedCell]) -> Result<(), BillingError> {
        for cells in cells.chunk_by(|one, next| one.minute == next.minute) {
            let packed = cell_block::pack(cells);
            let Counted { blocks, totals } = &mut *self.0.lock();
            blocks.add(cells[0].minute, &packed)?;
            totals.add(cells);
        }
        Ok(())
    }

    pub(super) fn totals(&self) -> StagedTotals {
        self.0.lock().totals
    }

    /// The sums over all shards, by minute, ad, campaign and dimensions. Each piece has whole minutes.
    pub(crate) fn pieces(&self) -> BoxStream<'static, Result<Vec<StagedCell>, BillingError>> {
        let mut pieces: Vec<(Vec<Minute>, usize)> = Vec::new();
        for (minute, more_bytes) in self.0.lock().blocks.sizes() {
            let (mut minutes, bytes) = pieces.pop_if(|(_, bytes)| *bytes < PIECE_BYTES).unwrap_or_default();
            minutes.push(minute);
            pieces.push((minutes, bytes + more_bytes));
        }
        let cells = self.clone();
        let read = move |(minutes, _): (Vec<Minute>, usize)| {
            let cells = cells.clone();
            off_thread(move || cells.merged(&minutes))
        };
        futures::stream::iter(pieces).map(read).buffered(PIECES_AT_ONCE).boxed()
    }

    fn merged(&self, minutes: &[Minute]) -> Result<Vec<StagedCell>, BillingError> {
        let mut cells = Vec::new();
        for &minute in minutes {
            let blocks = self.0.lock().blocks.read(minute).collect::<Result<Vec<_>, _>>()?;
            cell_block::merge(minute, &blocks, &mut cells).expect("the blocks are as they were packed");
        }
        Ok(cells)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_archive_file::scan::CellDetails;
    use clicktally_proto::counts::dimensions::Dimensions;
    use clicktally_proto::counts::user_mark::UserMark;
    use futures::TryStreamExt;

    use super::*;

    fn cell(minute: u32, ad_id: u64, shard: u8) -> ScannedCell {
        let mut details = CellDetails { has_erased_users: shard == 1, ..CellDetails::default() };
        details.costs.add(7);
        details.users.insert(UserMark::of(&[shard]).unwrap());
        ScannedCell {
            campaign_id: ad_id.rotate_left(40),
            ad_id,
            minute: Minute(minute),
            dimensions: Dimensions::NONE,
            terms_revision: 9,
            signed_price: None,
            clicks: 1,
            invalid_clicks: 5,
            sophisticated_clicks: 2,
            judged_clicks: 3,
            collisions: 0,
            duplicates: 6,
            conflicts: 4,
            strayed_copies: 4,
            details,
        }
    }

    #[tokio::test]
    async fn the_cells_of_all_shards_come_back_summed_in_whole_minutes() {
        let day = DayCells::default();
        for (shard, minute) in itertools::iproduct!(0..3, 0..20) {
            day.add(&(0..4_000).rev().map(|ad_id| cell(minute, ad_id, shard)).collect::<Vec<_>>()).unwrap();
        }
        let pieces: Vec<Vec<StagedCell>> = day.pieces().try_collect().await.unwrap();
        assert!(pieces.len() > 1 && pieces.iter().all(|piece| piece.len() % 4_000 == 0));
        let keys = pieces.iter().flatten().map(|cell| (cell.key.minute.0, cell.key.id.ad_id));
        assert!(keys.eq(itertools::iproduct!(0..20, 0..4_000)));
        for StagedCell { key, counts, .. } in pieces.iter().flatten() {
            assert_eq!(key.id.campaign_id, key.id.ad_id.rotate_left(40));
            assert_eq!((counts.clicks, counts.invalid_clicks, counts.costs.sum_micros), (3, 15, 21));
        }
        let last = pieces.concat().pop().unwrap();
        assert_eq!((last.terms_revision, last.counts.users.estimate(), last.has_erased_users), (9, 3, true));
        assert_eq!(
            [last.sophisticated_clicks, last.duplicates, last.strayed_copies, last.disputed_clicks],
            [6, 18, 12, 21]
        );
    }
}
