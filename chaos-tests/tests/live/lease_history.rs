//! Whether what ad servers were answered about leases has an order in which it is true: linearizability.
//!
//! The search is that of Wing and Gong with Lowe's memory of what it has tried. Its time grows quickly with the number
//! of requests that were open at once, so a history has few ad servers (docs/decisions/041-leases.md).

use parking_lot::Mutex;
use todc_utils::specifications::Specification;
use todc_utils::{Action, History, WGLChecker};

/// What every budget has at first.
pub(super) const BUDGET_MICROS: i64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseStep {
    Drawn(i64),
    Refused(i64),
    /// Refused after a try without an answer. No refusal is remembered, so that try may still be granted.
    RefusedInDoubt(i64),
    /// What a settled lease gives back.
    GivenBack(i64),
}

struct OneBudget;

impl Specification for OneBudget {
    /// What is free, and how much of it tries without an answer may hold.
    type State = (i64, i64);
    type Operation = LeaseStep;

    fn init() -> (i64, i64) {
        (BUDGET_MICROS, 0)
    }

    fn apply(step: &LeaseStep, &(free, in_doubt): &(i64, i64)) -> (bool, (i64, i64)) {
        match *step {
            LeaseStep::Drawn(amount) => (amount <= free, (free - amount, in_doubt)),
            LeaseStep::Refused(amount) => (amount > free - in_doubt, (free, in_doubt)),
            LeaseStep::RefusedInDoubt(amount) => (amount > free - in_doubt, (free, in_doubt + amount)),
            LeaseStep::GivenBack(amount) => (true, (free + amount, in_doubt)),
        }
    }
}

/// Requests and answers in the order in which the ad servers sent and got them.
#[derive(Debug, Default)]
pub(super) struct LeaseHistory {
    actions: Mutex<Vec<(usize, Action<LeaseStep>)>>,
}

impl LeaseHistory {
    /// Notes a request when it is sent, and its answer when it is there.
    pub(super) async fn note(&self, ad_server: usize, request: impl Future<Output = LeaseStep>) -> LeaseStep {
        let place = {
            let mut actions = self.actions.lock();
            // Only the answer says what the request has done.
            actions.push((ad_server, Action::Call(LeaseStep::GivenBack(0))));
            actions.len() - 1
        };
        let step = request.await;
        let mut actions = self.actions.lock();
        actions[place].1 = Action::Call(step);
        actions.push((ad_server, Action::Response(step)));
        step
    }

    pub(super) fn is_linearizable(&self) -> bool {
        WGLChecker::<OneBudget>::is_linearizable(History::from_actions(self.actions.lock().clone()))
    }
}

#[tokio::test]
async fn an_answer_that_no_order_explains_is_found() {
    let after_each_other = async |steps: &[LeaseStep]| {
        let history = LeaseHistory::default();
        for step in steps {
            history.note(0, async { *step }).await;
        }
        history.is_linearizable()
    };
    use LeaseStep::{Drawn, GivenBack, Refused, RefusedInDoubt};
    assert!(after_each_other(&[Drawn(60), Refused(41), GivenBack(10), Drawn(50), Refused(1)]).await);
    assert!(!after_each_other(&[Drawn(60), Drawn(41)]).await, "more than the budget has");
    assert!(!after_each_other(&[Drawn(60), Refused(40)]).await, "refused what is there");
    let after_doubt = async |step| after_each_other(&[Drawn(60), RefusedInDoubt(41), GivenBack(60), step]).await;
    assert!(after_doubt(Refused(60)).await && after_doubt(Drawn(100)).await);
    assert!(!after_doubt(Refused(59)).await && !after_doubt(Drawn(101)).await);

    // The second request is sent while the first one is open, so it may come first.
    let history = LeaseHistory::default();
    let late = async {
        tokio::task::yield_now().await;
        Refused(50)
    };
    futures::future::join(history.note(0, late), history.note(1, async { Drawn(60) })).await;
    assert!(history.is_linearizable());
}
