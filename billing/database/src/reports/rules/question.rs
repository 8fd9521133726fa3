//! What a report asks, and which tables answer it. Pure.

use std::ops::Range;

use clicktally_proto::counts::dimensions::DimensionFilter;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};

use super::report_counts::ReportKey;
use super::report_sql::{OF_AD, OF_AD_IN_CAMPAIGNS, OF_ALL, OF_CAMPAIGNS, Scope};

/// Growth factor of a page's queries: each covers about this many times the periods of the previous one.
pub(crate) const PERIODS_GROWTH: usize = 4;

/// Whose clicks a report is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReportSubject {
    Campaigns(Vec<CampaignId>),
    Ad(AdId),
    /// One ad within these campaigns, which are sorted. The campaigns are needed because advertisers may use the same
    /// ad id.
    AdInCampaigns(AdId, Vec<CampaignId>),
    AllCampaigns,
}

impl ReportSubject {
    /// The campaigns that the report is limited to. `None` if it can include any campaign.
    pub(crate) fn campaigns(&self) -> Option<&[CampaignId]> {
        match self {
            ReportSubject::Campaigns(ids) | ReportSubject::AdInCampaigns(_, ids) => Some(ids),
            ReportSubject::Ad(_) | ReportSubject::AllCampaigns => None,
        }
    }
}

/// The columns by which a report is broken down, besides time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Breakdown {
    pub by_campaign: bool,
    pub by_ad: bool,
    /// Whether rows are broken down by each dimension, in the order of `Dimension::ALL`.
    pub by_dimension: [bool; 4],
}

#[derive(Debug, Clone)]
pub struct ReportQuestion {
    pub subject: ReportSubject,
    pub filter: DimensionFilter,
    pub breakdown: Breakdown,
    /// The begin of each period, and the end of the last one, in order.
    pub bounds: Vec<Minute>,
    /// The last row of the page before.
    pub after: Option<ReportKey>,
    pub rows_max: usize,
}

impl ReportQuestion {
    /// Whether the report neither filters clicks nor splits them by ad or dimension. The sums of its subject then
    /// answer it.
    pub fn is_whole(&self) -> bool {
        self.filter.is_empty() && !self.breakdown.by_ad && self.breakdown.by_dimension == [false; 4]
    }

    /// From the begin of its first period to the end of its last.
    pub fn minutes(&self) -> Range<Minute> {
        self.bounds.first().copied().unwrap_or_default()..self.bounds.last().copied().unwrap_or_default()
    }

    /// The scope that has the fewest rows, and its ids.
    pub(crate) fn scope(&self) -> (Scope, Vec<u64>) {
        let Breakdown { by_campaign, by_ad, .. } = self.breakdown;
        let is_whole = self.is_whole();
        match &self.subject {
            ReportSubject::Ad(id) => (Scope::Details(OF_AD), vec![*id]),
            ReportSubject::AdInCampaigns(id, ids) => {
                (Scope::Details(OF_AD_IN_CAMPAIGNS), std::iter::once(id).chain(ids).copied().collect())
            }
            ReportSubject::Campaigns(ids) if is_whole => (Scope::Campaigns, ids.clone()),
            ReportSubject::Campaigns(ids) => (Scope::Details(OF_CAMPAIGNS), ids.clone()),
            ReportSubject::AllCampaigns if !by_campaign && !by_ad => (Scope::Cube, Vec::new()),
            ReportSubject::AllCampaigns if is_whole => (Scope::EachCampaign, Vec::new()),
            ReportSubject::AllCampaigns => (Scope::Details(OF_ALL), Vec::new()),
        }
    }

    /// The number of periods that the first query covers. Without a breakdown, each period has one row. Two are added:
    /// one for the cursor's period, and one to show whether another page follows.
    pub(crate) fn first_periods(&self) -> usize {
        if self.breakdown == Breakdown::default() { self.rows_max.saturating_add(2) } else { PERIODS_GROWTH }
    }
}

impl Breakdown {
    pub(crate) fn flags(self) -> [bool; 6] {
        let [device_type, country, region, ad_format] = self.by_dimension;
        [self.by_campaign, self.by_ad, device_type, country, region, ad_format]
    }
}
