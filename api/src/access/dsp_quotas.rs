//! How much of a node one caller of the feed for DSPs may use.
//!
//! Callers are told apart by name, so a second key gains a DSP nothing. Without an access file all callers are one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clicktally_raft_store::blocking;
use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::address_rates::{BURST_NS, used_after};
use crate::problem::{Problem, ProblemKind};

/// Requests of one caller, so that its slow bodies leave the other callers of its role room.
const IN_FLIGHT_MAX: usize = 256;
/// Tokens may name any number of callers. Beyond this many, all quotas begin anew.
const CALLERS_MAX: usize = 10_000;

#[derive(Debug)]
pub struct DspQuotas {
    requests_per_s_max: u32,
    by_name: RwLock<BTreeMap<String, Arc<Quota>>>,
}

#[derive(Debug)]
struct Quota {
    /// The time, in nanoseconds of the monotonic clock, until which its requests use up the limit.
    used_until_ns: AtomicU64,
    in_flight: Arc<Semaphore>,
    large_running: Arc<Semaphore>,
}

/// A request within its caller's quota. It is in flight until this is dropped.
#[derive(Debug)]
pub struct Admitted {
    quota: Arc<Quota>,
    _in_flight: OwnedSemaphorePermit,
}

impl DspQuotas {
    pub fn new(requests_per_s_max: u32) -> DspQuotas {
        DspQuotas { requests_per_s_max: requests_per_s_max.max(1), by_name: RwLock::default() }
    }

    /// A caller may send the requests of one second at once. `now` is monotonic.
    ///
    /// # Errors
    /// `TooManyRequests`. A refused request uses up nothing.
    pub(crate) fn admit(&self, name: &str, now: Duration) -> Result<Admitted, Problem> {
        let (quota, most) = (self.quota_of(name), self.requests_per_s_max);
        let refusal = |limit: String| {
            let detail = format!("a caller may {limit} on one node: retry after 1 s, or ask another node");
            Problem::new(ProblemKind::TooManyRequests, detail).with_quota(most, 1)
        };
        let in_flight = Arc::clone(&quota.in_flight).try_acquire_owned();
        let in_flight = in_flight.map_err(|_| refusal(format!("have {IN_FLIGHT_MAX} requests in flight")))?;
        let now_ns = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        let after = |used_until_ns| used_after(used_until_ns, BURST_NS / u64::from(most), now_ns).ok();
        let taken = quota.used_until_ns.fetch_update(Ordering::Relaxed, Ordering::Relaxed, after);
        taken.map_err(|_| refusal(format!("send {most} requests a second")))?;
        Ok(Admitted { quota, _in_flight: in_flight })
    }

    fn quota_of(&self, name: &str) -> Arc<Quota> {
        let known = self.by_name.read().get(name).cloned();
        known.unwrap_or_else(|| {
            let mut by_name = self.by_name.write();
            if by_name.len() >= CALLERS_MAX {
                by_name.clear();
            }
            let (in_flight, large_running) = (Arc::new(Semaphore::new(IN_FLIGHT_MAX)), Arc::new(Semaphore::new(1)));
            let new = Quota { used_until_ns: AtomicU64::new(0), in_flight, large_running };
            Arc::clone(by_name.entry(name.to_owned()).or_insert(Arc::new(new)))
        })
    }
}

impl Admitted {
    /// Runs a caller's large requests one after the other on a blocking thread, so they delay no other caller.
    ///
    /// # Errors
    /// The node is shutting down.
    pub(crate) async fn run_large<T: Send + 'static>(
        self,
        answer: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let stopping = |error: String| Problem::new(ProblemKind::NotReady, error);
        let running = Arc::clone(&self.quota.large_running).acquire_owned().await;
        let running = running.map_err(|error| stopping(error.to_string()))?;
        let work = move || {
            let answered = answer();
            // A caller that hangs up does not stop the work, so the work itself keeps its place.
            drop((running, self));
            answered
        };
        blocking::run(work).await.map_err(|error| stopping(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    #[test]
    fn a_caller_gets_its_requests_of_each_second_whatever_others_send() {
        let quotas = DspQuotas::new(10_000);
        let admitted = |name, ms| (0..12_000).filter(|_| quotas.admit(name, Duration::from_millis(ms)).is_ok()).count();
        assert_eq!([admitted("a", 0), admitted("b", 0), admitted("a", 500)], [10_000, 10_000, 5_000]);
        let refused = quotas.admit("a", Duration::from_millis(500)).unwrap_err().into_response();
        assert_eq!(refused.status(), 429);
        assert_eq!(refused.headers()["retry-after"], "1");
        assert_eq!(refused.headers()["ratelimit-policy"], "\"requests\";q=10000;w=1");
    }

    #[test]
    fn slow_requests_hold_up_their_own_caller_alone() {
        let quotas = DspQuotas::new(10_000);
        let admit = |name| quotas.admit(name, Duration::ZERO);
        let mut slow: Vec<Admitted> = (0..IN_FLIGHT_MAX).map(|_| admit("a").unwrap()).collect();
        assert!(admit("a").unwrap_err().detail.contains("in flight"));
        assert!(admit("b").is_ok());
        slow.pop();
        assert!(admit("a").is_ok());
    }
}
