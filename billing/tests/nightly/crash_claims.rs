//! Archive, run and finalisation break off at each of their requests to PostgreSQL. Nothing is doubled or lost.
//!
//! The work is done by a process of its own. Between two requests it changes nothing that lasts, except that the
//! archiver uploads a file.

use std::process::Stdio;

use clicktally_archive::{ArchiveStore, verify_archive};
use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_billing::invoice::{Override, finalize};
use clicktally_database::Database;
use clicktally_proto::clock::SystemClock;
use tokio::process::{Child, Command};

use crate::billing_claims::{count, set_catalogue};
use crate::clicks::{HANG_MAX, NOON_MS, generate, produce};
use crate::environment::{Environment, World, child, eventually};
use crate::tripwire::{Trip, Tripwire};

/// Set for a child process that bills: `verb database-url folder`.
const CHILD: &str = "CLICKTALLY_TEST_BILLING";
const VERBS: [&str; 2] = ["run", "finalize"];

/// Every row of the results, without what depends on the clock or on the ends of the archive's files.
const BOOKS: &str =
    "SELECT (row - '{computed_at, finalized_at, manifest_sha256, bill_sha256, files}'::text[])::text FROM (
    SELECT to_jsonb(t) AS row FROM billing.batch_run t
    UNION ALL SELECT to_jsonb(t) FROM billing.batch_campaign_day t
    UNION ALL SELECT to_jsonb(t) FROM billing.invoice t
    UNION ALL SELECT to_jsonb(t) FROM billing.invoice_line t
    UNION ALL SELECT to_jsonb(t) FROM billing.ledger_entry t
    UNION ALL SELECT to_jsonb(t) FROM billing.finalisation t) rows ORDER BY 1";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// `kill -9`, when PostgreSQL has carried out the request and before the answer has come.
    Kill,
    /// PostgreSQL breaks all connections before it has seen the request.
    Outage,
}

/// If this process was started to bill, it does so and this returns true.
pub(crate) fn bill_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let [verb, database_url, folder] = task.split(' ').collect::<Vec<_>>()[..] else {
        panic!("a malformed task: {task}");
    };
    runtime.block_on(async {
        let (database, day) = (Database::connect_and_migrate(database_url).await.unwrap(), Day::of(NOON_MS).unwrap());
        if verb == "run" {
            let store = ArchiveStore::open(folder).unwrap();
            run(&database, &store, day, &BatchOptions::default(), &SystemClock).await.unwrap();
        } else {
            let overriding = Override { by: "ann".to_owned(), reason: "there is no stream".to_owned() };
            finalize(&database, day, 0, Some(&overriding), &SystemClock).await.unwrap();
        }
    });
    true
}

fn start(world: &World, verb: &str, database_url: &str) -> Child {
    let command = match verb {
        "archive" => world.archiving(database_url, 20),
        _ => child(CHILD, &format!("{verb} {database_url} {}", world.folder.path().display())),
    };
    Command::from(command).env("RUST_BACKTRACE", "0").stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap()
}

async fn has_succeeded(mut child: Child) -> bool {
    tokio::time::timeout(HANG_MAX, child.wait()).await.expect("the program ends").unwrap().success()
}

async fn books(world: &World) -> Vec<String> {
    sqlx::query_scalar(BOOKS).fetch_all(&world.pool).await.unwrap()
}

async fn world_with_clicks(environment: &Environment) -> World {
    let world = environment.world().await;
    set_catalogue(&world).await;
    produce(&world, &generate(41, 300));
    world
}

/// The books after each of [`VERBS`], if nothing fails.
async fn undisturbed(environment: &Environment) -> Vec<Vec<String>> {
    let (world, mut after) = (world_with_clicks(environment).await, Vec::new());
    world.archive_all().await;
    for verb in VERBS {
        assert!(has_succeeded(start(&world, verb, &world.database_url)).await, "{verb}");
        after.push(books(&world).await);
    }
    assert!(count(&world, "SELECT count(*) FROM billing.ledger_entry").await > 0);
    after
}

/// Starts the work again and again, each time with the fault one request later, until it ends without meeting it.
async fn break_each_request(world: &World, verb: &str, fault: Fault, expected: &[String]) {
    let before = books(world).await;
    for request in 1.. {
        let mut wire = Tripwire::before(&world.database_url, Trip::AtRequest(request)).await;
        let mut child = start(world, verb, &wire.url);
        let mut held = tokio::select! {
            biased;
            held = &mut wire.tripped => held.unwrap(),
            status = child.wait() => {
                assert!(status.unwrap().success(), "{verb} fails after {fault:?} at request {}", request - 1);
                assert!(request > 20, "{verb} goes around the proxy");
                println!("{verb}: {fault:?} at {} requests", request - 1);
                break;
            }
        };
        if fault == Fault::Kill {
            held.deliver().await;
            child.start_kill().unwrap();
        }
        drop(held);
        // It may succeed: some requests only look after an idle connection.
        has_succeeded(child).await;
        let found = books(world).await;
        assert!(found == before || found == expected, "{verb} is half done after {fault:?} at request {request}");
    }
    assert!(books(world).await == expected, "{verb} after {fault:?}");
}

pub(crate) async fn the_books_are_right_at_whichever_request_the_program_or_postgresql_dies(environment: &Environment) {
    let expected = undisturbed(environment).await;
    for fault in [Fault::Kill, Fault::Outage] {
        let world = world_with_clicks(environment).await;
        break_each_request(&world, "archive", fault, &[]).await;
        let verified = verify_archive(&world.database, &world.store).await.unwrap();
        assert!(verified.faults.is_empty(), "{verified:?}");
        for (verb, expected) in VERBS.into_iter().zip(&expected) {
            break_each_request(&world, verb, fault, expected).await;
        }
    }
}

pub(crate) async fn a_commit_that_arrives_when_its_work_is_begun_again_doubles_nothing(environment: &Environment) {
    let expected = undisturbed(environment).await;
    let world = world_with_clicks(environment).await;
    world.archive_all().await;
    for (verb, expected) in VERBS.into_iter().zip(expected) {
        let mut wire = Tripwire::before(&world.database_url, Trip::AtCommit).await;
        let first = start(&world, verb, &wire.url);
        let mut commit = tokio::time::timeout(HANG_MAX, &mut wire.tripped).await.expect("it commits").unwrap();
        commit.disconnect_client();
        assert!(!has_succeeded(first).await, "{verb} reports success without an answer");

        let second = start(&world, verb, &world.database_url);
        let waiting = "SELECT count(*) FROM pg_stat_activity
            WHERE datname = current_database() AND query LIKE 'SELECT pg_try_advisory_xact_lock%'";
        eventually("the second waits for the first", HANG_MAX, || async {
            (count(&world, waiting).await > 0).then_some(())
        })
        .await;
        commit.deliver().await;
        assert!(has_succeeded(second).await, "{verb}");
        assert!(books(&world).await == expected, "{verb}");
    }
}
