//! The views for BI tools, as an advertiser's role and `clicktally query` read them.

use std::path::{Path, PathBuf};

use clicktally_database::audit::horizon::rewind_times;
use clicktally_database::audit::{Adoption, adopt_database};
use clicktally_database::catalog::{grant_reports, revoke_reports};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::GroupId;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, PgPool};

use crate::environment::Environment;
use crate::reader_claims::{assert_denied, new_login, run};

/// Above 2^62, as the id of a string is.
pub(crate) const ACME: u64 = 4_611_686_018_427_387_911;
const NOON_OF_THE_SECOND_DAY_MS: u64 = 1_767_355_200_000;

/// Acme has the campaign `spring`, and advertiser 8 has campaign 2. Of three days, the first is billed, the second has
/// sums, and the third has one hour and one minute. An invoice and a credit note give what the first day bills.
pub(crate) const ROWS: &str = r#"
    INSERT INTO catalog.id_text VALUES (4611686018427387911, 'acme'), (1, 'spring');
    INSERT INTO catalog.advertiser_revision (advertiser_id, revision, name) VALUES (4611686018427387911, 1, 'Acme');
    INSERT INTO catalog.campaign_terms SELECT *, 'EUR', 800000, 4000000, 0, now()
        FROM (VALUES (1, 1, 4611686018427387911, 'Old'), (1, 2, 4611686018427387911, 'Spring'), (2, 1, 8, 'Other')) terms;
    INSERT INTO reports.ad_hour (begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text,
            clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, revision, unbilled_micros, given_away_micros)
        SELECT day AT TIME ZONE 'UTC', id, 1, '', 'DE', '', '', '', 'banner', 9, 1, 7200000, 0, 0, 1, 3200000, 3200000
        FROM generate_series(1, 2) id, generate_series(timestamp '2026-01-01', '2026-01-03', '1 day') day;
    INSERT INTO reports.ad_day SELECT * FROM reports.ad_hour WHERE begins < '2026-01-03Z';
    INSERT INTO reports.campaign_hour (begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros,
            cost_sum_micros, cost_count, revision, unbilled_micros, given_away_micros, unique_users)
        SELECT begins, campaign_id, '', 9, 1, 7200000, 0, 0, 1, 3200000, 3200000, 10 FROM reports.ad_hour;
    INSERT INTO reports.campaign_day SELECT * FROM reports.campaign_hour WHERE begins < '2026-01-03Z';
    INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, ad_text, country, clicks, invalid_clicks, spend_micros, revision, state)
        SELECT minute, 1, id, 'banner', 'DE', 1, 0, 800000, 1, 'final'
        FROM generate_series(1, 2) id, unnest('{2026-01-03 00:59Z, 2026-01-03 01:00Z}'::timestamptz[]) minute;
    UPDATE reports.rolled_up SET before = CASE level WHEN 'day' THEN '2026-01-03Z' ELSE timestamptz '2026-01-03 01:00Z' END;
    INSERT INTO billing.issued_invoice
        SELECT number, number, 1, kind, advertiser, 'EUR', '2026-01-01', '2026-01-01', '2026-01-02', '2026-01-02',
            clicks * 800000, corrects, jsonb_build_object('account', account, 'lines', jsonb_build_array(
                jsonb_build_object('price_micros', 800000, 'clicks', jsonb_build_object('billable', clicks))))
        FROM (VALUES ('A', 'invoice', 4611686018427387911, 'acme', 6, NULL), ('B', 'invoice', 8, '8', 5, NULL),
            ('C', 'credit_note', 4611686018427387911, 'acme', 1, 'A')) new (number, kind, advertiser, account, clicks, corrects);
    INSERT INTO reports.billed_day VALUES ('2026-01-01', 1)"#;

pub(crate) async fn lines(reader: &PgPool, columns: &str, view: &str) -> Vec<String> {
    let question = format!("SELECT concat_ws(' ', {columns}) FROM reports.{view} ORDER BY 1");
    sqlx::query_scalar(AssertSqlSafe(question)).fetch_all(reader).await.unwrap()
}

async fn assert_sees_acme_alone(reader: &PgPool) {
    let names = "campaign_id, campaign_name, advertiser_id, advertiser_name, currency";
    assert_eq!(lines(reader, names, "bi_campaigns").await, ["spring Spring acme Acme EUR"]);
    let days = [
        "2026-01-01 spring 9 7.200000 4.000000 3.200000",
        "2026-01-02 spring 9 7.200000",
        "2026-01-03 spring 10 8.000000",
    ];
    for view in ["bi_campaign_days", "bi_ad_days"] {
        assert_eq!(lines(reader, "day, campaign_id, clicks, spend, billed, given_away", view).await, days, "{view}");
    }
    assert_eq!(lines(reader, "unique_users", "bi_campaign_days").await, ["", "9", "9"]);
    let hours = lines(reader, "clicks, ad_id, country, region", "bi_ad_hours").await;
    assert_eq!(hours, ["1 banner DE none", "9 banner DE none", "9 banner DE none", "9 banner DE none"]);
    let invoices = ["A open acme 4.800000", "C open acme -0.800000"];
    assert_eq!(lines(reader, "number, state, advertiser_id, net", "bi_invoices").await, invoices);
    assert_eq!(lines(reader, "number, state, advertiser_id, amount", "bi_invoice_lines").await, invoices);
    assert_eq!(lines(reader, "day", "bi_attribution").await, [""; 0], "no day is attributed");
    // An error would tell that the other advertiser has this amount open.
    run(reader, "SELECT FROM reports.bi_invoices WHERE 1 / (outstanding - 4) = 0").await.unwrap();
    assert_denied(reader, "TABLE billing.issued_invoice").await;
}

pub(crate) async fn sums_from_a_clock_that_was_ahead_do_not_count_beside_their_parts(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    rewind_times(&world.database, GroupId(0), Minute(0), NOON_OF_THE_SECOND_DAY_MS).await.unwrap();
    for view in ["bi_campaign_days", "bi_ad_days"] {
        let days = lines(&world.pool, "day, clicks", &format!("{view} WHERE campaign_id = 'spring'")).await;
        assert_eq!(days, ["2026-01-01 9", "2026-01-02 9", "2026-01-03 2"], "{view}");
    }
}

pub(crate) async fn the_views_keep_the_sums_of_a_previous_cluster(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    let acme = new_login(&world, "tool of a new cluster", "").await;
    grant_reports(&world.database, "tool of a new cluster", ACME).await.unwrap();
    for byte in [1, 2] {
        let adoption = Adoption { cluster: ClusterId([byte; 16]), by: "ann", reason: "the disks are lost" };
        adopt_database(&world.database, adoption).await.unwrap();
        assert_sees_acme_alone(&acme).await;
    }
    rewind_times(&world.database, GroupId(0), Minute(0), NOON_OF_THE_SECOND_DAY_MS).await.unwrap();
    assert_eq!(lines(&acme, "clicks", "bi_campaign_days WHERE day = '2026-01-03'").await, ["2"]);
}

pub(crate) async fn an_advertiser_reads_its_own_amounts_by_name_in_documented_views(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    let acme = new_login(&world, "bi tool", "").await;
    grant_reports(&world.database, "bi tool", ACME).await.unwrap();
    assert_sees_acme_alone(&acme).await;
    assert_eq!(lines(&world.pool, "number", "bi_invoices").await, ["A", "B", "C"]);

    assert_eq!(lines(&acme, "column_name", "bi_columns WHERE description IS NULL").await, [""; 0]);
    let manual = include_str!("../../../docs/reference/views.md");
    for column in lines(&acme, "column_name", "bi_columns").await {
        assert!(manual.contains(&format!("`{column}`")), "the manual lacks {column}");
    }

    assert!(revoke_reports(&world.database, "bi tool").await.unwrap());
    assert_denied(&acme, "TABLE reports.bi_invoices").await;
    run(&world.pool, "DROP ROLE \"bi tool\"").await.expect("no grant is left");
}

pub(crate) async fn an_upgrade_gives_the_views_to_existing_readers_and_not_to_revoked_ones(environment: &Environment) {
    let world = environment.world().await;
    let options: PgConnectOptions = world.database_url.parse().unwrap();
    let options = options.database("before_the_views");
    run(&world.pool, "CREATE DATABASE before_the_views").await.unwrap();
    let owner = PgPool::connect_with(options.clone()).await.unwrap();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("database/migrations");
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    // A revoked role keeps its policies if the tables were busy.
    let readers = format!(
        "CREATE ROLE early LOGIN PASSWORD 'secret'; SELECT catalog.grant_reports('early', {ACME});
         CREATE ROLE revoked; SELECT catalog.grant_reports('revoked', 8);
         REVOKE SELECT ON ALL TABLES IN SCHEMA reports FROM revoked; REVOKE USAGE ON SCHEMA reports FROM revoked"
    );
    for file in files {
        if file.to_string_lossy().ends_with("_bi_views.sql") {
            run(&owner, &readers).await.unwrap();
        }
        run(&owner, &std::fs::read_to_string(file).unwrap()).await.unwrap();
    }
    run(&owner, ROWS).await.unwrap();
    assert_sees_acme_alone(&PgPool::connect_with(options.username("early").password("secret")).await.unwrap()).await;
    let grants =
        sqlx::query_scalar("SELECT count(*) FROM information_schema.table_privileges WHERE grantee = 'revoked'");
    let grants: i64 = grants.fetch_one(&owner).await.unwrap();
    assert_eq!(grants, 0);
}
