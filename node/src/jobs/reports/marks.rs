//! Copies the clicks that live verdicts have made invalid to PostgreSQL, for reports on windows that have left memory.
//!
//! *Reads* the marks of the groups that this node leads. *Writes* `reports.marked_minute`, and how far it is written.
//! *Promises*: an older mark never replaces a newer one. *On restart* it continues where PostgreSQL is.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::reports::{Marked, marks_written, write_marks};
use clicktally_proto::counts::cell_counts::CellKey;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_stream::sink::postgres_tables::OwnCluster;

const PART: Part =
    Part::Job { name: "marks", consequence: "reports of older minutes show clicks with new verdicts as valid" };

pub(crate) struct MarksExport {
    pub(crate) database: Database,
    pub(crate) groups: Arc<[Group]>,
    pub(crate) own: OwnCluster,
}

#[async_trait]
impl Job for MarksExport {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(1), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        for group in &*self.groups {
            if !group.is_leader() || group.read(|state| state.marks().is_empty()) {
                continue;
            }
            let written = marks_written(&self.database, group.id()).await?;
            let mut changed = Vec::new();
            for (minute, marked) in group.read(|state| state.marks().clone()) {
                if marked.changed_at <= written {
                    continue;
                }
                for (&id, mark) in marked.cells.iter().filter(|(_, mark)| mark.changed_at > written) {
                    changed.push((CellKey { minute, id }, Marked::of(mark.clicks, mark.micros, mark.changed_at)));
                }
            }
            let cluster = (self.own)();
            write_marks(&self.database, cluster, group.id(), &changed).await?;
        }
        Ok(Progress::Done)
    }
}
