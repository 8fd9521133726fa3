//! The answer to a budget check for one campaign.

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

    /// Converts a share in permille to a decision. A share above 1,000 is an error, and errors fail closed as *pause*.
    pub fn of_permille(serve_permille: u32) -> BudgetDecision {
        match u16::try_from(serve_permille) {
            Ok(1_000) => BudgetDecision::Serve,
            Ok(serve_permille @ 1..1_000) => BudgetDecision::Throttle { serve_permille },
            _ => BudgetDecision::Pause,
        }
    }
}

/// The terms of the money at risk: `velocity × blind time + leased`. Amounts are in the campaign's currency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RiskInputs {
    /// Spend per second: the observed rate, or the rate of a burst that could start at any moment if that is higher.
    pub velocity_micros: Micros,
    /// See [`Rate::error_micros`](crate::velocity::Rate::error_micros).
    pub velocity_error_micros: Micros,
    /// Blind time: from the newest click that is certainly counted to the expiry of the answer. `None` if unknown.
    pub blind_ms: Option<u32>,
    pub leased_micros: Micros,
    /// Price of one click, which is the lower bound of the money at risk.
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
    /// Spend that may go uncounted until the answer expires, plus the amount that ad servers have leased. `None` if the
    /// campaign is not known.
    pub at_risk: Option<Money>,
    pub risk_inputs: RiskInputs,
    /// Wall time before which every arrived click is in `remaining`; 0 if nothing is known.
    pub as_of_ms: UnixMillis,
    /// Age of the replica's proof that it is current; `None` if it has no proof.
    pub staleness: Option<Duration>,
    /// Wall time from which the answer means *pause*, wherever it is kept.
    pub expires_at_ms: UnixMillis,
    /// How long after expiry an ad server that reaches no node may still serve a reduced share. The campaign's
    /// tolerance covers that spend.
    pub grace: Duration,
    /// Stable code for the reason of the decision, for log output and for the caller.
    pub reason: &'static str,
}

impl BudgetAnswer {
    /// Whether the answer is still valid. A *pause* never expires, because it permits no spend.
    pub fn holds_at(&self, now_ms: UnixMillis) -> bool {
        !self.decision.is_positive() || now_ms < self.expires_at_ms
    }
}
