//! Merging files changes no bill, loses no record, and takes no file from a run.

use std::time::Duration;

use clicktally_archive::{ArchiveStore, Compaction, compact_next, remove_orphans, remove_replaced, verify_archive};
use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_database::billing::compaction::stored_files;
use clicktally_database::billing::{ManifestFile, all_files, files_of_newest_run};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_proto::clock::{Clock, SystemClock};

use crate::archive_claims::assert_complete;
use crate::batch_rows::assert_batch_equals;
use crate::billing_claims::{count, run_day, set_catalogue};
use crate::clicks::{HOUR_MS, NOON_MS, generate, produce};
use crate::environment::{Environment, World, child, hold, is_killed_at};
use crate::killable::Killable;
use crate::recount::recount;

/// Set for a child process that merges until it dies: `database-url folder`.
const CHILD: &str = "CLICKTALLY_TEST_COMPACTOR";

/// Each shard gets four files.
pub(crate) async fn archive_in_pieces(world: &World, seed: u64) {
    let records = generate(seed, 1_500);
    for piece in records.chunks(records.len().div_ceil(4)) {
        produce(world, piece);
        world.archive_all().await;
    }
}

/// As it is planned once the present hour is over.
async fn plan(database: &Database) -> Compaction {
    Compaction::plan(database, 128 << 20, SystemClock.now_ms() + 2 * HOUR_MS).await.unwrap().at_once(3)
}

async fn carry_out(database: &Database, store: &ArchiveStore, mut compaction: Compaction) {
    let mut session = hold(database, AdvisoryLock::Compactor).await;
    while compact_next(&mut session, store, &mut compaction).await.unwrap() {}
}

pub(crate) async fn compact(database: &Database, store: &ArchiveStore) {
    // A process that was killed may hold the lock for a moment, and may still commit.
    drop(hold(database, AdvisoryLock::Compactor).await);
    carry_out(database, store, plan(database).await).await;
}

pub(crate) async fn delete_replaced(world: &World, after: Duration) {
    let mut session = hold(&world.database, AdvisoryLock::Compactor).await;
    remove_replaced(&mut session, &world.store, after).await.unwrap();
}

pub(crate) async fn assert_sound(world: &World) {
    let archive = verify_archive(&world.database, &world.store).await.unwrap();
    assert!(archive.faults.is_empty() && archive.orphans.is_empty(), "{archive:?}");
}

/// If this process was started to merge, it does, and this returns true.
pub(crate) fn compact_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let (url, folder) = task.split_once(' ').unwrap();
    runtime.block_on(async {
        compact(&Database::connect_and_migrate(url).await.unwrap(), &ArchiveStore::open(folder).unwrap()).await;
    });
    true
}

pub(crate) async fn merged_files_give_the_same_bill_whatever_dies(environment: &Environment) {
    let (plain, world) = (environment.world().await, environment.world().await);
    for world in [&plain, &world] {
        set_catalogue(world).await;
        archive_in_pieces(world, 41).await;
    }
    let small = all_files(&world.database).await.unwrap();
    let task = format!("{} {}", world.database_url, world.folder.path().display());
    for point in ["compaction.after_manifest:2", "compaction.after_upload:3"] {
        assert!(is_killed_at(point, child(CHILD, &task)), "{point} was never reached");
    }
    assert_eq!(verify_archive(&world.database, &world.store).await.unwrap().orphans.len(), 1);
    remove_orphans(&world.database, &world.store).await.unwrap();
    compact(&world.database, &world.store).await;
    let hours = count(&world, "SELECT count(DISTINCT (shard, hour)) FROM billing.archive_manifest").await;
    let merged = all_files(&world.database).await.unwrap();
    assert!(i64::try_from(merged.len()) == Ok(hours) && small.len() > 2 * merged.len(), "{} files", merged.len());

    let is_there = |file: &str| world.folder.path().join(file).exists();
    delete_replaced(&world, Duration::from_secs(3_600)).await;
    assert!(small.iter().all(|file| is_there(&file.file)), "a reader that has listed them goes on");
    assert_sound(&world).await;
    delete_replaced(&world, Duration::ZERO).await;
    assert!(small.iter().all(|file| is_there(&file.file) == merged.contains(file)));
    assert_sound(&world).await;
    let expected = recount(&generate(41, 1_500));
    assert_complete(&world, expected.rows, expected.malformed).await;

    for day in [NOON_MS, NOON_MS + 24 * HOUR_MS].map(|at_ms| Day::of(at_ms).unwrap()) {
        let (found, expected) = (run_day(&world, day).await, run_day(&plain, day).await);
        assert!(expected.billed_clicks > 100);
        assert_eq!((found.billed_clicks, found.duplicates), (expected.billed_clicks, expected.duplicates));
    }
    assert_batch_equals(&world, &expected).await;
    assert_batch_equals(&plain, &expected).await;
    // The archiver goes on behind a merged file.
    archive_in_pieces(&world, 42).await;
    assert_sound(&world).await;
}

pub(crate) async fn merged_files_that_are_lost_come_back_whatever_dies(environment: &Environment) {
    let world = environment.world().await;
    archive_in_pieces(&world, 45).await;
    let small = all_files(&world.database).await.unwrap();
    compact(&world.database, &world.store).await;
    let merged = all_files(&world.database).await.unwrap();
    for lost in merged.iter().filter(|file| !small.contains(file)).take(3) {
        std::fs::remove_file(world.folder.path().join(&lost.file)).unwrap();
    }
    for point in ["relink.after_upload", "relink.after_manifest"] {
        Killable::RepairArchive.kill_at(point, &world);
    }
    Killable::RepairArchive.finish(&world).await;
    assert_sound(&world).await;
    let rows =
        |files: &[ManifestFile]| Vec::from_iter(files.iter().map(|file| (file.shard, file.offset_to, file.rows)));
    assert_eq!(rows(&all_files(&world.database).await.unwrap()), rows(&merged));
}

pub(crate) async fn a_run_keeps_the_files_that_it_has_read(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    archive_in_pieces(&world, 43).await;
    run_day(&world, day).await;
    let read = files_of_newest_run(&world.database, day).await.unwrap().unwrap();
    compact(&world.database, &world.store).await;
    let files = all_files(&world.database).await.unwrap();
    assert!(read.iter().all(|file| files.contains(file)), "what a run has read is not merged");

    let world = environment.world().await;
    archive_in_pieces(&world, 43).await;
    let planned_before_the_run = plan(&world.database).await;
    run_day(&world, day).await;
    let read = files_of_newest_run(&world.database, day).await.unwrap().unwrap();
    carry_out(&world.database, &world.store, planned_before_the_run).await;
    delete_replaced(&world, Duration::ZERO).await;
    assert!(all_files(&world.database).await.unwrap().len() < read.len());
    assert_eq!(files_of_newest_run(&world.database, day).await.unwrap().unwrap(), read);
    assert_sound(&world).await;
    std::fs::remove_file(world.folder.path().join(&read[0].file)).unwrap();
    assert_eq!(verify_archive(&world.database, &world.store).await.unwrap().faults[0].file, read[0].file);

    // The next run replaces the draft, and frees its files.
    run_day(&world, day).await;
    delete_replaced(&world, Duration::ZERO).await;
    assert_eq!(stored_files(&world.database).await.unwrap().len(), all_files(&world.database).await.unwrap().len());
}

/// The run has read its files, and waits for the lock of billing. Meanwhile they are merged and forgotten.
pub(crate) async fn a_run_whose_files_are_gone_commits_nothing(environment: &Environment) {
    let world = environment.world().await;
    archive_in_pieces(&world, 45).await;
    let (billing, options) = (hold(&world.database, AdvisoryLock::Billing).await, BatchOptions::default());
    let overtake = async {
        while !options.progress.stages().iter().any(|stage| stage.stage == "write bills") {
            tokio::task::yield_now().await;
        }
        compact(&world.database, &world.store).await;
        sqlx::query("DELETE FROM billing.replaced_file").execute(&world.pool).await.unwrap();
        drop(billing);
    };
    let day = Day::of(NOON_MS).unwrap();
    let (ended, ()) = tokio::join!(run(&world.database, &world.store, day, &options, &SystemClock), overtake);
    assert!(ended.unwrap_err().to_string().contains("run the day again"));
    assert_eq!(count(&world, "SELECT count(*) FROM billing.batch_run").await, 0);
}

pub(crate) async fn the_manifest_takes_no_successor_that_loses_a_record(environment: &Environment) {
    let world = environment.world().await;
    archive_in_pieces(&world, 44).await;
    let parts = |places: &str| {
        format!(
            "INSERT INTO billing.replaced_file SELECT *, 'merged' FROM billing.archive_manifest WHERE file IN (
                SELECT file FROM (SELECT file, rank() OVER (ORDER BY offset_from) AS place FROM billing.archive_manifest
                    WHERE shard = 0) ranked WHERE place IN ({places}));
             DELETE FROM billing.archive_manifest WHERE file IN (SELECT file FROM billing.replaced_file);"
        )
    };
    let successor = |rows: &str| {
        format!(
            "INSERT INTO billing.archive_manifest SELECT 'merged', 0, min(offset_from), max(offset_to), {rows}, 0, 1,
                min(sha256), min(hour), null, null, '{{}}' FROM billing.replaced_file"
        )
    };
    for (change, is_taken) in [
        (parts("1, 2"), false),
        (parts("1, 3") + &successor("sum(rows)"), false),
        (parts("1, 2") + &successor("sum(rows) - 1"), false),
        (parts("1, 2") + &successor("sum(rows)"), true),
    ] {
        let done = sqlx::raw_sql(sqlx::AssertSqlSafe(change.clone())).execute(&world.pool).await;
        assert_eq!(done.is_ok(), is_taken, "{change}: {done:?}");
    }
}
