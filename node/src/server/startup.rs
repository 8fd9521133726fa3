//! Finds out when a node that has joined its cluster is ready for the first time.
//!
//! *Reads* the schema, the budget lane and the window writer's progress. *Writes* the [`Startup`] that `/readyz` reports.
//! *Promises*: a node that was ready never starts again, so a later outage of PostgreSQL does not take it out of service.

use std::sync::Arc;
use std::time::Duration;

use clicktally_api::state::startup::Startup;
use clicktally_database::Database;
use clicktally_database::reports::complete_before;
use clicktally_database::schema::newest_migration;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::retry;
use clicktally_state::group_state::GroupState;
use clicktally_stream::budget::BudgetDesk;
use futures::future::{OptionFuture, join};
use tokio::sync::watch;

use super::services_watch::{LOOK_DEADLINE, ServicesWatch};

pub(super) const PART: Part = Part::Job { name: "startup", consequence: "this node does not report that it is ready" };
const NO_DATABASE: &str = "PostgreSQL is unreachable or not migrated yet";
const LOOK_PAUSE: Duration = Duration::from_millis(250);
/// Between two looks of the [`ServicesWatch`] alone.
const SERVICES_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct StartupWatch {
    pub(super) database: Database,
    pub(super) groups: Arc<[Group]>,
    /// `None` on a node that answers neither budget checks nor reports.
    pub(super) budget: Option<Arc<BudgetDesk>>,
    pub(super) startup: watch::Sender<Startup>,
}

impl StartupWatch {
    /// Ends when the node stops.
    pub(super) async fn run(self, mut services: ServicesWatch, mut stop: watch::Receiver<bool>) {
        let (began, mut was_ready) = (SystemClock.monotonic(), false);
        loop {
            let missing = async {
                let missing =
                    OptionFuture::from((!was_ready).then(|| tokio::time::timeout(LOOK_DEADLINE, self.missing())));
                missing.await?.unwrap_or_else(|_| Some(NO_DATABASE.to_owned()))
            };
            // A frozen PostgreSQL must not delay the stop.
            let (foreign, missing) = tokio::select! {
                both = join(services.look(), missing) => both,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            let is_foreign = foreign.is_some();
            let next = foreign.unwrap_or_else(|| Startup::of(missing, SystemClock.monotonic().saturating_sub(began)));
            if self.startup.send_replace(next.clone()) != next {
                match &next {
                    Startup::Waiting(missing) => tracing::info!("starting: {missing}"),
                    Startup::Overdue(missing) => tracing::warn!("degraded since the start: {missing}"),
                    Startup::Done | Startup::Foreign { .. } => {}
                }
            }
            was_ready |= next == Startup::Done;
            if retry::pause(if was_ready || is_foreign { SERVICES_PAUSE } else { LOOK_PAUSE }, &mut stop)
                .await
                .is_none()
            {
                return;
            }
        }
    }

    /// The parts that use PostgreSQL log why it does not answer.
    async fn missing(&self) -> Option<String> {
        if !self.database.schema_version().await.is_ok_and(|version| version >= newest_migration()) {
            return Some(NO_DATABASE.to_owned());
        }
        if let Some(reason) = self.budget.as_ref()?.reason_to_pause_all() {
            return Some(format!("budget checks answer pause ({reason})"));
        }
        // This comes last, because a group has no final minutes before it counts.
        let written = complete_before(&self.database).await.unwrap_or_default();
        let is_behind = |group: &Group| written.get(&group.id()) < Some(&group.read(GroupState::published_before));
        self.groups.iter().any(is_behind).then(|| "the window writer has not caught up".to_owned())
    }
}
