//! What the tasks of a night read, write and keep for each click, and how many requests they make.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use clicktally_archive::work::{Fold, KEPT_BYTES_PER_CLICK, WORK_BYTES_PER_CLICK, WORK_FOLDER, forget_rewritten};
use clicktally_archive_file::records::{Put, Records, each_in_piece, spread_key};
use clicktally_archive_file::touches::TOUCHES_FOLDER;
use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing_fraud::Reviewer;
use clicktally_database::billing::StageReport;
use clicktally_database::reports::Placement;
use clicktally_fraud::settings::Mode;
use clicktally_fraud::settings::Thresholds;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::ids::ClickId;
use futures::TryStreamExt;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::attribution_claims::{archive, click, conversion};
use crate::billing_claims::{count, set_terms};
use crate::clicks::{NOON_MS, produce, record};
use crate::environment::{Environment, World, create_topic, partitioner};
use crate::faulty_store::{Faults, FaultyStore};
use crate::report_claims::{DAY, complete_before};
use crate::stage_claims::night_of;
use crate::stream::{counted_rows, write_rows};

/// The clicks are a day before their conversions. Attribution samples up to 65,536 clicks of a day with conversions: a fixed
/// cost, which would take this small day whole.
const START_MS: u64 = NOON_MS - DAY_MS / 2 - DAY_MS;
/// As on the sizing page.
const TOUCH_BYTES_PER_CLICK: u64 = 45;
const CLICKS: u64 = 40_000;
/// The benchmark's larger day has as many clicks for each campaign, and its smaller day as many for each publisher.
const CAMPAIGNS: u64 = CLICKS / 200;
const PUBLISHERS: u64 = CLICKS / 400;
/// On average, beyond one request for each MiB.
const REQUESTS_PER_TASK: u64 = 40;

/// As in `bench/night`: a fifth are bursts of 200 clicks by one bot, a tenth of the others go to one ad, and the rest follow
/// Zipf's law.
fn click_of_day(number: u64) -> Click {
    let is_bot = number.is_multiple_of(5);
    let seed = if is_bot { number / 1_000 * 1_000 } else { number };
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let person = if is_bot { CLICKS + seed } else { rng.random_range(0..CLICKS / 3) };
    let ad_id = if rng.random_bool(0.1) { 1 } else { (3.0 * CAMPAIGNS as f64).powf(rng.random()) as u64 };
    let campaign_id = 1 + ad_id % CAMPAIGNS;
    let event_id = format!("1709251200-{}", 10_000_000 + number);
    let time_ms = START_MS + seed * (DAY_MS - 30_000) / CLICKS + (number - seed) * 20;
    Click {
        click_id: ClickId::foreign("shop", campaign_id, &event_id).0,
        event_id,
        ad_id: 100_000 + ad_id,
        ip_address: format!("{}.{}.{}.7", 11 + person % 89, person % 256, person % 251),
        user_agent: format!("Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 Chrome/{}.0", person % 300),
        country: ["US", "DE", "JP"][person as usize % 3].to_owned(),
        device_type: ["mobile", "desktop"][person as usize % 2].to_owned(),
        attributes: format!(r#"{{"publisher":"site-{}"}}"#, 1_000 + rng.random_range(0..PUBLISHERS)),
        ..click(&format!("user-{person}"), campaign_id, time_ms)
    }
}

/// Each shard gets one file.
async fn archive_clicks(world: &World, clicks: impl Iterator<Item = Click>) {
    let mut by_shard = BTreeMap::<_, Vec<Click>>::new();
    clicks
        .for_each(|click| by_shard.entry(partitioner().shard(click.campaign_id, click.id())).or_default().push(click));
    let records = by_shard.iter().flat_map(|(shard, all)| all.chunks(20).map(|some| record(*shard, some.to_vec())));
    produce(world, &Vec::from_iter(records));
    world.archive_all().await;
}

async fn bytes_in(world: &World, folder: &str) -> u64 {
    let names = world.store.files(folder).await.unwrap();
    names.iter().map(|name| world.folder.path().join(name).metadata().unwrap().len()).sum()
}

/// The bytes of the files of clicks that the stages have read.
fn bytes_decoded(stages: &[StageReport]) -> u64 {
    let decodes = |stage: &&StageReport| ["sight", "pack", "ids", "copies"].contains(&stage.stage.as_str());
    stages.iter().filter(decodes).map(|stage| stage.bytes_read).sum()
}

/// Makes the archive a bucket that counts its requests.
fn count_requests(world: &mut World) -> Arc<Faults> {
    let counts = Arc::<Faults>::default();
    world.store = world.store.wrapped(|objects| Arc::new(FaultyStore(objects, Arc::clone(&counts))));
    counts
}

fn check_requests(counts: &Faults, stages: &[StageReport]) {
    let requests = counts.requests.load(Ordering::Relaxed);
    let tasks: u64 = stages.iter().map(|stage| stage.tasks - stage.reused_tasks).sum();
    let mib = stages.iter().map(|stage| stage.bytes_read + stage.bytes_written).sum::<u64>() >> 20;
    println!("{requests} requests for {tasks} tasks and {mib} MiB");
    assert!((tasks..=mib + REQUESTS_PER_TASK * tasks).contains(&requests), "{stages:?}");
}

/// Runs a night on a day in which one click in 50 is sent twice, and one in 100 converts.
async fn check_night(environment: &Environment, memory_bytes_max: usize, bytes_per_click_max: u64, parts_min: u64) {
    let mut world = environment.world().await;
    for campaign in 1..=CAMPAIGNS {
        set_terms(&world, campaign.cast_signed(), 1, 100, 1_000_000_000, 0).await;
    }
    archive_clicks(&world, (0..CLICKS).chain((0..CLICKS).step_by(49)).map(click_of_day)).await;
    let topic = format!("{}_conversions", world.topic);
    create_topic(&world.brokers, &topic).await;
    let buyers = (1..CLICKS).step_by(100).map(click_of_day);
    let conversions = Vec::from_iter(buyers.map(|click| conversion(20, &click.event_id, &click.user_id, 5)));
    archive(&world, &topic, &conversions, conversions.len() as u64).await;
    write_rows(&world, counted_rows(&world), 1, |_, _| 100).await;
    complete_before(&world, Minute::of(NOON_MS).0 + 2 * DAY).await;

    let options = BatchOptions { memory_bytes_max, placement: Placement::Files, ..BatchOptions::default() };
    let counts = count_requests(&mut world);
    let stages = night_of(&world, options).await.unwrap();
    check_requests(&counts, &stages);
    assert_eq!(count(&world, "SELECT invalid_clicks FROM billing.batch_run").await.cast_unsigned(), CLICKS / 5);
    let tasks_run =
        |name| stages.iter().find(|stage| stage.stage == name).map_or(0, |stage| stage.tasks - stage.reused_tasks);
    let by_stage = Vec::from_iter(
        stages
            .iter()
            .filter(|stage| stage.bytes_written >= CLICKS)
            .map(|stage| (&stage.stage, stage.bytes_written / CLICKS)),
    );
    let written = stages.iter().map(|stage| stage.bytes_written).sum::<u64>();
    let kept = bytes_in(&world, WORK_FOLDER).await;
    println!("{} bytes a click are written, and {} stay: {by_stage:?}", written / CLICKS, kept / CLICKS);
    assert!(tasks_run("rule") >= parts_min && tasks_run("users") > 0, "{stages:?}");
    assert_eq!(["verify", "count", "touches"].map(tasks_run), [0; 3], "other passes do their work");
    let archived =
        count(&world, "SELECT sum(bytes)::bigint FROM billing.archive_manifest WHERE stream = 'clicks'").await;
    assert_eq!(bytes_decoded(&stages), archived.cast_unsigned(), "each file is decoded once");
    assert!(written <= bytes_per_click_max * CLICKS);
    assert!(kept <= KEPT_BYTES_PER_CLICK * CLICKS);
    let touches = bytes_in(&world, TOUCHES_FOLDER).await;
    println!("the touches take {} bytes a click", touches / CLICKS);
    // Tiny tasks write files that are mostly footers.
    assert!(parts_min > 1 || touches <= TOUCH_BYTES_PER_CLICK * CLICKS);
    assert_eq!(world.store.work_bytes().await.unwrap(), kept + touches);
}

pub(crate) async fn a_night_decodes_each_click_once_and_writes_and_keeps_few_bytes(environment: &Environment) {
    check_night(environment, 512 << 20, 400, 1).await;
    check_night(environment, 100 << 10, WORK_BYTES_PER_CLICK, 129).await;
}

pub(crate) async fn requests_do_not_follow_the_product_of_the_tasks_of_two_stages(environment: &Environment) {
    const OBJECTS: u64 = 100;
    const KEYS: u64 = 20_000;
    let mut world = environment.world().await;
    let counts = count_requests(&mut world);
    let options = BatchOptions { memory_bytes_max: 4 << 20, ..BatchOptions::default() };
    let work = options.open(&world.database, &world.store).await.unwrap();
    let day = Day::of(NOON_MS).unwrap();
    // Every object has every key, so each task of the fold would need a request for each object.
    let mut objects = Vec::new();
    for number in 0..OBJECTS {
        let mut records = Records::default();
        (0..KEYS).for_each(|key| records.push(spread_key(key), |fields| fields.number(number)));
        objects.extend(work.upload(day, records).await.unwrap());
    }
    let folded = work.fold(day, "all", objects, Fold::Sum).await.unwrap();
    check_requests(&counts, &options.progress.stages());
    let pieces: Vec<_> = work.read(&folded).try_collect().await.unwrap();
    let sums = pieces.iter().flat_map(|pieces| each_in_piece(pieces)).map(|(_, mut fields)| fields.number());
    assert!(sums.eq((0..KEYS).map(|_| (0..OBJECTS).sum::<u64>())));
}

pub(crate) async fn a_review_decodes_no_file_again_for_its_few_clicks_of_the_day(environment: &Environment) {
    let world = environment.world().await;
    let burst = (0..30).map(|number| click("bot", 1, NOON_MS + number));
    archive_clicks(&world, (1_000..6_000).map(click_of_day).chain(burst)).await;
    let reviewer = Reviewer { mode: Mode::Enforce, thresholds: Thresholds::default(), lists: Ok(Arc::default()) };
    let verdicts_and_decoding = async |time_ms| {
        let options = BatchOptions::default();
        let work = options.open(&world.database, &world.store).await.unwrap();
        let reviewed = reviewer.rescore(&work, Day::of(time_ms).unwrap(), true, &SystemClock).await.unwrap();
        work.close().await;
        (reviewed.verdicts, bytes_decoded(&options.progress.stages()) > 0)
    };
    assert_eq!(verdicts_and_decoding(START_MS).await, (1_000, true));
    assert_eq!(verdicts_and_decoding(NOON_MS).await, (30, false));
    assert_eq!(verdicts_and_decoding(START_MS).await, (1_000, true), "the records of a large day are not kept");

    let subjects = Subjects::of(&[Subject::user("bot").unwrap()]);
    clicktally_archive::erase(&world.database, &world.store, &BatchOptions::default().reading(), &subjects)
        .await
        .unwrap();
    forget_rewritten(&world.database, &world.store).await.unwrap();
    let names = world.store.files(WORK_FOLDER).await.unwrap();
    assert_eq!(names.iter().find(|name| name.contains(".strays.") && !name.ends_with(".done")), None);
}
