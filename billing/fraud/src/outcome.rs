//! What a review changes, by campaign, and the rates of its day.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::work::{Dataset, Fold, Work};
use clicktally_archive_file::records::{Put, Records, Take, checksum, each_in_piece, spread_key};
use clicktally_database::Day;
use clicktally_database::catalog::written_all;
use clicktally_fraud::erased::Whereabouts;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use clicktally_fraud::tally::{Dimension, OTHER_NAME, Tally};
use clicktally_proto::money::Money;
use foldhash::HashMap;
use futures::TryStreamExt;
use serde::Serialize;

use crate::error::FraudError;

/// Maximum number of distinct names per dimension and day, because senders choose the names. Further names are counted
/// under [`OTHER_NAME`].
const DAY_NAMES_MAX: usize = 100_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReviewedDay {
    pub day: Day,
    pub mode: Mode,
    pub is_dry_run: bool,
    /// Distinct clicks of the day.
    pub clicks: u64,
    /// Clicks that were not judged, because they did not fit into memory.
    pub unjudged_clicks: u64,
    /// Clicks that stay as they are, because their change might follow from erased or lost clicks.
    pub withheld_clicks: u64,
    /// Number of verdicts that were written, or would be in a dry run.
    pub verdicts: u64,
    /// The campaigns whose clicks the review has changed.
    pub campaigns: Vec<CampaignChange>,
    /// The verdicts of a rescore, also of a dry run, for a count in the same work.
    #[serde(skip)]
    pub packed_verdicts: Dataset,
}

/// A campaign in one currency.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CampaignChange {
    pub campaign_id: String,
    /// Clicks that leave the bill.
    pub now_invalid: u64,
    /// Clicks that return to the bill.
    pub now_valid: u64,
    /// Clicks that get an observed mark, and stay on the bill.
    pub now_suspected: u64,
    /// By how much the day's bill changes. `None` if the clicks have no terms, or until the billing crate has priced them.
    pub change: Option<Money>,
}

/// The reason of a click, and whether it is off the bill.
type Mark = Option<(Reason, bool)>;

/// The clicks of one task by dimension, name and mark. A campaign is named by its id.
#[derive(Default)]
pub(crate) struct RateCounts<'a> {
    campaigns: HashMap<(u64, Mark), u64>,
    names: HashMap<(Dimension, &'a str, Mark), u64>,
}

impl<'a> RateCounts<'a> {
    pub(crate) fn count(&mut self, click: Whereabouts<'a>, mark: Mark) {
        *self.campaigns.entry((click.campaign_id, mark)).or_default() += 1;
        *self.names.entry((Dimension::Source, click.source, mark)).or_default() += 1;
        if !click.publisher.is_empty() {
            *self.names.entry((Dimension::Publisher, click.publisher, mark)).or_default() += 1;
        }
    }

    /// Writes the counts as records, each beginning with its number of clicks. The mark is part of the key, so the
    /// result does not depend on the order of the hash tables.
    pub(crate) fn write(self, records: &mut Records) {
        let campaigns =
            self.campaigns.into_iter().map(|((id, mark), clicks)| (Dimension::Campaign, id, "", mark, clicks));
        let names = self.names.into_iter().map(|((dimension, name, mark), clicks)| (dimension, 0, name, mark, clicks));
        campaigns.chain(names).for_each(|(dimension, id, name, mark, clicks)| {
            let (reason, is_enforced) = mark.unzip();
            let kind = [dimension as u8, Reason::number_of(reason), u8::from(is_enforced == Some(true))];
            records.push(spread_key(id) ^ checksum(name.as_bytes()).rotate_left(1) ^ checksum(&kind), |fields| {
                fields.number(clicks);
                kind.into_iter().for_each(|number| fields.number(number.into()));
                fields.number(id);
                fields.bytes(name.as_bytes());
            });
        });
    }
}

/// The rates of a whole day.
#[derive(Default)]
pub(crate) struct DayRates {
    /// The distinct names of each dimension, in the order of [`Dimension::ALL`].
    names: [BTreeSet<String>; 3],
    clicks: BTreeMap<(Dimension, String, Mark), u64>,
}

impl DayRates {
    /// Takes a record of [`RateCounts`].
    pub(crate) fn add(&mut self, mut fields: Take<'_>) {
        let (clicks, index) = (fields.number(), fields.narrow::<usize>());
        let (reason, is_enforced) = (Reason::of_number(fields.narrow()), fields.number() == 1);
        let (dimension, id, name) = (Dimension::ALL[index], fields.number(), fields.text());
        let mut name = if dimension == Dimension::Campaign { id.to_string() } else { name.to_owned() };
        if self.names[index].len() < DAY_NAMES_MAX {
            self.names[index].insert(name.clone());
        } else if !self.names[index].contains(&name) {
            OTHER_NAME.clone_into(&mut name);
        }
        *self.clicks.entry((dimension, name, reason.map(|reason| (reason, is_enforced)))).or_default() += clicks;
    }

    pub(crate) fn into_tallies(self, day: Day) -> Vec<Tally> {
        let minute_ms = day.start_ms();
        let tally = |((dimension, name, mark), clicks): ((Dimension, String, Mark), u64)| {
            let (reason, is_enforced) = mark.unzip();
            Tally { minute_ms, slice: 0, dimension, name, reason, enforced: is_enforced == Some(true), clicks }
        };
        self.clicks.into_iter().map(tally).collect()
    }
}

/// A verdict's effect on a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Invalid,
    Valid,
    Suspected,
}

/// The verdicts of one task by campaign and effect.
#[derive(Default)]
pub(crate) struct EffectCounts(BTreeMap<(u64, Effect), u64>);

impl EffectCounts {
    pub(crate) fn count(&mut self, campaign_id: u64, effect: Effect) {
        *self.0.entry((campaign_id, effect)).or_default() += 1;
    }

    /// Writes the counts as records, each beginning with its number of clicks.
    pub(crate) fn write(self, records: &mut Records) {
        for ((campaign_id, effect), clicks) in self.0 {
            records.push(spread_key(campaign_id), |fields| {
                [clicks, campaign_id, effect as u64].into_iter().for_each(|number| fields.number(number));
            });
        }
    }
}

/// Adds up the [`EffectCounts`] that tasks have written. A fold comes first, so the coordinator reads each sum once.
pub(crate) async fn campaign_changes(
    work: &Work,
    day: Day,
    counts: Dataset,
) -> Result<Vec<CampaignChange>, FraudError> {
    let mut changes = BTreeMap::<i64, [u64; 3]>::new();
    let sums = work.fold(day, "changes", counts, Fold::Sum).await?;
    let mut read = work.read(&sums);
    while let Some(pieces) = read.try_next().await? {
        for (_, mut fields) in each_in_piece(&pieces) {
            let (clicks, campaign_id) = (fields.number(), fields.number());
            changes.entry(campaign_id.cast_signed()).or_default()[fields.narrow::<usize>()] = clicks;
        }
    }
    let names = written_all(&work.database, &Vec::from_iter(changes.keys().copied())).await?;
    let change = |(campaign_id, [now_invalid, now_valid, now_suspected]): (String, [u64; 3])| CampaignChange {
        campaign_id,
        now_invalid,
        now_valid,
        now_suspected,
        change: None,
    };
    Ok(names.into_iter().zip(changes.into_values()).map(change).collect())
}
