//! Shows the age of the last backup.
//!
//! *Reads* `audit.last_backup`, which `clicktally backup` writes.

use std::sync::LazyLock;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::last_backup::backup_age_s;
use clicktally_metrics::{FIXED, registered};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use prometheus::Gauge;

const PART: Part = Part::Job { name: "backup age", consequence: "no alert warns of missing backups" };

static AGE: LazyLock<Gauge> = LazyLock::new(|| {
    let help = "Time since the last backup; before the first, since the database was set up";
    registered(Gauge::new("clicktally_backup_age_seconds", help).expect(FIXED))
});

pub(super) struct BackupAge(pub(super) Database);

#[async_trait]
impl Job for BackupAge {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(60), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let age_s = backup_age_s(&self.0).await.map_err(JobError::retry)?;
        AGE.set(age_s);
        Ok(Progress::Done)
    }
}
