//! Records this member's rules of money and deletion, and shows where the members differ.
//!
//! *Reads* and *writes* `audit.node_rules`. *Promises*: the table has a row for each member that has reached PostgreSQL,
//! also while that member is down, and for no other node. *On restart* it records the rules before any other job runs.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::node_rules::{forget_rules, node_rules, record_rules};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use tokio::sync::watch;

use crate::config::{Config, InstallationRules};
use crate::rules::findings;

pub(super) const PART: Part =
    Part::Job { name: "rules", consequence: "bills and deletion may ignore this node's file" };

pub(super) struct RulesRecord {
    pub(super) config: Config,
    pub(super) database: Database,
    /// The first group, whose members are those of the cluster.
    pub(super) group: Group,
    pub(super) findings: watch::Sender<Vec<String>>,
}

#[async_trait]
impl Job for RulesRecord {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let RulesRecord { config, database, group, findings: shown } = self;
        let (node, own) = (config.node.id, config.rules());
        let mut recorded = node_rules(database).await?;
        // This comes after the rows, so that it knows every member that has written one.
        let status = group.status();
        if status.is_member(node) && recorded.get(&node) != Some(&own) {
            record_rules(database, node, &own).await?;
            recorded.insert(node, own);
        }
        if group.is_leader() {
            for removed in recorded.keys().filter(|node| !status.is_member(**node)) {
                forget_rules(database, *removed).await?;
            }
        }
        let found = findings(&InstallationRules(recorded), config, database).await?;
        found.iter().filter(|finding| !shown.borrow().contains(finding)).for_each(|new| tracing::warn!("{new}"));
        shown.send_replace(found);
        Ok(Progress::Done)
    }
}
