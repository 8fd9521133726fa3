//! The invalid clicks of a campaign, one by one.

use clicktally_fraud_marks::reason::Reason;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

/// The place of a click in the list: its event time and its id.
pub type ListPlace = (UnixMillis, u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListQuery {
    pub campaign_id: CampaignId,
    /// Inclusive.
    pub from: ListPlace,
    /// Exclusive.
    pub to_ms: UnixMillis,
    /// A click that is dated further ahead of its arrival is quarantined.
    pub max_ahead_ms: u64,
    pub items_max: usize,
}

/// Why a click is in the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    /// General or sophisticated, also if the mark is only observed.
    pub class: TrafficClass,
    /// `None`: the click was marked at capture.
    pub tier: Option<VerdictTier>,
    /// The name of a rule, or a judge's free text. Advertisers get [`Mark::group`] instead.
    pub reason: String,
    pub is_enforced: bool,
}

impl Mark {
    /// One of a few fixed words, whatever the judge wrote.
    pub fn group(&self) -> &'static str {
        match Reason::parse(&self.reason) {
            Some(reason) => reason.group(),
            None if self.tier == Some(VerdictTier::Review) => "review",
            None => "other",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedClick {
    pub click_id: u64,
    pub event_id: String,
    pub event_time_ms: UnixMillis,
    /// As its user writes it.
    pub ad_id: String,
    /// Empty if the click names none.
    pub publisher: String,
    /// Empty if it is not known.
    pub country: String,
    pub mark: Mark,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListPage {
    /// In the order of their places.
    pub items: Vec<ListedClick>,
    /// Where the next page begins. A page that is not full may have one too.
    pub next: Option<ListPlace>,
}

/// Why there is no page.
#[derive(Debug)]
pub enum Unlisted {
    /// A range with the same start and this end is small enough. `None`: not even a minute is.
    TooLarge { fitting_to_ms: Option<UnixMillis> },
    /// The cause, for operators.
    Unavailable(Box<dyn std::error::Error + Send + Sync>),
}

#[async_trait::async_trait]
pub trait InvalidClicks: Send + Sync {
    /// Knows every click and verdict that was readable in the log when it was called. It may take seconds, and may be
    /// cancelled.
    ///
    /// # Errors
    /// The range has too many clicks or verdicts; or the archive or the log cannot be read.
    async fn page(&self, query: ListQuery) -> Result<ListPage, Unlisted>;
}
