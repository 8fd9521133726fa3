//! Where the log has lost records, the archive goes on by the word of an operator and not by itself. The reconciliation
//! names what is missing.

use clicktally_archive::ArchiveError;
use clicktally_archive::lost_offsets;
use clicktally_database::billing::{ArchivedStream, LogGap, add_gaps, archived_days, archived_offsets, log_gaps};
use clicktally_kafka::KafkaConnection;
use clicktally_proto::click_log::LogError;
use clicktally_proto::identity::shard_key::ShardId;
use rdkafka::admin::AdminOptions;
use rdkafka::{Offset, TopicPartitionList};

use crate::archive_claims::assert_complete;
use crate::billing_claims::{reconcile_day, run_day};
use crate::clicks::{generate, produce};
use crate::environment::{Environment, World, partitioner};
use crate::recount::recount;

/// Deletes everything that is in the log now, as retention does.
pub(crate) async fn lose_all_records(world: &World) {
    let mut all = TopicPartitionList::new();
    for partition in 0..partitioner().partitions() {
        all.add_partition_offset(&world.topic, partition, Offset::End).unwrap();
    }
    let admin = KafkaConnection::plaintext(&world.brokers).admin().unwrap();
    admin.delete_records(&all, &AdminOptions::new()).await.unwrap();
}

pub(crate) fn gap(shard: ShardId, offset_from: u64, offset_to: u64) -> LogGap {
    let (decided_by, reason) = ("eve".to_owned(), "retention was faster".to_owned());
    LogGap { log_generation: 0, shard, offset_from, offset_to, decided_by, reason, decided_at_ms: 1_700_000_000_000 }
}

pub(crate) async fn a_shard_with_lost_records_holds_up_no_other_shard(environment: &Environment) {
    let world = environment.world().await;
    produce(&world, &generate(14, 600));
    let mut lost = TopicPartitionList::new();
    lost.add_partition_offset(&world.topic, 0, Offset::End).unwrap();
    let admin = KafkaConnection::plaintext(&world.brokers).admin().unwrap();
    admin.delete_records(&lost, &AdminOptions::new()).await.unwrap();
    let mut archiver = world.archiver(200).await;
    let is_the_loss =
        |error: &ArchiveError| matches!(error, ArchiveError::Log(LogError::OffsetLost { shard: ShardId(0), .. }));
    let error = archiver.archive_until(&world.log_ends().await).await.unwrap_err();
    assert!(is_the_loss(&error), "{error}");

    produce(&world, &generate(15, 600));
    let mut others = world.log_ends().await;
    others.remove(&ShardId(0));
    while let Err(error) = archiver.archive_until(&others).await {
        assert!(is_the_loss(&error), "{error}");
    }
    assert_eq!(archived_offsets(&world.database, ArchivedStream::Clicks).await.unwrap(), others);
}

pub(crate) async fn offsets_that_an_operator_gave_up_are_passed_and_named(environment: &Environment) {
    let world = environment.world().await;
    let (first, lost, last) = (generate(11, 600), generate(12, 600), generate(13, 600));
    produce(&world, &first);
    world.archive_all().await;
    let archived = archived_offsets(&world.database, ArchivedStream::Clicks).await.unwrap();
    produce(&world, &lost);
    lose_all_records(&world).await;
    let starts = world.log_ends().await;
    let log = KafkaConnection::plaintext(&world.brokers);
    let found = lost_offsets(&log, &world.topic, partitioner(), &world.database).await.unwrap();
    assert!(found.into_iter().eq(starts.iter().map(|(&shard, &start)| (shard, archived[&shard]..start))));
    produce(&world, &last);
    let ends = world.log_ends().await;

    // The stream had counted one more record of each shard before it halted.
    let skips: Vec<LogGap> = starts.iter().map(|(&shard, &start)| gap(shard, archived[&shard] + 1, start)).collect();
    let mut archiver = world.archiver(200).await;
    let mut passed = 0;
    while let Err(error) = archiver.archive_until(&ends).await {
        let ArchiveError::Log(error @ LogError::OffsetLost { .. }) = &error else { panic!("{error}") };
        assert!(!archiver.pass_gap(error, &[]).await.unwrap(), "without an operator's word");
        assert!(archiver.pass_gap(error, &skips).await.unwrap(), "{error}");
        passed += 1;
    }
    assert_eq!(passed, ends.len());
    drop(archiver);
    let expected = [&first, &last].map(|records| recount(records));
    let rows = expected.iter().map(|recount| recount.rows).sum();
    assert_complete(&world, rows, expected.iter().map(|recount| recount.malformed).sum()).await;
    let gaps: Vec<LogGap> = starts.iter().map(|(&shard, &start)| gap(shard, archived[&shard], start)).collect();
    assert_eq!(log_gaps(&world.database).await.unwrap(), gaps);

    // The archive has these clicks, and the stream was let to skip them.
    let skipped: Vec<LogGap> = ends.iter().map(|(&shard, &end)| gap(shard, starts[&shard], end)).collect();
    let day = archived_days(&world.database).await.unwrap()[0];
    run_day(&world, day).await;
    let before = reconcile_day(&world, day).await;
    assert_eq!((before.skipped, before.gaps), (0, gaps));
    add_gaps(&world.database, &skipped).await.unwrap();
    add_gaps(&world.database, &skipped).await.unwrap();
    let after = reconcile_day(&world, day).await;
    assert!(after.skipped > 0 && after.skipped < after.batch_clicks, "{after:?}");
    let explained = after.unexplained + after.stream_pending + after.skipped;
    assert_eq!(before.unexplained + before.stream_pending, explained);
}
