//! Tells a restore that this node runs and writes the archive. It needs no PostgreSQL, no Kafka and no quorum, so a
//! node that is cut off from those answers too.

use async_trait::async_trait;
use clicktally_archive::{ArchiveStore, ROLL_CALL_POLL};
use clicktally_proto::identity::ids::NodeId;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use crate::config::Config;

const PART: Part = Part::Job { name: "roll call", consequence: "a restore onto this archive would not be refused" };

pub(crate) struct RollCall {
    node: NodeId,
    location: String,
    store: Option<ArchiveStore>,
    answered: Option<Vec<u8>>,
}

impl RollCall {
    pub(crate) fn new(config: &Config) -> RollCall {
        RollCall { node: config.node.id, location: config.archive_location(), store: None, answered: None }
    }
}

#[async_trait]
impl Job for RollCall {
    fn plan(&self) -> Plan {
        Plan::every(ROLL_CALL_POLL, PART)
    }

    /// The archiver halts for the same causes, so no error halts this job.
    async fn run(&mut self) -> Result<Progress, JobError> {
        let store = self.store.take().map_or_else(|| ArchiveStore::open(&self.location), Ok);
        let store = self.store.insert(store.map_err(JobError::retry)?);
        store.answer_roll_call(self.node, &mut self.answered).await.map_err(JobError::retry)?;
        Ok(Progress::Done)
    }
}
