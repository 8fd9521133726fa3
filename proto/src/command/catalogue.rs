//! What the commands of the catalogue carry: the texts of ids, ads, and the terms and states of campaigns.

use serde::{Deserialize, Serialize};

use crate::delivery::{Delivery, LocalDay};
use crate::event_time::{Minute, UnixMillis};
use crate::identity::id_text::TextSpan;
use crate::identity::ids::{AdId, AdvertiserId, CampaignId};
use crate::identity::text_list::TextList;
use crate::money::{Currency, Micros};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepTexts {
    /// The clicks that name the texts are of these minutes. `None`: the catalogue names them, and they stay.
    pub span: Option<TextSpan>,
    /// At most [`TEXTS_PER_COMMAND_MAX`].
    pub texts: TextList,
}

/// Apply compares every text with its id, which takes a tenth of a microsecond each.
pub const TEXTS_PER_COMMAND_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdEntry {
    pub ad_id: AdId,
    pub campaign_id: CampaignId,
    /// If present, the only revision that this may replace; 0 for an ad that does not exist yet.
    pub expected_revision: Option<u64>,
}

/// An ad has left a campaign. A move to another advertiser is called a handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AdMove {
    pub ad_id: AdId,
    /// Wall time of the proposer.
    pub at_ms: UnixMillis,
    pub from: CampaignId,
}

/// The most ads in one command.
pub const ADS_PER_COMMAND_MAX: usize = 10_000;

/// What an advertiser agreed to. Only the revision, which the state machine sets, decides which of two is newer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CampaignTerms {
    pub campaign_id: CampaignId,
    pub advertiser_id: AdvertiserId,
    pub name: String,
    pub currency: Currency,
    pub cost_per_click_micros: Micros,
    pub budget_micros: Micros,
    /// The published overage tolerance: what staleness may cost before budget checks answer pause.
    pub tolerance_micros: Micros,
    /// Wall time of the node that accepted the change, or later. Clicks from here on are billed by these terms.
    pub effective_from_ms: UnixMillis,
    /// If present, the only revision that these terms may replace; another one is a conflict (`If-Match`).
    pub expected_revision: Option<u64>,
}

impl CampaignTerms {
    /// In US dollars and always in force; without a name, a tolerance or a condition.
    pub fn plain(campaign_id: CampaignId, cost_per_click_micros: Micros, budget_micros: Micros) -> CampaignTerms {
        CampaignTerms {
            campaign_id,
            advertiser_id: 1,
            name: String::new(),
            currency: Currency::USD,
            cost_per_click_micros,
            budget_micros,
            tolerance_micros: 0,
            effective_from_ms: 0,
            expected_revision: None,
        }
    }
}

/// Terms that also say when the campaign is shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveredTerms {
    pub terms: CampaignTerms,
    pub delivery: Delivery,
}

/// Names terms that are planned for a campaign.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PlannedTerms {
    pub campaign_id: CampaignId,
    pub effective_from_ms: UnixMillis,
}

/// Who changes the state of a campaign, and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateAuthor {
    /// At most [`crate::limits::WHO_BYTES_MAX`] bytes. Empty on a node without an access file.
    pub name: String,
    /// Otherwise it is the campaign's advertiser.
    pub is_operator: bool,
    /// Wall time of the node that took the request.
    pub at_ms: UnixMillis,
}

/// What the verdicts of all nightly reviews and rescores give back to a campaign, beyond the credits of the topic
/// `verdicts`. It is negative if they have mostly cleared clicks that the topic had credited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NightlyCredit {
    pub clicks: i64,
    pub micros: Micros,
    /// All those clicks are in earlier minutes.
    pub before: Minute,
    /// Changes whenever a billing run has read their verdicts again, also if the amount stays the same.
    pub version: i64,
}

/// What the final bills charge a campaign. The *open day* is the first UTC day whose bill is still to come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalBill {
    /// For all clicks before the open day, and for the late and imported clicks since.
    pub closed_micros: Micros,
    /// The part of the nightly credit that is for clicks since the open day.
    pub open_credit_micros: Micros,
    /// For all days. Only a campaign that was charged before its group kept accounts needs it.
    pub total_micros: Micros,
    /// What the stream has charged and those bills give away. Only such a campaign needs it, too.
    pub given_away_micros: Micros,
}

/// What the bills will charge a campaign for its recent imported clicks, which the stream never counts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedSpend {
    /// For the days whose bills are not final yet.
    pub open_micros: Micros,
    /// For the newest local days of a daily budget, whether their bills are final or not.
    pub local_days: Vec<(LocalDay, Micros)>,
}

impl ImportedSpend {
    pub const LOCAL_DAYS_MAX: usize = 2;
}

/// The most amounts, credits or bills in one `SetBilled`, `SetFinalBills` or `SetImported`.
pub const BILLED_LATE_PER_COMMAND_MAX: usize = 10_000;
