//! The cells of one shard. There are nearly as many of them as clicks.

use std::hash::BuildHasher;
use std::ops::Range;

use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::{Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::SignedPrice;
use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::copies::{Copy, Finding, ScanMemory, Validity};

/// The clicks of one campaign, ad, minute, combination of dimensions, revision of terms and signed price.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedCell {
    pub campaign_id: CampaignId,
    pub ad_id: AdId,
    pub minute: Minute,
    pub dimensions: Dimensions,
    /// 0: the campaign had no terms.
    pub terms_revision: i64,
    pub signed_price: Option<SignedPrice>,
    /// Distinct valid clicks.
    pub clicks: u32,
    /// Distinct clicks that are not valid.
    pub invalid_clicks: u32,
    /// Those of them that an analysis found.
    pub sophisticated_clicks: u32,
    /// Distinct clicks, valid or not, that have a verdict.
    pub judged_clicks: u32,
    /// Distinct clicks, valid or not, that have the click id of an earlier one.
    pub collisions: u32,
    pub duplicates: u32,
    /// Duplicates that differ from the first copy.
    pub conflicts: u32,
    /// Valid duplicates of a first copy in another cell of the stream.
    pub strayed_copies: u32,
    /// Empty unless the scan is [`super::ShardScan::for_reports`].
    pub details: CellDetails,
}

/// What only reports show of a cell's valid clicks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CellDetails {
    pub costs: CostSum,
    pub users: UserSketch,
    /// The users of some clicks are erased, and are missing from the sketch.
    pub has_erased_users: bool,
}

/// What one record adds to [`CellDetails`].
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordDetails {
    pub(super) cost_micros: Micros,
    pub(super) user: Option<UserMark>,
    pub(super) is_erased: bool,
}

/// What a cell of the minute at hand takes: here, in the table that finds it, and in the form of its reader.
pub(super) const CELL_BYTES: usize = 3 * size_of::<ScannedCell>();

/// What tells the cells of a minute apart.
type CellKey = (CampaignId, AdId, Dimensions, i64, Option<SignedPrice>);

fn hash_of((campaign_id, ad_id, dimensions, terms_revision, signed_price): CellKey) -> u64 {
    // Each wide number is hashed in one step.
    let wide = |high: u64, low: u64| u128::from(high) << 64 | u128::from(low);
    let rest =
        u64::from(dimensions.number()).rotate_left(32) ^ signed_price.map_or(0, SignedPrice::micros).cast_unsigned();
    FixedState::default().hash_one((wide(campaign_id, ad_id), wide(terms_revision.cast_unsigned(), rest)))
}

impl ScannedCell {
    fn empty(minute: Minute, (campaign_id, ad_id, dimensions, terms_revision, signed_price): CellKey) -> ScannedCell {
        ScannedCell {
            campaign_id,
            ad_id,
            minute,
            dimensions,
            terms_revision,
            signed_price,
            clicks: 0,
            invalid_clicks: 0,
            sophisticated_clicks: 0,
            judged_clicks: 0,
            collisions: 0,
            duplicates: 0,
            conflicts: 0,
            strayed_copies: 0,
            details: CellDetails::default(),
        }
    }

    fn key(&self) -> CellKey {
        (self.campaign_id, self.ad_id, self.dimensions, self.terms_revision, self.signed_price)
    }

    fn add(&mut self, copy: &Copy, details: Option<&RecordDetails>) {
        if copy.finding < Finding::Duplicate {
            if let Some(record) = details.filter(|_| copy.validity == Validity::Valid) {
                self.details.costs.add(record.cost_micros);
                self.details.has_erased_users |= record.is_erased;
                record.user.into_iter().for_each(|user| self.details.users.insert(user));
            }
            self.clicks += u32::from(copy.validity == Validity::Valid);
            self.invalid_clicks += u32::from(copy.validity != Validity::Valid);
            self.sophisticated_clicks += u32::from(copy.validity == Validity::SophisticatedInvalid);
            self.judged_clicks += u32::from(copy.is_judged);
            self.collisions += u32::from(copy.finding == Finding::Collision);
        } else {
            self.duplicates += 1;
            self.conflicts += u32::from(copy.finding >= Finding::Conflict);
            self.strayed_copies += u32::from(copy.finding == Finding::StrayedCopy);
        }
    }
}

/// The places of the records of each minute that is counted.
#[derive(Debug)]
pub(super) struct Minutes {
    start_ms: UnixMillis,
    places: Vec<Vec<u32>>,
}

impl Minutes {
    pub(super) fn new(span: &Range<UnixMillis>) -> Minutes {
        assert!(
            span.start.is_multiple_of(WINDOW_MS) && span.end.is_multiple_of(WINDOW_MS),
            "a cell is wholly within the span or wholly outside"
        );
        Minutes {
            start_ms: span.start,
            places: (span.start / WINDOW_MS..span.end / WINDOW_MS).map(|_| Vec::new()).collect(),
        }
    }

    /// The time must be within the span.
    #[inline]
    pub(super) fn push(&mut self, event_time_ms: UnixMillis, place: u32) {
        let minute = usize::try_from((event_time_ms - self.start_ms) / WINDOW_MS).unwrap_or(usize::MAX);
        self.places[minute].push(place);
    }

    /// The records of the busiest one.
    pub(super) fn records_max(&self) -> usize {
        self.places.iter().map(Vec::len).max().unwrap_or(0)
    }
}

/// The cells of a part.
#[derive(Debug)]
pub struct CountedCells {
    pub(super) memory: ScanMemory,
    pub(super) minutes: Minutes,
    /// One for each record, or none.
    pub(super) details: Vec<RecordDetails>,
}

impl CountedCells {
    /// The cells of each minute that has any, in no particular order.
    pub fn by_minute(&self) -> impl Iterator<Item = Vec<ScannedCell>> {
        let mut table = HashTable::new();
        let minutes = self.minutes.places.iter().filter(|places| !places.is_empty());
        minutes.map(move |places| cells_of(&self.memory.copies, &self.details, places, &mut table))
    }

    pub fn into_memory(self) -> ScanMemory {
        self.memory
    }
}

/// `places`: some records of one minute.
fn cells_of(
    copies: &[Copy],
    details: &[RecordDetails],
    places: &[u32],
    table: &mut HashTable<usize>,
) -> Vec<ScannedCell> {
    let minute = Minute::of(copies[places[0] as usize].event_time_ms);
    let mut cells: Vec<ScannedCell> = Vec::with_capacity(places.len());
    table.clear();
    for place in places {
        let copy = &copies[*place as usize];
        let key = (copy.campaign_id, copy.ad_id, copy.dimensions, copy.terms_revision, copy.signed_price);
        let found = table.entry(hash_of(key), |cell| cells[*cell].key() == key, |cell| hash_of(cells[*cell].key()));
        let cell = *found.or_insert(cells.len()).get();
        if cell == cells.len() {
            cells.push(ScannedCell::empty(minute, key));
        }
        cells[cell].add(copy, details.get(*place as usize));
    }
    cells
}
