//! The newest look at the live figures, which all listeners share. One that asks when the newest look is a second old
//! makes the next one; those that ask meanwhile wait for it.

use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::Event;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::figures::LiveFigures;
use super::minute_totals::MinuteTotals;
use crate::problem::{Problem, ProblemKind};
use crate::state::ApiState;

/// How old the newest look is before another one is made.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Each has a connection. Further listeners are refused.
pub const LISTENERS_MAX: usize = 256;
/// A browser whose connection broke waits for so long before it connects again.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

pub struct LiveUpdate {
    pub figures: LiveFigures,
    /// The figures as an event, written once for all listeners.
    pub event: Event,
}

pub struct SharedLook {
    /// With its time by the monotonic clock.
    newest: Mutex<Option<(Duration, Arc<LiveUpdate>)>>,
    /// Held by the listener that makes the next look.
    totals: tokio::sync::Mutex<MinuteTotals>,
    listeners: Arc<Semaphore>,
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    Take,
    Wait(Duration),
    Make,
}

/// What a listener does that has seen a revision. `newest`: when the newest look was made, and its revision.
fn next(newest: Option<(Duration, u64)>, seen: Option<u64>, now: Duration) -> Next {
    let Some((made_at, revision)) = newest else { return Next::Make };
    let young_for = LOOK_EVERY.saturating_sub(now.saturating_sub(made_at));
    match young_for {
        Duration::ZERO => Next::Make,
        _ if seen == Some(revision) => Next::Wait(young_for),
        _ => Next::Take,
    }
}

impl Default for SharedLook {
    fn default() -> SharedLook {
        let listeners = Arc::new(Semaphore::new(LISTENERS_MAX));
        SharedLook { newest: Mutex::default(), totals: tokio::sync::Mutex::default(), listeners }
    }
}

impl SharedLook {
    /// A listener's place, free again once it is dropped.
    ///
    /// # Errors
    /// All places are taken.
    pub fn listen(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let full = format!("{LISTENERS_MAX} clients already stream from this node: try another node");
        Arc::clone(&self.listeners).try_acquire_owned().map_err(|_| Problem::new(ProblemKind::Overloaded, full))
    }

    /// The newest look, however old it is. `None` before the first one.
    pub fn newest(&self) -> Option<Arc<LiveUpdate>> {
        self.newest.lock().as_ref().map(|(_, look)| Arc::clone(look))
    }

    /// The newest look that is not the one already `seen`. Waits for up to a second, and for the look itself.
    pub async fn after(&self, state: &Arc<ApiState>, seen: Option<u64>) -> Arc<LiveUpdate> {
        loop {
            let mut totals = self.totals.lock().await;
            let newest = self.newest.lock().clone();
            let known = newest.as_ref().map(|(made_at, look)| (*made_at, look.figures.revision));
            match (next(known, seen, state.clock.monotonic()), newest) {
                (Next::Take, Some((_, look))) => return look,
                (Next::Wait(time), _) => {
                    drop(totals);
                    tokio::time::sleep(time).await;
                }
                (_, newest) => {
                    // Milliseconds, so that a node that started again does not repeat revisions that were seen.
                    let least = newest.map_or(0, |(_, look)| look.figures.revision.saturating_add(1));
                    let look = Arc::new(LiveUpdate::make(state, state.clock.now_ms().max(least), &mut totals).await);
                    *self.newest.lock() = Some((state.clock.monotonic(), Arc::clone(&look)));
                    return look;
                }
            }
        }
    }
}

impl LiveUpdate {
    async fn make(state: &Arc<ApiState>, revision: u64, totals: &mut MinuteTotals) -> LiveUpdate {
        let (figures, new_totals) = LiveFigures::look(state, revision, std::mem::take(totals)).await;
        *totals = new_totals;
        let event = Event::default().id(revision.to_string()).retry(RECONNECT_AFTER);
        LiveUpdate { event: event.json_data(&figures).expect("plain data has a JSON form"), figures }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::clock::ManualClock;

    use super::*;
    use crate::access::source::Sources;
    use crate::router::tests::state_of;
    use crate::state::Roles;

    #[test]
    fn a_look_is_made_at_most_once_a_second_and_shown_once_to_each_listener() {
        let at = Duration::from_millis;
        assert_eq!(next(None, None, at(0)), Next::Make);
        let newest = Some((at(5_000), 7));
        assert_eq!(next(newest, None, at(5_999)), Next::Take);
        assert_eq!(next(newest, Some(6), at(5_999)), Next::Take, "one that was away goes on with the newest");
        assert_eq!(next(newest, Some(7), at(5_400)), Next::Wait(at(600)));
        assert_eq!(next(newest, Some(7), at(6_000)), Next::Make);
    }

    #[tokio::test]
    async fn listeners_share_a_look_and_the_next_one_has_a_higher_revision() {
        let clock = Arc::new(ManualClock::default());
        let mut state = state_of(Roles { capture: false, serve: true }, Sources::default());
        state.clock = Arc::<ManualClock>::clone(&clock);
        let (state, shared) = (Arc::new(state), SharedLook::default());
        let (one, other) = tokio::join!(shared.after(&state, None), shared.after(&state, None));
        assert!(Arc::ptr_eq(&one, &other));
        clock.advance(Duration::from_secs(1));
        let later = shared.after(&state, Some(one.figures.revision)).await;
        assert!(later.figures.revision > one.figures.revision);
    }

    #[test]
    fn a_listener_too_many_is_refused_until_another_one_leaves() {
        let shared = SharedLook::default();
        let mut places: Vec<_> = (0..LISTENERS_MAX).map(|_| shared.listen().unwrap()).collect();
        assert_eq!(shared.listen().unwrap_err().r#type, ProblemKind::Overloaded.uri());
        places.pop();
        assert!(shared.listen().is_ok());
    }
}
