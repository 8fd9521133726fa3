//! More executors do not speed up the coordinator or PostgreSQL. So their work in a night follows the campaigns, and
//! not the clicks.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::work::WORK_FOLDER;
use clicktally_billing::attribution::{AttributionOptions, attribute};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::nights::run_night;
use clicktally_database::AdvisoryLock;
use clicktally_database::reports::Placement;
use clicktally_database::reports::tiering::make_move;
use clicktally_database::reports::{RetentionDays, roll_up_next};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::event_time::Minute;
use sqlx::{Connection, PgConnection};

use crate::attribution_claims::{NextDay, archive, click, conversion};
use crate::billing_claims::{count, set_terms};
use crate::clicks::{HANG_MAX, HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, create_topic, hold, partitioner};
use crate::impression_claims;
use crate::night_claims::nightly;
use crate::proof_claims::key;
use crate::recount::recount;
use crate::report_claims::{DAY, complete_before};
use crate::stream::{counted_rows, write_rows};

const CAMPAIGNS: u64 = 40;
/// A campaign has the same people at any scale, because a sketch of users grows until it has thousands.
const PEOPLE: u64 = 8;
/// How many of the people also click late, and convert.
const BUYERS: u64 = 2;
/// Above `Thresholds::clicks_per_second`.
const BURST_CLICKS: u64 = 11;
/// Small enough for the larger day to have more tasks.
const MEMORY_BYTES: usize = 256 << 10;
/// The tables that get a row for each file.
const MANIFEST_TABLES: [&str; 7] = [
    "billing.archive_manifest",
    "billing.archived_day",
    "billing.attribution_file",
    "billing.changed_day",
    "billing.late_file",
    "reports.day_file",
    "reports.sum_file",
];
/// The coordinator's traffic that lists files, or the borders of pieces. It has a bound for each file instead.
const MANIFEST_TRAFFIC: [&str; 17] = [
    "files in touches",
    "outputs of ads",
    "outputs of credits",
    "outputs of file",
    "outputs of leaves",
    "outputs of publishers",
    "outputs of restate",
    "outputs of users",
    "tasks of conversions",
    "tasks of divide",
    "tasks of judged",
    "tasks of leaves",
    "tasks of pack",
    "tasks of rows",
    "tasks of sight",
    "tasks of verdicts",
    "tasks of visitors",
];
const MANIFEST_BYTES_PER_FILE_MAX: u64 = 512;
/// The bill of a campaign with one line, whose runs are merged.
const ACCOUNT_BYTES_MAX: u64 = 384;
/// The rows that one table may gain beyond a fifth, however many files there are.
const SPARE_ROWS: u64 = 100;

/// Rows or bytes, by table or stage.
type Counts = BTreeMap<String, u64>;

struct SerialWork {
    rows: Counts,
    bytes: Counts,
    tasks: u64,
    files: u64,
}

/// One round of a campaign's traffic. Each round has its own ads, publisher and bot, in the same hours and countries.
#[derive(Clone, Copy)]
struct Round {
    campaign: u64,
    number: u64,
}

impl Round {
    fn user_id(self, person: u64) -> String {
        format!("user-{}-{person}", self.campaign)
    }

    fn click(self, person: u64, after_ms: u64) -> Click {
        let time_ms = NOON_MS - (1 + person % 2) * HOUR_MS + self.number * 60_000 + person * 1_000 + after_ms;
        Click {
            ad_id: self.campaign * 1_000 + self.number * 10 + person % 3,
            country: if person < PEOPLE / 2 { "DE" } else { "US" }.to_owned(),
            attributes: format!(r#"{{"publisher":"site-{}"}}"#, self.number),
            ..click(&self.user_id(person), self.campaign, time_ms)
        }
    }

    fn on_time(self) -> impl Iterator<Item = Click> {
        let bot = format!("bot-{}-{}", self.campaign, self.number);
        let burst = (1..=BURST_CLICKS).map(move |after_ms| Click { user_id: bot.clone(), ..self.click(0, after_ms) });
        (0..PEOPLE).map(move |person| self.click(person, 0)).chain(burst)
    }

    fn late(self) -> impl Iterator<Item = Click> {
        (0..BUYERS).map(move |person| self.click(person, 30_000))
    }
}

fn send(world: &World, clicks: impl Iterator<Item = Click>) {
    let logged = |click: Click| record(partitioner().shard(click.campaign_id, click.id()), vec![click]);
    produce(world, &Vec::from_iter(clicks.map(logged)));
}

/// Sends the clicks, and notes them as the stream does.
async fn send_late(world: &World, clicks: Vec<Click>) {
    let ids = BTreeSet::from_iter(clicks.iter().map(|click| click.click_id));
    send(world, clicks.into_iter());
    let logged = recount(&world.produced.lock()).winners;
    for (click, shard, offset) in logged.into_iter().filter(|(click, ..)| ids.contains(&click.click_id)) {
        let note = sqlx::query(
            "INSERT INTO reports.late_click (click_id, shard, log_offset, ad_id, campaign_id, event_time, watermark, valid)
             VALUES ($1, $2, $3, $4, $5, to_timestamp($6 / 1000), now(), true)",
        );
        let values = [click.click_id, shard.0.into(), offset, click.ad_id, click.campaign_id, click.event_time_ms];
        let note = values.into_iter().fold(note, |note, value| note.bind(value.cast_signed()));
        note.execute(&world.pool).await.unwrap();
    }
}

async fn add_day(world: &World, scale: u64) {
    for campaign in 1..=CAMPAIGNS {
        // Every fourth campaign exceeds its budget, so its billed amounts must be allocated to its rows.
        let budget_micros = if campaign % 4 == 0 { 700 * scale } else { 1_000_000 };
        set_terms(world, campaign.cast_signed(), 1, 100, budget_micros.cast_signed(), 0).await;
    }
    let rounds = || (0..scale).flat_map(|number| (1..=CAMPAIGNS).map(move |campaign| Round { campaign, number }));
    send(world, rounds().flat_map(Round::on_time));
    write_rows(world, counted_rows(world), 1, |_, _| 100).await;
    send_late(world, rounds().flat_map(Round::late).collect()).await;
    world.archiver(100_000).await.archive_until(&world.log_ends().await).await.unwrap();

    let publishers = Vec::from_iter(rounds().map(|round| (round.click(0, 0), format!("site-{}", round.number))));
    let shown = publishers.iter().map(|(click, name)| (click.campaign_id, click.ad_id, NOON_MS, name.as_str(), 900));
    impression_claims::send(world, "batch", &Vec::from_iter(shown)).await;
    impression_claims::sum_all(world).await;

    let conversions = Vec::from_iter(rounds().flat_map(Round::late).map(|click| {
        let advertiser = if click.campaign_id <= 3 { 10 } else { 20 };
        conversion(advertiser, &click.click_id.to_string(), &click.user_id, 1_000)
    }));
    let topic = format!("{}_conversions", world.topic);
    create_topic(&world.brokers, &topic).await;
    archive(world, &topic, &conversions, conversions.len() as u64).await;
}

/// Does what a node's jobs have done when the night begins.
async fn run_jobs(world: &World) {
    complete_before(world, Minute::of(NOON_MS).0 + DAY / 2 + 3 * 60).await;
    world.database.finalize_migrations().await.unwrap();
    let database = world.reports().placing(Placement::Files);
    let mut session = hold(&database, AdvisoryLock::RollUps).await;
    while roll_up_next(&database, &mut session, None, 1).await.unwrap() {}
    session.unlock_all().await.unwrap();
    let days = RetentionDays { minutes: 90, sums: 1_098, in_postgres: 7, postgres_hours: 6 };
    while make_move(&database, None, days).await.unwrap() {}
}

/// Gives the planner statistics that do not change during the night.
async fn fix_plans(world: &World) {
    let fix = "DO $$ DECLARE name regclass; BEGIN
            FOR name IN SELECT oid FROM pg_class JOIN pg_stat_user_tables ON relid = oid WHERE relkind = 'r' LOOP
                EXECUTE format('ALTER TABLE %s SET (autovacuum_enabled = false); ANALYZE %1$s', name);
            END LOOP;
        END $$";
    sqlx::query(fix).execute(&world.pool).await.unwrap();
}

/// The rows that PostgreSQL has read or changed since the previous call, by its own statistics.
async fn take_rows(world: &World) -> Counts {
    let mut own = PgConnection::connect(&world.database_url).await.unwrap();
    // A session may hold its statistics back until it ends.
    let end_others = sqlx::query(
        "SELECT pg_terminate_backend(pid, $1) FROM pg_stat_activity
         WHERE datname = current_database() AND pid <> pg_backend_pid()",
    );
    end_others.bind(i64::try_from(HANG_MAX.as_millis()).unwrap()).execute(&mut own).await.unwrap();
    let by_table = sqlx::query_as(
        "SELECT coalesce(pg_partition_root(relid), relid)::regclass::text,
            sum(seq_tup_read + coalesce(from_indexes, 0) + n_tup_ins + n_tup_upd + n_tup_del)::bigint
         FROM pg_stat_user_tables LEFT JOIN (
            SELECT relid, sum(idx_tup_read) AS from_indexes FROM pg_stat_user_indexes GROUP BY 1) indexes USING (relid)
         GROUP BY 1",
    );
    let rows: Vec<(String, i64)> = by_table.fetch_all(&mut own).await.unwrap();
    sqlx::query("SELECT pg_stat_reset()").execute(&mut own).await.unwrap();
    let counted = rows.into_iter().filter(|(table, rows)| *rows > 0 && !MANIFEST_TABLES.contains(&table.as_str()));
    counted.map(|(table, rows)| (table, rows.cast_unsigned())).collect()
}

async fn serial_work(environment: &Environment, scale: u64) -> SerialWork {
    let world = environment.world().await;
    let World { database, store, .. } = &world;
    add_day(&world, scale).await;
    run_jobs(&world).await;
    fix_plans(&world).await;
    take_rows(&world).await;
    store.traffic().take();

    let batch = BatchOptions { placement: Placement::Files, memory_bytes_max: MEMORY_BYTES, ..BatchOptions::default() };
    let days = run_night(database, store, &nightly(Some(key())), &batch, &SystemClock).await.unwrap();
    let mut session = hold(database, AdvisoryLock::Attribution).await;
    let options = AttributionOptions { batch, personal_days: None };
    let attributed = attribute(database, &mut session, store, &options, None, &NextDay).await.unwrap();
    let rows = take_rows(&world).await;
    let mut bytes = store.traffic().take();
    // The weekly model and the counters of popularity have a fixed size, which would hide growth elsewhere. The
    // coordinator reads the counters, and uploads their sum.
    bytes.remove("files in fraud-models");
    let popularity = bytes.remove("outputs of popularity").unwrap();
    *bytes.get_mut("records of upload").unwrap() -= popularity;
    // The account of a spent budget gains runs until `Line::merge_runs` bounds them, so it has a bound of its own.
    let accounts = bytes.remove("outputs of price").unwrap();
    assert!(accounts <= CAMPAIGNS / 4 * ACCOUNT_BYTES_MAX, "{accounts} bytes are more than the merged runs");
    let manifests = Counts::from_iter(MANIFEST_TRAFFIC.into_iter().filter_map(|subject| bytes.remove_entry(subject)));
    let files = store.files("").await.unwrap().iter().filter(|name| !name.starts_with(WORK_FOLDER)).count() as u64;
    let manifest_bytes: u64 = manifests.values().sum();
    println!("{scale} rounds: {manifest_bytes} bytes list {files} files");
    assert!(
        manifest_bytes <= files * MANIFEST_BYTES_PER_FILE_MAX,
        "these are more than lists of files: {manifests:#?}"
    );

    // A night that skipped a step would meet any bound.
    assert!(days.len() == 1 && days[0].is_final, "{days:?}");
    let of_rounds = |each: u64| (each * CAMPAIGNS * scale).cast_signed();
    assert_eq!(attributed[0].conversions - attributed[0].unattributed_conversions, of_rounds(BUYERS));
    for (query, expected) in [
        ("SELECT sum(invalid_clicks)::bigint FROM billing.batch_run", of_rounds(BURST_CLICKS)),
        ("SELECT sum(clicks)::bigint FROM reports.campaign_day", of_rounds(PEOPLE + BUYERS)),
        ("SELECT count(*) FROM billing.proven_run", 1),
        ("SELECT count(*) FROM reports.billed_day", 1),
        ("SELECT sum(rows)::bigint FROM reports.sum_file", (2 * (CAMPAIGNS + 1) * scale).cast_signed()),
    ] {
        assert_eq!(count(&world, query).await, expected, "{query}");
    }
    SerialWork { rows, bytes, files, tasks: options.batch.progress.stages().iter().map(|stage| stage.tasks).sum() }
}

/// Fails if the total has grown by more than `spare`, and lists what has grown, the most first.
fn assert_growth(unit: &str, small: &Counts, large: &Counts, spare: u64) {
    let [before, after] = [small, large].map(|counts| counts.values().sum::<u64>());
    assert!(before > 0, "no {unit} were counted");
    let of_small = |name: &String| small.get(name).copied().unwrap_or(0);
    let mut grown = Vec::from_iter(large.iter().filter(|(name, count)| **count > of_small(name)));
    grown.sort_by_key(|(name, count)| std::cmp::Reverse(**count - of_small(name)));
    let lines = Vec::from_iter(grown.iter().map(|(name, count)| format!("{name}: {} to {count}", of_small(name))));
    let growth = format!("the {unit} go from {before} to {after}: {lines:#?}");
    println!("{growth}");
    assert!(after <= before + spare, "{growth}");
}

pub(crate) async fn ten_times_the_clicks_add_no_rows_but_those_of_manifests(environment: &Environment) {
    let small = serial_work(environment, 1).await;
    let large = serial_work(environment, 10).await;
    // A query of a manifest may read a row of another table for each file.
    let further_files = large.files - small.files;
    assert_growth("rows through PostgreSQL", &small.rows, &large.rows, further_files);
    assert_growth("bytes through the coordinator", &small.bytes, &large.bytes, small.bytes.values().sum::<u64>() / 5);
    // Fewer scans of one small table could hide the growth of another table in the total.
    for (table, after) in large.rows {
        let before = small.rows.get(&table).copied().unwrap_or(0);
        let spare = further_files.min(before / 5 + SPARE_ROWS);
        assert!(after <= before + spare, "the rows of {table} grow from {before} to {after}");
    }
    assert!(large.tasks > 2 * small.tasks, "{} and {} tasks hide what grows with the tasks", small.tasks, large.tasks);
}
