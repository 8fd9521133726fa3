//! The cells of a day. They are counted shard by shard and read minute by minute, so a temporary file holds them.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use clicktally_archive_file::scan::ScannedCell;
use clicktally_database::billing::StagedCell;
use clicktally_proto::event_time::Minute;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tempfile::SpooledTempFile;

use super::cell_block;
use super::totals::StagedTotals;
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// A day with fewer packed bytes needs no file.
const HELD_BYTES_MAX: usize = 4 << 20;
/// A piece takes no further minute once it has so many packed bytes, about 50,000 cells of shards.
const PIECE_BYTES: usize = 1 << 20;
/// The next piece is merged while PostgreSQL takes one.
const PIECES_AT_ONCE: usize = 2;

/// Clones share the cells.
#[derive(Clone)]
pub(crate) struct DayCells(Arc<Mutex<Blocks>>);

struct Blocks {
    file: SpooledTempFile,
    by_minute: BTreeMap<Minute, Vec<Block>>,
    totals: StagedTotals,
}

#[derive(Clone, Copy)]
struct Block {
    offset: u64,
    bytes: usize,
    checksum: u32,
}

impl Default for DayCells {
    fn default() -> DayCells {
        let file = SpooledTempFile::new(HELD_BYTES_MAX);
        DayCells(Arc::new(Mutex::new(Blocks { file, by_minute: BTreeMap::new(), totals: StagedTotals::default() })))
    }
}

impl DayCells {
    /// Adds cells of a shard, best sorted by minute. Blocks.
    pub(super) fn add(&self, cells: &[ScannedCell]) -> Result<(), BillingError> {
        for cells in cells.chunk_by(|one, next| one.minute == next.minute) {
            let packed = cell_block::pack(cells);
            let Blocks { file, by_minute, totals } = &mut *self.0.lock();
            let offset = file.seek(SeekFrom::End(0)).map_err(BillingError::TemporaryFile)?;
            file.write_all(&packed).map_err(BillingError::TemporaryFile)?;
            let block = Block { offset, bytes: packed.len(), checksum: crc32c::crc32c(&packed) };
            by_minute.entry(cells[0].minute).or_default().push(block);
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
        for (minute, blocks) in &self.0.lock().by_minute {
            let (mut minutes, bytes) = pieces.pop_if(|(_, bytes)| *bytes < PIECE_BYTES).unwrap_or_default();
            minutes.push(*minute);
            pieces.push((minutes, bytes + blocks.iter().map(|block| block.bytes).sum::<usize>()));
        }
        let cells = self.clone();
        let read = move |(minutes, _): (Vec<Minute>, usize)| {
            let cells = cells.clone();
            off_thread(move || cells.merged(&minutes).map_err(BillingError::TemporaryFile))
        };
        futures::stream::iter(pieces).map(read).buffered(PIECES_AT_ONCE).boxed()
    }

    fn merged(&self, minutes: &[Minute]) -> io::Result<Vec<StagedCell>> {
        let mut cells = Vec::new();
        for &minute in minutes {
            let blocks = self.0.lock().read(minute)?;
            cell_block::merge(minute, &blocks, &mut cells).ok_or_else(damaged)?;
        }
        Ok(cells)
    }
}

impl Blocks {
    fn read(&mut self, minute: Minute) -> io::Result<Vec<Vec<u8>>> {
        let read = |block: &Block| {
            let mut packed = vec![0; block.bytes];
            self.file.seek(SeekFrom::Start(block.offset))?;
            self.file.read_exact(&mut packed)?;
            if crc32c::crc32c(&packed) == block.checksum { Ok(packed) } else { Err(damaged()) }
        };
        self.by_minute[&minute].iter().map(read).collect()
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it has changed since it was written")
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
    async fn the_cells_of_all_shards_come_back_summed_in_whole_minutes_from_the_file() {
        let day = DayCells::default();
        for (shard, minute) in itertools::iproduct!(0..3, 0..20) {
            day.add(&(0..4_000).rev().map(|ad_id| cell(minute, ad_id, shard)).collect::<Vec<_>>()).unwrap();
        }
        assert!(day.0.lock().file.is_rolled());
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

    #[test]
    fn a_changed_file_gives_no_cells() {
        let day = DayCells::default();
        day.add(&[cell(1, 1, 0)]).unwrap();
        day.0.lock().file.rewind().unwrap();
        day.0.lock().file.write_all(&[2]).unwrap();
        assert_eq!(day.merged(&[Minute(1)]).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
