//! Short jobs that a claim kills in a process of their own, and then finishes itself.

use std::process::Stdio;

use clicktally_archive::{ArchiveStore, RelinkOptions, ReportFiles, repair};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::publishers::{Recount, file_publishers};
use clicktally_billing::recalculation::count_incomplete_days;
use clicktally_billing::{BillingError, Day};
use clicktally_database::reports::RetentionDays;
use clicktally_database::reports::impressions::{Batch, store_batch, sum_batches};
use clicktally_database::reports::publishers::days_to_file;
use clicktally_database::reports::tiering::cool_impressions;
use clicktally_database::reports::tiering::make_move;
use clicktally_database::{AdvisoryLock, Database};
use serde::{Deserialize, Serialize};

use crate::clicks::NOON_MS;
use crate::environment::{World, child, hold, is_killed_at};
use crate::impression_claims::counts;
use crate::stage_claims::options;

/// Set for a child process: the job, the URL of its database and its folder, as JSON.
const CHILD: &str = "CLICKTALLY_TEST_KILLABLE";
const KEPT: RetentionDays = RetentionDays { minutes: 90, sums: 1_098, in_postgres: 7, postgres_hours: 0 };

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Killable {
    MoveDays {
        postgres_hours: u16,
    },
    /// Stores a [`batch_of`] this many impressions, on the day of `NOON_MS`.
    StoreBatch {
        impressions: u64,
    },
    SumBatches,
    CoolImpressions {
        now_ms: u64,
    },
    FilePublishers,
    CountIncompleteDays,
    RepairArchive,
}

impl Killable {
    #[track_caller]
    pub(crate) fn kill_at(self, point: &str, world: &World) {
        let task = serde_json::to_string(&(self, &world.database_url, world.folder.path())).unwrap();
        let mut child = child(CHILD, &task);
        child.stderr(Stdio::inherit());
        assert!(is_killed_at(point, child), "{self:?} never reached {point}");
    }

    pub(crate) async fn finish(self, world: &World) {
        self.run(&world.database, &world.store).await;
    }

    async fn run(self, database: &Database, store: &ArchiveStore) {
        let database = &ReportFiles::beside(database, store);
        match self {
            Killable::MoveDays { postgres_hours } => {
                while make_move(database, None, RetentionDays { postgres_hours, ..KEPT }).await.unwrap() {}
            }
            Killable::StoreBatch { impressions } => {
                store_batch(database, &batch_of(impressions), Day::of(NOON_MS).unwrap()).await.unwrap();
            }
            Killable::SumBatches => {
                let mut session = hold(database, AdvisoryLock::ImpressionBatches).await;
                while sum_batches(database, &mut session).await.unwrap() {}
            }
            Killable::CoolImpressions { now_ms } => {
                let mut session = hold(database, AdvisoryLock::OldImpressions).await;
                cool_impressions(database, &mut session, KEPT, now_ms).await.unwrap();
            }
            Killable::FilePublishers => file_due_publishers(database, store, &options()).await.unwrap(),
            Killable::CountIncompleteDays => count_incomplete_days(database, store, &options(), (1, 0)).await.unwrap(),
            Killable::RepairArchive => drop(repair(database, store, RelinkOptions::default()).await.unwrap()),
        }
    }
}

/// Builds a batch with `impressions` of ad 7 in campaign 1, and one in campaign 2. That number is also its key.
pub(crate) fn batch_of(impressions: u64) -> Batch {
    let key = impressions.to_string();
    Batch { counts_hash: key.clone(), key, counts: counts(&[(1, 7, NOON_MS, "", impressions), (2, 7, NOON_MS, "", 1)]) }
}

/// As the job of the nodes does.
pub(crate) async fn file_due_publishers(
    database: &Database,
    store: &ArchiveStore,
    options: &BatchOptions,
) -> Result<(), BillingError> {
    for day in days_to_file(database).await? {
        file_publishers(database, store, day, Recount::IfRecent, options).await?;
    }
    Ok(())
}

/// If this process was started for one of these jobs, it does it, and this returns true.
pub(crate) fn run_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let (job, url, folder): (Killable, String, String) = serde_json::from_str(&task).unwrap();
    runtime.block_on(async {
        job.run(&Database::connect(&url).await.unwrap(), &ArchiveStore::open(&folder).unwrap()).await;
    });
    true
}
