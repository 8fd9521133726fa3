//! Sums the rows of minutes as they come from a file or from PostgreSQL, in the order of campaign, ad and time. Pure.

use std::collections::BTreeMap;

use clicktally_proto::event_time::Minute;

use crate::reports::files::reader::CountsRow;
use crate::reports::rules::report_counts::{ReportCounts, ReportKey};
use crate::reports::sums::sum_rows::AdSum;

/// The sums of one ad in one hour or quarter hour, by dimensions.
#[derive(Debug, Default)]
pub(super) struct MinuteSums(BTreeMap<ReportKey, ReportCounts>);

impl MinuteSums {
    /// Adds the row to the sum of the period that starts at `begins`. Returns the sums that no later row can change.
    pub(super) fn add(&mut self, row: CountsRow<'_>, begins: Minute) -> Vec<AdSum> {
        let CountsRow { campaign_id, ad_id, dimensions, campaign_text, ad_text, counts, .. } = row;
        let is_other = |key: &ReportKey| (key.campaign_id, key.ad_id, key.begins) != (campaign_id, ad_id, begins);
        let finished = if self.0.keys().next().is_some_and(is_other) { self.take() } else { Vec::new() };
        let key = ReportKey { begins, campaign_id, ad_id, dimensions: dimensions.map(str::to_owned) };
        let (campaign_text, ad_text) = (campaign_text.to_owned(), ad_text.to_owned());
        self.0.entry(key).or_default().merge(ReportCounts { campaign_text, ad_text, ..counts });
        finished
    }

    /// Returns the sums so far, and forgets them. Counts saturate at the largest `bigint`, as the sums in SQL do.
    pub(super) fn take(&mut self) -> Vec<AdSum> {
        let mut sums = Vec::from_iter(std::mem::take(&mut self.0));
        for (_, sum) in &mut sums {
            for count in [&mut sum.clicks, &mut sum.invalid_clicks, &mut sum.sophisticated_clicks, &mut sum.costs.count]
            {
                *count = (*count).min(i64::MAX.cast_unsigned());
            }
        }
        sums
    }
}
