//! The tasks of the nightly run on executors. They are reached over TCP, in this process; `chaos-tests` kills real ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, map_request};
use axum::response::IntoResponse;
use axum::serve::ListenerExt;
use clicktally_archive::work::Executors;
use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_billing::executors::{self, executor_service};
use clicktally_billing::proofs::{prove, sample};
use clicktally_billing::{BillingError, Day};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use datafusion_distributed::Worker;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::batch_rows::restated_rows;
use crate::billing_claims::{dump, finalize_by_override, set_catalogue, valid_clicks};
use crate::clicks::{NOON_MS, generate, produce, record, sign};
use crate::environment::{Environment, World, partitioner};
use crate::profile::batch_options;
use crate::proof_claims::key;
use crate::verdict_claims::Judges;

#[derive(Default)]
pub(crate) struct Fleet {
    addresses: Vec<String>,
    /// How often each was asked to carry out a part of a plan.
    tasks: Vec<Arc<AtomicU32>>,
    /// How often those that had failed were asked whether they can take part.
    asked_in_vain: Arc<AtomicU32>,
    serving: JoinSet<()>,
}

impl Fleet {
    /// Starts an executor. It refuses the task after `tasks_max`, and every request from then on.
    pub(crate) async fn add(&mut self, store: &ArchiveStore, tasks_max: u32) {
        let tasks = Arc::new(AtomicU32::new(0));
        self.tasks.push(Arc::clone(&tasks));
        let asked_in_vain = Arc::clone(&self.asked_in_vain);
        let count = from_fn(move |request: Request, next: Next| {
            let is = |call: &str| request.uri().path().ends_with(call);
            tasks.fetch_add(is("/ExecuteTask").into(), Ordering::Relaxed);
            let has_failed = tasks.load(Ordering::Relaxed) > tasks_max;
            asked_in_vain.fetch_add((has_failed && is("/GetWorkerInfo")).into(), Ordering::Relaxed);
            async move { if has_failed { StatusCode::SERVICE_UNAVAILABLE.into_response() } else { next.run(request).await } }
        });
        self.serve(executor_service(store, 2.try_into().unwrap(), None).unwrap().layer(count)).await;
    }

    async fn serve(&mut self, service: Router) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.addresses.push(listener.local_addr().unwrap().to_string());
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        self.serving.spawn(async { axum::serve(listener, service).await.unwrap() });
    }

    pub(crate) fn options(&self) -> BatchOptions {
        let executors: Arc<dyn Executors> = Arc::new(executors::Fleet::new(self.addresses.clone(), None, true));
        BatchOptions { executors: Some(executors), ..unkept() }
    }

    fn tasks(&self) -> Vec<u32> {
        self.tasks.iter().map(|tasks| tasks.load(Ordering::Relaxed)).collect()
    }
}

/// Each run has many tasks, and leaves none for the next one.
fn unkept() -> BatchOptions {
    BatchOptions { kept_days: 0, memory_bytes_max: 256 << 10, ..batch_options() }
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

pub(crate) async fn executors_give_the_rows_and_proofs_of_one_machine_although_one_fails(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    archive_a_day(&world).await;
    let scanned = run(&world.database, &world.store, day, &unkept(), &SystemClock).await.unwrap();
    assert!(scanned.collisions > 0 && scanned.conflicts > 0 && scanned.judged_clicks > 0, "{scanned:?}");
    let rows = dump(&world).await;

    let mut fleet = Fleet::default();
    fleet.add(&world.store, u32::MAX).await;
    fleet.add(&world.store, u32::MAX).await;
    assert_eq!(run(&world.database, &world.store, day, &fleet.options(), &SystemClock).await.unwrap(), scanned);
    assert!(dump(&world).await == rows);
    let tasks = fleet.tasks();
    assert!(tasks.iter().all(|tasks| *tasks > 0), "{tasks:?}");

    // The third one fails when it has finished some tasks.
    let fails_at = tasks[0] / 4;
    fleet.add(&world.store, fails_at).await;
    assert_eq!(run(&world.database, &world.store, day, &fleet.options(), &SystemClock).await.unwrap(), scanned);
    assert!(dump(&world).await == rows);
    assert!(fleet.tasks()[2] > fails_at, "it has failed");
    assert_eq!(fleet.asked_in_vain.load(Ordering::Relaxed), 0, "it is left out from then on");

    // A fourth one fails while the rows of the reports are counted.
    let reported = restated_rows(&world, unkept()).await;
    fleet.add(&world.store, fails_at).await;
    assert!(reported.len() > 100 && restated_rows(&world, fleet.options()).await == reported);
    assert!(fleet.tasks()[3] > fails_at, "it has failed");

    // An audit on one machine finds the clicks that the executors have proven, in the same order.
    finalize_by_override(&world, day).await;
    let proven = prove(&world.database, &world.store, &fleet.options(), &key()).await.unwrap();
    assert!(proven.left_out.is_empty(), "{proven:?}");
    let period = format!("{day}..{day}").parse().unwrap();
    let all = sample(&world.database, &world.store, period, ("dice", 10_000), &batch_options()).await.unwrap();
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
    let error = refusal(Fleet { addresses: vec![absent.to_owned()], ..Fleet::default() }).await;
    assert!(
        matches!(&error, BillingError::Archive(ArchiveError::NoExecutor(reasons)) if reasons.contains(absent)),
        "{error}"
    );

    let (mut elsewhere, empty) = (Fleet::default(), tempfile::tempdir().unwrap());
    for _ in 0..2 {
        elsewhere.add(&ArchiveStore::open(empty.path().to_str().unwrap()).unwrap(), u32::MAX).await;
    }
    let error = refusal(elsewhere).await.to_string();
    assert!(error.contains("not found"), "they have another archive: {error}");

    let (mut older, mut replaced) = (Fleet::default(), Fleet::default());
    older.serve(Router::new().fallback_service(Worker::default().with_version("older").into_worker_server())).await;
    let error = refusal(older).await;
    assert!(
        matches!(&error, BillingError::Archive(ArchiveError::NoExecutor(reasons)) if reasons.contains("it is older")),
        "{error}"
    );
    // As if they had been replaced by another build after the coordinator asked.
    for _ in 0..2 {
        let of_other_build = map_request(async |mut request: Request| {
            request.headers_mut().insert("clicktally-edition", HeaderValue::from_static("older"));
            request
        });
        replaced
            .serve(executor_service(&world.store, 2.try_into().unwrap(), None).unwrap().layer(of_other_build))
            .await;
    }
    let error = refusal(replaced).await.to_string();
    assert!(error.contains("give both the same build"), "{error}");
    assert_eq!(dump(&world).await, Vec::<String>::new());

    let optional: Arc<dyn Executors> = Arc::new(executors::Fleet::new(vec![absent.to_owned()], None, false));
    let options = BatchOptions { executors: Some(optional), ..batch_options() };
    assert_eq!(run(&world.database, &world.store, day, &options, &SystemClock).await.unwrap().unique_valid_clicks, 1);
}
