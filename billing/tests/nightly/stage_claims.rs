//! A night goes on from its finished tasks: after a kill in any stage, and after late clicks.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{WORK_FOLDER, Work, forget_rewritten, forget_until};
use clicktally_archive_file::touches::user_key;
use clicktally_attribution::conversion::Conversion;
use clicktally_billing::attribution::{AttributionOptions, attribute};
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_billing::engines::{executor_engine, fleet};
use clicktally_billing::nights::{Nightly, run_night};
use clicktally_billing::proofs::sample;
use clicktally_billing::stages;
use clicktally_billing::{BillingError, Day};
use clicktally_billing_fraud::Reviewer;
use clicktally_database::billing::{StageReport, archived_days};
use clicktally_database::reports::publishers::{Figures, publisher_report};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_fraud::settings::Mode;
use clicktally_fraud::settings::Thresholds;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::id_text::id_of;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use crate::attribution_claims::{NextDay, archive, click, conversion};
use crate::billing_claims::{count, finalize_by_override, reconcile_day, set_terms};
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, child, create_topic, is_killed_at, partitioner};
use crate::fraud_claims::{VerdictLog, drip};
use crate::impression_claims::{send, sum_all};
use crate::killable::{Killable, file_due_publishers};
use crate::proof_claims::key;
use crate::report_claims::{DAY, complete_before};
use crate::report_crash_claims::{delete_needless_sum_files, unlisted_files};
use crate::restatement_claims::a_counted_day;
use crate::stream::{counted_rows, write_rows};

/// Set for a child process: `executor folder`, or `night folder database-url`.
const CHILD: &str = "CLICKTALLY_TEST_STAGES";
/// The crash points of the coordinator's steps that have no tasks.
const STEPS: [&str; 5] = [
    "stage.write verdicts",
    "stage.write bills",
    "stage.write differences",
    "stage.write proofs",
    "stage.write reports",
];
/// The stages that file a day's clicks by publisher, and then its impressions.
const FILING: [&str; 5] = ["publishers", "totals", "impressions", "publishers", "totals"];

/// Without what depends on the clock, as the root of a line does, or on the ends of the files of verdicts.
const RESULTS: &str = "SELECT (row - '{computed_at, finalized_at, manifest_sha256, posted_at}'::text[])::text FROM (
    SELECT to_jsonb(t) AS row FROM billing.batch_campaign_day t
    UNION ALL SELECT to_jsonb(t) FROM billing.invoice t
    UNION ALL SELECT to_jsonb(t) FROM billing.invoice_line t
    UNION ALL SELECT to_jsonb(t) FROM billing.reconciliation t
    UNION ALL SELECT to_jsonb(t) FROM billing.day_account t
    UNION ALL SELECT to_jsonb(t) FROM billing.account_total t
    UNION ALL SELECT jsonb_build_array(left(record, -44)) FROM billing.proven_line
    UNION ALL SELECT to_jsonb(t) FROM billing.attribution_credit t
    UNION ALL SELECT to_jsonb(t) - 'revision' FROM reports.ad_minute t) rows ORDER BY 1";

pub(crate) fn options() -> BatchOptions {
    BatchOptions { memory_bytes_max: 128 << 10, ..BatchOptions::default() }
}

async fn night(
    (database, store): (&Database, &ArchiveStore),
    batch: BatchOptions,
) -> Result<Vec<StageReport>, BillingError> {
    let (mode, thresholds) = (Mode::Enforce, Thresholds::default());
    let reviewer = Reviewer { mode, thresholds, lists: Ok(Arc::default()) };
    let nightly = Nightly {
        groups: 1,
        lateness_ms: 0,
        key: Some(key()),
        retain_final_ms: 0,
        restates_reports: true,
        reviewer,
        deferral: None,
    };
    let days = run_night(database, store, &nightly, &batch, &SystemClock).await?;
    assert!(days.iter().all(|day| day.is_final), "{days:?}");
    let (mut session, options) =
        (database.lock(AdvisoryLock::Attribution).await?, AttributionOptions { batch, personal_days: None });
    attribute(database, &mut session, store, &options, None, &NextDay).await?;
    Ok(options.batch.progress.stages())
}

pub(crate) async fn night_of(world: &World, options: BatchOptions) -> Result<Vec<StageReport>, BillingError> {
    night((&world.database, &world.store), options).await
}

/// If this process was started as an executor or a coordinator, it is one, and this returns true.
pub(crate) fn run_stages_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    runtime.block_on(async {
        let words = Vec::from_iter(task.split(' '));
        let store = ArchiveStore::open(words[1]).unwrap();
        if let ["night", _, database_url] = words[..] {
            let database = Database::connect_and_migrate(database_url).await.unwrap();
            night((&database, &store), options()).await.unwrap();
        } else {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            println!("{}", listener.local_addr().unwrap());
            let service = executor_engine().unwrap().service(
                &store,
                1.try_into().unwrap(),
                Some(Arc::new(|| Ok(Arc::default()))),
            );
            axum::serve(listener, service).await.unwrap();
        }
    });
    true
}

pub(crate) async fn add_clicks(world: &World, clicks: impl IntoIterator<Item = Click>) {
    let logged = |click: Click| record(partitioner().shard(click.campaign_id, click.id()), vec![click]);
    produce(world, &Vec::from_iter(clicks.into_iter().map(logged)));
    world.archive_all().await;
}

/// Two days with fraud, a copy across midnight and a conversion. The stream has counted them by the rules, and
/// the first one is final.
pub(crate) async fn two_days(environment: &Environment) -> (World, VerdictLog) {
    let world = environment.world().await;
    let (verdicts, topic) = (VerdictLog::start(&world).await, format!("{}_conversions", world.topic));
    for campaign in 1..=3 {
        set_terms(&world, campaign, 1, 100, 1_000_000, 0).await;
    }
    // No click is too late for the stream, so the verdicts credit a budget.
    sqlx::query("INSERT INTO catalog.terms_export VALUES (0, now(), 0, 1e14)").execute(&world.pool).await.unwrap();
    let early_ms = NOON_MS - 24 * HOUR_MS;
    let early = Click { ad_id: id_of("banner").unwrap(), ad_text: "banner".to_owned(), ..click("buyer", 1, early_ms) };
    add_clicks(&world, [early.clone()]).await;
    let honest = (0..1_500).map(|number| Click {
        attributes: format!(r#"{{"publisher":"site-{}"}}"#, number % 4),
        ..click(&format!("user-{number}"), 1 + number % 3, NOON_MS - number * 20_000)
    });
    add_clicks(&world, honest.chain([Click { event_time_ms: NOON_MS + 1, ..early }])).await;
    drip(&world, 30, NOON_MS).await;
    create_topic(&world.brokers, &topic).await;
    let named = Conversion { click_id: Some(early.click_id), ..conversion(10, "a", "buyer", 90) };
    archive(&world, &topic, &[named, conversion(10, "b", "user-7", 5)], 2).await;
    for day in archived_days(&world.database).await.unwrap() {
        run(&world.database, &world.store, day, &BatchOptions { kept_days: 0, ..options() }, &SystemClock)
            .await
            .unwrap();
    }
    write_rows(&world, counted_rows(&world), 1, |_, _| 100).await;
    finalize_by_override(&world, Day::of(early_ms).unwrap()).await;
    complete_before(&world, Minute::of(NOON_MS).0 + 2 * DAY).await;
    (world, verdicts)
}

async fn results(world: &World) -> Vec<String> {
    sqlx::query_scalar(RESULTS).fetch_all(&world.pool).await.unwrap()
}

pub(crate) async fn a_kill_in_each_stage_changes_no_result_and_leaves_nothing(environment: &Environment) {
    kill_in_stages(environment, |_| true).await;
}

pub(crate) async fn a_kill_in_a_task_and_in_a_commit_changes_no_result_and_leaves_nothing(environment: &Environment) {
    let chosen = ["evidence", "write bills", "write reports", "credits", "impressions", "publishers", "totals"];
    kill_in_stages(environment, |stage| chosen.contains(&stage)).await;
}

/// [`two_days`] with impressions and an erased user, for whom a night has further stages.
async fn two_full_days(environment: &Environment) -> (World, VerdictLog) {
    let (world, verdicts) = two_days(environment).await;
    send(&world, "a", &[(1, 7, NOON_MS - DAY_MS, "site-0", 9), (1, 7, NOON_MS, "site-1", 400)]).await;
    send(&world, "b", &[(2, 7, NOON_MS, "site-1", 50), (3, 7, NOON_MS, "quiet", 6)]).await;
    sum_all(&world).await;
    let subjects = Subjects::of(&[Subject::user("user-11").unwrap()]);
    clicktally_archive::erase(&world.database, &world.store, &options().reading(), &subjects).await.unwrap();
    (world, verdicts)
}

/// An executor that dies in its first task of the stage, and the options of work that has no other.
pub(crate) async fn dying_executor(world: &World, stage: &str) -> (Child, BatchOptions) {
    let mut command = Command::from(child(CHILD, &format!("executor {}", world.folder.path().display())));
    command.env("CLICKTALLY_FAIL_AT", format!("task.{stage}"));
    let mut executor = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let address = BufReader::new(executor.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    (executor, BatchOptions { executors: Some(fleet(vec![address], None, true)), ..options() })
}

pub(crate) fn assert_executor_died<T>(stage: &str, outcome: Result<T, BillingError>) {
    let error = outcome.map(drop).expect_err(stage);
    assert!(error.to_string().contains("no executor can take part"), "{stage}: {error}");
}

async fn kill_in_stages(environment: &Environment, is_chosen: impl Fn(&str) -> bool) {
    let (undisturbed, verdicts) = two_full_days(environment).await;
    let all = night_of(&undisturbed, options()).await.unwrap();
    verdicts.stop().await;
    assert_eq!(
        count(&undisturbed, "SELECT sum(sophisticated_clicks)::bigint FROM billing.batch_campaign_day").await,
        30
    );
    let of_tasks = BTreeSet::from_iter(stages().map(|stage| stage.name));
    let unused = Vec::from_iter(of_tasks.iter().filter(|name| all.iter().all(|stage| stage.stage != **name)));
    // The claims of report files kill `check`, and those of erasures `people` and `rewrite`. Only a resumed night verifies.
    // `imported` belongs to an import, and stores nothing before its one transaction. Only values that
    // overflow need `order` and `overflow`. Only a spent budget needs `paid`, `price` and `ties`: see the claim of order.
    let others = ["check", "imported", "order", "overflow", "paid", "people", "price", "rewrite", "ties", "verify"];
    assert_eq!(unused, Vec::from_iter(&others));
    assert!(STEPS.iter().all(|step| all.iter().any(|stage| *step == format!("stage.{}", stage.stage))), "{all:?}");

    let (world, verdicts) = two_full_days(environment).await;
    // The killed `fold` would write the deleted copy of the string ids again, and leave no task for the next kill.
    sqlx::query("DELETE FROM catalog.id_text_copy").execute(&world.pool).await.unwrap();
    // A by-product has no task of its own to kill.
    let mut in_turn =
        Vec::from_iter(all.iter().filter(|stage| stage.reused_tasks < stage.tasks).map(|stage| stage.stage.as_str()));
    // These stages are sure to run a task only later than they are listed: `pack` for the file that `repeats` finds,
    // `count` for the reports of the first day, and `users` because a resumed night leaves the touches to attribution.
    for (stage, after) in [("verify", "sight"), ("pack", "repeats"), ("count", "write proofs"), ("users", "touches")] {
        in_turn.retain(|other| *other != stage);
        in_turn.insert(in_turn.iter().position(|other| *other == after).unwrap() + 1, stage);
    }
    for stage in in_turn.into_iter().filter(|stage| is_chosen(stage) && !FILING.contains(stage)) {
        if of_tasks.contains(stage) {
            let (_executor, options) = dying_executor(&world, stage).await;
            assert_executor_died(stage, night_of(&world, options).await);
        }
        let point = format!("stage.{stage}");
        if of_tasks.contains(stage) || STEPS.contains(&point.as_str()) {
            let task = format!("night {} {}", world.folder.path().display(), world.database_url);
            assert!(is_killed_at(&point, child(CHILD, &task)), "the coordinator is killed in {stage}");
        }
    }
    let last = night_of(&world, BatchOptions { kept_days: 0, ..options() }).await.unwrap();
    verdicts.stop().await;
    assert!(last.iter().all(|stage| stage.stage != "pack" || stage.reused_tasks == stage.tasks), "{last:?}");
    assert_eq!(results(&world).await, results(&undisturbed).await);
    let period = "2024-02-29..2024-03-01".parse().unwrap();
    let audited =
        sample(&world.database, &world.store, period, ("dice", 10_000), &BatchOptions::default()).await.unwrap();
    assert_eq!(audited.clicks.iter().filter(|click| click.leaf.is_some()).count(), 1_501, "SQL finds the same roots");
    assert_eq!(world.store.files(WORK_FOLDER).await.unwrap(), Vec::<String>::new());
    kill_in_filing(&world, &undisturbed, is_chosen).await;
}

/// A night does not file the publishers of a day that was final before it began. The nodes do.
async fn kill_in_filing(world: &World, undisturbed: &World, is_chosen: impl Fn(&str) -> bool) {
    for stage in FILING.into_iter().filter(|stage| is_chosen(stage)) {
        let (_executor, options) = dying_executor(world, stage).await;
        assert_executor_died(stage, file_due_publishers(&world.database, &world.store, &options).await);
        Killable::FilePublishers.kill_at(&format!("stage.{stage}"), world);
    }
    for world in [world, undisturbed] {
        Killable::FilePublishers.finish(world).await;
    }
    assert!(!unlisted_files(world).await.is_empty(), "the killed tasks have written files");
    delete_needless_sum_files(world, SystemClock.now_ms() + 3 * DAY_MS).await;
    assert_eq!(unlisted_files(world).await, Vec::<String>::new());

    let invoiced = count(world, "SELECT sum(amount_micros)::bigint FROM billing.invoice_line").await;
    for campaigns in [None, Some(&[1, 2, 3][..])] {
        let found = by_publisher(world, campaigns).await;
        assert_eq!(found, by_publisher(undisturbed, campaigns).await);
        let sum = |of: fn(&Figures) -> i64| found.iter().map(|(_, figures)| of(figures)).sum::<i64>();
        let sums = [sum(|of| of.clicks), sum(|of| of.billed_micros), sum(|of| of.impressions)];
        assert_eq!(sums, [1_501, invoiced, 465], "{found:?}");
    }
    let options = BatchOptions { kept_days: 0, ..options() };
    Work::open(&world.database, &world.store, options.reading()).await.unwrap().close().await;
    assert_eq!(world.store.files(WORK_FOLDER).await.unwrap(), Vec::<String>::new());
}

async fn by_publisher(world: &World, campaigns: Option<&[u64]>) -> Vec<(String, Figures)> {
    let [first, last, end] = [NOON_MS - DAY_MS, NOON_MS, NOON_MS + DAY_MS].map(|time_ms| Day::of(time_ms).unwrap());
    let report = publisher_report(&world.reports(), campaigns, first..end).await.unwrap();
    assert_eq!((report.days, report.has_all_impressions), (vec![first, last], true));
    report.by_currency.values().flat_map(|of| of.rows()).map(|(name, figures)| (name.to_owned(), figures)).collect()
}

pub(crate) async fn a_night_makes_damaged_objects_again_and_one_day_holds_up_no_other(environment: &Environment) {
    let (world, verdicts) = two_days(environment).await;
    night_of(&world, options()).await.unwrap();
    let (early_ms, path) = (NOON_MS - 24 * HOUR_MS, |name: &String| world.folder.path().join(name));
    let add_late_clicks = async |user| {
        let clicks = [early_ms, NOON_MS].map(|time_ms| click(user, 2, time_ms + HOUR_MS));
        add_clicks(&world, clicks).await;
        write_rows(&world, counted_rows(&world), 1_000, |_, _| 100).await;
    };
    let billed = async || count(&world, "SELECT count(*) FROM billing.batch_run").await;
    let (runs_before, names) = (billed().await, world.store.files(WORK_FOLDER).await.unwrap());

    // A power cut empties the objects, and spares their receipts.
    add_late_clicks("first").await;
    names.iter().filter(|name| !name.ends_with(".done")).for_each(|name| std::fs::write(path(name), "").unwrap());
    let nightly = crate::night_claims::nightly(None);
    let night = async || run_night(&world.database, &world.store, &nightly, &options(), &SystemClock).await;
    night().await.unwrap();
    assert_eq!(billed().await, runs_before + 2);

    // The archive cannot take the earlier day's reports, which may pass.
    add_late_clicks("second").await;
    let folder = path(&format!("reports/day={}", Day::of(early_ms).unwrap()));
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::write(folder, "a file in the place of a folder").unwrap();
    let Err(BillingError::NightBrokeOff { days, .. }) = night().await else { panic!("the night has not failed") };
    verdicts.stop().await;
    assert!(days[0].reason.is_some() && days[1].clicks > 1_500, "{days:?}");
}

pub(crate) async fn a_late_click_repacks_few_files_and_an_erasure_leaves_no_hash_in_tasks(environment: &Environment) {
    let (world, verdicts) = two_days(environment).await;
    night_of(&world, options()).await.unwrap();
    let late = click("latecomer", 2, NOON_MS + HOUR_MS);
    add_clicks(&world, [late.clone()]).await;
    let note = "INSERT INTO reports.late_click (click_id, shard, log_offset, ad_id, campaign_id, event_time, watermark, valid)
        SELECT $1, shard, offset_to - 1, 7, 2, to_timestamp($2::bigint / 1000), now(), true FROM billing.archive_manifest
        WHERE stream = 'clicks' AND min_event_time_ms = $2 AND rows = 1";
    let noted = sqlx::query(note).bind(late.click_id.cast_signed()).bind(late.event_time_ms.cast_signed());
    noted.execute(&world.pool).await.unwrap();
    let packed = async || {
        let names = world.store.files(WORK_FOLDER).await.unwrap().into_iter();
        BTreeSet::from_iter(names.filter(|name| name.contains(".pack.") && name.ends_with(".done")))
    };
    let packed_before = packed().await;
    night_of(&world, options()).await.unwrap();
    verdicts.stop().await;
    assert_eq!(count(&world, "SELECT sum(amount_micros)::bigint FROM billing.invoice WHERE revision = 2").await, 100);
    let repacked = packed().await.difference(&packed_before).count();
    assert!((1..=packed_before.len() / 4).contains(&repacked), "{repacked} of {}", packed_before.len());

    let has_hash = async |user_id: &str| {
        let contents = world.store.files(WORK_FOLDER).await.unwrap().into_iter();
        let mut contents = contents.map(|name| std::fs::read(world.folder.path().join(name)).unwrap());
        contents.any(|content| content.windows(8).any(|bytes| bytes == user_key(user_id).to_le_bytes()))
    };
    assert!(has_hash("latecomer").await);
    let subjects = Subjects::of(&[Subject::user("latecomer").unwrap()]);
    clicktally_archive::erase(&world.database, &world.store, &BatchOptions::default().reading(), &subjects)
        .await
        .unwrap();
    forget_rewritten(&world.database, &world.store).await.unwrap();
    assert_eq!((has_hash("latecomer").await, has_hash("buyer").await), (false, true));

    // Expiry deletes the objects of its days, and no later ones.
    for (last_ms, is_kept) in [(NOON_MS - 72 * HOUR_MS, true), (NOON_MS + 72 * HOUR_MS, false)] {
        forget_until(&world.database, &world.store, Day::of(last_ms).unwrap()).await.unwrap();
        assert_eq!(has_hash("buyer").await, is_kept);
    }
}

pub(crate) async fn a_day_whose_file_is_given_up_keeps_its_reconciliation(environment: &Environment) {
    let (world, day) = (environment.world().await, Day::of(NOON_MS).unwrap());
    a_counted_day(&world).await;
    let before = reconcile_day(&world, day).await;
    finalize_by_override(&world, day).await;
    let give_up =
        "INSERT INTO billing.expired_file SELECT file, now(), 'ann', 'lost' FROM billing.archive_manifest LIMIT 1";
    sqlx::query(give_up).execute(&world.pool).await.unwrap();
    let mut after = reconcile_day(&world, day).await;
    assert_eq!(std::mem::take(&mut after.gaps).len(), 1);
    assert_eq!(after, before);
}
