//! The job that finds anomalies, with 100,000 campaigns. It prints how long the first pass and a later one take.

use anyhow::ensure;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use clicktally_database::AdvisoryLock;
use clicktally_proto::clock::{Clock, SystemClock};
use sqlx::{AssertSqlSafe, Connection};

/// Each campaign had clicks on each of two days, and has 5 in each of the two intervals that the job checks first.
/// In the second, every thousandth campaign has 500.
const HISTORY: &str = "
    CREATE TEMPORARY TABLE origin AS SELECT date_trunc('hour', now(), 'UTC') - interval '2 hours' AS begins;
    INSERT INTO reports.anomaly_progress (checked_before) SELECT begins FROM origin;
    INSERT INTO reports.campaign_hour (begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros,
            cost_sum_micros, cost_count, revision)
        SELECT begins - ago * interval '1 hour', campaign, '', 60, 0, 0, 0, 0, 1
        FROM origin, unnest(ARRAY[48, 24]) AS ago, generate_series(1, 100000) AS campaign;
    INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, revision, state)
        SELECT begins + step * interval '5 minutes', campaign, campaign,
            CASE WHEN step = 1 AND campaign % 1000 = 0 THEN 500 ELSE 5 END, 0, 0, 1, 'final'
        FROM origin, generate_series(0, 1) AS step, generate_series(1, 100000) AS campaign;
    ANALYZE reports.campaign_hour, reports.ad_minute";

const IS_ROLLED_UP: &str = "SELECT before > now() - interval '2 hours' FROM reports.rolled_up WHERE level = 'hour'";
const CHECKED_S: &str =
    "SELECT extract(epoch FROM checked_before - begins)::bigint FROM reports.anomaly_progress, origin";
const SPIKES: &str = "SELECT campaign_id FROM reports.anomaly WHERE scope = 'campaign' ORDER BY 1";

#[tokio::test]
#[ignore = "long"]
#[allow(clippy::print_stdout)] // The times are for people, and decide nothing.
async fn a_pass_over_100_000_campaigns_finds_the_planted_spikes_and_no_other() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    // The test holds the job's lock until the history is complete.
    let mut session = sqlx::PgConnection::connect(&trial.services.postgres.url()).await.unwrap();
    let lock = format!("SELECT pg_advisory_lock({})", AdvisoryLock::Anomalies as i64);
    sqlx::query(AssertSqlSafe(lock)).execute(&mut session).await.unwrap();
    trial.cluster.nodes[0].start(&[]).await.unwrap();
    let is_rolled_up = async || {
        ensure!(sqlx::query_scalar::<_, bool>(IS_ROLLED_UP).fetch_one(&mut session).await?, "no hour is rolled up");
        Ok(())
    };
    trial.until("the hours are rolled up", is_rolled_up).await.unwrap();
    sqlx::raw_sql(HISTORY).execute(&mut session).await.unwrap();
    sqlx::query("SELECT pg_advisory_unlock_all()").execute(&mut session).await.unwrap();

    for (pass, end_s) in [("the first pass, which learns the history,", 300), ("the second pass", 600)] {
        let began = SystemClock.monotonic();
        let has_ended = async || {
            let checked_s = sqlx::query_scalar::<_, i64>(CHECKED_S).fetch_one(&mut session).await?;
            ensure!(checked_s >= end_s, "only {checked_s} s are checked");
            Ok(())
        };
        trial.until(&format!("{pass} has ended"), has_ended).await.unwrap();
        println!("{pass} took {:.1?}", SystemClock.monotonic() - began);
    }
    let found = sqlx::query_scalar::<_, i64>(SPIKES).fetch_all(&mut session).await.unwrap();
    assert_eq!(found, (1..=100).map(|place| place * 1_000).collect::<Vec<i64>>());
}
