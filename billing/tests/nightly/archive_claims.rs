//! Every record of the log is in the archive exactly once by manifest, whichever process dies at any moment.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ArchiveError;
use clicktally_archive::{ArchiveOptions, ArchivedRecords, remove_orphans, verify_archive, wait_until_archived};
use clicktally_archive::{Archiver, RunEnd, log_end_offsets, take_groups};
use clicktally_database::billing::{ArchivedStream, all_files, archived_offsets};
use clicktally_database::{AdvisoryLock, LockSession};
use clicktally_kafka::{FetchBy, KafkaConnection, Pace, PartitionReaders};
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::ShardReader;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use sqlx::Row;

use crate::clicks::{HANG_MAX, generate, produce, produce_transaction};
use crate::environment::{Environment, World, eventually, is_killed_at};
use crate::recount::recount;

/// Ranges of each shard follow each other from 0 to the end of the log, and hold as many rows as were produced.
pub(crate) async fn assert_complete(world: &World, rows: i64, malformed: i64) {
    let manifest = sqlx::query(
        "SELECT shard, offset_from, offset_to, rows, malformed_rows FROM billing.archive_manifest ORDER BY shard, offset_from",
    )
    .fetch_all(&world.pool)
    .await
    .unwrap();
    let mut next = std::collections::BTreeMap::new();
    for row in &manifest {
        let expected = next.entry(row.get::<i32, _>("shard")).or_insert(0_i64);
        assert_eq!(row.get::<i64, _>("offset_from"), *expected);
        *expected = row.get("offset_to");
    }
    assert_eq!(archived_offsets(&world.database, ArchivedStream::Clicks).await.unwrap(), world.log_ends().await);
    assert_eq!(manifest.iter().map(|row| row.get::<i64, _>("rows")).sum::<i64>(), rows);
    assert_eq!(manifest.iter().map(|row| row.get::<i64, _>("malformed_rows")).sum::<i64>(), malformed);
}

pub(crate) async fn a_kill_between_upload_and_manifest_leaves_no_gap_and_no_copy(environment: &Environment) {
    let world = environment.world().await;
    let records = generate(1, 3_000);
    let expected = recount(&records);
    assert!(expected.malformed > 0);
    produce(&world, &records);
    for point in ["archive.after_upload:3", "archive.after_manifest:4", "archive.after_upload:1"] {
        assert!(is_killed_at(point, world.archiving(&world.database_url, 20)), "{point} was never reached");
        let archived: u64 = archived_offsets(&world.database, ArchivedStream::Clicks).await.unwrap().values().sum();
        assert!(archived > 0 && archived < world.log_ends().await.values().sum());
    }
    world.archive_all().await;
    assert_complete(&world, expected.rows, expected.malformed).await;
}

pub(crate) async fn a_file_that_is_not_as_it_was_written_is_named(environment: &Environment) {
    let world = environment.world().await;
    produce(&world, &generate(12, 300));
    world.archive_all().await;
    let verify = async || verify_archive(&world.database, &world.store).await.unwrap();
    let whole = verify().await;
    assert!(whole.files >= 16 && whole.rows > 300 && whole.faults.is_empty() && whole.orphans.is_empty(), "{whole:?}");

    let files = all_files(&world.database).await.unwrap();
    let path = |place: usize| world.folder.path().join(&files[place].file);
    let orphan = "raw/hour=2024-03-01T12/shard=00000/00000000000000000000-00000000000000000001.parquet";
    std::fs::create_dir_all(world.folder.path().join(orphan).parent().unwrap()).unwrap();
    std::fs::copy(path(0), world.folder.path().join(orphan)).unwrap();
    // The archiver may be about to add this one to the manifest.
    let next = "raw/hour=2024-03-01T12/shard=00000/00000000000000099999-00000000000000100000.parquet";
    std::fs::copy(path(0), world.folder.path().join(next)).unwrap();
    std::fs::remove_file(path(1)).unwrap();
    std::fs::copy(path(0), path(2)).unwrap();
    let found = verify().await;
    let faults: Vec<(&str, bool)> =
        found.faults.iter().map(|fault| (fault.file.as_str(), fault.fault.contains("gone"))).collect();
    assert_eq!(faults, [(files[1].file.as_str(), true), (files[2].file.as_str(), false)]);
    assert_eq!(found.orphans, [orphan]);
    remove_orphans(&world.database, &world.store).await.unwrap();
    assert!(world.folder.path().join(next).exists());
    assert!(verify().await.orphans.is_empty());
}

/// Offsets have holes then: the markers of transactions, and aborted records, also at the end of a partition.
pub(crate) async fn transactions_of_other_producers_leave_no_gap_and_aborted_clicks_are_not_archived(
    environment: &Environment,
) {
    let world = environment.world().await;
    let (first, committed, aborted, last) = (generate(4, 300), generate(5, 300), generate(6, 300), generate(7, 300));
    produce(&world, &first);
    produce_transaction(&world, &committed, true);
    produce_transaction(&world, &aborted, false);
    world.archive_all().await;
    produce(&world, &last);
    // Partitions that end with an aborted transaction only.
    produce_transaction(&world, &aborted, false);
    world.archive_all().await;
    let expected = [&first, &committed, &last].map(|records| recount(records));
    let rows = expected.iter().map(|recount| recount.rows).sum();
    assert_complete(&world, rows, expected.iter().map(|recount| recount.malformed).sum()).await;
    // Offsets without any record are archived, too: the log forgets them.
    produce_transaction(&world, &aborted, false);
    world.archive_all().await;
    assert_complete(&world, rows, expected.iter().map(|recount| recount.malformed).sum()).await;
}

pub(crate) async fn a_second_archiver_stands_by_and_the_manifest_takes_nothing_out_of_order(environment: &Environment) {
    let world = environment.world().await;
    produce(&world, &generate(2, 500));
    world.archive_all().await;
    let first = world.archiver(100).await;
    assert!(world.database.try_lock(AdvisoryLock::Archiver).await.unwrap().is_none(), "two archivers at once");
    drop(first);
    // A second archiver gets the lock once the first is gone.
    drop(world.archiver(100).await);

    for forged in [
        // An overlap, a gap, an edit, a removal.
        "INSERT INTO billing.archive_manifest SELECT 'overlap', shard, offset_from, offset_to + 1, rows, 0, bytes, sha256, hour, null,
            null, '{}' FROM billing.archive_manifest LIMIT 1",
        "INSERT INTO billing.archive_manifest SELECT 'gap', shard, offset_to + 1, offset_to + 2, rows, 0, bytes, sha256, hour, null,
            null, '{}' FROM billing.archive_manifest ORDER BY offset_to DESC LIMIT 1",
        "UPDATE billing.archive_manifest SET sha256 = sha256",
        "DELETE FROM billing.archive_manifest",
        "TRUNCATE billing.archive_manifest",
    ] {
        assert!(sqlx::query(forged).execute(&world.pool).await.is_err(), "{forged}");
    }
}

/// Takes a share of two groups, as a node does. No file is written for its age.
async fn archiver_of_share(world: &World, mut session: LockSession) -> (Archiver, Vec<GroupId>) {
    let partitioner = Partitioner::new(2);
    let groups = tokio::time::timeout(HANG_MAX, take_groups(&mut session, partitioner)).await.unwrap().unwrap();
    let options = ArchiveOptions {
        partitioner,
        groups: Some(groups.clone()),
        file_age_max: Duration::from_secs(86_400),
        ..world.archive_options(1_000_000)
    };
    let (store, metrics) = (world.store.clone(), world.metrics.clone());
    let started = Archiver::start(options, session, &world.database, store, Arc::new(SystemClock), metrics);
    (started.await.unwrap(), groups)
}

/// Returns the number of rows. Every other record goes to the second group.
fn produce_in_two_groups(world: &World, seed: u64) -> i64 {
    let mut records = generate(seed, 300);
    for record in records.iter_mut().step_by(2) {
        record.shard = ShardId::new(GroupId(1), record.shard.salt());
    }
    produce(world, &records);
    recount(&records).rows
}

pub(crate) async fn archivers_share_the_groups_and_take_over_from_one_that_is_gone(environment: &Environment) {
    let (world, partitioner) = (environment.world().await, Partitioner::new(2));
    world.add_partitions(partitioner).await;
    let (database, log) = (&world.database, KafkaConnection::plaintext(&world.brokers));
    let (_stop, stopped) = tokio::sync::watch::channel(false);
    let run = |mut archiver: Archiver| {
        let stopped = stopped.clone();
        tokio::spawn(async move {
            assert_eq!(archiver.run(stopped).await.unwrap(), RunEnd::ShareChanged);
            archiver.into_session()
        })
    };
    let mut rows = produce_in_two_groups(&world, 14);

    let (first, groups) = archiver_of_share(&world, database.share_lock(AdvisoryLock::Archiver).await.unwrap()).await;
    assert_eq!(groups, [GroupId(0), GroupId(1)]);
    assert!(database.try_lock(AdvisoryLock::Archiver).await.unwrap().is_none(), "the archivers share the lock");
    let first = run(first);
    let joined = database.share_lock(AdvisoryLock::Archiver).await.unwrap();
    let (first, kept) = archiver_of_share(&world, tokio::time::timeout(HANG_MAX, first).await.unwrap().unwrap()).await;
    let (second, given) = archiver_of_share(&world, joined).await;
    assert!(kept.len() == 1 && given.len() == 1 && kept != given, "{kept:?} and {given:?}");

    // One request reaches both.
    let (first, second) = (run(first), run(second));
    rows += produce_in_two_groups(&world, 15);
    let ends = log_end_offsets(&log, &world.topic, partitioner).await.unwrap();
    wait_until_archived(database, ArchivedStream::Clicks, None, &ends, HANG_MAX).await.unwrap();

    // The second dies with what it has read. The first writes those clicks without a request.
    rows += produce_in_two_groups(&world, 16);
    second.abort();
    let (first, groups) =
        archiver_of_share(&world, tokio::time::timeout(HANG_MAX, first).await.unwrap().unwrap()).await;
    assert_eq!(groups, [GroupId(0), GroupId(1)]);
    let first = run(first);
    let mut ends = log_end_offsets(&log, &world.topic, partitioner).await.unwrap();
    ends.retain(|_, end| *end > 0);
    eventually("the archive has every click", HANG_MAX, || async {
        (archived_offsets(database, ArchivedStream::Clicks).await.unwrap() == ends).then_some(())
    })
    .await;
    first.abort();
    let verified = verify_archive(database, &world.store).await.unwrap();
    assert!(verified.faults.is_empty() && verified.rows == rows.unsigned_abs(), "{verified:?}");
}

pub(crate) async fn waiting_for_the_archive_does_not_wait_for_its_age(environment: &Environment) {
    let world = environment.world().await;
    let records = generate(3, 500);
    let options = ArchiveOptions { file_age_max: Duration::from_secs(86_400), ..world.archive_options(1_000_000) };
    let mut archiver = world.archiver_with(options).await.unwrap();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let running = tokio::spawn(async move { archiver.run(stopped).await });

    produce(&world, &records);
    let ends = world.log_ends().await;
    wait_until_archived(&world.database, ArchivedStream::Clicks, None, &ends, HANG_MAX).await.unwrap();
    assert_complete(&world, recount(&records).rows, recount(&records).malformed).await;

    // What is beyond the log is not waited for in vain for ever.
    let beyond = ends.into_iter().map(|(shard, end)| (shard, end + 1)).collect();
    let behind =
        wait_until_archived(&world.database, ArchivedStream::Clicks, None, &beyond, Duration::from_millis(100)).await;
    assert!(matches!(behind, Err(ArchiveError::ArchiveBehind { missing: 16, .. })));
    stop.send(true).unwrap();
    running.await.unwrap().unwrap();
}

/// Offset, arrival, and the clicks of a record, or the bytes of one that is no click.
type FoundRecord = (u64, u64, Result<Vec<Click>, Vec<u8>>);

fn read_all(reader: &mut dyn ShardReader, end: u64) -> Vec<FoundRecord> {
    let mut records = Vec::new();
    while reader.position() < end {
        let drained = reader.drain(100, &mut |record| {
            let content = decode_record_owned(record.value).map_err(|_| record.value.to_vec());
            records.push((record.offset, record.arrival_ms, content));
        });
        if drained.unwrap() == 0 {
            std::thread::yield_now();
        }
    }
    records
}

pub(crate) async fn what_is_read_back_is_what_the_log_delivered(environment: &Environment) {
    let world = environment.world().await;
    produce(&world, &generate(8, 2_000));
    produce_transaction(&world, &generate(9, 100), false);
    produce(&world, &generate(10, 2_000));
    world.archive_all().await;
    let log = KafkaConnection::plaintext(&world.brokers);
    let readers = PartitionReaders::start(&log, &world.topic, FetchBy::default(), 64 << 20, Pace::Prompt).unwrap();
    for (shard, end) in world.log_ends().await {
        // The log may begin within a file, and a shard may have counted some of it.
        let range = end / 5..end - end / 7;
        let mut archived =
            ArchivedRecords::open(&world.database, world.store.clone(), None, shard, range.clone()).await.unwrap();
        let mut logged = readers.open(shard, range.start, None).unwrap();
        let (found, mut expected) = tokio::task::spawn_blocking(move || {
            (read_all(&mut archived, range.end), read_all(logged.as_mut(), range.end))
        })
        .await
        .unwrap();
        expected.retain(|(offset, ..)| *offset < end - end / 7);
        assert!(found.len() > 20 && found == expected, "shard {}: {} records", shard.0, found.len());
        let beyond = ArchivedRecords::open(&world.database, world.store.clone(), None, shard, 3..end + 4).await;
        assert!(matches!(beyond, Err(ArchiveError::NotArchived { from, to, .. }) if (from, to) == (end, end + 4)));
    }
}
