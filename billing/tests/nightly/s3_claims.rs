//! An archive in a bucket does all that one in a folder does.

use std::process::Command;
use std::time::Duration;

use clicktally_archive::ArchiveStore;
use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, Counting, run};
use clicktally_proto::clock::SystemClock;

use crate::billing_claims::{run_day, set_catalogue};
use crate::clicks::{NOON_MS, generate};
use crate::compaction_claims::{archive_in_pieces, assert_sound, compact, delete_replaced};
use crate::environment::{Environment, World};
use crate::recount::recount;
use crate::s3_server::S3Server;

/// Set for a child process, whose environment names the server: `brokers topic database-url`.
const CHILD: &str = "CLICKTALLY_TEST_BUCKET";

pub(crate) async fn a_day_is_archived_merged_and_billed_in_a_bucket(environment: &Environment) {
    let world = environment.world().await;
    let server = S3Server::start(&[]);
    let billed = Command::new(std::env::current_exe().unwrap())
        .env(CHILD, format!("{} {} {}", world.brokers, world.topic, world.database_url))
        .envs(server.client_environment())
        .status();
    assert!(billed.unwrap().success());
}

/// If this process was started to use the bucket, it does, and this returns true.
pub(crate) fn use_bucket_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let [brokers, topic, url] = task.split(' ').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap();
    runtime.block_on(async {
        let world = World::open(brokers, topic, url).await;
        let store = ArchiveStore::open_own("s3://clicks/our archive", &world.database).await.unwrap();
        assert!(ArchiveStore::examine("s3://clicks/another", Some(&world.database)).await.is_err());
        ArchiveStore::examine("s3://clicks/our archive", Some(&world.database)).await.unwrap();
        let in_three_parts: Vec<u8> = (0..9_000_000_u32).flat_map(u32::to_le_bytes).collect();
        store.put("large", in_three_parts.clone()).await.unwrap();
        assert!(store.read("large").await.unwrap() == in_three_parts);
        let world = World { store, ..world };
        set_catalogue(&world).await;
        // The second load has copies of the first one.
        for _ in 0..2 {
            archive_in_pieces(&world, 46).await;
        }
        compact(&world.database, &world.store).await;
        delete_replaced(&world, Duration::ZERO).await;
        assert_sound(&world).await;

        let day = Day::of(NOON_MS).unwrap();
        let by_sql = BatchOptions { counting: Counting::Sql, ..BatchOptions::default() };
        let by_sql = run(&world.database, &world.store, day, &by_sql, &SystemClock).await.unwrap();
        assert_eq!(run_day(&world, day).await, by_sql);
        let winners = recount(&generate(46, 1_500)).winners;
        let of_day = winners.iter().filter(|(click, ..)| Day::of(click.event_time_ms) == Some(day));
        assert_eq!(by_sql.unique_valid_clicks, of_day.count() as u64);
    });
    true
}
