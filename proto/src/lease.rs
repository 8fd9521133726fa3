//! Leases of budgets: what an ad server asks for, what it holds, and how its clicks name it.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::event_time::UnixMillis;
use crate::identity::ids::CampaignId;
use crate::money::Micros;

/// How long leases may live. The longest is what the budget of a dead ad server waits for.
pub const LEASE_LIFE_MS: RangeInclusive<u64> = 1_000..=120_000;

/// The key of a lease is remembered for at least so long after its end.
pub const LEASE_KEY_KEPT_S: u64 = 15 * 60;

/// Names a lease of a campaign's budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeaseId {
    /// The second of the log's time in which it ends.
    pub ends_s: u64,
    /// The entry that granted it.
    pub granted_at: u64,
}

/// Reserves an amount of a campaign's budget for one ad server. The lease ends after `life_ms`, without a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawLease {
    pub campaign_id: CampaignId,
    pub amount_micros: Micros,
    /// One of [`LEASE_LIFE_MS`].
    pub life_ms: u64,
    /// While the lease lives, a repeat with the same key gets the same lease.
    pub key: u128,
    /// Random: only the ad server that draws the lease can settle it, and make clicks that it pays for.
    pub secret: u64,
    /// A time that the log's clock had certainly reached when the lease was asked for.
    pub log_now_ms: UnixMillis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettleLease {
    pub lease: LeaseToken,
    /// What the clicks cost that the ad server has sent or still expects. The rest of the lease is free at once.
    pub used_micros: Micros,
    /// As in [`DrawLease`].
    pub log_now_ms: UnixMillis,
}

/// A lease in the hands of its ad server. Clicks have its text as their `impression_token`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeaseToken {
    pub campaign_id: CampaignId,
    pub id: LeaseId,
    pub secret: u64,
}

/// The longest text of a token: four numbers in hexadecimal.
const TOKEN_BYTES_MAX: usize = 4 * 16 + 3;

impl LeaseToken {
    /// `None` for any other token: ad servers may have their own.
    pub fn read(token: &[u8]) -> Option<LeaseToken> {
        if token.len() > TOKEN_BYTES_MAX {
            return None;
        }
        let mut numbers = std::str::from_utf8(token).ok()?.split('-').map(|part| u64::from_str_radix(part, 16).ok());
        let token = LeaseToken {
            campaign_id: numbers.next()??,
            id: LeaseId { ends_s: numbers.next()??, granted_at: numbers.next()?? },
            secret: numbers.next()??,
        };
        numbers.next().is_none().then_some(token)
    }
}

impl fmt::Display for LeaseToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LeaseToken { campaign_id, id: LeaseId { ends_s, granted_at }, secret } = self;
        write!(f, "{campaign_id:x}-{ends_s:x}-{granted_at:x}-{secret:x}")
    }
}

/// Clicks of one checkpoint that a lease pays for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseCharge {
    pub lease: LeaseToken,
    pub clicks: u64,
}

/// The most charges of one checkpoint; a lease has one for each price. Further clicks are charged to no lease, and
/// their leases end by themselves.
pub const CHARGES_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_token_is_read_as_it_is_written(campaign_id in any::<u64>(), ends_s in any::<u64>(), granted_at in any::<u64>(), secret in any::<u64>()) {
            let token = LeaseToken { campaign_id, id: LeaseId { ends_s, granted_at }, secret };
            prop_assert_eq!(LeaseToken::read(token.to_string().as_bytes()), Some(token));
        }

        #[test]
        fn garbage_is_no_lease(garbage in proptest::collection::vec(any::<u8>(), 0..80)) {
            if let Some(token) = LeaseToken::read(&garbage) {
                prop_assert!(token.to_string().len() <= garbage.len());
            }
        }
    }

    #[test]
    fn other_tokens_are_left_alone() {
        for other in ["", "7", "1-2-3", "1-2-3-4-5", "1-2-3-x", "1--3-4", "eyJhbGciOi.J9"] {
            assert_eq!(LeaseToken::read(other.as_bytes()), None, "{other}");
        }
    }
}
