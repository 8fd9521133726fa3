//! Bounds the attempts of this process to connect to one broker, and spaces them while they fail.
//!
//! A handshake with TLS and SCRAM costs a broker far more than a request. Without a bound, callers that give up on a slow
//! broker and try again keep it busy with handshakes that nobody waits for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

const AT_ONCE_MAX: usize = 4;
/// How long a caller waits for one of those attempts to end.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// A broker that has returned is reached within this time.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// An attempt that its caller gives up after this time has failed. An earlier one has only lost to another broker.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(1);
/// A broker without an attempt for so long is forgotten.
const CALM: Duration = Duration::from_secs(60);
pub(super) const LATE: &str = "the broker did not answer in time";

/// By address.
static BROKERS: Mutex<BTreeMap<String, Arc<Broker>>> = Mutex::new(BTreeMap::new());

struct Broker {
    turns: Semaphore,
    /// `None`: the newest attempt has succeeded.
    failure: Mutex<Option<Failure>>,
}

struct Failure {
    reason: String,
    began_at: Instant,
    pause: Duration,
    next_attempt_at: Instant,
}

/// A running attempt. Dropping it counts as a failure.
struct Attempt<'a> {
    broker: &'a Broker,
    began_at: Instant,
    is_over: bool,
}

impl Broker {
    fn at(address: &str) -> Arc<Broker> {
        let mut brokers = BROKERS.lock();
        let is_failing = |failure: &Failure| failure.next_attempt_at.elapsed() < CALM;
        brokers.retain(|_, broker| {
            Arc::strong_count(broker) > 1 || broker.failure.lock().as_ref().is_some_and(is_failing)
        });
        let new = || Arc::new(Broker { turns: Semaphore::new(AT_ONCE_MAX), failure: Mutex::default() });
        Arc::clone(brokers.entry(address.to_owned()).or_insert_with(new))
    }

    /// Whether a caller that came at `asked_at` may try now. `Err`: an attempt that began later has failed.
    fn admits(&self, asked_at: Instant) -> Result<bool, String> {
        let (mut failure, now) = (self.failure.lock(), Instant::now());
        match &mut *failure {
            None => Ok(true),
            Some(failure) if failure.began_at > asked_at => Err(failure.reason.clone()),
            Some(failure) if now < failure.next_attempt_at => Ok(false),
            Some(failure) => {
                failure.next_attempt_at = now + failure.pause;
                Ok(true)
            }
        }
    }
}

impl Attempt<'_> {
    fn end(&mut self, reason: Option<String>) {
        self.is_over = true;
        let mut failure = self.broker.failure.lock();
        let pause = failure.as_ref().map_or(PAUSE_MIN, |earlier| (earlier.pause * 2).min(PAUSE_MAX));
        let (began_at, next_attempt_at) = (self.began_at, Instant::now() + pause);
        *failure = reason.map(|reason| Failure { reason, began_at, pause, next_attempt_at });
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_over && self.began_at.elapsed() >= GIVEN_UP_AFTER {
            self.end(Some(LATE.to_owned()));
        }
    }
}

/// Awaits `connect` when its turn has come. `failure_in` tells whether its outcome is the fault of the broker.
///
/// # Errors
/// Why the attempt of another caller has failed meanwhile.
pub(super) async fn in_turn<T>(
    address: &str,
    connect: impl Future<Output = T>,
    failure_in: fn(&T) -> Option<String>,
) -> Result<T, String> {
    let (broker, asked_at) = (Broker::at(address), Instant::now());
    let _turn = timeout(TURN_TIMEOUT, broker.turns.acquire()).await.map_err(|_| LATE.to_owned())?;
    while !broker.admits(asked_at)? {
        sleep(PAUSE_MIN).await;
    }
    let mut attempt = Attempt { broker: &broker, began_at: Instant::now(), is_over: false };
    let outcome = connect.await;
    attempt.end(failure_in(&outcome));
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;

    use super::*;

    /// A hundred callers try again and again, and each gives up after two seconds. For a minute the broker fails after
    /// this time. Returns the attempts of that minute.
    async fn attempts_at(address: &str, fails_after: Duration) -> usize {
        let (back_at, attempts, sockets) = (Instant::now() + CALM, AtomicUsize::new(0), Arc::new(()));
        let connect = async || {
            let (socket, is_back) = (Arc::clone(&sockets), Instant::now() >= back_at);
            assert!(Arc::strong_count(&socket) <= 1 + AT_ONCE_MAX);
            if !is_back {
                attempts.fetch_add(1, Ordering::Relaxed);
                sleep(fails_after).await;
            }
            is_back
        };
        let failure_in = |is_back: &bool| (!is_back).then(|| "refused".to_owned());
        let keep_trying = async || {
            while timeout(Duration::from_secs(2), in_turn(address, connect(), failure_in)).await != Ok(Ok(true)) {}
        };
        join_all((0..100).map(|_| keep_trying())).await;
        assert!(back_at.elapsed() <= Duration::from_secs(4), "all are connected soon after its return");
        attempts.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_or_absent_broker_gets_about_one_attempt_a_second() {
        for (address, fails_after) in [("slow:1", Duration::from_secs(10)), ("absent:1", Duration::from_millis(1))] {
            let attempts = attempts_at(address, fails_after).await;
            assert!((20..=80).contains(&attempts), "{address}: {attempts}");
        }
    }
}
