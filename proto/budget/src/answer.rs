//! What the budget lane answers about one campaign.

use std::time::Duration;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Micros, Money};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BudgetDecision {
    Serve,
    /// Serve this many of a thousand impressions, 1 to 999.
    Throttle {
        serve_permille: u16,
    },
    Pause,
}

impl BudgetDecision {
    /// Whether impressions may be served at all.
    pub fn is_positive(self) -> bool {
        self != BudgetDecision::Pause
    }

    /// How many of a thousand impressions may be served.
    pub fn serve_permille(self) -> u16 {
        match self {
            BudgetDecision::Serve => 1_000,
            BudgetDecision::Throttle { serve_permille } => serve_permille,
            BudgetDecision::Pause => 0,
        }
    }

    /// Any number above 1,000 is an error, and errors are *pause*.
    pub fn of_permille(serve_permille: u32) -> BudgetDecision {
        match u16::try_from(serve_permille) {
            Ok(1_000) => BudgetDecision::Serve,
            Ok(serve_permille @ 1..1_000) => BudgetDecision::Throttle { serve_permille },
            _ => BudgetDecision::Pause,
        }
    }
}

/// What the money at risk is made of: `velocity × blind time + leased`. Amounts are in the campaign's currency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RiskInputs {
    /// What the campaign spends in a second, or may begin to spend at any moment.
    pub velocity_micros: Micros,
    /// See [`Rate::error_micros`](crate::velocity::Rate::error_micros).
    pub velocity_error_micros: Micros,
    /// From the newest click that is certainly counted to the end of the answer. `None` if that is not known.
    pub blind_ms: Option<u32>,
    pub leased_micros: Micros,
    /// At least one click is at risk.
    pub cost_per_click_micros: Micros,
    /// How many of a million impressions pacing holds back.
    pub withheld_ppm: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BudgetAnswer {
    pub campaign_id: CampaignId,
    pub decision: BudgetDecision,
    /// Budget less spend as counted; negative once overspent. `None` if the campaign is not known.
    pub remaining: Option<Money>,
    /// What may be spent unseen until the answer expires, and what ad servers have leased. `None` if the campaign is
    /// not known.
    pub at_risk: Option<Money>,
    pub risk_inputs: RiskInputs,
    /// Wall time before which every arrived click is in `remaining`; 0 if nothing is known.
    pub as_of_ms: UnixMillis,
    /// Age of the replica's proof that it is current; `None` if it has no proof.
    pub staleness: Option<Duration>,
    /// Wall time from which the answer means *pause*, wherever it is kept.
    pub expires_at_ms: UnixMillis,
    /// If no node can be reached then, a part may be served for so much longer: the campaign's tolerance covers it.
    pub grace: Duration,
    /// Stable text for logs and for the caller.
    pub reason: &'static str,
}

impl BudgetAnswer {
    /// Whether the answer still permits what it says. A *pause* never expires: it permits nothing.
    pub fn holds_at(&self, now_ms: UnixMillis) -> bool {
        !self.decision.is_positive() || now_ms < self.expires_at_ms
    }
}
