//! Credits by ad are files. Neither a task's memory nor the copy in the tables changes an answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use clicktally_archive::work::{Dataset, Executors, Job, Step};
use clicktally_archive::{ATTRIBUTION_FOLDER, ArchiveError, note_lost_attribution, verify_archive};
use clicktally_attribution::conversion::{Conversion, VALUE_MICROS_MAX};
use clicktally_billing::Day;
use clicktally_billing::attribution::{AttributedDay, AttributionOptions, attribute};
use clicktally_billing::batch::BatchOptions;
use clicktally_database::billing::archived_days;
use clicktally_database::lifetimes::delete_details;
use clicktally_database::reports::Placement;
use clicktally_database::reports::bi_views;
use clicktally_database::reports::read::attribution::{
    AttributionQuestion, CreditSums, attribution_page, common_paths,
};
use clicktally_database::{AdvisoryLock, DatabaseError};
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::money::{Currency, Money};

use crate::attribution_claims::{NextDay, archive, click, conversion};
use crate::billing_claims::{count, run_day, set_terms};
use crate::clicks::{NOON_MS, produce, record};
use crate::environment::{Environment, World, create_topic, hold, partitioner};

const TABLES: &str = "SELECT count(*) || ' ' || md5(string_agg(line, '' ORDER BY line COLLATE \"C\")) FROM (
    SELECT t::text FROM billing.attribution_total t UNION ALL SELECT t::text FROM billing.attribution_goal_total t
    UNION ALL SELECT t::text FROM billing.attribution_credit t UNION ALL SELECT t::text FROM billing.attribution_goal_credit t
    UNION ALL SELECT t::text FROM billing.attribution_path t UNION ALL SELECT t::text FROM billing.attribution_goal_path t
    ) lines (line)";

/// What the attribution of release 0.2.0, which held each advertiser in memory, stores for [`busy_days`].
const RELEASED: &str = "9591 3f6d005fa2109fb6788d65c195306176";

/// Three days of clicks with a viral ad and a crowd. Advertiser 10 has more ads, goals and paths than are kept apart,
/// and conversions with two users, retries and refunds. The values of advertiser 20 overflow.
async fn busy_days(environment: &Environment) -> World {
    let world = environment.world().await;
    let mut state = 1_u64;
    let mut below = |end: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % end
    };
    let user = |number: u64| if number < 600 { format!("user-{number}") } else { "crowd".to_owned() };
    let clicks = Vec::from_iter((0..4_000).map(|number| Click {
        ad_id: if below(4) == 0 { 7 } else { 1 + below(100_000) },
        ..click(&user(below(900)), 1 + below(4), NOON_MS + DAY_MS / 4 - number * 50_000)
    }));
    let logged = |click: &Click| record(partitioner().shard(click.campaign_id, click.id()), vec![click.clone()]);
    produce(&world, &Vec::from_iter(clicks.iter().map(logged)));
    world.archive_all().await;
    for campaign in 1..=4 {
        set_terms(&world, campaign, 1, 100, 1_000_000, 0).await;
    }
    for day in archived_days(&world.database).await.unwrap() {
        run_day(&world, day).await;
    }
    let currencies = [Currency::USD, Currency::try_from("EUR".to_owned()).unwrap()];
    let mut sent = Vec::from_iter((0..400).map(|_| {
        Conversion {
            click_id: (below(2) == 0).then(|| clicks[below(4_000) as usize].click_id),
            event_time_ms: NOON_MS + below(3) * 60_000 - if below(20) == 0 { DAY_MS } else { 0 },
            value: (below(5) > 0)
                .then(|| Money { amount_micros: below(9).cast_signed(), currency: currencies[below(2) as usize] }),
            goal: if below(2) == 0 { format!("goal-{}", below(25)) } else { String::new() },
            retracted: below(20) == 0,
            ..conversion(10, &format!("order-{}", below(900)), &user(below(700)), 0)
        }
    }));
    // The earlier release ignored repeats, so remove from them everything that could complete their order.
    let mut reports = Vec::from_iter(sent.iter_mut().filter(|report| !report.retracted));
    reports.sort_by_key(|report| report.event_time_ms);
    let mut orders = std::collections::BTreeSet::new();
    for repeat in reports.into_iter().filter(|report| !orders.insert(report.event_id.clone())) {
        (repeat.click_id, repeat.value) = (None, None);
    }
    sent.extend((0..9_300).map(|number| {
        let user_id = if number % 50 == 0 { user(below(600)) } else { "crowd".to_owned() };
        conversion(20, &number.to_string(), &user_id, VALUE_MICROS_MAX - number)
    }));
    let topic = format!("{}_conversions", world.topic);
    create_topic(&world.brokers, &topic).await;
    archive(&world, &topic, &sent, sent.len() as u64).await;
    world
}

async fn run(world: &World, batch: BatchOptions) -> Vec<AttributedDay> {
    let mut session = hold(&world.database, AdvisoryLock::Attribution).await;
    let options = AttributionOptions { batch, personal_days: None };
    attribute(&world.database, &mut session, &world.store, &options, None, &NextDay).await.unwrap()
}

async fn tables(world: &World) -> String {
    sqlx::query_scalar(TABLES).fetch_one(&world.pool).await.unwrap()
}

fn question(goal: &str, by_ad: bool) -> AttributionQuestion {
    let days = Day::of(NOON_MS - DAY_MS).unwrap()..Day::of(NOON_MS + DAY_MS).unwrap();
    let models = vec!["time_decay", "markov"];
    AttributionQuestion { advertiser_id: 10, days, goal: goal.to_owned(), models, by_ad, after: vec![], rows_max: 401 }
}

async fn all_pages(world: &World, mut question: AttributionQuestion) -> Result<Vec<CreditSums>, DatabaseError> {
    let database = world.reports();
    let mut rows = Vec::new();
    loop {
        let page = attribution_page(&database, &question).await?.rows;
        let Some(last) = page.last() else { return Ok(rows) };
        question.after = last.key.clone();
        rows.extend(page);
    }
}

/// What the routes and `clicktally query` read.
async fn answers(world: &World) -> Vec<String> {
    let database = world.reports();
    let view = bi_views(&database).await.unwrap().into_iter().find(|view| view.name() == "bi_attribution").unwrap();
    let mut rows = view.rows(&database, 0..NOON_MS + DAY_MS).await.unwrap();
    let mut answers = Vec::new();
    while let Some(more) = Some(rows.fetch().await.unwrap()).filter(|more| !more.is_empty()) {
        answers.extend(more);
    }
    answers.sort();
    for question in [question("", false), question("", true), question("other", false), question("other", true)] {
        let paths = common_paths(&database, 10, question.days.clone(), &question.goal, 50).await.unwrap();
        let rows = all_pages(world, question).await.unwrap();
        assert!(!paths.is_empty() && !rows.is_empty());
        answers.push(format!("{paths:?} {rows:?}"));
    }
    answers
}

pub(crate) async fn credits_are_the_same_in_files_in_tables_and_in_any_memory(environment: &Environment) {
    let world = busy_days(environment).await;
    let execute = async |sql: &'static str| sqlx::raw_sql(sql).execute(&world.pool).await.unwrap();
    let sums_only = || BatchOptions { placement: Placement::Files, ..BatchOptions::default() };
    let days = run(&world, BatchOptions { memory_bytes_max: 512 << 10, ..sums_only() }).await;
    let AttributedDay { conversions, unattributed_conversions, unmatched_retractions, .. } = days[0];
    assert_eq!((conversions, unattributed_conversions, unmatched_retractions), (9_585, 9_226, 17));
    let details = "SELECT count(*) FROM (SELECT FROM billing.attribution_credit WHERE ad_id >= 0
        UNION ALL SELECT FROM billing.attribution_goal_credit WHERE ad_id >= 0
        UNION ALL SELECT FROM billing.attribution_path) details";
    assert_eq!(count(&world, details).await, 0);
    let shown = "SELECT sum(conversions)::bigint FROM reports.bi_attribution WHERE model = 'last' AND ad_id IS NULL";
    let attributed: i64 = days.iter().map(|day| day.conversions - day.unattributed_conversions).sum();
    assert_eq!(count(&world, shown).await, attributed, "a BI tool sees the sums by campaign");
    let of_files = answers(&world).await;

    assert_eq!(run(&world, BatchOptions::default()).await, [], "the copy computes nothing");
    assert_eq!(tables(&world).await, RELEASED);
    assert!(answers(&world).await == of_files);

    // Release 0.2.0 stored the same rows, with another kind of hash and without files.
    execute(
        "DELETE FROM billing.attribution_file;
         UPDATE billing.attribution_day SET result_sha256 = repeat('e', 64), inputs_sha256 = ''",
    )
    .await;
    let revisions = |days: Vec<AttributedDay>| Vec::from_iter(days.iter().map(|day| day.revision));
    assert_eq!(revisions(run(&world, sums_only()).await), [1, 1]);
    let mut files = world.store.files(ATTRIBUTION_FOLDER).await.unwrap();
    assert_eq!(files.len() as i64, count(&world, "SELECT count(*) FROM billing.attribution_file").await);

    files.sort();
    world.store.remove(&files[0]).await.unwrap();
    let faults = async || verify_archive(&world.database, &world.store).await.unwrap().faults;
    assert_eq!(faults().await[0].file, files[0]);
    assert!(matches!(all_pages(&world, question("", true)).await, Err(DatabaseError::DayFileLost { .. })));
    assert!(note_lost_attribution(&world.database, &world.store, &[]).await.unwrap().is_some());
    let by_ad = all_pages(&world, question("", true)).await.unwrap();
    let sum = |rows: &[CreditSums]| rows.iter().map(|row| row.conversions_micros).sum::<i64>();
    assert!(by_ad.iter().any(|row| row.ad.is_none()));
    assert_eq!(sum(&by_ad), sum(&all_pages(&world, question("", false)).await.unwrap()));
    assert_eq!(revisions(run(&world, sums_only()).await), [1]);
    assert_eq!(faults().await, []);
    assert!(answers(&world).await == of_files);

    // Expired files stay for a week, because backups name them.
    execute("UPDATE reports.kept SET since = '2024-06-01'; UPDATE reports.rolled_up SET before = '2024-07-01'").await;
    let mut session = hold(&world.database, AdvisoryLock::RollUps).await;
    while delete_details(&mut session, 1).await.unwrap() {}
    for left in [files.len(), 0] {
        execute("UPDATE billing.attribution_file SET replaced_at = replaced_at - interval '4 days'").await;
        run(&world, sums_only()).await;
        assert_eq!(world.store.files(ATTRIBUTION_FOLDER).await.unwrap().len(), left);
    }
}

/// Notes the bytes of the largest input of each stage. It leaves all tasks to the coordinator.
#[derive(Debug, Default)]
struct LargestInputs(parking_lot::Mutex<BTreeMap<String, u64>>);

#[async_trait]
impl Executors for LargestInputs {
    async fn run(&self, jobs: Vec<Arc<Job>>, _: &Step<'_>) -> Result<Vec<Arc<Job>>, ArchiveError> {
        for job in &jobs {
            let inputs = serde_json::to_value(&**job).unwrap()["inputs"].take();
            let inputs: Vec<Dataset> = serde_json::from_value(inputs).unwrap();
            let bytes: u64 = inputs.iter().flatten().map(|piece| piece.extent.bytes).sum();
            self.0.lock().entry(job.stage.clone()).and_modify(|most| *most = bytes.max(*most)).or_insert(bytes);
        }
        Ok(jobs)
    }
}

pub(crate) async fn ten_times_the_conversions_of_an_advertiser_make_no_task_much_larger(environment: &Environment) {
    let world = environment.world().await;
    let user = |number: u64| format!("user-{}", number % 100);
    let logged = |number: u64| {
        let click = Click { ad_id: 1 + number % 7, ..click(&user(number), 1 + number % 3, NOON_MS - 1_000 - number) };
        record(partitioner().shard(click.campaign_id, click.id()), vec![click])
    };
    produce(&world, &Vec::from_iter((0..300).map(logged)));
    world.archive_all().await;
    for campaign in 1..=3 {
        set_terms(&world, campaign, 1, 100, 1_000_000, 0).await;
    }
    run_day(&world, Day::of(NOON_MS).unwrap()).await;
    let topic = format!("{}_conversions", world.topic);
    create_topic(&world.brokers, &topic).await;
    // The values of the larger day overflow, and its conversions have only two times.
    let mut sent = Vec::from_iter((0..10_000_u64).map(|number| {
        let micros = (if number % 25 == 0 { 0 } else { VALUE_MICROS_MAX - 10_000 }) + number.cast_signed();
        let order = conversion(10, &format!("order-of-the-day-{number}"), &user(number), micros);
        Conversion { event_time_ms: NOON_MS + number % 2, ..order }
    }));
    let mut largest = Vec::new();
    for (start, end) in [(0, 1_000), (1_000, 10_000)] {
        archive(&world, &topic, &sent[start..end], end as u64).await;
        let inputs = Arc::new(LargestInputs::default());
        let options =
            BatchOptions { memory_bytes_max: 256 << 10, executors: Some(inputs.clone()), ..BatchOptions::default() };
        assert_eq!(run(&world, options).await[0].unattributed_conversions, 0);
        largest.push(inputs.0.lock().clone());
    }
    let [small, large] = [0, 1].map(|day| *largest[day].values().max().unwrap());
    assert!(large < 3 * small, "{largest:#?}");

    sent.sort_by_key(|order| (order.event_time_ms, order.event_id.clone()));
    let kept = sent.iter().fold(0_i64, |sum, order| sum.checked_add(order.value.unwrap().amount_micros).unwrap_or(sum));
    assert_eq!(count(&world, "SELECT sum(value_micros)::bigint FROM billing.attribution_total").await, kept);
}
