//! Follows how far the secondary regions have delivered their clicks.
//!
//! *Reads* replicated state. *Writes* `billing.region` and `billing.region_gap`, and this node's click rates of regions.
//! *Promises*: PostgreSQL never shows a region further than it is. *On restart* the rates are unknown for some seconds.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::state::READY_STALENESS_MAX;
use clicktally_api::state::region_rates::RegionRates;
use clicktally_database::Database;
use clicktally_database::billing::{delivering_regions, note_regions};
use clicktally_proto::clock::Clock;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::regions::progress;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_stream::sink::postgres_tables::OwnCluster;

const EXPORT: Part = Part::Job { name: "region export", consequence: "days wait for regions that have delivered" };
const RATES: Part = Part::Job { name: "region rates", consequence: "the clicks at risk in other regions are unknown" };

/// It also runs without `[region]`, to record that a previous secondary is no longer listed.
pub(crate) struct RegionExport {
    pub(crate) database: Database,
    pub(crate) groups: Arc<[Group]>,
    pub(crate) own: OwnCluster,
    pub(crate) clock: Arc<dyn Clock>,
    /// PostgreSQL had no listed region at the last look.
    pub(crate) is_idle: bool,
}

#[async_trait]
impl Job for RegionExport {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(2), EXPORT)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        // A stale replica has an old list of regions.
        if self.groups.iter().any(|group| group.staleness().is_none_or(|age| age > READY_STALENESS_MAX)) {
            return Ok(Progress::Done);
        }
        let regions = progress(self.groups.iter());
        self.is_idle = regions.is_empty()
            && (self.is_idle || delivering_regions(&self.database).await?.iter().all(|of| of.unlisted_at_ms.is_some()));
        if !self.is_idle {
            let cluster = (self.own)();
            note_regions(&self.database, cluster, &regions, self.clock.now_ms()).await?;
        }
        Ok(Progress::Done)
    }
}

pub struct RegionSampler {
    pub groups: Arc<[Group]>,
    pub rates: Arc<RegionRates>,
}

#[async_trait]
impl Job for RegionSampler {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(1), RATES)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        progress(self.groups.iter()).iter().for_each(|region| self.rates.sample(region));
        Ok(Progress::Done)
    }
}
