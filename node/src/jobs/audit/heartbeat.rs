//! Says when PostgreSQL has lost commits, as after a failover to a standby that was behind.
//!
//! *Writes* `audit.heartbeat`. *Promises*: a loss of two intervals or more is reported by each node that ran before
//! and after it. *On restart* it has nothing to compare with.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::{Heartbeat, send_heartbeat};
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::text::time::format_time;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use prometheus::IntCounter;

const PART: Part =
    Part::Job { name: "postgresql heartbeat", consequence: "this node does not notice if PostgreSQL loses commits" };

pub(crate) struct PostgresHeartbeat {
    database: Database,
    node: NodeId,
    /// The number of the last committed heartbeat; 0 for none.
    last: i64,
    older_copies: IntCounter,
}

impl PostgresHeartbeat {
    pub(crate) fn new(database: Database, node: NodeId) -> PostgresHeartbeat {
        let help = "Times that this node has found PostgreSQL without commits that it had acknowledged";
        let older_copies = registered(IntCounter::new("clicktally_postgres_older_copies_total", help).expect(FIXED));
        PostgresHeartbeat { database, node, last: 0, older_copies }
    }
}

#[async_trait]
impl Job for PostgresHeartbeat {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(1), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        self.last = match send_heartbeat(&self.database, self.node, self.last).await? {
            Heartbeat::Committed { number } => number,
            Heartbeat::Lost { kept_at_ms } => {
                self.older_copies.inc();
                tracing::error!(
                    complete_until = kept_at_ms.map_or_else(|| "unknown".to_owned(), format_time),
                    "PostgreSQL is an older copy and has lost commits: follow docs/runbooks/postgres-older-copy.md"
                );
                0
            }
        };
        Ok(Progress::Done)
    }
}
