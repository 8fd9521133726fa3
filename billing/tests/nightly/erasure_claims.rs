//! Erasure and expiry take personal data from the archive, and change no document, root or proof.

use std::collections::BTreeSet;
use std::time::Duration;

use clicktally_archive::{ArchiveStore, Periods, RelinkOptions, count_matches, erase, expire, relink, remove_orphans};
use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_database::billing::compaction::stored_files;
use clicktally_database::billing::days_to_bill;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_database::reports::Purpose;
use clicktally_database::{AdvisoryLock, Database};
use clicktally_fraud::settings::Mode;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proof::ProofBundle;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::log_id::LogId;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::billing_claims::{count, dump, finalize_by_override, run_day, set_catalogue};
use crate::clicks::{HOUR_MS, NOON_MS, generate, produce, record, sign};
use crate::compaction_claims::{assert_sound, compact, delete_replaced};
use crate::environment::{Environment, World, child, hold, is_killed_at};
use crate::fraud_claims::{rescore, reviewer};
use crate::issue_claims::{berlin, content, issue_month};
use crate::proof_claims::{audit_line, key, prove_all};
use crate::recalculation_claims::count_again;

/// Set for a child process that erases until it dies: `database-url folder`.
const CHILD: &str = "CLICKTALLY_TEST_ERASER";
const USERS: u64 = 100;

/// Users 0 to 9, or 10 to 19, and so on.
fn tenth(which: usize) -> Subjects {
    let users = (10 * which..10 * which + 10).map(|user| Subject::user(&format!("user-{user}")).unwrap());
    Subjects::of(&users.collect::<Vec<_>>())
}

/// Returns the clicks that were erased.
async fn erase_subjects(database: &Database, store: &ArchiveStore, subjects: &Subjects) -> u64 {
    erase(database, store, &BatchOptions::default().reading(), subjects).await.unwrap().clicks
}

/// If this process was started to erase, it does, and this returns true.
pub(crate) fn erase_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let (url, folder) = task.split_once(' ').unwrap();
    runtime.block_on(async {
        let database = Database::connect_and_migrate(url).await.unwrap();
        erase_subjects(&database, &ArchiveStore::open(folder).unwrap(), &tenth(0)).await;
    });
    true
}

/// Archives two days with robots, copies, malformed records and signed prices. Some of the files are merged.
async fn archive_users(world: &World) -> [Day; 2] {
    set_catalogue(world).await;
    let mut records = generate(61, 800);
    for (place, logged) in records.iter_mut().enumerate().filter(|(_, logged)| !logged.clicks.is_empty()) {
        let of_user = |click: &Click| Click {
            user_id: format!("user-{}", (click.click_id >> 20) % USERS),
            ip_address: "192.0.2.7".to_owned(),
            ..click.clone()
        };
        *logged = record(logged.shard, logged.clicks.iter().map(of_user).collect());
        if place.is_multiple_of(3) {
            sign(logged, 50_000);
        }
    }
    for (piece, records) in records.chunks(records.len().div_ceil(3)).enumerate() {
        produce(world, records);
        world.archive_all().await;
        if piece == 1 {
            compact(&world.database, &world.store).await;
        }
    }
    [NOON_MS, NOON_MS + 24 * HOUR_MS].map(|at_ms| Day::of(at_ms).unwrap())
}

/// The user ids in all stored files. [`assert_sound`] shows that the folder has no other files.
async fn stored_users(world: &World) -> BTreeSet<String> {
    assert_sound(world).await;
    let mut users = BTreeSet::new();
    for file in stored_files(&world.database).await.unwrap() {
        let content = world.store.read(&file.file).await.unwrap();
        for rows in ParquetRecordBatchReaderBuilder::try_new(content).unwrap().build().unwrap() {
            let column = arrow_array::StringArray::from(rows.unwrap()["user_id"].to_data());
            users.extend(column.iter().flatten().map(str::to_owned));
        }
    }
    users
}

/// The tables of billing, the invoices, and the verified proof of each line that bills a click.
async fn books(world: &World, numbers: &[String]) -> Vec<String> {
    let mut books = dump(world).await;
    for number in numbers {
        let invoice = content(world, number).await;
        books.push(serde_json::to_string(&invoice).unwrap());
        for line in (1..=invoice.lines.len()).filter(|line| invoice.lines[line - 1].exact_micros() > 0) {
            let audited = audit_line(world, &format!("{number}/{line}")).await.unwrap();
            let proof = audited.proof(&world.database).await.unwrap().written();
            ProofBundle::read(&proof).unwrap().verify(&key().public()).unwrap();
            books.push(proof);
        }
    }
    books
}

async fn expire_after(world: &World, periods: Periods, days: u64) {
    let mut session = hold(&world.database, AdvisoryLock::Compactor).await;
    let then_ms = SystemClock.now_ms() + days * 24 * HOUR_MS;
    assert!(
        !expire(&world.database, &mut session, &world.store, &BatchOptions::default().reading(), periods, then_ms)
            .await
            .unwrap()
    );
}

pub(crate) async fn an_issued_month_stays_the_same_when_a_tenth_of_its_users_are_erased(environment: &Environment) {
    let world = environment.world().await;
    let (database, store) = (&world.database, &world.store);
    let days = archive_users(&world).await;
    for advertiser in ["10", "20"] {
        let new = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
        set_advertiser(database, None, &TextId::of(advertiser).unwrap(), new, Precondition::Any).await.unwrap();
    }
    for day in days {
        run_day(&world, day).await;
        finalize_by_override(&world, day).await;
    }
    prove_all(&world).await;
    issue_month(&world, days[0]).await.unwrap();
    let numbers = ["T-000001", "T-000002"].map(str::to_owned);
    count_again(&world, &days[..1], 1, Purpose::FollowRun(1)).await;
    let (before, mut users) = (books(&world, &numbers).await, stored_users(&world).await);
    users.retain(|user| !tenth(0).has_user(user));
    assert!(users.len() > 80);

    let matches = count_matches(database, store, &tenth(0), u64::MAX).await.unwrap();
    assert!(matches.largest < matches.matched && matches.matched < matches.read / 5, "{matches:?}");
    assert_eq!(erase_subjects(database, store, &tenth(0)).await, matches.matched);
    assert_eq!(stored_users(&world).await, users);
    let assert_unchanged = async || {
        assert_eq!(days_to_bill(database, Day::of(SystemClock.now_ms()).unwrap()).await.unwrap(), []);
        for day in days {
            assert!(run_day(&world, day).await.is_unchanged);
        }
        assert_eq!(count_again(&world, &days[..1], 1, Purpose::Show).await.changed_windows, 0);
        assert_eq!(books(&world, &numbers).await, before);
    };
    assert_unchanged().await;

    let periods = Periods { personal_days: 90, archive_days: 1_096, is_never_billed: false };
    expire_after(&world, periods, 89).await;
    assert_eq!(stored_users(&world).await, users);
    expire_after(&world, periods, 91).await;
    assert_eq!(stored_users(&world).await, BTreeSet::new());
    assert_unchanged().await;

    let tables = dump(&world).await;
    expire_after(&world, periods, 1_097).await;
    assert_sound(&world).await;
    let listed = "SELECT count(*) FROM billing.archived_day JOIN billing.expired_day USING (day)";
    assert_eq!(count(&world, listed).await, 1, "only the earliest expired day stays listed");
    assert_eq!(stored_files(database).await.unwrap(), []);
    let refused = run(database, store, days[0], &BatchOptions::default(), &SystemClock).await.unwrap_err();
    assert!(refused.to_string().contains("have expired"), "{refused}");
    let refused = rescore(&world, &reviewer(Mode::Enforce), days[0], true).await.unwrap_err();
    assert!(refused.to_string().contains("have expired"), "{refused}");
    assert_eq!(dump(&world).await, tables);
    // As if the days had never been proven. The setting turns triggers off.
    let unprove = "SET LOCAL session_replication_role = replica; DELETE FROM billing.proven_run";
    sqlx::raw_sql(unprove).execute(&world.pool).await.unwrap();
    let left_out = prove_all(&world).await.left_out;
    assert_eq!(left_out.iter().map(|run| run.day).collect::<Vec<_>>(), days);
    assert!(left_out[0].reason.contains("have expired"), "{left_out:?}");
}

pub(crate) async fn an_erasure_survives_kills_and_an_older_manifest_and_waits_for_readers(environment: &Environment) {
    let world = environment.world().await;
    let (database, store) = (&world.database, &world.store);
    let days = archive_users(&world).await;
    let billed = run_day(&world, days[0]).await;
    expire_after(&world, Periods { personal_days: 0, archive_days: 1, is_never_billed: false }, 3).await;
    assert_eq!(count(&world, "SELECT count(*) FROM billing.expired_day").await, 0, "unbilled days keep their files");
    let mut users = stored_users(&world).await;
    users.retain(|user| !tenth(0).has_user(user) && !tenth(1).has_user(user));
    let tables = ["archive_manifest", "replaced_file"];
    let sql =
        async |statement: String| sqlx::raw_sql(sqlx::AssertSqlSafe(statement)).execute(&world.pool).await.unwrap();
    sql(tables.map(|table| format!("CREATE TABLE older_{table} AS TABLE billing.{table};")).concat()).await;

    let task = format!("{} {}", world.database_url, world.folder.path().display());
    let in_stages = ["task.people", "stage.people", "task.rewrite", "stage.rewrite"];
    let in_commits = ["erasure.after_upload:2", "erasure.after_manifest:3", "erasure.before_deletion:1"];
    for point in in_stages.into_iter().chain(in_commits) {
        assert!(is_killed_at(point, child(CHILD, &task)), "{point} was never reached");
    }
    let (reader, listed) = (database.hold_archive_files().await.unwrap(), stored_files(database).await.unwrap());
    let read_on = async {
        while count_matches(database, store, &tenth(1), u64::MAX).await.unwrap().matched > 0 {}
        assert!(listed.iter().all(|file| world.folder.path().join(&file.file).exists()));
        drop(reader);
    };
    let second = tenth(1);
    tokio::join!(erase_subjects(database, store, &second), read_on);
    assert_eq!(stored_users(&world).await, users);

    // As after the restore of a backup. The setting turns triggers off.
    let restore = tables.map(|t| format!("DELETE FROM billing.{t}; INSERT INTO billing.{t} TABLE older_{t};")).concat();
    sql(format!("SET LOCAL session_replication_role = replica; DELETE FROM billing.rewritten_file; {restore}")).await;
    let mut session = hold(database, AdvisoryLock::Compactor).await;
    let options = RelinkOptions { restored_log: Some(LogId([7; 16])), ..RelinkOptions::default() };
    assert!(relink(database, &mut session, store, options).await.unwrap().missing.is_empty());
    drop(session);
    remove_orphans(database, store).await.unwrap();
    delete_replaced(&world, Duration::ZERO).await;
    assert_eq!(stored_users(&world).await, users);
    assert_eq!(run_day(&world, days[0]).await, billed);
}
