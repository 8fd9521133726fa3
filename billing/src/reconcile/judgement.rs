//! The result of reconciling a day. Pure: the compared campaigns go in, the causes of every difference come out.

use std::collections::BTreeMap;

use clicktally_database::Day;
use clicktally_database::billing::{BatchAmounts, CampaignAmounts, DayTotals, DayVerdict, LogGap, NewDifference};

use super::compare::ComparedCampaign;
use super::explain::Cause;
use super::summary::ReconciliationSummary;
use crate::bill::Terms;
use crate::error::{BillingError, unsigned};

/// What stream and batch have of a day.
#[derive(Debug, Clone)]
pub struct ComparedDay<'a> {
    pub day: Day,
    /// The campaigns for which the stream or the batch has a window.
    pub campaigns: BTreeMap<i64, ComparedCampaign>,
    /// Offset ranges in the day's files that an operator has skipped or declared lost.
    pub gaps: Vec<LogGap>,
    /// Clicks that were counted and not billed, as (campaign, cause, clicks).
    pub unbilled: Vec<(i64, String, i64)>,
    /// All revisions of all campaigns, in any order.
    pub terms: &'a [Terms],
    pub batch_amounts: BTreeMap<i64, BatchAmounts>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement {
    /// The differences of campaign scope.
    pub differences: Vec<NewDifference>,
    pub amounts: Vec<CampaignAmounts>,
    pub summary: ReconciliationSummary,
    pub verdict: DayVerdict,
}

impl ComparedDay<'_> {
    /// Explains the day's differences and decides whether they page. `max_ahead_ms` is how far ahead of its arrival a
    /// click may be dated.
    ///
    /// # Errors
    /// `Overflow`.
    pub fn judge(&self, max_ahead_ms: u64) -> Result<Judgement, BillingError> {
        let sum = |clicks: &mut dyn Iterator<Item = i64>| unsigned(clicks.fold(0, i64::saturating_add), "clicks");
        let totals = DayTotals {
            batch_clicks: sum(&mut self.campaigns.values().map(|campaign| campaign.batch_clicks))?,
            stream_clicks: sum(&mut self.campaigns.values().map(|campaign| campaign.stream_clicks))?,
            billed_clicks: sum(&mut self.batch_amounts.values().map(|amounts| amounts.billed_clicks))?,
        };
        let (differences, amounts) = (self.campaign_differences(), self.compare_amounts(max_ahead_ms)?);
        let absolute = |cause: Cause| match cause.scope() {
            "campaign" => {
                differences.iter().filter(|d| d.cause == cause.as_str()).map(|d| d.clicks.unsigned_abs()).sum()
            }
            _ => self
                .campaigns
                .values()
                .filter_map(|of| of.causes.get(&cause))
                .fold(0, |all, sums| sums.1.saturating_add(all)),
        };
        let summary = ReconciliationSummary::new(self.day, totals, absolute, &amounts, self.gaps.clone())?;
        let ReconciliationSummary { unexplained, unexplained_amounts, .. } = summary;
        let verdict = DayVerdict { totals, unexplained, unexplained_amounts, pages: summary.pages() };
        Ok(Judgement { differences, amounts, summary, verdict })
    }

    /// The windows' causes by campaign, and what was counted but not billed.
    fn campaign_differences(&self) -> Vec<NewDifference> {
        let mut causes: BTreeMap<(i64, Cause), i64> = BTreeMap::new();
        for (campaign_id, campaign) in &self.campaigns {
            causes.extend(campaign.causes.iter().map(|(cause, (clicks, _))| ((*campaign_id, *cause), *clicks)));
        }
        for (campaign_id, name, clicks) in &self.unbilled {
            // A cause that this build does not know explains nothing.
            let cause = Cause::ALL.into_iter().find(|cause| cause.as_str() == name).unwrap_or(Cause::Unexplained);
            let sum = causes.entry((*campaign_id, cause)).or_default();
            *sum = sum.saturating_sub(*clicks);
        }
        let difference = |((campaign_id, cause), clicks): ((i64, Cause), i64)| {
            let stream_clicks = self.campaigns.get(&campaign_id).map_or(0, |campaign| campaign.stream_clicks);
            let batch_clicks = self.batch_amounts.get(&campaign_id).map_or(0, |amounts| amounts.billed_clicks);
            NewDifference { campaign_id, window: None, cause: cause.as_str(), stream_clicks, batch_clicks, clicks }
        };
        causes.into_iter().filter(|(_, clicks)| *clicks != 0).map(difference).collect()
    }

    /// The amounts of every campaign with clicks on the day, unless its currency changed.
    fn compare_amounts(&self, max_ahead_ms: u64) -> Result<Vec<CampaignAmounts>, BillingError> {
        let mut terms: BTreeMap<i64, Vec<&Terms>> = BTreeMap::new();
        for revision in self.terms {
            terms.entry(revision.campaign_id).or_default().push(revision);
        }
        let mut amounts = Vec::new();
        for (&campaign_id, &ComparedCampaign { by_minute, ref whole_day, .. }) in &self.campaigns {
            let terms = terms.get(&campaign_id).map_or(&[][..], Vec::as_slice);
            let batch = self.batch_amounts.get(&campaign_id).copied().unwrap_or_default();
            amounts.extend(by_minute.compare(campaign_id, terms, whole_day.as_slice(), batch, max_ahead_ms)?);
        }
        Ok(amounts)
    }
}
