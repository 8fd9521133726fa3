//! The cells that one shard has of one minute, packed for a temporary file, and the merge of such blocks. Pure.

use clicktally_archive_file::scan::ScannedCell;
use clicktally_database::billing::StagedCell;
use clicktally_proto::counts::cell_counts::{CellId, CellKey, CostSum, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::Minute;
use clicktally_proto::signed_price::SignedPrice;
use itertools::Itertools;
use prost::encoding::{decode_varint, encode_varint};

/// Ad, campaign, dimensions, terms revision and signed price: the order of a block.
type Order = [u64; 5];

fn order_of(cell: &ScannedCell) -> Order {
    let price = cell.signed_price.map_or(0, SignedPrice::micros).cast_unsigned();
    [cell.ad_id, cell.campaign_id, cell.dimensions.number().into(), cell.terms_revision.cast_unsigned(), price]
}

/// Each cell is varints, then its sketch. Its place in the order is XORed with the previous one, which is mostly equal.
pub(super) fn pack(cells: &[ScannedCell]) -> Vec<u8> {
    let (mut block, mut sketch, mut previous) = (Vec::new(), Vec::new(), Order::default());
    for (order, cell) in cells.iter().map(|cell| (order_of(cell), cell)).sorted_unstable_by_key(|(order, _)| *order) {
        let ScannedCell { clicks, invalid_clicks, sophisticated_clicks, duplicates, strayed_copies, .. } = *cell;
        let disputed_clicks = invalid_clicks.min(cell.judged_clicks) + strayed_copies;
        let counts = [clicks, invalid_clicks, sophisticated_clicks, duplicates, strayed_copies, disputed_clicks];
        let (costs, is_erased) = (cell.details.costs, cell.details.has_erased_users);
        cell.details.users.write_to(&mut sketch);
        let details = [costs.sum_micros.cast_unsigned(), costs.count, is_erased.into(), sketch.len() as u64];
        let steps = order.into_iter().zip(previous).map(|(own, previous)| own ^ previous);
        steps.chain(counts.map(u64::from)).chain(details).for_each(|number| encode_varint(number, &mut block));
        block.append(&mut sketch);
        previous = order;
    }
    block
}

/// Appends the sums of the blocks, in order. `None`: a block is damaged.
pub(super) fn merge(minute: Minute, blocks: &[Vec<u8>], into: &mut Vec<StagedCell>) -> Option<()> {
    let mut last = None;
    let sorted = blocks.iter().map(|block| packed_cells(block));
    for packed in
        sorted.kmerge_by(|one, other| one.as_ref().map(|one| &one.order) < other.as_ref().map(|other| &other.order))
    {
        let packed = packed?;
        let cell = packed.unpack(minute)?;
        match into.last_mut().filter(|_| last == Some(packed.order)) {
            Some(sum) => sum.merge(&cell),
            None => into.push(cell),
        }
        last = Some(packed.order);
    }
    Some(())
}

struct PackedCell<'a> {
    order: Order,
    numbers: [u64; 9],
    sketch: &'a [u8],
}

fn packed_cells(mut block: &[u8]) -> impl Iterator<Item = Option<PackedCell<'_>>> {
    let mut order = Order::default();
    std::iter::from_fn(move || {
        (!block.is_empty()).then(|| {
            let mut numbers = [0; 9];
            for number in order.iter_mut().chain(&mut numbers) {
                *number ^= decode_varint(&mut block).ok()?;
            }
            let sketch_bytes = usize::try_from(decode_varint(&mut block).ok()?).ok()?;
            Some(PackedCell { order, numbers, sketch: block.split_off(..sketch_bytes)? })
        })
    })
}

impl PackedCell<'_> {
    fn unpack(&self, minute: Minute) -> Option<StagedCell> {
        let [ad_id, campaign_id, dimensions, terms_revision, price] = self.order;
        let [clicks, invalid_clicks, sophisticated_clicks, duplicates, strayed_copies, disputed_clicks, details @ ..] =
            self.numbers;
        let [cost_micros, cost_count, is_erased] = details;
        let dimensions = Dimensions::from_number(dimensions.try_into().ok()?)?;
        let costs = CostSum { sum_micros: cost_micros.cast_signed(), count: cost_count };
        Some(StagedCell {
            key: CellKey { minute, id: CellId { campaign_id, ad_id, dimensions } },
            terms_revision: terms_revision.cast_signed(),
            signed_price: SignedPrice::of_micros(price.cast_signed()),
            counts: Counts { clicks, invalid_clicks, costs, users: UserSketch::from_bytes(self.sketch).ok()? },
            has_erased_users: is_erased != 0,
            sophisticated_clicks,
            duplicates,
            strayed_copies,
            disputed_clicks,
        })
    }
}
