//! A raw topic that was deleted and made again has offsets of its own. The archive keeps both, and the batch counts a
//! click of both once.

use clicktally_archive::ArchiveError;
use clicktally_archive::ArchiveOptions;
use clicktally_database::DatabaseError;
use clicktally_database::billing::manifest::add_file;
use clicktally_database::billing::{ArchivedStream, CountedTopic, NewFile, archived_days, archived_offsets};
use clicktally_kafka::{KafkaConnection, topic_id};
use clicktally_proto::click_log::LogError;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use rdkafka::admin::AdminOptions;

use crate::batch_rows::assert_batch_equals;
use crate::billing_claims::run_day;
use crate::clicks::{Logged, generate, produce};
use crate::environment::{Environment, World, create_topic, duty};
use crate::recount::recount;

async fn id_of_topic(world: &World) -> LogId {
    topic_id(&KafkaConnection::plaintext(&world.brokers), &world.topic).await.unwrap().expect("this broker gives ids")
}

/// Archives everything that is in the log now, as a node does whose groups count this topic.
async fn archive_counted(world: &World, counted: CountedTopic) -> Result<(), ArchiveError> {
    let options = ArchiveOptions { counted: Some(counted), ..world.archive_options(200) };
    world.archiver_with(options).await?.archive_until(&world.log_ends().await).await
}

pub(crate) async fn a_topic_that_was_made_again_is_archived_beside_the_former_one(environment: &Environment) {
    let world = environment.world().await;
    let first = id_of_topic(&world).await;
    let before = generate(21, 1_500);
    produce(&world, &before);
    archive_counted(&world, CountedTopic { id: first, first }).await.unwrap();
    let first_end = world.log_ends().await[&ShardId(0)];

    let admin = KafkaConnection::plaintext(&world.brokers).admin().unwrap();
    for deleted in admin.delete_topics(&[&world.topic], &AdminOptions::new()).await.unwrap() {
        deleted.unwrap();
    }
    create_topic(&world.brokers, &world.topic).await;
    // Every other record comes again, at another offset.
    let again: Vec<Logged> = before.iter().step_by(2).cloned().chain(generate(22, 1_500)).collect();
    produce(&world, &again);
    let refused = archive_counted(&world, CountedTopic { id: first, first }).await;
    assert!(matches!(refused, Err(ArchiveError::Log(LogError::OtherLog { .. }))), "{refused:?}");

    let id = id_of_topic(&world).await;
    assert_ne!(id, first);
    for _ in 0..2 {
        archive_counted(&world, CountedTopic { id, first }).await.unwrap();
    }
    assert_eq!(archived_offsets(&world.database, ArchivedStream::Clicks).await.unwrap(), world.log_ends().await);
    let rows: i64 = sqlx::query_scalar("SELECT sum(rows)::bigint FROM billing.archive_manifest")
        .fetch_one(&world.pool)
        .await
        .unwrap();
    assert_eq!(rows, recount(&before).rows + recount(&again).rows);

    // The archiver of another group may still hold records of the first topic.
    let late = NewFile {
        file: "late".to_owned(),
        stream: ArchivedStream::Clicks,
        log_generation: 0,
        shard: ShardId(0),
        offset_from: first_end,
        offset_to: first_end + 1,
        rows: 0,
        malformed_rows: 0,
        bytes: 1,
        sha256: "0".repeat(64),
        hour: Default::default(),
        event_times_ms: None,
        days: Vec::new(),
        late: Vec::new(),
    };
    let fenced = add_file(&mut duty(&world.database).await, &late).await;
    assert!(matches!(fenced, Err(DatabaseError::GenerationEnded)), "{fenced:?}");

    // Each file is compared with its hash, so none was overwritten.
    for day in archived_days(&world.database).await.unwrap() {
        run_day(&world, day).await;
    }
    assert_batch_equals(&world, &recount(&[before, again].concat())).await;
}
