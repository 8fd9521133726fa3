//! The horizon: the latest time by which data may expire. Pure.
//!
//! A wall clock may be years ahead, and a monotonic clock does not survive a restart. So a stored horizon follows the wall
//! clock, but gains only [`GAIN`] days for each day that the cluster runs. A wrong clock then deletes nothing that had
//! more than a few days left, and a machine that really was off catches up.

use std::time::Duration;

use crate::event_time::{DAY_MS, UnixMillis};
use crate::fault::is_broken;

const GAIN: u64 = 4;
/// The horizon is so far ahead of a right clock, so that a short stop delays no deletion.
const LEAD_MS: u64 = DAY_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Horizon(pub UnixMillis);

impl Horizon {
    /// The horizon of a clock that is known to be right.
    pub fn confirmed(now_ms: UnixMillis) -> Horizon {
        Horizon(now_ms.saturating_add(LEAD_MS))
    }

    /// `ran`: the monotonic time since the last step. A clock that is behind does not lower the horizon.
    #[must_use]
    pub fn advanced(self, now_ms: UnixMillis, ran: Duration) -> Horizon {
        let gain_ms = u64::try_from(ran.as_millis()).unwrap_or(0).saturating_mul(GAIN);
        Horizon(self.0.saturating_add(gain_ms).min(Horizon::confirmed(now_ms).0).max(self.0))
    }

    /// The time from which the age of data is measured.
    pub fn limit(self, now_ms: UnixMillis) -> UnixMillis {
        if is_broken("expiry-by-clock") { now_ms } else { now_ms.min(self.0) }
    }
}
