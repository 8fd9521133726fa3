//! Records the primary's erasures and opt-outs in a secondary's PostgreSQL and archive. The job of erasure then carries
//! them out there, under the same ids.
//!
//! *On restart* it reads all requests again, and skips those that it has.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::regions::region_sync::SyncQuestion;
use clicktally_archive::ArchiveStore;
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::Database;
use clicktally_database::privacy::find_request;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use super::primary::PrimaryClient;

const PART: Part =
    Part::Job { name: "primary erasures", consequence: "this region's archive keeps the data of erased people" };
const OTHER_KEY: &str = "this region has erasures under another key than the primary's, from an earlier use of its \
                         stores: give it a new PostgreSQL database and a new archive";

pub(super) struct PrimaryErasures {
    pub(super) primary: Arc<PrimaryClient>,
    pub(super) database: Database,
    pub(super) archive: String,
    /// The primary's number of the newest request that is recorded here.
    pub(super) newest: i64,
}

#[async_trait]
impl Job for PrimaryErasures {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(2), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let question = SyncQuestion { requests_after: Some(self.newest), ..SyncQuestion::default() };
        let page = self.primary.sync(&question).await?.requests;
        let progress = if page.is_empty() { Progress::Done } else { Progress::Behind };
        for request in page {
            // Another part creates the tables, and halts if PostgreSQL needs an operator.
            if find_request(&self.database, &request.id).await.map_err(JobError::retry)?.is_none() {
                let store = ArchiveStore::open_own(&self.archive, &self.database).await?;
                let requests = PrivacyRequests { database: &self.database, store: &store };
                let (key, hashes) = request.subjects().map_err(JobError::halt)?;
                if !requests.adopt_key(key).await? {
                    return Err(JobError::halt(OTHER_KEY));
                }
                requests
                    .add_hashed(request.id.clone(), request.kind(), &hashes, request.requested_at_ms, None, None)
                    .await?;
            }
            self.newest = request.number;
        }
        Ok(progress)
    }
}
