//! Until an upgrade is finalised, the previous release works on the migrated database.

use std::path::Path;

use clicktally_billing::Day;
use clicktally_database::billing::payments_of;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_database::{Database, DatabaseError};
use clicktally_proto::identity::id_text::TextId;
use sqlx::PgPool;
use sqlx::migrate::Migrator;
use tokio::process::Command;

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks};
use crate::clicks::{NOON_MS, produce};
use crate::environment::Environment;
use crate::issue_claims::{RECEIVABLE, berlin, issue_month};
use crate::reader_claims::run;

/// The last migration of release 0.4.0, to which an upgrade can be rolled back.
const PREVIOUS: i64 = 96;
/// Migrations after this one lock tables that it has.
const BEFORE_LOCKS: i64 = 40;

pub(crate) async fn the_previous_release_accepts_migrations_until_they_are_finalised(environment: &Environment) {
    let world = environment.world().await;
    assert!(world.database.unfinalized_migrations().await.unwrap().is_empty(), "a new database needs no finalising");
    run(&world.pool, "CREATE DATABASE previous_release").await.unwrap();
    let url = format!("{}/previous_release", world.database_url.rsplit_once('/').unwrap().0);
    let pool = PgPool::connect(&url).await.unwrap();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("database/migrations");
    let all = Migrator::new(folder).await.unwrap();
    let previous = Migrator::with_migrations(all.iter().filter(|one| one.version <= PREVIOUS).cloned().collect());
    previous.run(&pool).await.unwrap();

    let refused = Database::connect_to_read(&url).await.unwrap_err();
    assert!(matches!(refused, DatabaseError::OlderSchema { found: PREVIOUS, .. }), "{refused}");
    let database = Database::connect_and_migrate(&url).await.unwrap();
    let newer: Vec<i64> = all.iter().map(|one| one.version).filter(|version| *version > PREVIOUS).collect();
    assert_eq!(database.unfinalized_migrations().await.unwrap(), newer);
    previous.run(&pool).await.expect("the previous release starts");
    Database::connect_to_read(&url).await.unwrap();

    // This build is the previous release of the next one.
    run(&pool, "INSERT INTO _unfinalized_migrations VALUES (9999, 'next', now(), true, '', 0)").await.unwrap();
    Database::connect_and_migrate(&url).await.expect("it starts beside the next release");

    for _ in 0..2 {
        database.finalize_migrations().await.unwrap();
    }
    assert!(database.unfinalized_migrations().await.unwrap().is_empty());
    Database::connect_and_migrate(&url).await.expect("it finalises only its own migrations");
    assert!(previous.run(&pool).await.is_err(), "the previous release is refused");
}

pub(crate) async fn an_upgrade_that_was_never_finalised_runs_no_migration_again(environment: &Environment) {
    let world = environment.world().await;
    let all = Migrator::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("database/migrations")).await.unwrap();
    let between = |after: i64, last: i64| {
        Migrator::with_migrations(all.iter().filter(|one| (after + 1..=last).contains(&one.version)).cloned().collect())
    };
    let newer = Vec::from_iter(all.iter().map(|one| one.version).filter(|version| *version > PREVIOUS));
    // From 0.2.0 to 0.3.0, which nothing rolls back to; and from 0.3.0 to 0.4.0.
    for (finalized, applied, still_open) in [(73, 88, Vec::new()), (88, PREVIOUS, newer)] {
        run(&world.pool, &format!("CREATE DATABASE open_at_{applied}")).await.unwrap();
        let url = format!("{}/open_at_{applied}", world.database_url.rsplit_once('/').unwrap().0);
        let pool = PgPool::connect(&url).await.unwrap();
        between(0, finalized).run(&pool).await.unwrap();
        let mut upgrade = between(finalized, applied);
        upgrade.dangerous_set_table_name("_unfinalized_migrations");
        upgrade.run(&pool).await.unwrap();

        let database = Database::connect_and_migrate(&url).await.unwrap();
        assert_eq!(database.unfinalized_migrations().await.unwrap(), still_open, "from migration {applied}");
    }
}

pub(crate) async fn a_migration_behind_a_long_query_lets_later_readers_pass(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, "CREATE DATABASE long_query").await.unwrap();
    let url = format!("{}/long_query", world.database_url.rsplit_once('/').unwrap().0);
    let pool = PgPool::connect(&url).await.unwrap();
    let all = Migrator::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("database/migrations")).await.unwrap();
    let previous = Migrator::with_migrations(all.iter().filter(|one| one.version <= BEFORE_LOCKS).cloned().collect());
    previous.run(&pool).await.unwrap();
    let mut long_query = pool.begin().await.unwrap();
    let read_all =
        "DO $$ BEGIN EXECUTE (SELECT format('LOCK %s IN ACCESS SHARE MODE', string_agg(relid::regclass::text, ','))
        FROM pg_stat_user_tables); END $$";
    sqlx::raw_sql(read_all).execute(&mut *long_query).await.unwrap();

    let read = async {
        let queued = "SELECT relation::regclass::text FROM pg_locks JOIN pg_database ON oid = database
            WHERE datname = current_database() AND locktype = 'relation' AND NOT granted";
        let table = loop {
            if let Some(table) = sqlx::query_scalar::<_, String>(queued).fetch_optional(&pool).await.unwrap() {
                break table;
            }
        };
        // The timeout only bounds a hang.
        run(&pool, &format!("SET LOCAL lock_timeout = '2min'; SELECT count(*) FROM {table}")).await.unwrap();
        long_query.rollback().await.unwrap();
    };
    let (migrated, ()) = tokio::join!(Database::connect_and_migrate(&url), read);
    migrated.unwrap();
    Database::connect_to_read(&url).await.unwrap();
}

pub(crate) async fn the_last_release_issues_and_pays_an_invoice_on_the_new_schema(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, 1_000_000, 6_000_000, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();
    produce(&world, &valid_clicks(10, NOON_MS));
    world.archive_all().await;
    run_day(&world, day).await;
    finalize_by_override(&world, day).await;
    run(&world.pool, &format!("DELETE FROM _sqlx_migrations WHERE version > {PREVIOUS}")).await.unwrap();

    let folder = tempfile::tempdir().unwrap();
    let (config, url, archive) = (folder.path().join("node.toml"), &world.database_url, world.folder.path());
    let seller = "series = 'T'\nseller_name = 'Clicks'\nseller_street = 'Main Street 2'\nseller_city = 'Berlin'\n\
        seller_postal_code = '10115'\nseller_country = 'DE'\nseller_vat_id = 'DE123456789'";
    let settings = format!("[postgres]\nurl = {url:?}\n[archive]\nlocation = {archive:?}\n[invoices]\n{seller}\n");
    std::fs::write(&config, settings).unwrap();
    let build = Path::new(env!("CARGO_MANIFEST_DIR")).join("../chaos-tests/releases/build");
    let previous = printed(&mut Command::new(build)).await;
    let billing = async |arguments: &str| {
        printed(Command::new(&previous).arg("billing").args(arguments.split(' ')).arg("--config").arg(&config)).await
    };

    billing(&format!("issue --period {}", &day.to_string()[..7])).await;
    let given_away = "SELECT coalesce(sum(given_away), 0)::bigint FROM billing.shown_clicks";
    assert_eq!(count(&world, given_away).await, 4, "they stay free");
    assert!(issue_month(&world, day).await.unwrap().issued.is_empty(), "this build shows nothing again");

    let today: String = sqlx::query_scalar("SELECT max(issued_on)::text FROM billing.issued_invoice")
        .fetch_one(&world.pool)
        .await
        .unwrap();
    billing(&format!("pay T-000001 --on {today} --reference bank --by ann")).await;
    assert_eq!(payments_of(&world.database, "T-000001").await.unwrap().len(), 1);
    assert_eq!(count(&world, "SELECT count(*) FROM billing.closed_invoice WHERE state = 'paid'").await, 1);
    assert_eq!(count(&world, RECEIVABLE).await, 0);
}

async fn printed(command: &mut Command) -> String {
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
