//! Tells every group which secondaries this node's configuration lists.
//!
//! *Proposes* [`Command::ExpectRegions`] where a group has another list of this node. *On restart* with a shorter list,
//! the group stops waiting for a region once no node lists it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_proto::command::{Command, Outcome};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use crate::config::RegionSection;

const PART: Part =
    Part::Job { name: "expected regions", consequence: "the cluster does not follow this node's region.secondaries" };

pub struct ExpectedRegions {
    groups: Arc<[Group]>,
    secondaries: BTreeSet<String>,
}

impl ExpectedRegions {
    /// `None` if there is nothing to tell: the node lists no region, and has listed none before.
    pub fn new(region: &RegionSection, groups: &Arc<[Group]>) -> Option<ExpectedRegions> {
        let secondaries = region.secondaries.iter().filter(|_| region.is_primary()).cloned().collect();
        let job = ExpectedRegions { groups: Arc::clone(groups), secondaries };
        (!job.secondaries.is_empty() || groups.iter().any(|group| job.differs_in(group))).then_some(job)
    }

    fn differs_in(&self, group: &Group) -> bool {
        group.read(|state| state.secondaries_of(group.node())) != self.secondaries
    }
}

#[async_trait]
impl Job for ExpectedRegions {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(1), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        for group in self.groups.iter() {
            if !self.differs_in(group) {
                continue;
            }
            let command = Command::ExpectRegions { node: group.node(), secondaries: self.secondaries.clone() };
            match group.propose(&command).await.map_err(JobError::retry)? {
                Outcome::Rejected(reason) => return Err(JobError::halt(reason)),
                _ => tracing::info!(group = group.id().0, secondaries = ?self.secondaries, "listed the secondaries"),
            }
        }
        Ok(Progress::Done)
    }
}
