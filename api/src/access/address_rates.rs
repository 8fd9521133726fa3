//! How many clicks a second one client address may send.
//!
//! Each address has a place in a table of fixed size, so no flood of addresses takes memory or delays others. Two
//! addresses may share a place: with a thousand addresses at their limit, one in 262 others is limited with them.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::client_address::{Client, network_of};
use crate::problem::{Problem, ProblemKind};

/// Two MiB.
const PLACES: usize = 1 << 18;

const POSTBACKS_PER_S_MAX: u32 = 50;
/// An address may send the clicks of one second at once.
pub(super) const BURST_NS: u64 = 1_000_000_000;

#[derive(Debug)]
pub struct AddressRates {
    clicks_per_s_max: u32,
    hasher: RandomState,
    /// For each place the time, in nanoseconds of the monotonic clock, until which its clicks use up the limit.
    used_until_ns: Box<[AtomicU64]>,
}

impl AddressRates {
    /// 0: there is no limit.
    pub fn new(clicks_per_s_max: u32) -> AddressRates {
        let places = if clicks_per_s_max == 0 { 0 } else { PLACES };
        // If the places were known, an attacker could choose an address that shares the place of another.
        #[allow(clippy::disallowed_methods)]
        let hasher = RandomState::new();
        AddressRates { clicks_per_s_max, hasher, used_until_ns: (0..places).map(|_| AtomicU64::new(0)).collect() }
    }

    /// Takes so many clicks from what the address may send. Programs of this machine have no limit.
    ///
    /// # Errors
    /// `TooManyClicks`, with the time after which the same request is taken. Nothing is taken then.
    pub(crate) fn take(&self, client: Client, clicks: usize, now: Duration) -> Result<(), Problem> {
        self.take_of("clicks", client, clicks, now)
    }

    /// Takes pixels or counts of impressions from the address. They have a limit of their own, so they cost no click.
    pub(crate) fn take_impressions(&self, client: Client, items: usize, now: Duration) -> Result<(), Problem> {
        self.take_of("counts of impressions", client, items, now)
    }

    fn take_of(&self, what: &str, client: Client, items: usize, now: Duration) -> Result<(), Problem> {
        if self.clicks_per_s_max == 0 || client.is_local {
            return Ok(());
        }
        let items = u64::try_from(items).unwrap_or(u64::MAX);
        let cost_ns = items.saturating_mul(BURST_NS) / u64::from(self.clicks_per_s_max);
        let hash = self.hasher.hash_one((what, network_of(client.address)));
        self.spend(hash, cost_ns, now).map_err(|wait_s| self.refusal(what, wait_s))
    }

    /// The URL of a pixel is public, so it has a limit of its own, from whichever addresses it is called.
    pub(crate) fn take_postback(&self, postback: &impl Hash, now: Duration) -> Result<(), Problem> {
        if self.clicks_per_s_max == 0 {
            return Ok(());
        }
        self.spend(self.hasher.hash_one(postback), BURST_NS / u64::from(POSTBACKS_PER_S_MAX), now).map_err(|wait_s| {
            let detail = format!(
                "a postback URL takes {POSTBACKS_PER_S_MAX} conversions a second: retry, or use POST /v1/conversions"
            );
            Problem::new(ProblemKind::TooManyClicks, detail).with_quota(POSTBACKS_PER_S_MAX, wait_s)
        })
    }

    /// The error is the seconds to wait.
    fn spend(&self, hash: u64, cost_ns: u64, now: Duration) -> Result<(), u32> {
        let place = usize::try_from(hash).unwrap_or(usize::MAX) % PLACES;
        let now_ns = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        let after = |used_until_ns| used_after(used_until_ns, cost_ns, now_ns).ok();
        match self.used_until_ns[place].fetch_update(Ordering::Relaxed, Ordering::Relaxed, after) {
            Ok(_) => Ok(()),
            Err(used_until_ns) => {
                let wait_ns = used_after(used_until_ns, cost_ns, now_ns).err().unwrap_or(0);
                Err(u32::try_from(wait_ns.div_ceil(BURST_NS)).unwrap_or(u32::MAX).max(1))
            }
        }
    }

    fn refusal(&self, what: &str, retry_after_s: u32) -> Problem {
        let most = self.clicks_per_s_max;
        let detail = format!(
            "an address may send {most} {what} a second: repeat the request after {retry_after_s} s, or send as a source with a token"
        );
        Problem::new(ProblemKind::TooManyClicks, detail).with_quota(most, retry_after_s)
    }
}

/// The new time until which the limit is used up, or how many nanoseconds to wait. A request that alone exceeds the
/// limit is taken once nothing is used: otherwise it could never be sent.
pub(super) fn used_after(used_until_ns: u64, cost_ns: u64, now_ns: u64) -> Result<u64, u64> {
    let used_ns = used_until_ns.saturating_sub(now_ns);
    let wait_ns = used_ns.saturating_add(cost_ns.min(BURST_NS)).saturating_sub(BURST_NS);
    if wait_ns == 0 { Ok(now_ns.saturating_add(used_ns).saturating_add(cost_ns)) } else { Err(wait_ns) }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use axum::response::IntoResponse;
    use proptest::prelude::*;

    use super::super::client_address::tests::client_at as address;
    use super::*;

    #[test]
    fn an_address_sends_its_clicks_a_second_and_is_told_when_to_go_on() {
        let (rates, second) = (AddressRates::new(1_000), Duration::from_secs);
        let client = address("203.0.113.7");
        for _ in 0..10 {
            assert_eq!(rates.take(client, 100, second(5)), Ok(()));
        }
        let refused = rates.take(client, 1, second(5)).unwrap_err().into_response();
        assert_eq!(refused.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(refused.headers()["retry-after"], "1");
        assert_eq!(refused.headers()["ratelimit-policy"], "\"clicks\";q=1000;w=1");
        assert_eq!(refused.headers()["ratelimit"], "\"clicks\";r=0;t=1");
        assert_eq!(rates.take(address("203.0.113.8"), 1_000, second(5)), Ok(()), "another address");
        assert_eq!(rates.take(client, 1_000, second(6)), Ok(()));
    }

    #[test]
    fn an_ipv6_client_is_its_network_and_programs_of_this_machine_have_no_limit() {
        let rates = AddressRates::new(10);
        assert_eq!(rates.take(address("2001:db8::1"), 10, Duration::ZERO), Ok(()));
        assert!(rates.take(address("2001:db8::ffff:1"), 1, Duration::ZERO).is_err(), "the same /64");
        assert_eq!(rates.take(address("2001:db8:0:1::1"), 10, Duration::ZERO), Ok(()));
        for local in ["127.0.0.1", "::1"] {
            assert_eq!(rates.take(address(local), 1_000, Duration::ZERO), Ok(()));
        }
        assert_eq!(AddressRates::new(0).take(address("203.0.113.7"), 1_000_000, Duration::ZERO), Ok(()));
    }

    proptest! {
        #[test]
        fn over_any_time_no_address_exceeds_its_rate_by_more_than_a_second_and_a_request(
            requests in proptest::collection::vec((1_u64..2_000, 0_u64..400), 1..200),
        ) {
            let (mut used_until_ns, mut now_ns, mut taken) = (0, 0, 0);
            for (clicks, pause_ms) in requests {
                now_ns += pause_ms * 1_000_000;
                match used_after(used_until_ns, clicks * 1_000_000, now_ns) {
                    Ok(until) => (used_until_ns, taken) = (until, taken + clicks),
                    Err(wait_ns) => prop_assert!(used_after(used_until_ns, clicks * 1_000_000, now_ns + wait_ns).is_ok()),
                }
                prop_assert!(taken <= now_ns / 1_000_000 + 1_000 + 2_000, "{taken} clicks in {now_ns} ns");
            }
        }
    }
}
