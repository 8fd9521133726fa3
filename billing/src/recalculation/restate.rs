//! The stage that writes the new rows of a day as files.
//!
//! A task has all rows of most of its campaigns. A campaign that outgrows a task is divided by minute. Its tasks learn
//! each other's spend from the stage `spend`, and leave its sums to the stage `sums`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::{Put, campaign_keys, window_key};
use clicktally_database::Day;
use clicktally_database::reports::files::{Kind, ReportFile};
use clicktally_database::reports::{CampaignBill, RestatementCause};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::ads::{ADS, put_ads};
use super::allocation::{allocate, is_charged, placeholder};
use super::join::{CampaignRows, Counting, Join};
use super::sums::{SumWriter, Sums};
use crate::batch::ByCampaign;
use crate::report_rows::TaskFiles;

/// A row in memory is five times its record. The rows of the campaign at hand are held again, as changed and as summed.
pub(super) const MEMORY_FACTOR: u64 = 20;
/// The input that follows those of [`Join`].
const SPENDS: usize = 3;

/// Writes the spend of each minute of its campaigns.
#[derive(Serialize, Deserialize)]
pub(super) struct Spend(pub(super) Option<Counting>);

impl Task for Spend {
    const STAGE: &'static str = "spend";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut join = Join::load(context, self.0.as_ref())?;
        for campaign_id in std::mem::take(&mut join.campaigns) {
            let mut minutes = BTreeMap::<Minute, Micros>::new();
            for row in join.take(campaign_id).rows.iter().filter(|row| is_charged(row)) {
                let spend = minutes.entry(row.begins).or_default();
                *spend = spend.saturating_add(row.spend_micros);
            }
            for (minute, micros) in minutes {
                context.outputs.of((0, 0)).push(window_key(campaign_id, minute), |fields| {
                    [campaign_id, minute.0.into(), micros.cast_unsigned()]
                        .into_iter()
                        .for_each(|number| fields.number(number));
                });
            }
        }
        Ok(())
    }
}

/// What all tasks of a day write. A recalculation that only shows the difference has none.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Writing {
    pub(super) day: Day,
    pub(super) at_ms: UnixMillis,
    pub(super) cause: RestatementCause,
    pub(super) has_minutes: bool,
    pub(super) has_quarters: bool,
    /// Otherwise PostgreSQL gets only the sums by campaign that change, or have billed amounts.
    pub(super) has_all_sums: bool,
    /// The stage `sums` has the stored users, so it writes all sums.
    pub(super) keeps_users: bool,
}

impl Writing {
    pub(super) fn sums(self) -> Sums {
        Sums { day: self.day, at_ms: self.at_ms, has_all_sums: self.has_all_sums }
    }

    /// Writes the minutes, and what their changes add to the history of the day.
    fn add_minutes(self, campaign: &CampaignRows, join: &mut Join, files: &mut TaskFiles) -> Result<(), ArchiveError> {
        files.add(Kind::Minute, &campaign.rows, &mut join.texts)?;
        for (before, after) in campaign.changes() {
            let labels = join.texts.labels(after);
            if self.cause == RestatementCause::Batch && !join.overruled.contains(&before.key()) {
                files.of(Kind::Overruled)?.add(before, labels)?;
            }
            let [old, new] = [before, after].map(|row| (row.clicks, row.invalid_clicks, row.spend_micros));
            if old != new {
                files.of(Kind::Restatement)?.add_restatement(
                    [before, after],
                    labels,
                    self.cause.as_str(),
                    self.at_ms,
                )?;
            }
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Restate {
    pub(super) keys: RangeInclusive<u64>,
    /// `None`: the rows keep their counts.
    pub(super) counting: Option<Counting>,
    pub(super) writing: Option<Writing>,
    /// `None`: the day is not final.
    pub(super) bills: Option<ByCampaign<CampaignBill>>,
    /// For each campaign, the lowest one with its currency.
    pub(super) currency_peers: ByCampaign<CampaignId>,
}

impl Restate {
    /// The minutes of divided campaigns that other tasks have.
    fn spends_elsewhere(
        &self,
        context: &mut Context<'_>,
    ) -> Result<BTreeMap<CampaignId, Vec<(Minute, Micros)>>, ArchiveError> {
        let mut spends = BTreeMap::<CampaignId, Vec<_>>::new();
        context.each_record(SPENDS, &mut |key, mut fields| {
            if !self.keys.contains(&key) {
                let minutes = spends.entry(fields.number()).or_default();
                minutes.push((Minute(fields.narrow()), fields.number().cast_signed()));
            }
        })?;
        spends.values_mut().for_each(|minutes| minutes.sort_unstable());
        Ok(spends)
    }
}

impl Task for Restate {
    const STAGE: &'static str = "restate";
    const IS_KEPT: bool = false;
    type Output = Vec<ReportFile>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<ReportFile>, ArchiveError> {
        let mut join = Join::load(context, self.counting.as_ref())?;
        let mut campaigns = std::mem::take(&mut join.campaigns);
        let Some(writing) = self.writing else {
            campaigns.into_iter().for_each(|id| put_ads(&join.take(id), &join.texts, context.outputs.of(ADS)));
            return Ok(Vec::new());
        };
        for bill in self.bills.iter().flat_map(ByCampaign::all) {
            campaigns.insert(bill.campaign_id);
            join.texts.name(bill.campaign_id, &bill.campaign_text);
        }
        let mut spends = self.spends_elsewhere(context)?;
        let mut writer = SumWriter::new(context, writing.sums());
        for campaign_id in campaigns {
            let mut campaign = join.take(campaign_id);
            let own_keys = campaign_keys(campaign_id);
            let has_midnight = self.keys.contains(own_keys.start());
            let is_whole = has_midnight && self.keys.contains(own_keys.end()) && !writing.keeps_users;
            if writing.has_minutes {
                writing.add_minutes(&campaign, &mut join, &mut writer.files)?;
            }
            if let Some(bills) = &self.bills {
                let bill = bills.of(campaign_id).next().cloned().unwrap_or_default();
                let elsewhere = spends.remove(&campaign_id).unwrap_or_default();
                allocate(&bill, &mut campaign.rows, &elsewhere);
                if has_midnight && elsewhere.is_empty() && !campaign.rows.iter().any(is_charged) {
                    campaign.rows.splice(..0, placeholder(&bill, writing.day.minutes().start));
                }
                writer.files.add(
                    Kind::Unbilled,
                    campaign.rows.iter().filter(|row| row.has_amounts()),
                    &mut join.texts,
                )?;
            }
            put_ads(&campaign, &join.texts, context.outputs.of(ADS));
            if writing.has_quarters {
                writer.add_quarters(&campaign.rows, is_whole, &mut join.texts, &mut context.outputs)?;
            }
            let peer = self.currency_peers.of(campaign_id).next().copied().unwrap_or(campaign_id);
            writer.add_hours(&campaign.rows, is_whole, peer, &mut join.texts, &mut context.outputs)?;
        }
        writer.finish(&mut context.outputs)
    }
}
