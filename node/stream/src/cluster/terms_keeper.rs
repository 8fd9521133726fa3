//! Puts planned terms into force when their time has come.
//!
//! *Reads* the terms that are planned in each group that this node leads. *Proposes* [`Command::EnactTerms`]. *On
//! restart*: terms that are due come into force late. Budgets follow them from then on, and invoices from their own
//! time on.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::clock::Clock;
use clicktally_proto::command::{Command, Outcome};
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry;
use futures::future::join_all;
use tokio::sync::watch;

const ROUND: Duration = Duration::from_millis(500);
/// How many are proposed at once. Many terms may begin at the same midnight.
const AT_ONCE_MAX: usize = 256;

/// Runs on every node until it stops.
pub async fn run(groups: Arc<[Group]>, clock: Arc<dyn Clock>, mut stop: watch::Receiver<bool>) {
    while retry::pause(ROUND, &mut stop).await.is_some() {
        for group in groups.iter().filter(|group| group.is_leader()) {
            enact(group, clock.as_ref()).await;
        }
    }
}

async fn enact(group: &Group, clock: &dyn Clock) {
    let now_ms = clock.now_ms();
    let due = group.read(|state| state.due_terms(now_ms));
    for some in due.chunks(AT_ONCE_MAX) {
        let commands: Vec<Command> = some.iter().map(|plan| Command::EnactTerms(*plan)).collect();
        let outcomes = join_all(commands.iter().map(|command| group.propose(command))).await;
        for (plan, outcome) in some.iter().zip(outcomes) {
            match outcome {
                Ok(Outcome::CampaignSet { revision }) => {
                    tracing::info!(group = group.id().0, ?plan, revision, "planned terms are in force");
                }
                Ok(Outcome::Rejected(reason)) => {
                    tracing::warn!(group = group.id().0, ?plan, %reason, "planned terms are not in force yet");
                }
                Ok(outcome) => tracing::debug!(group = group.id().0, ?plan, ?outcome, "planned terms"),
                Err(error) => {
                    tracing::debug!(group = group.id().0, ?plan, %error, "planned terms are not in force yet")
                }
            }
        }
    }
}
