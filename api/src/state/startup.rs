//! How far a node's start is. Pure.
//!
//! A node that starts during an outage of PostgreSQL or Kafka, or beside a halted shard, can still take clicks. So it
//! stays out of its load balancer only for a limited time, and then reports itself as degraded.

use std::time::Duration;

/// How long a node that has joined its cluster refuses traffic, because something is missing.
pub const STARTUP_WAIT_MAX: Duration = Duration::from_secs(30);

/// The part that is halted during [`Startup::Foreign`].
pub const SERVICES_PART: &str = "services";

/// The strings say what is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Startup {
    Waiting(String),
    Overdue(String),
    Done,
    /// Its Kafka, database or archive is not its cluster's. A halted part says which. With its cluster's Kafka it can
    /// still take clicks.
    Foreign {
        takes_clicks: bool,
    },
}

impl Startup {
    pub fn of(missing: Option<String>, waited: Duration) -> Startup {
        match missing {
            None => Startup::Done,
            Some(missing) if waited < STARTUP_WAIT_MAX => Startup::Waiting(missing),
            Some(missing) => Startup::Overdue(missing),
        }
    }
}
