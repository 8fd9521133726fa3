//! Halts a part of the primary's nodes while heartbeats show a region that does not fit.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::state::region_link::RegionLink;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::regions::progress;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

const PART: Part = Part::Job { name: "regions", consequence: "clicks of a secondary may be refused or miscounted" };

pub(super) struct MisfitWatch {
    pub(super) link: Arc<RegionLink>,
    pub(super) groups: Arc<[Group]>,
}

#[async_trait]
impl Job for MisfitWatch {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let all = progress(self.groups.iter());
        let misfits: Vec<String> = all.iter().flat_map(|region| self.link.misfits_of(region, &all)).collect();
        if misfits.is_empty() { Ok(Progress::Done) } else { Err(JobError::halt(misfits.join("; "))) }
    }
}
