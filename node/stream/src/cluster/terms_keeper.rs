//! Puts planned terms and stops into force when their time has come.
//!
//! *Reads* the plans and stops of each group that this node leads. *Proposes* [`Command::EnactTerms`] and
//! [`Command::EnactStop`], [`Command::FollowFlights`] and the first [`Command::HandOver`] once, [`Command::KeepAccounts`]
//! unless the group has this node's setting, and [`Command::RewindTime`] after the clock was ahead. *On restart*: terms
//! that are due come into force late. Budgets follow them from then on, and invoices from their own time on.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::clock::Clock;
use clicktally_proto::command::{Command, Outcome, PlannedTerms, Rejection};
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry;
use futures::future::join_all;
use tokio::sync::watch;

use crate::log_clock::LogClock;

const ROUND: Duration = Duration::from_millis(500);
/// Maximum number of concurrent proposals. Many terms may begin at the same midnight.
const AT_ONCE_MAX: usize = 256;

/// Runs on every node until it stops.
#[clicktally_proto::boxed]
pub async fn run(
    groups: Arc<[Group]>,
    clock: Arc<dyn Clock>,
    log_clock: Arc<LogClock>,
    free_after_stop_ms: Option<u64>,
    mut stop: watch::Receiver<bool>,
) {
    while retry::pause(ROUND, &mut stop).await.is_some() {
        for group in groups.iter().filter(|group| group.is_leader()) {
            if let Some(now_ms) = log_clock.agreed_ms() {
                rewind(group, now_ms).await;
            }
            // Enacted terms cannot be undone. So if this node's clock is ahead of Kafka's, use Kafka's time.
            let ahead_ms = log_clock.difference_ms().and_then(|ms| u64::try_from(ms).ok()).unwrap_or(0);
            let now_ms = clock.now_ms().saturating_sub(ahead_ms);
            keep_accounts(group, now_ms, free_after_stop_ms).await;
            follow_flights(group).await;
            begin_hand_overs(group).await;
            enact(group, &group.read(|state| state.due_stops(now_ms)), Command::EnactStop).await;
            enact(group, &group.read(|state| state.due_terms(now_ms)), Command::EnactTerms).await;
        }
    }
}

async fn rewind(group: &Group, now_ms: u64) {
    let (is_due, from_ms) = group.read(|state| (state.is_rewind_due(now_ms), state.complete_to_ms()));
    if is_due && let Ok(Outcome::Done) = group.propose(&Command::RewindTime { now_ms }).await {
        tracing::warn!(
            group = group.id().0,
            "the clock had reached {}, and counting goes on at {}; trackers have dated their clicks by that clock",
            format_time(from_ms),
            format_time(now_ms)
        );
    }
}

async fn keep_accounts(group: &Group, at_ms: u64, free_after_stop_ms: Option<u64>) {
    let command = Command::KeepAccounts { at_ms, free_after_stop_ms };
    let is_due = group.read(|state| !state.keeps_accounts() || state.free_after_stop_ms() != Some(free_after_stop_ms));
    if is_due && let Ok(Outcome::Done) = group.propose(&command).await {
        tracing::info!(group = group.id().0, ?free_after_stop_ms, "budgets count what the bill charges");
    }
}

async fn follow_flights(group: &Group) {
    let command = Command::FollowFlights;
    let is_due = group.read(|state| state.keeps_accounts() && !state.follows_flights());
    if is_due && let Ok(Outcome::Done) = group.propose(&command).await {
        tracing::info!(group = group.id().0, "stops begin when their flights say so");
    }
}

/// The command is rejected until the upgrade from level 9 is finalised.
async fn begin_hand_overs(group: &Group) {
    let is_due = group.read(|state| state.follows_flights() && !state.hands_over_days());
    if is_due && let Ok(Outcome::Done) = group.propose(&Command::HandOver(Box::default())).await {
        tracing::info!(group = group.id().0, "budgets charge late clicks, and hand billed days over to their bills");
    }
}

async fn enact(group: &Group, due: &[PlannedTerms], command: fn(PlannedTerms) -> Command) {
    for some in due.chunks(AT_ONCE_MAX) {
        let commands: Vec<Command> = some.iter().copied().map(command).collect();
        let outcomes = join_all(commands.iter().map(|command| group.propose(command))).await;
        for (plan, outcome) in some.iter().zip(outcomes) {
            match outcome {
                Ok(Outcome::CampaignSet { revision }) => {
                    tracing::info!(group = group.id().0, ?plan, revision, "planned terms are in force");
                }
                // The campaign's due terms must be enacted first; the stop follows in the next round.
                Ok(Outcome::Rejected(Rejection::TermsDue(_))) => {}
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
