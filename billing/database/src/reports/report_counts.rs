//! What a row of a report counts, merged from rows of any level. Pure.

use std::collections::BTreeSet;

use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;

/// What tells the rows of a report apart. What a report does not ask for is 0 or empty in all of its rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReportKey {
    pub begins: Minute,
    pub campaign_id: CampaignId,
    pub ad_id: AdId,
    /// In the order of `Dimension::ALL`.
    pub dimensions: [String; 4],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportCounts {
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// Those of the invalid clicks that an analysis found, and not a rule.
    pub sophisticated_clicks: u64,
    /// In the currency of `paying`, if they share one.
    pub spend_micros: Micros,
    pub costs: CostSum,
    /// `None` if a part was written before users were kept.
    pub users: Option<UserSketch>,
    /// The highest of any part.
    pub revision: u64,
    /// The campaigns with any spend or cost.
    pub paying: BTreeSet<CampaignId>,
    /// As their users write them. Empty for a number, and where the report does not ask for it.
    pub campaign_text: String,
    pub ad_text: String,
}

/// No clicks.
impl Default for ReportCounts {
    fn default() -> ReportCounts {
        ReportCounts {
            clicks: 0,
            invalid_clicks: 0,
            sophisticated_clicks: 0,
            spend_micros: 0,
            costs: CostSum::default(),
            users: Some(UserSketch::default()),
            revision: 0,
            paying: BTreeSet::new(),
            campaign_text: String::new(),
            ad_text: String::new(),
        }
    }
}

impl ReportCounts {
    /// Amounts saturate, as everywhere in the stream.
    pub fn merge(&mut self, other: ReportCounts) {
        self.clicks = self.clicks.saturating_add(other.clicks);
        self.invalid_clicks = self.invalid_clicks.saturating_add(other.invalid_clicks);
        self.sophisticated_clicks = self.sophisticated_clicks.saturating_add(other.sophisticated_clicks);
        self.spend_micros = self.spend_micros.saturating_add(other.spend_micros);
        self.costs.merge(other.costs);
        self.users = self.users.take().zip(other.users).map(|(mut ours, theirs)| {
            ours.merge(&theirs);
            ours
        });
        self.revision = self.revision.max(other.revision);
        self.paying.extend(other.paying);
        for (ours, theirs) in [(&mut self.campaign_text, other.campaign_text), (&mut self.ad_text, other.ad_text)] {
            if ours.is_empty() {
                *ours = theirs;
            }
        }
    }

    /// Whether it has any amount, and so needs a currency.
    pub fn is_paid(&self) -> bool {
        self.spend_micros != 0 || self.costs.count > 0
    }

    /// The same counts, as those of one campaign.
    #[must_use]
    pub fn of_campaign(mut self, campaign_id: CampaignId) -> ReportCounts {
        self.paying = self.is_paid().then_some(campaign_id).into_iter().collect();
        self
    }

    /// A row that a recalculation has emptied stays in its table.
    pub fn has_clicks(&self) -> bool {
        self.clicks > 0 || self.invalid_clicks > 0
    }
}
