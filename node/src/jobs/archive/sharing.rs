//! Reports that this node's archive lacks what other nodes have written, because it is a copy of theirs.
//!
//! *Reads* the manifest, and whether its newest files exist. *Writes* the place of the archive, by which commands know it.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use super::Archiving;

const PART: Part = Part::Job { name: "shared archive", consequence: "this node bills nothing" };

pub(super) struct Sharing(pub(super) Archiving);

#[async_trait]
impl Job for Sharing {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(30), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        match ArchiveStore::open_current(&self.0.config.archive_location(), &self.0.database).await {
            Ok(store) => store.note_place(&self.0.database).await.map(|()| Progress::Done).map_err(JobError::retry),
            Err(error @ ArchiveError::OtherArchive { .. }) => Err(JobError::halt(error)),
            // The archiver reports a store that does not work.
            Err(error) => Err(JobError::retry(error)),
        }
    }
}
