//! Cells, and their records. A record is one copy of a click, or a sum of copies.

use std::hash::BuildHasher;

use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::signed_price::SignedPrice;
use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::copies::{CountedCopy, Finding, Validity};
use crate::records::{Put, Records, Take, window_key};

/// The clicks of one campaign, minute, ad, combination of dimensions, revision of terms and signed price.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScannedCell {
    pub campaign_id: CampaignId,
    pub minute: Minute,
    pub ad_id: AdId,
    pub dimensions: Dimensions,
    /// Revision of the terms that the clicks fall under; 0 if the campaign had no terms.
    pub terms_revision: i64,
    /// The price as it was signed, even if it is above the campaign's price.
    pub signed_price: Option<SignedPrice>,
    /// Distinct valid clicks.
    pub clicks: u64,
    /// Distinct clicks that are not valid.
    pub invalid_clicks: u64,
    /// The invalid clicks that an analysis found (SIVT).
    pub sophisticated_clicks: u64,
    /// Distinct clicks, valid or not, that have a verdict.
    pub judged_clicks: u64,
    /// Distinct clicks, valid or not, that have the click id of an earlier one.
    pub collisions: u64,
    pub duplicates: u64,
    /// Duplicates that differ from the first copy.
    pub conflicts: u64,
    /// Valid duplicates of a first copy in another cell of the stream.
    pub strayed_copies: u64,
    /// Valid clicks whose users are erased, and are missing from the sketch.
    pub erased_users: u64,
    /// Valid clicks that were imported or assigned, or arrived more than the allowed lateness after their window's end.
    pub late_clicks: u64,
    /// The invalid clicks that were valid at capture.
    pub given_back_clicks: u64,
    /// The reported costs of the valid clicks; `users` is the sketch of their users. The SQL engine leaves both empty.
    pub costs: CostSum,
    pub users: UserSketch,
}

/// Completes the cell of a single copy from its event time and arrival: it sets the revision of the terms, and whether
/// the click is late.
pub(super) type Complete<'a> = &'a dyn Fn(&mut ScannedCell, UnixMillis, UnixMillis);

const TABLE_CELLS_KEPT: usize = 100;

type CellKey = (CampaignId, Minute, AdId, Dimensions, i64, Option<SignedPrice>);

/// Writes one copy as a cell whose terms are not known yet, with its publisher.
pub fn put_copy(copy: &CountedCopy<'_>, is_imported: bool, records: &mut Records) {
    let (click, is_first) = (&copy.click, copy.is_first());
    let counts = is_first && copy.is_valid();
    let mut cell = ScannedCell {
        campaign_id: click.campaign_id,
        minute: Minute::of(click.event_time_ms),
        ad_id: click.ad_id,
        dimensions: click.dimensions,
        signed_price: click.signed_price,
        clicks: counts.into(),
        invalid_clicks: (is_first && !copy.is_valid()).into(),
        sophisticated_clicks: (is_first && copy.validity == Validity::SophisticatedInvalid).into(),
        judged_clicks: (is_first && copy.is_judged).into(),
        collisions: (copy.finding == Finding::Collision).into(),
        duplicates: (!is_first).into(),
        conflicts: (copy.finding >= Finding::Conflict).into(),
        strayed_copies: (copy.finding == Finding::StrayedCopy).into(),
        erased_users: (counts && click.is_erased).into(),
        late_clicks: (counts && is_imported).into(),
        given_back_clicks: (is_first && !copy.is_valid() && click.is_valid_by_rules()).into(),
        ..ScannedCell::default()
    };
    if counts {
        cell.costs.add(click.cost_micros);
    }
    records.push(cell.key(), |fields| {
        cell.put_numbers(Some((click.event_time_ms, copy.terms_arrival_ms())), fields);
        fields.bytes(if is_first { click.publisher } else { &[] });
        fields.extend_from_slice(if counts { click.user_sketch } else { &[] });
    });
}

impl ScannedCell {
    fn key(&self) -> u64 {
        window_key(self.campaign_id, self.minute)
    }

    fn identity(&self) -> CellKey {
        (self.campaign_id, self.minute, self.ad_id, self.dimensions, self.terms_revision, self.signed_price)
    }

    fn counts(&mut self) -> [&mut u64; 11] {
        [
            &mut self.clicks,
            &mut self.invalid_clicks,
            &mut self.sophisticated_clicks,
            &mut self.judged_clicks,
            &mut self.duplicates,
            &mut self.collisions,
            &mut self.conflicts,
            &mut self.strayed_copies,
            &mut self.erased_users,
            &mut self.late_clicks,
            &mut self.given_back_clicks,
        ]
    }

    /// Adds the counts of the other cell.
    pub fn merge(&mut self, mut other: ScannedCell) {
        self.counts().into_iter().zip(other.counts()).for_each(|(own, other)| *own += *other);
        self.costs.merge(other.costs);
        self.users.merge(&other.users);
    }

    /// Upper bound of the further clicks that the stream may have counted as valid.
    pub fn disputed_clicks(&self) -> u64 {
        self.invalid_clicks.min(self.judged_clicks) + self.strayed_copies
    }

    pub fn put(mut self, records: &mut Records) {
        records.push(self.key(), |fields| {
            self.put_numbers(None, fields);
            self.users.write_to(fields);
        });
    }

    /// Encodes the cell's numbers. For a single copy, `times` holds the event time and the arrival from which its terms
    /// are found later; the key has the event time's minute. Most counts are 0 or 1, and take one bit.
    fn put_numbers(&mut self, times: Option<(UnixMillis, UnixMillis)>, fields: &mut Vec<u8>) {
        let counts = self.counts().map(|count| *count);
        let price = self.signed_price.map_or(0, SignedPrice::micros).cast_unsigned();
        let amounts = [price, self.costs.sum_micros.cast_unsigned(), self.costs.count];
        let has_amounts = amounts != [0; 3];
        let has_sums = counts.iter().any(|count| *count > 1);
        let flags = [times.is_some(), has_amounts, has_sums].into_iter().chain(counts.map(|count| count > 0));
        fields.number(flags.rfold(0, |bits, flag| bits << 1 | u64::from(flag)));
        fields.number(self.campaign_id);
        fields.number(self.ad_id);
        fields.number(self.dimensions.number().into());
        let when = match times {
            Some((event_time_ms, arrival_ms)) => [event_time_ms - self.minute.start_ms(), arrival_ms ^ event_time_ms],
            None => [self.minute.0.into(), self.terms_revision.cast_unsigned()],
        };
        when.into_iter().for_each(|number| fields.number(number));
        if has_amounts {
            amounts.into_iter().for_each(|amount| fields.number(amount));
        }
        if has_sums {
            counts.into_iter().filter(|count| *count > 0).for_each(|count| fields.number(count));
        }
    }

    /// Reads what [`ScannedCell::put`] wrote.
    pub fn take(fields: Take<'_>) -> ScannedCell {
        ScannedCell::take_with(fields, Minute::default(), &|_, _, _| unreachable!("a summed cell has its terms")).0
    }

    /// Reads the record of a copy or of a cell. Only a copy has a publisher, which is returned too. `minute` is the
    /// minute in the record's key.
    pub fn take_with<'a>(mut fields: Take<'a>, minute: Minute, complete: Complete<'_>) -> (ScannedCell, &'a [u8]) {
        let flags = fields.number();
        let [has_times, has_amounts, has_sums, has_counts @ ..]: [bool; 14] =
            std::array::from_fn(|bit| flags >> bit & 1 == 1);
        let mut cell = ScannedCell {
            campaign_id: fields.number(),
            ad_id: fields.number(),
            dimensions: Dimensions::from_number(fields.narrow()).expect("the number was that of dimensions"),
            ..ScannedCell::default()
        };
        let times = has_times.then(|| {
            let event_time_ms = minute.start_ms() + fields.number();
            (event_time_ms, fields.number() ^ event_time_ms)
        });
        if has_times {
            cell.minute = minute;
        } else {
            cell.minute = Minute(fields.narrow());
            cell.terms_revision = fields.number().cast_signed();
        }
        if has_amounts {
            cell.signed_price = SignedPrice::of_micros(fields.number().cast_signed());
            cell.costs = CostSum { sum_micros: fields.number().cast_signed(), count: fields.number() };
        }
        for (count, is_present) in cell.counts().into_iter().zip(has_counts) {
            *count = if is_present && has_sums { fields.number() } else { is_present.into() };
        }
        if let Some((event_time_ms, arrival_ms)) = times {
            complete(&mut cell, event_time_ms, arrival_ms);
        }
        let publisher = if has_times { fields.bytes() } else { &[] };
        cell.users = UserSketch::from_bytes(fields.0).expect("the bytes were a sketch");
        (cell, publisher)
    }
}

/// Sums of cells. Its memory grows with the number of cells, not with the number of clicks.
#[derive(Debug, Default)]
pub struct CellSums {
    cells: Vec<ScannedCell>,
    table: HashTable<(u64, usize)>,
}

impl CellSums {
    pub fn add(&mut self, cell: ScannedCell) {
        let cells = &mut self.cells;
        let identity = cell.identity();
        let price = cell.signed_price.map_or(0, SignedPrice::micros);
        let hash = FixedState::default().hash_one((cell.key(), cell.ad_id, cell.dimensions.number(), price));
        let is_it = |(other, index): &(u64, usize)| *other == hash && cells[*index].identity() == identity;
        let (_, index) = *self.table.entry(hash, is_it, |(hash, _)| *hash).or_insert((hash, cells.len())).get();
        match cells.get_mut(index) {
            Some(sum) => sum.merge(cell),
            None => cells.push(cell),
        }
    }

    /// Takes all cells out, in the order of their fields.
    pub fn drain_sorted(&mut self) -> impl Iterator<Item = ScannedCell> {
        self.table.clear();
        // Shrink the table, because clearing costs time in proportion to its capacity. One large window must not slow
        // down all later windows.
        self.table.shrink_to(self.cells.len().max(TABLE_CELLS_KEPT), |(hash, _)| *hash);
        self.cells.sort_unstable_by_key(ScannedCell::identity);
        self.cells.drain(..)
    }
}
