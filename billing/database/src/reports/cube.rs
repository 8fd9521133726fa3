//! The sums of an hour or a day over all campaigns, by dimensions: the rows of `reports.cube_hour` and
//! `reports.cube_day`. Pure.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::CampaignId;

use super::report_counts::{ReportCounts, ReportKey};

/// Sums that are held at once. Each has a sketch of some kilobytes.
const SUMS_MAX: usize = 4_096;

/// Which amounts may share a row. A reader finds the currency of a row by one of its campaigns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Payment {
    Free,
    In(String),
    /// The catalogue does not have the terms of this campaign yet.
    Unknown(CampaignId),
}

#[derive(Debug, Default)]
pub(super) struct Cube {
    sums: BTreeMap<([String; 4], Payment), (CampaignId, ReportCounts)>,
}

impl Cube {
    /// `currency`: that of the key's campaign.
    pub(super) fn add(&mut self, key: &ReportKey, counts: &ReportCounts, currency: Option<&str>) {
        let payment = match currency {
            _ if !counts.is_paid() => Payment::Free,
            Some(currency) => Payment::In(currency.to_owned()),
            None => Payment::Unknown(key.campaign_id),
        };
        let first = || (key.campaign_id, ReportCounts::default());
        let (_, sum) = self.sums.entry((key.dimensions.clone(), payment)).or_insert_with(first);
        sum.merge(ReportCounts { campaign_text: String::new(), ad_text: String::new(), ..counts.clone() });
    }

    pub(super) fn is_full(&self) -> bool {
        self.sums.len() >= SUMS_MAX
    }

    /// The rows so far. The cube is empty afterwards.
    pub(super) fn take(&mut self) -> Vec<(ReportKey, ReportCounts)> {
        let row = |((dimensions, _), (campaign_id, counts))| {
            (ReportKey { campaign_id, dimensions, ..ReportKey::default() }, counts)
        };
        std::mem::take(&mut self.sums).into_iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_one_currency_and_names_a_campaign_that_paid_in_it() {
        let mut cube = Cube::default();
        for (campaign_id, spend_micros, currency) in [
            (1, 0, Some("JPY")),
            (2, 5, Some("EUR")),
            (3, 7, Some("USD")),
            (4, 6, Some("EUR")),
            (5, 1, None),
            (6, 2, None),
        ] {
            let counts = ReportCounts { clicks: 1, spend_micros, ..ReportCounts::default() };
            cube.add(&ReportKey { campaign_id, ad_id: 9, ..ReportKey::default() }, &counts, currency);
        }
        let rows: Vec<_> =
            cube.take().iter().map(|(key, sum)| (key.campaign_id, sum.clicks, sum.spend_micros)).collect();
        assert_eq!(rows, [(1, 1, 0), (2, 2, 11), (3, 1, 7), (5, 1, 1), (6, 1, 2)]);
        assert_eq!(cube.take(), []);
    }
}
