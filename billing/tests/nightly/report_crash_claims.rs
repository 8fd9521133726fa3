//! A kill between a file and its commit loses no row of reports or impressions, doubles none, and leaves no file.

use clicktally_archive::ArchiveStore;
use clicktally_billing::Day;
use clicktally_database::AdvisoryLock;
use clicktally_database::reports::files::sum_files::delete_needless_files;
use clicktally_database::reports::impressions::{Stored, relist_batches, store_batch};
use clicktally_database::reports::tiering::late_records;
use clicktally_proto::event_time::DAY_MS;

use crate::billing_claims::count;
use crate::clicks::NOON_MS;
use crate::environment::{Environment, World, hold};
use crate::impression_claims::{assert_shown, send, sum_all};
use crate::killable::{Killable, batch_of};
use crate::reader_claims::run;
use crate::report_claims::{DAY, HOUR, ask, clicks, complete_before, roll_up_all};

/// Three clicks in every tenth minute of the day of `NOON_MS`.
const MINUTES: &str = "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros,
        revision, state, unique_users, user_sketch)
    SELECT minute, 7, 1, 3, 0, 5, 1, 'final', 0, ''
    FROM generate_series(timestamptz '2024-03-01 00:00Z', '2024-03-01 23:59Z', '10 minutes') minute";

/// A world whose database has recorded the identity of its archive.
async fn world_with_files(environment: &Environment) -> World {
    let world = environment.world().await;
    ArchiveStore::open_own(world.folder.path().to_str().unwrap(), &world.database).await.unwrap();
    world
}

async fn rows_of(world: &World, table: &str) -> i64 {
    let sql = sqlx::AssertSqlSafe(format!("SELECT count(*) FROM reports.{table}"));
    sqlx::query_scalar(sql).fetch_one(&world.pool).await.unwrap()
}

/// The files of reports and of batches that no row names.
pub(crate) async fn unlisted_files(world: &World) -> Vec<String> {
    let unlisted = sqlx::query_scalar(
        "SELECT unnest($1::text[]) EXCEPT SELECT file FROM reports.day_file EXCEPT SELECT file FROM reports.sum_file
         EXCEPT SELECT file FROM reports.impression_batch",
    );
    let stored = [world.store.files("reports").await.unwrap(), world.store.files("impressions").await.unwrap()];
    unlisted.bind(stored.concat()).fetch_all(&world.pool).await.unwrap()
}

pub(crate) async fn delete_needless_sum_files(world: &World, now_ms: u64) {
    let mut session = hold(&world.database, AdvisoryLock::OldImpressions).await;
    delete_needless_files(&world.reports(), &mut session, now_ms).await.unwrap();
}

pub(crate) async fn a_day_that_is_killed_on_its_way_to_files_keeps_its_rows_and_leaves_no_file(
    environment: &Environment,
) {
    let (world, day) = (world_with_files(environment).await, Day::of(NOON_MS).unwrap());
    let midnight = day.minutes().start.0;
    run(&world.pool, MINUTES).await.unwrap();
    complete_before(&world, midnight + 9 * DAY).await;
    roll_up_all(&world.reports()).await;
    let add_late_click = async |id: i64| {
        let add = sqlx::query(
            "INSERT INTO reports.late_click (click_id, shard, log_offset, ad_id, campaign_id, event_time, watermark, valid)
             VALUES ($1, 0, $1, 7, 1, '2024-03-01 12:00Z', now(), true)",
        );
        add.bind(id).execute(&world.pool).await.unwrap();
    };
    let assert_whole = async |late_clicks: usize| {
        for step in [10, HOUR, DAY] {
            assert_eq!(clicks(&ask(&world, step as usize, midnight, midnight + DAY).await), 432, "by {step} minutes");
        }
        assert_eq!(late_records(&world.reports(), day).await.unwrap().len(), late_clicks);
    };
    let moves = Killable::MoveDays { postgres_hours: 0 };
    add_late_click(1).await;

    moves.kill_at("cold_day.after_upload", &world);
    assert_eq!([rows_of(&world, "copied_day").await, rows_of(&world, "day_file").await], [0, 0]);
    assert!(!unlisted_files(&world).await.is_empty());
    assert_whole(1).await;

    // Rows change before each attempt, so it does not write the files of the killed one again.
    run(&world.pool, "UPDATE reports.ad_hour SET revision = 2").await.unwrap();
    moves.kill_at("cold_day.before_commit", &world);
    assert_eq!([rows_of(&world, "ad_minute").await, rows_of(&world, "copied_day WHERE NOT is_cold").await], [144, 1]);
    let [of_late_click] = &unlisted_files(&world).await[..] else { panic!("only the late click has an unlisted file") };
    assert_whole(1).await;

    add_late_click(2).await;
    moves.finish(&world).await;
    assert_eq!([rows_of(&world, "ad_minute").await, rows_of(&world, "late_click").await], [0, 0]);
    let filed = "SELECT sum(rows)::bigint FROM reports.day_file WHERE kind IN ('ad_minute', 'late_click')";
    assert_eq!((count(&world, filed).await, unlisted_files(&world).await), (144 + 2, vec![]));
    assert_whole(2).await;

    // A killed move of a cold day's late clicks leaves such a file too.
    world.store.put(of_late_click, Vec::new()).await.unwrap();
    add_late_click(3).await;
    run(&world.pool, "UPDATE reports.day_file SET written_at = now() - interval '2 hours'").await.unwrap();
    Killable::MoveDays { postgres_hours: 6 }.finish(&world).await;
    assert_eq!((count(&world, filed).await, unlisted_files(&world).await), (144 + 3, vec![]));
    assert_whole(3).await;
}

pub(crate) async fn a_batch_that_is_killed_after_its_upload_counts_once_with_or_without_a_retry(
    environment: &Environment,
) {
    let world = world_with_files(environment).await;
    for impressions in [100, 20] {
        Killable::StoreBatch { impressions }.kill_at("impressions.after_upload", &world);
    }
    assert_eq!((rows_of(&world, "impression_batch").await, unlisted_files(&world).await.len()), (0, 2));

    // A retry after midnight writes a second file.
    let next_day = Day::of(NOON_MS + DAY_MS).unwrap();
    let retry = async |impressions| store_batch(&world.reports(), &batch_of(impressions), next_day).await.unwrap();
    assert_eq!((retry(100).await, unlisted_files(&world).await.len()), (Stored::New, 2));
    assert_eq!(relist_batches(&world.reports(), NOON_MS..NOON_MS + DAY_MS).await.unwrap(), 1);
    assert_eq!([retry(100).await, retry(20).await], [Stored::Repeated; 2]);
    sum_all(&world).await;
    assert_shown(&world, &[(1, 7, 120), (2, 7, 2)]).await;
    assert_eq!((rows_of(&world, "impression_batch").await, unlisted_files(&world).await), (2, vec![]));
}

/// Two batches. One of them has two days.
async fn send_batches(world: &World) {
    send(world, "a", &[(1, 7, NOON_MS, "news", 100), (1, 8, NOON_MS + DAY_MS, "", 3)]).await;
    send(world, "b", &[(1, 7, NOON_MS, "", 20), (2, 7, NOON_MS, "", 4)]).await;
}

const SENT: [(u64, u64, i64); 3] = [(1, 7, 120), (1, 8, 3), (2, 7, 4)];

pub(crate) async fn batches_that_are_killed_while_they_are_summed_count_once(environment: &Environment) {
    let world = environment.world().await;
    send_batches(&world).await;
    let waiting = async || {
        [rows_of(&world, "impression_batch WHERE NOT is_summed").await, rows_of(&world, "unfiled_batch").await]
    };
    Killable::SumBatches.kill_at("impressions.before_commit", &world);
    assert_eq!((waiting().await, rows_of(&world, "impression_sum").await), ([2, 0], 0));
    Killable::SumBatches.finish(&world).await;
    assert_shown(&world, &SENT).await;
    assert_eq!(waiting().await, [0, 3], "each day of a batch waits once for its publishers");
}

pub(crate) async fn impressions_that_are_killed_on_their_way_to_files_count_once(environment: &Environment) {
    let (world, now_ms) = (environment.world().await, NOON_MS + 10 * DAY_MS);
    send_batches(&world).await;
    sum_all(&world).await;
    let stored = async || {
        let filed = count(&world, "SELECT sum(rows)::bigint FROM reports.sum_file").await;
        (rows_of(&world, "impression_sum WHERE level = 'ad_hour'").await, filed, unlisted_files(&world).await.len())
    };
    // The first day has moved, and the second has only its file.
    Killable::CoolImpressions { now_ms }.kill_at("impressions.before_cold:2", &world);
    assert_eq!(stored().await, (1, 2, 1));
    assert_shown(&world, &SENT).await;

    Killable::CoolImpressions { now_ms: now_ms + 1 }.finish(&world).await;
    // An unlisted file stays for two days, because its writer may still list it.
    for (later_ms, unlisted) in [(DAY_MS, 1), (3 * DAY_MS, 0)] {
        delete_needless_sum_files(&world, now_ms + later_ms).await;
        assert_eq!(stored().await, (0, 3, unlisted));
        assert_shown(&world, &SENT).await;
    }
}
