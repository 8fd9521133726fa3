//! Shows the age of the last backup, and reports backups that fail or are too old.
//!
//! *Reads* `audit.last_backup`, which `clicktally backup` writes.

use std::sync::LazyLock;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::last_backup::last_backup;
use clicktally_metrics::{FIXED, registered};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use prometheus::Gauge;

const PART: Part =
    Part::Job { name: "backup age", consequence: "a lost disk would lose what came after the last backup" };

static AGE: LazyLock<Gauge> = LazyLock::new(|| {
    let help = "Time since the last backup; before the first, since the database was set up";
    registered(Gauge::new("clicktally_backup_age_seconds", help).expect(FIXED))
});

pub(super) struct BackupAge {
    pub(super) database: Database,
    pub(super) age_max_hours: u32,
}

#[async_trait]
impl Job for BackupAge {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let Some(last) = last_backup(&self.database).await.map_err(JobError::retry)? else { return Ok(Progress::Done) };
        AGE.set(last.age_s);
        last.fault(self.age_max_hours).map_or(Ok(Progress::Done), |fault| Err(JobError::halt(fault)))
    }
}
