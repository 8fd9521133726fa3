//! The sums of an hour or a day over all campaigns, by dimensions: the rows of `reports.cube_hour` and
//! `reports.cube_day`. Pure.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::CampaignId;

use crate::reports::rules::report_counts::{ReportCounts, ReportKey};

/// Sums that are held at once. Each has a sketch of some kilobytes.
const SUMS_MAX: usize = 4_096;

/// Decides which amounts may share a row: only amounts in the same currency. A reader finds a row's currency through
/// its campaign id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Payment {
    Free,
    In(String),
    /// The catalogue does not have the terms of this campaign yet.
    Unknown(CampaignId),
}

/// Sums by dimensions and currency.
#[derive(Debug, Default)]
pub struct Cube {
    sums: BTreeMap<([String; 4], Payment), (CampaignId, ReportCounts)>,
}

impl Cube {
    /// Adds an ad's sum to the cube. `currency` is the currency of the key's campaign.
    pub fn add(&mut self, key: &ReportKey, counts: &ReportCounts, currency: Option<&str>) {
        let payment = match currency {
            _ if !counts.is_paid() => Payment::Free,
            Some(currency) => Payment::In(currency.to_owned()),
            None => Payment::Unknown(key.campaign_id),
        };
        let first = || (key.campaign_id, ReportCounts::default());
        let (campaign_id, sum) = self.sums.entry((key.dimensions.clone(), payment)).or_insert_with(first);
        // The lowest campaign id represents the row, so the result does not depend on the input order.
        *campaign_id = key.campaign_id.min(*campaign_id);
        sum.merge(ReportCounts { campaign_text: String::new(), ad_text: String::new(), ..counts.clone() });
    }

    pub fn is_full(&self) -> bool {
        self.sums.len() >= SUMS_MAX
    }

    /// The rows so far. The cube is empty afterwards.
    pub fn take(&mut self) -> Vec<(ReportKey, ReportCounts)> {
        let row = |((dimensions, _), (campaign_id, counts))| {
            (ReportKey { campaign_id, dimensions, ..ReportKey::default() }, counts)
        };
        std::mem::take(&mut self.sums).into_iter().map(row).collect()
    }
}
