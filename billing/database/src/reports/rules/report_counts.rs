//! What a row of a report counts, merged from rows of any level. Pure.

use std::collections::BTreeSet;

use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;

use crate::column::to_sketch;
use crate::error::DatabaseError;

/// The key of a report row. A field that the report is not broken down by is 0 or empty in all rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReportKey {
    pub begins: Minute,
    pub campaign_id: CampaignId,
    pub ad_id: AdId,
    /// The row's dimension values, in the order of `Dimension::ALL`.
    pub dimensions: [String; 4],
}

/// The distinct users of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Users {
    /// Some part of the row was written before user sketches were stored.
    Unknown,
    Sketch(UserSketch),
    /// A stored estimate, used when one stored sum makes up the whole row. It cannot be merged.
    Estimate(u64),
}

/// No users.
impl Default for Users {
    fn default() -> Users {
        Users::Sketch(UserSketch::EMPTY)
    }
}

impl Users {
    /// From a column `user_sketch`.
    pub(crate) fn of_stored(sketch: Option<&[u8]>) -> Result<Users, DatabaseError> {
        Ok(to_sketch(sketch)?.map_or(Users::Unknown, Users::Sketch))
    }

    /// For a column `user_sketch`.
    pub(crate) fn stored(&self) -> Option<Vec<u8>> {
        match self {
            Users::Sketch(sketch) => Some(sketch.to_bytes()),
            Users::Unknown | Users::Estimate(_) => None,
        }
    }

    /// `None` if they are not known.
    pub fn estimate(&self) -> Option<u64> {
        match self {
            Users::Unknown => None,
            Users::Sketch(sketch) => Some(sketch.estimate()),
            Users::Estimate(estimate) => Some(*estimate),
        }
    }

    pub(crate) fn merge(&mut self, other: &Users) {
        let is_sole = |users: &Users| matches!(users, Users::Estimate(_));
        assert!(!is_sole(self) && !is_sole(other), "a stored estimate is read only for a row that has no other part");
        match (&mut *self, other) {
            (Users::Sketch(ours), Users::Sketch(theirs)) => ours.merge(theirs),
            _ => *self = Users::Unknown,
        }
    }
}

/// The totals of the parts of a row that fall on billed days. Amounts are before tax.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Billed {
    /// The valid clicks on those days.
    pub clicks: u64,
    pub billed_micros: Micros,
    /// The price of valid clicks beyond a budget.
    pub given_away_micros: Micros,
}

/// Clicks that a row counts as valid and that live verdicts have made invalid since, with their price. The figures are
/// negative for clicks that became valid again after a recalculation had counted them as invalid.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Marked {
    pub clicks: i64,
    pub micros: Micros,
    pub revision: u64,
    /// The part of `clicks` that falls on billed days.
    pub billed_clicks: i64,
}

impl Marked {
    /// A mark of replicated state.
    pub fn of(clicks: u64, micros: Micros, revision: u64) -> Marked {
        Marked { clicks: i64::try_from(clicks).unwrap_or(i64::MAX), micros, revision, billed_clicks: 0 }
    }

    pub fn merge(&mut self, other: Marked) {
        self.clicks = self.clicks.saturating_add(other.clicks);
        self.micros = self.micros.saturating_add(other.micros);
        self.revision = self.revision.max(other.revision);
        self.billed_clicks = self.billed_clicks.saturating_add(other.billed_clicks);
    }
}

/// The default has no clicks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportCounts {
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// The invalid clicks that an analysis found (SIVT), as opposed to a rule.
    pub sophisticated_clicks: u64,
    /// The spend. It is in one currency only if all campaigns in `paying` share that currency.
    pub spend_micros: Micros,
    /// The billed totals. `None` if no part of the row falls on a billed day.
    pub billed: Option<Billed>,
    /// The impressions, or `None` if unknown. They are set on a finished row, and never merged.
    pub impressions: Option<u64>,
    pub costs: CostSum,
    pub users: Users,
    /// The highest revision of any part of the row.
    pub revision: u64,
    /// The campaigns with any spend or cost.
    pub paying: BTreeSet<CampaignId>,
    /// The string ids of the campaign and, in the next field, the ad. Empty for a numeric id, and if the report is not
    /// broken down by it.
    pub campaign_text: String,
    pub ad_text: String,
}

impl ReportCounts {
    /// Amounts saturate, as everywhere in the stream.
    pub fn merge(&mut self, other: ReportCounts) {
        self.clicks = self.clicks.saturating_add(other.clicks);
        self.invalid_clicks = self.invalid_clicks.saturating_add(other.invalid_clicks);
        self.sophisticated_clicks = self.sophisticated_clicks.saturating_add(other.sophisticated_clicks);
        self.spend_micros = self.spend_micros.saturating_add(other.spend_micros);
        if let Some(theirs) = other.billed {
            let ours = self.billed.get_or_insert_default();
            ours.clicks = ours.clicks.saturating_add(theirs.clicks);
            ours.billed_micros = ours.billed_micros.saturating_add(theirs.billed_micros);
            ours.given_away_micros = ours.given_away_micros.saturating_add(theirs.given_away_micros);
        }
        self.costs.merge(other.costs);
        self.users.merge(&other.users);
        self.revision = self.revision.max(other.revision);
        self.paying.extend(other.paying);
        for (ours, theirs) in [(&mut self.campaign_text, other.campaign_text), (&mut self.ad_text, other.ad_text)] {
            if ours.is_empty() {
                *ours = theirs;
            }
        }
    }

    /// Moves marked clicks from valid to invalid, and takes their price off the spend. The gross clicks stay the same,
    /// so no row appears or disappears. A mark may name a copy that the row lacks, so no figure goes below 0.
    ///
    /// Only the batch knows the class of a verdict. Until then the clicks count as sophisticated invalid traffic.
    pub fn subtract(&mut self, marked: Marked) {
        let gross_clicks = self.clicks.saturating_add(self.invalid_clicks);
        let general_clicks = self.invalid_clicks.saturating_sub(self.sophisticated_clicks);
        self.clicks = self.clicks.saturating_add_signed(marked.clicks.saturating_neg()).min(gross_clicks);
        self.invalid_clicks = gross_clicks - self.clicks;
        self.sophisticated_clicks = self.invalid_clicks.saturating_sub(general_clicks);
        self.spend_micros = if self.clicks == 0 { 0 } else { self.spend_micros.saturating_sub(marked.micros).max(0) };
        self.revision = self.revision.max(marked.revision);
        if let Some(billed) = &mut self.billed {
            billed.clicks = billed.clicks.saturating_add_signed(marked.billed_clicks.saturating_neg()).min(self.clicks);
        }
    }

    /// The estimate, but never more than the valid clicks. `None` if the users are not known.
    pub fn unique_users(&self) -> Option<u64> {
        self.users.estimate().map(|users| users.min(self.clicks))
    }

    /// The number of unique users for an answer. `None` if there are clicks but no user ids, because their number of
    /// users is unknown.
    pub fn shown_users(&self) -> Option<u64> {
        self.unique_users().filter(|users| *users > 0 || self.clicks == 0)
    }

    fn has_billed_amount(&self) -> bool {
        self.billed.is_some_and(|billed| billed.billed_micros != 0 || billed.given_away_micros != 0)
    }

    /// Whether it has any amount, and so needs a currency.
    pub fn is_paid(&self) -> bool {
        self.spend_micros != 0 || self.costs.count > 0 || self.has_billed_amount()
    }

    /// Attributes these counts to one campaign, which then pays for them.
    #[must_use]
    pub fn of_campaign(mut self, campaign_id: CampaignId) -> ReportCounts {
        self.paying = self.is_paid().then_some(campaign_id).into_iter().collect();
        self
    }

    /// Whether the row should appear in a report. A row that a recalculation has emptied stays in its table, but is
    /// hidden. A billed amount implies clicks, even if none are counted.
    pub fn has_clicks(&self) -> bool {
        self.clicks > 0 || self.invalid_clicks > 0 || self.has_billed_amount()
    }
}
