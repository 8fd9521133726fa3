//! The window writer's adapter to PostgreSQL, on a real one.

#[path = "../../../tests/contract/table_claims.rs"]
mod table_claims;

use std::sync::Arc;

use clicktally_database::Database;
use clicktally_database::fraud::scorers::claim_scoring;
use clicktally_embedded::{Postgres, PostgresOptions};
use clicktally_proto::click_log::{LATE_CLICKS, WINDOW_COUNTS};
use clicktally_proto::clock::SystemClock;
use clicktally_proto::counts::window_count::{LateClick, WindowCount, WindowState};
use clicktally_runtime::halts::Halts;
use prost::Message;
use table_claims::{
    Rows, one_writes_as_long_as_its_session_lasts, rows_and_offsets_come_together_once_and_never_go_back,
};
use tokio::sync::watch;

use crate::sink::postgres_tables::PostgresTables;
use crate::sink::window_rows::WindowRows;
use crate::sink::window_writer::{WindowTables, WriterSession};

/// As a foreign producer may put them into the topics. PostgreSQL refuses two by their values, and one by a rule of the
/// operator's own.
async fn an_impossible_row_is_set_aside_and_the_others_are_written(tables: &PostgresTables, pool: &sqlx::PgPool) {
    sqlx::query("ALTER TABLE reports.ad_minute ADD CHECK (ad_id <> 13)").execute(pool).await.unwrap();
    let mut rows = WindowRows::default();
    for ad_id in 1_000..1_100 {
        let row = WindowCount { ad_id, campaign_id: 1, minute: 29_000_000, revision: 5, ..Default::default() };
        let hostile = WindowCount { clicks: u64::MAX, revision: 6, ..row.clone() };
        let unlucky = WindowCount { ad_id: 13, ..row.clone() };
        let records = match ad_id {
            1_050 => vec![hostile, unlucky, row],
            _ => vec![row],
        };
        for record in records {
            let offset = rows.progress.get(&(WINDOW_COUNTS, 3)).map_or(0, |(_, next)| *next);
            rows.take(WINDOW_COUNTS, 3, offset, &record.encode_to_vec());
        }
    }
    for (offset, event_time_ms) in [(0_i64, 7), (1, u64::MAX), (2, 9)] {
        let click = LateClick { click_id: 70 + offset.unsigned_abs(), event_time_ms, ..Default::default() };
        rows.take(LATE_CLICKS, 3, offset, &click.encode_to_vec());
    }
    let (_stop, mut stopped) = watch::channel(false);
    let mut session = tables.obtain(&mut stopped).await.unwrap();
    session.progress().await.unwrap();
    session.write(&rows).await.unwrap();
    let count = async |sql: &'static str| sqlx::query_scalar::<_, i64>(sql).fetch_one(pool).await.unwrap();
    assert_eq!(count("SELECT count(*) FROM reports.ad_minute WHERE ad_id >= 1000 AND clicks = 0").await, 100);
    assert_eq!(count("SELECT count(*) FROM reports.late_click WHERE click_id >= 70").await, 2);
    let refused: Vec<(String, String)> =
        sqlx::query_as("SELECT topic, subject FROM reports.refused_row ORDER BY 1, 2").fetch_all(pool).await.unwrap();
    let expected = [
        ("late_clicks", "click 71, shard 0, offset 0"),
        ("window_counts", "ad 1050, campaign 1, minute 29000000"),
        ("window_counts", "ad 13, campaign 1, minute 29000000"),
    ];
    assert_eq!(refused, expected.map(|(topic, subject)| (topic.to_owned(), subject.to_owned())));
}

/// The batches are large enough for several sessions to share their rows.
async fn large_batches_arrive_whole(tables: &PostgresTables, pool: &sqlx::PgPool) {
    let (_stop, mut stopped) = watch::channel(false);
    let mut offsets = 0..;
    let (campaign_id, expected) = (2, [(12_000, 0), (24_000, 12_000), (24_000, 12_000)]);
    let mut session = tables.obtain(&mut stopped).await.unwrap();
    session.progress().await.unwrap();
    let steps = [(WindowState::Fired, 1, 1), (WindowState::Corrected, 2, 2), (WindowState::Final, 3, 2)];
    for ((state, revision, clicks), expected) in steps.into_iter().zip(expected) {
        let (mut rows, state, minute) = (WindowRows::default(), state.into(), 29_000_001);
        for (ad_id, offset) in (100..12_100).zip(&mut offsets) {
            let row = WindowCount { ad_id, campaign_id, minute, clicks, revision, state, ..Default::default() };
            rows.take(WINDOW_COUNTS, 2, offset, &row.encode_to_vec());
        }
        session.write(&rows).await.unwrap();
        assert!(session.write(&rows).await.is_err(), "the offsets recognise a repeat");
        let stored = sqlx::query_as::<_, (i64, i64)>(
            "SELECT coalesce(sum(clicks), 0)::bigint, (SELECT count(*) FROM reports.restatement WHERE campaign_id = $1)
                 FROM reports.ad_minute WHERE campaign_id = $1",
        );
        assert_eq!(stored.bind(campaign_id.cast_signed()).fetch_one(pool).await.unwrap(), expected);
    }
}

async fn one_scorer_has_the_lease_and_the_others_leave_no_trace(url: &str, pool: &sqlx::PgPool) {
    let database = Database::connect_and_migrate(url).await.unwrap();
    let run = async |sql: &'static str| sqlx::query(sql).execute(pool).await.unwrap().rows_affected();
    let claim = async |node: u64| claim_scoring(&database, node).await.unwrap();
    // A lease in the future outlasts any pause of this test.
    let prolong = "UPDATE audit.scorer SET seen_at = now() + interval '1 day'";
    assert!(claim(2).await);
    run(prolong).await;
    assert_eq!([claim(1).await, claim(3).await], [false, false]);
    assert_eq!(run(prolong).await, 1);
    run("INSERT INTO audit.scorer VALUES (3, now() + interval '1 day')").await;
    assert_eq!([claim(3).await, claim(2).await], [false, true], "of two that began at once, one yields");
    run("UPDATE audit.scorer SET seen_at = now() - interval '11 seconds'").await;
    assert!(claim(3).await, "a silent scorer is replaced");
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_keeps_what_the_window_writer_relies_on() {
    let folder = tempfile::tempdir().unwrap();
    let mut postgres = Postgres::start(PostgresOptions::for_tests(folder.path().join("postgres"))).await.unwrap();
    let halts = Arc::new(Halts::new(Arc::new(SystemClock)));
    let tables =
        PostgresTables::new(Database::connect_and_migrate(&postgres.url()).await.unwrap(), Arc::new(|| None), halts);
    let pool = sqlx::PgPool::connect(&postgres.url()).await.unwrap();
    let rows = async || {
        let rows: Vec<(i64, i64, i64)> =
            sqlx::query_as("SELECT ad_id, revision, clicks FROM reports.ad_minute").fetch_all(&pool).await.unwrap();
        let unsigned = |value: i64| u64::try_from(value).unwrap();
        rows.into_iter()
            .map(|(ad, revision, clicks)| (unsigned(ad), (unsigned(revision), unsigned(clicks))))
            .collect::<Rows>()
    };
    rows_and_offsets_come_together_once_and_never_go_back(&tables, rows).await;
    one_writes_as_long_as_its_session_lasts(&tables).await;
    an_impossible_row_is_set_aside_and_the_others_are_written(&tables, &pool).await;
    large_batches_arrive_whole(&tables, &pool).await;
    one_scorer_has_the_lease_and_the_others_leave_no_trace(&postgres.url(), &pool).await;
    postgres.stop().await.unwrap();
}
