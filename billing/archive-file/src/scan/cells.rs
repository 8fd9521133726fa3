//! The cells of one shard. There are nearly as many of them as clicks.

use std::hash::BuildHasher;

use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::signed_price::SignedPrice;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::buckets::Buckets;

/// The clicks of one campaign, ad, minute, combination of dimensions, revision of terms and signed price.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    pub duplicates: u32,
    /// Duplicates that differ from the first copy.
    pub conflicts: u32,
    /// Valid duplicates of a first copy in another cell of the stream.
    pub strayed_copies: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct CellKey {
    pub(super) campaign_id: CampaignId,
    pub(super) ad_id: AdId,
    pub(super) minute: Minute,
    pub(super) dimensions: Dimensions,
    pub(super) terms_revision: i64,
    pub(super) signed_price: Option<SignedPrice>,
}

/// What a record is. Each one after `Duplicate` is also what the one before it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finding {
    Click,
    GeneralInvalid,
    SophisticatedInvalid,
    Duplicate,
    Conflict,
    StrayedCopy,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Counted {
    pub(super) key: CellKey,
    pub(super) finding: Finding,
    /// It is a click, and no copy, and has a verdict.
    pub(super) is_judged: bool,
}

/// The cells of a part, bucket by bucket, in no particular order.
#[derive(Debug)]
pub struct CountedCells {
    counted: Buckets<Counted>,
    hasher: FixedState,
}

impl CountedCells {
    pub(super) fn new(clicks: usize) -> CountedCells {
        CountedCells { counted: Buckets::new(clicks), hasher: FixedState::default() }
    }

    pub(super) fn add(&mut self, counted: Counted) {
        self.counted.push(self.hasher.hash_one(counted.key), counted);
    }

    /// Each bucket has cells of its own.
    pub fn into_buckets(self) -> impl Iterator<Item = Vec<ScannedCell>> {
        let mut places: HashMap<CellKey, u32, FixedState> = HashMap::default();
        self.counted.into_buckets().map(move |counted| cells_of(&counted, &mut places))
    }
}

fn cells_of(counted: &[Counted], places: &mut HashMap<CellKey, u32, FixedState>) -> Vec<ScannedCell> {
    assert!(u32::try_from(counted.len()).is_ok(), "no count of a bucket overflows");
    places.clear();
    let mut cells: Vec<ScannedCell> = Vec::new();
    for Counted { key, finding, is_judged } in counted {
        let place = *places.entry(*key).or_insert_with(|| {
            let CellKey { campaign_id, ad_id, minute, dimensions, terms_revision, signed_price } = *key;
            cells.push(ScannedCell {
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
                duplicates: 0,
                conflicts: 0,
                strayed_copies: 0,
            });
            u32::try_from(cells.len() - 1).unwrap_or(u32::MAX)
        });
        let cell = &mut cells[place as usize];
        cell.judged_clicks += u32::from(*is_judged);
        match finding {
            Finding::Click => cell.clicks += 1,
            Finding::GeneralInvalid => cell.invalid_clicks += 1,
            Finding::SophisticatedInvalid => {
                cell.invalid_clicks += 1;
                cell.sophisticated_clicks += 1;
            }
            Finding::Duplicate | Finding::Conflict | Finding::StrayedCopy => {
                cell.duplicates += 1;
                cell.conflicts += u32::from(*finding >= Finding::Conflict);
                cell.strayed_copies += u32::from(*finding == Finding::StrayedCopy);
            }
        }
    }
    cells
}
