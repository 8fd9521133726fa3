//! An advertiser that logs in to PostgreSQL itself.

use clicktally_database::catalog::{grant_reports, revoke_reports};
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, PgPool};

use crate::environment::{Environment, World};

const REPORTS: [&str; 5] = ["ad_minute", "ad_hour", "ad_day", "campaign_hour", "campaign_day"];

/// Campaign 1 is of advertiser 7, and 2 of 8. Campaign 3 has gone from 7 to 8, and 4 has no terms.
const ROWS: &str = "
    INSERT INTO catalog.campaign_terms
        SELECT *, '', 'USD', 1, 1, 0, now() FROM (VALUES (1, 1, 7), (2, 1, 8), (3, 1, 7), (3, 2, 8)) terms;
    INSERT INTO reports.ad_minute SELECT now(), 1, id, 1, 0, 0, 1, 'final' FROM generate_series(1, 4) id;
    INSERT INTO reports.ad_hour
        SELECT now(), id, 1, '', '', '', '', '', '', 1, 0, 0, 0, 0, NULL, 1 FROM generate_series(1, 4) id;
    INSERT INTO reports.campaign_hour SELECT now(), id, '', 1, 0, 0, 0, 0, NULL, 1 FROM generate_series(1, 4) id;
    INSERT INTO reports.ad_day TABLE reports.ad_hour;
    INSERT INTO reports.campaign_day TABLE reports.campaign_hour";

pub(crate) async fn run(pool: &PgPool, sql: &str) -> Result<(), sqlx::Error> {
    sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(pool).await.map(drop)
}

pub(crate) async fn new_login(world: &World, role: &str, rights: &str) -> PgPool {
    run(&world.pool, &format!("CREATE ROLE \"{role}\" LOGIN PASSWORD 'secret' {rights}")).await.unwrap();
    let options: PgConnectOptions = world.database_url.parse().unwrap();
    PgPool::connect_with(options.username(role).password("secret")).await.unwrap()
}

async fn assert_sees(reader: &PgPool, expected: &[i64]) {
    for report in REPORTS {
        let question = AssertSqlSafe(format!("SELECT campaign_id FROM reports.{report} ORDER BY 1"));
        let campaigns: Vec<i64> = sqlx::query_scalar(question).fetch_all(reader).await.unwrap();
        assert_eq!(campaigns, expected, "{report}");
    }
}

pub(crate) async fn assert_denied(reader: &PgPool, sql: &str) {
    let error = run(reader, sql).await.expect_err(sql);
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "42501", "{sql}: {error}");
}

pub(crate) async fn an_advertiser_reads_its_own_reports_and_nothing_else(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    let role = "Acme; Ltd";
    let acme = new_login(&world, role, "").await;
    assert_denied(&acme, "TABLE reports.ad_minute").await;

    grant_reports(&world.database, role, 7).await.unwrap();
    assert_sees(&acme, &[1]).await;
    assert_sees(&new_login(&world, "colleague", &format!("IN ROLE \"{role}\"")).await, &[1]).await;
    assert_sees(&new_login(&world, "staff", "IN ROLE pg_read_all_data").await, &[1, 2, 3, 4]).await;
    // An error would tell that a row of campaign 2 is there.
    run(&acme, "SELECT FROM reports.ad_minute WHERE 1 / (campaign_id - 2) = 0").await.unwrap();
    for attack in [
        "TABLE reports.ad_minute_total",
        "TABLE reports.late_click",
        "TABLE catalog.campaign",
        "TABLE billing.batch_ad_minute",
        "TABLE billing.batch_campaign_day",
        "SELECT catalog.campaigns_of(8)",
        "SELECT catalog.grant_reports(current_user, 8)",
        "UPDATE reports.ad_minute SET clicks = 0",
        "SET LOCAL row_security = off; TABLE reports.ad_minute",
    ] {
        assert_denied(&acme, attack).await;
    }

    grant_reports(&world.database, role, 8).await.unwrap();
    assert_sees(&acme, &[2, 3]).await;
    let mut holds_a_lock = acme.begin().await.unwrap();
    sqlx::raw_sql("TABLE reports.ad_minute").execute(&mut *holds_a_lock).await.unwrap();
    assert!(revoke_reports(&world.database, role).await.unwrap());
    holds_a_lock.rollback().await.unwrap();
    assert_denied(&acme, "TABLE reports.ad_minute").await;
    assert!(revoke_reports(&world.database, role).await.unwrap(), "its policies were left");
    assert!(!revoke_reports(&world.database, role).await.unwrap());
}

pub(crate) async fn no_role_comes_to_see_more_by_its_other_rights(environment: &Environment) {
    let world = environment.world().await;
    let refusal = async |role| grant_reports(&world.database, role, 7).await.unwrap_err().to_string();
    assert_eq!(refusal("nobody").await, "PostgreSQL: there is no role nobody: make it with CREATE ROLE nobody LOGIN");
    assert!(refusal("public").await.contains("there is no role"));
    for (role, rights) in [("a", "SUPERUSER"), ("b", "BYPASSRLS"), ("c", "NOINHERIT IN ROLE pg_read_server_files")] {
        new_login(&world, role, rights).await;
        assert!(refusal(role).await.contains("could read more"), "{rights}");
    }

    run(&world.pool, ROWS).await.unwrap();
    let promoted = new_login(&world, "promoted", "").await;
    grant_reports(&world.database, "promoted", 7).await.unwrap();
    run(&world.pool, "GRANT pg_read_all_data TO promoted").await.unwrap();
    let error = revoke_reports(&world.database, "promoted").await.unwrap_err().to_string();
    assert!(error.contains("would see all rows"), "{error}");
    assert_sees(&promoted, &[1]).await;
}
