//! The tasks of the nightly run on executors. They are reached over TCP, in this process; `chaos-tests` kills real ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, map_request};
use axum::response::IntoResponse;
use axum::serve::ListenerExt;
use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_billing::engines::{self, executor_engine};
use clicktally_billing::proofs::{prove, sample};
use clicktally_billing::{BillingError, Day};
use clicktally_database::billing::sick_executors;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

use crate::batch_rows::restated_rows;
use crate::billing_claims::{dump, finalize_by_override, set_catalogue, valid_clicks};
use crate::clicks::{NOON_MS, generate, produce, record, sign};
use crate::environment::{Environment, World, partitioner};
use crate::proof_claims::key;
use crate::verdict_claims::Judges;

#[derive(Default)]
pub(crate) struct Fleet {
    addresses: Vec<String>,
    /// Each executor has a runtime of its own, whose end closes its connections as a kill does.
    runtimes: Vec<Option<Runtime>>,
}

impl Fleet {
    /// Starts an executor whose service is changed by `layer`, and returns its address.
    pub(crate) async fn add(&mut self, store: &ArchiveStore, layer: impl FnOnce(Router) -> Router) -> String {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let service = {
            let _inside = runtime.enter();
            layer(executor_engine().unwrap().service(store, 2.try_into().unwrap(), None))
        };
        let listener = runtime.spawn(TcpListener::bind("127.0.0.1:0")).await.unwrap().unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        runtime.spawn(async { axum::serve(listener, service).await.unwrap() });
        self.addresses.push(address.clone());
        self.runtimes.push(Some(runtime));
        address
    }

    fn kill(&mut self, index: usize) {
        self.runtimes[index].take().into_iter().for_each(Runtime::shutdown_background);
    }

    pub(crate) fn options(&self) -> BatchOptions {
        let executors = engines::fleet(self.addresses.clone(), None, true);
        BatchOptions { executors: Some(executors), ..unkept() }
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        (0..self.runtimes.len()).for_each(|index| self.kill(index));
    }
}

fn of_other_build(service: Router) -> Router {
    service.layer(map_request(async |mut request: Request| {
        request.headers_mut().insert("clicktally-edition", HeaderValue::from_static("older"));
        request
    }))
}

#[track_caller]
fn assert_sick(options: &BatchOptions, address: &str, fault: &str) {
    let sick = sick_executors(&options.progress.stages());
    assert!(sick.iter().any(|sick| sick.address == address && sick.fault.contains(fault)), "{address}: {sick:?}");
}

/// Each run has many tasks, and leaves none for the next one.
fn unkept() -> BatchOptions {
    BatchOptions { kept_days: 0, memory_bytes_max: 256 << 10, ..BatchOptions::default() }
}

/// A day with all that the batch has a rule for, in four shards of several files.
async fn archive_a_day(world: &World) {
    set_catalogue(world).await;
    let mut records = generate(12, 6_000);
    records.retain(|logged| logged.shard.0 < 4);
    records.iter_mut().step_by(5).for_each(|logged| sign(logged, 10_000));
    let clicks: Vec<Click> = records.iter().flat_map(|logged| logged.clicks.clone()).collect();
    for click in clicks.iter().step_by(40) {
        let colliding = Click { source: "other".to_owned(), ..click.clone() };
        records.push(record(partitioner().shard(click.campaign_id, click.id()), vec![colliding]));
    }
    produce(world, &records);
    let ends = world.log_ends().await;
    world.archiver(30).await.archive_until(&ends).await.unwrap();
    let verdict = |click: &Click| (click.click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review);
    Judges::of(world).await.judge(world, &clicks.iter().step_by(25).map(verdict).collect::<Vec<_>>()).await;
}

pub(crate) async fn executors_give_the_rows_and_proofs_of_one_machine_although_some_are_sick(
    environment: &Environment,
) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    archive_a_day(&world).await;
    let scanned = run(&world.database, &world.store, day, &unkept(), &SystemClock).await.unwrap();
    assert!(scanned.collisions > 0 && scanned.conflicts > 0 && scanned.judged_clicks > 0, "{scanned:?}");
    let rows = dump(&world).await;

    let (mut fleet, empty) = (Fleet::default(), tempfile::tempdir().unwrap());
    let healthy = fleet.add(&world.store, |service| service).await;
    let unmounted = fleet.add(&ArchiveStore::open(empty.path().to_str().unwrap()).unwrap(), |service| service).await;
    let older = fleet.add(&world.store, of_other_build).await;
    let (has_started, has_joined) = (Arc::new(AtomicBool::new(false)), Arc::new(Notify::new()));
    let shared = (Arc::clone(&has_started), Arc::clone(&has_joined));
    let starts_late = from_fn(move |request: Request, next: Next| {
        let has_started = shared.0.load(Ordering::Relaxed);
        has_started.then(|| shared.1.notify_one());
        async move { if has_started { next.run(request).await } else { StatusCode::NOT_FOUND.into_response() } }
    });
    let late = fleet.add(&world.store, |service| service.layer(starts_late)).await;
    let options = fleet.options();
    assert_eq!(run(&world.database, &world.store, day, &options, &SystemClock).await.unwrap(), scanned);
    assert!(dump(&world).await == rows);
    assert_sick(&options, &unmounted, "is not this cluster's archive");
    assert_sick(&options, &older, "give both the same build");
    assert_sick(&options, &late, "another program");
    assert_eq!(sick_executors(&options.progress.stages()).len(), 3);

    // The late executor joins the running scheduler, and is the only one left when the healthy one dies amid its tasks.
    has_started.store(true, Ordering::Relaxed);
    has_joined.notified().await;
    let options = BatchOptions { progress: Arc::default(), ..options };
    let kill = async {
        while options.progress.stages().iter().all(|stage| stage.done_tasks == 0) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        fleet.kill(0);
    };
    let (again, ()) = tokio::join!(run(&world.database, &world.store, day, &options, &SystemClock), kill);
    assert_eq!(again.unwrap(), scanned);
    assert!(dump(&world).await == rows);
    assert_sick(&options, &healthy, "");

    fleet.addresses = vec![late];
    let reported = restated_rows(&world, unkept()).await;
    assert!(reported.len() > 100 && restated_rows(&world, fleet.options()).await == reported);

    // An audit on one machine finds the clicks that the executors have proven, in the same order.
    finalize_by_override(&world, day).await;
    let proven = prove(&world.database, &world.store, &fleet.options(), &key()).await.unwrap();
    assert!(proven.left_out.is_empty(), "{proven:?}");
    let period = format!("{day}..{day}").parse().unwrap();
    let all = sample(&world.database, &world.store, period, ("dice", 10_000), &BatchOptions::default()).await.unwrap();
    assert_eq!(all.clicks.iter().filter(|click| click.leaf.is_some()).count() as u64, scanned.billed_clicks);
}

pub(crate) async fn a_run_without_executors_says_why_and_writes_nothing(environment: &Environment) {
    let world = environment.world().await;
    produce(&world, &valid_clicks(1, NOON_MS));
    world.archive_all().await;
    let day = Day::of(NOON_MS).unwrap();
    let refusal =
        async |fleet: Fleet| run(&world.database, &world.store, day, &fleet.options(), &SystemClock).await.unwrap_err();

    let absent = "127.0.0.1:1";
    let error = refusal(Fleet { addresses: vec![absent.to_owned()], runtimes: Vec::new() }).await;
    assert!(
        matches!(&error, BillingError::Archive(ArchiveError::NoExecutor(reasons)) if reasons.contains(absent)),
        "{error}"
    );

    let (mut elsewhere, empty) = (Fleet::default(), tempfile::tempdir().unwrap());
    for _ in 0..2 {
        elsewhere.add(&ArchiveStore::open(empty.path().to_str().unwrap()).unwrap(), |service| service).await;
    }
    let error = refusal(elsewhere).await.to_string();
    assert!(error.contains("the coordinator has just written"), "they have another archive: {error}");

    let mut older = Fleet::default();
    older.add(&world.store, of_other_build).await;
    let error = refusal(older).await;
    assert!(
        matches!(&error, BillingError::Archive(ArchiveError::NoExecutor(reasons)) if reasons.contains("same build")),
        "{error}"
    );
    assert_eq!(dump(&world).await, Vec::<String>::new());

    let optional = engines::fleet(vec![absent.to_owned()], None, false);
    let options = BatchOptions { executors: Some(optional), ..BatchOptions::default() };
    assert_eq!(run(&world.database, &world.store, day, &options, &SystemClock).await.unwrap().unique_valid_clicks, 1);
}
