//! Clicks and amounts by campaign. Tasks add them up, so the coordinator reads each sum once, however many tasks ran.

use std::collections::BTreeMap;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Dataset, Fold, Work};
use clicktally_archive_file::records::{Put, Records, click_key, each_in_piece};
use clicktally_database::Day;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;
use futures::TryStreamExt;

/// A verdict's effect on a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Invalid,
    Valid,
    Suspected,
}

impl Effect {
    const ALL: [Effect; 3] = [Effect::Invalid, Effect::Valid, Effect::Suspected];

    /// Whether the click's price is taken off (-1), added (1), or left alone (0).
    pub(crate) fn sign(self) -> i64 {
        match self {
            Effect::Invalid => -1,
            Effect::Valid => 1,
            Effect::Suspected => 0,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SumKey {
    pub(crate) campaign_id: CampaignId,
    /// The revision of the terms that price the clicks, or [`NO_TERMS`].
    pub(crate) revision: i64,
    pub(crate) effect: Effect,
}

pub(crate) const NO_TERMS: i64 = -1;

/// A number of clicks and their total price. Neither is negative, and the amount saturates.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sum {
    pub(crate) clicks: i64,
    pub(crate) micros: Micros,
}

#[derive(Default)]
pub(crate) struct CampaignSums(pub(crate) BTreeMap<SumKey, Sum>);

impl CampaignSums {
    pub(crate) fn add_click(&mut self, key: SumKey, price_micros: Micros) {
        let sum = self.0.entry(key).or_default();
        sum.clicks += 1;
        sum.micros = sum.micros.saturating_add(price_micros);
    }

    /// Writes the sums as records. The clicks and the amount get separate records, because a fold adds only a record's
    /// first number.
    pub(crate) fn write(self, records: &mut Records) {
        for (key, sum) in self.0 {
            for (number, is_amount) in [(sum.clicks, false), (sum.micros, true)] {
                records.push(click_key(key.campaign_id), |fields| {
                    fields.number(number.cast_unsigned());
                    fields.number(key.campaign_id);
                    fields.number((key.revision - NO_TERMS).cast_unsigned());
                    fields.number(key.effect as u64);
                    fields.number(is_amount.into());
                });
            }
        }
    }

    /// Adds up the sums that tasks have written. `name` distinguishes this fold from the day's other folds.
    pub(crate) async fn fold(
        work: &Work,
        day: Day,
        name: &str,
        written: Dataset,
    ) -> Result<CampaignSums, ArchiveError> {
        let mut sums = CampaignSums::default();
        let mut read = work.read(&work.fold(day, name, written, Fold::Sum).await?);
        while let Some(pieces) = read.try_next().await? {
            for (_, mut fields) in each_in_piece(&pieces) {
                let number = i64::try_from(fields.number()).unwrap_or(i64::MAX);
                let key = SumKey {
                    campaign_id: fields.number(),
                    revision: fields.number().cast_signed() + NO_TERMS,
                    effect: Effect::ALL[fields.narrow::<usize>()],
                };
                let sum = sums.0.entry(key).or_default();
                if fields.number() == 1 { sum.micros = number } else { sum.clicks = number }
            }
        }
        Ok(sums)
    }
}
