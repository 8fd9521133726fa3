//! The stage that goes by ad: it lists the campaigns of each ad, and sums what a recalculation changes.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::{Label, Put, Records, Take, click_id_of, click_key};
use clicktally_database::Day;
use clicktally_database::reports::files::{AdRow, Kind, Labels, ReportFile};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdId;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::join::CampaignRows;
use crate::report_rows::{TaskFiles, Texts};

/// The output of the stage `restate` that this stage reads.
pub(super) const ADS: Label = (2, 0);

/// The changed rows of an ad, or of all ads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct AdChange {
    pub(super) ad_id: AdId,
    pub(super) text: String,
    pub(super) windows: u64,
    pub(super) clicks_before: u64,
    pub(super) clicks_after: u64,
}

impl AdChange {
    fn add(&mut self, [windows, before, after]: [u64; 3]) {
        self.windows += windows;
        self.clicks_before = self.clicks_before.saturating_add(before);
        self.clicks_after = self.clicks_after.saturating_add(after);
    }

    fn numbers(&self) -> [u64; 3] {
        [self.windows, self.clicks_before, self.clicks_after]
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Changes {
    pub(super) all: AdChange,
    pub(super) largest: Vec<AdChange>,
}

impl Changes {
    /// Keeps the `count` ads whose clicks change most.
    pub(super) fn merge(&mut self, other: Changes, count: usize) {
        self.all.add(other.all.numbers());
        self.largest.extend(other.largest);
        self.keep(count);
    }

    fn keep(&mut self, count: usize) {
        self.largest.sort_by_key(|ad| (Reverse(ad.clicks_after.abs_diff(ad.clicks_before)), ad.ad_id));
        self.largest.truncate(count);
    }
}

/// Writes one record for each ad of the campaign.
pub(super) fn put_ads(campaign: &CampaignRows, texts: &Texts, records: &mut Records) {
    let mut changes = campaign.changes().peekable();
    for row in campaign.rows.iter().dedup_by(|one, next| one.ad_id == next.ad_id) {
        let mut change = AdChange::default();
        for (before, after) in changes.peeking_take_while(|(before, _)| before.ad_id == row.ad_id) {
            change.add([1, before.clicks.cast_unsigned(), after.clicks.cast_unsigned()]);
        }
        records.push(click_key(row.ad_id), |fields| {
            fields.number(row.campaign_id);
            if change.windows > 0 {
                change.numbers().into_iter().for_each(|number| fields.number(number));
                fields.bytes(texts.name_of(row.ad_id).as_bytes());
            }
        });
    }
}

/// It has one input for each day.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Ads {
    pub(super) days: Vec<Day>,
    /// `None`: it writes no file. See [`TaskFiles`].
    pub(super) at_ms: Option<UnixMillis>,
    pub(super) ads_named: usize,
}

impl Task for Ads {
    const STAGE: &'static str = "ads";
    const IS_KEPT: bool = false;
    /// The changes by ad, and the files of each day.
    type Output = (Changes, Vec<Vec<ReportFile>>);

    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError> {
        let mut changed = foldhash::HashMap::<AdId, AdChange>::default();
        let mut of_days = Vec::new();
        for (input, &day) in self.days.iter().enumerate() {
            let mut pairs = BTreeSet::new();
            context.each_record(input, &mut |key, mut fields: Take<'_>| {
                let ad_id = click_id_of(key);
                pairs.insert((ad_id, fields.number()));
                if !fields.0.is_empty() {
                    let change = changed.entry(ad_id).or_insert_with(|| AdChange { ad_id, ..AdChange::default() });
                    change.add([(); 3].map(|()| fields.number()));
                    if change.text.is_empty() {
                        fields.text().clone_into(&mut change.text);
                    }
                }
            })?;
            let mut files = TaskFiles::new(context, day);
            for (ad_id, campaign_id) in pairs.into_iter().filter(|_| self.at_ms.is_some()) {
                let pair = AdRow { campaign_id, ad_id, begins: day.minutes().start, ..AdRow::default() };
                files.of(Kind::AdCampaign)?.add(&pair, Labels::default())?;
            }
            of_days.push(files.finish()?);
        }
        let mut changes = Changes { all: AdChange::default(), largest: changed.into_values().collect() };
        changes.largest.iter().for_each(|ad| changes.all.add(ad.numbers()));
        changes.keep(self.ads_named);
        Ok((changes, of_days))
    }
}
