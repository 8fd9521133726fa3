//! Conversions are credited to the clicks that were billed, and each late input restates their day.

use clicktally_billing::batch::BatchOptions;
use clicktally_proto::event_time::DAY_MS;
use std::path::PathBuf;
use std::time::Duration;

use clicktally_archive::{ArchiveOptions, Archiver, erase};
use clicktally_archive_file::touches::{UserCipher, is_file_of_touches, touches_of_users};
use clicktally_attribution::conversion::Conversion;
use clicktally_billing::attribution::{AttributedDay, AttributionOptions, attribute, remove_outdated_touches};
use clicktally_billing::{BillingError, Day};
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::{ArchivedStream, archived_days};
use clicktally_database::privacy::stored_secret;
use clicktally_database::reports::read::attribution::{AttributionQuestion, attribution_page, common_paths};
use clicktally_kafka::KafkaConnection;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::billing_claims::{dump, run_day, set_terms, valid_clicks_of};
use crate::clicks::{HOUR_MS, NOON_MS, produce, produce_to, record};
use crate::environment::{Environment, World, create_topic, hold, partitioner};
use crate::verdict_claims::Judges;

/// A day after the conversions, so that their touches are kept.
pub(crate) struct NextDay;

impl Clock for NextDay {
    fn now_ms(&self) -> u64 {
        NOON_MS + DAY_MS
    }

    fn monotonic(&self) -> Duration {
        SystemClock.monotonic()
    }
}

/// Campaigns 1 to 3 belong to advertiser 10, and campaign 4 to advertiser 20.
pub(crate) fn click(user_id: &str, campaign_id: u64, event_time_ms: u64) -> Click {
    let event_id = format!("e{event_time_ms}");
    Click {
        click_id: ClickId::foreign("shop", campaign_id, &event_id).0,
        campaign_id,
        ad_id: 7,
        event_time_ms,
        ingest_time_ms: event_time_ms,
        event_id,
        source: "shop".to_owned(),
        user_id: user_id.to_owned(),
        ..Click::default()
    }
}

pub(crate) fn conversion(advertiser_id: u64, event_id: &str, user_id: &str, amount_micros: i64) -> Conversion {
    let value = Some(Money { amount_micros, currency: Currency::try_from("USD".to_owned()).unwrap() });
    let (event_id, user_id) = (event_id.to_owned(), user_id.to_owned());
    Conversion { advertiser_id, event_id, user_id, event_time_ms: NOON_MS, value, ..Conversion::default() }
}

/// `end`: how many records the topic has afterwards.
pub(crate) async fn archive(world: &World, topic: &str, conversions: &[Conversion], end: u64) {
    let records: Vec<Vec<u8>> = conversions.iter().map(Conversion::record).collect();
    produce_to(world, topic, records.iter().map(|record| (0, record.as_slice())));
    let (stream, log) = (ArchivedStream::Conversions, KafkaConnection::plaintext(&world.brokers));
    let options = ArchiveOptions { stream, topic: topic.to_owned(), ..ArchiveOptions::new(log, partitioner()) };
    let (session, clock) = (hold(&world.database, stream.lock()).await, std::sync::Arc::new(SystemClock));
    let (store, metrics) = (world.store.clone(), world.metrics.without_backlog());
    let mut archiver = Archiver::start(options, session, &world.database, store, clock, metrics).await.unwrap();
    archiver.archive_until(&[(ShardId(0), end)].into()).await.unwrap();
}

async fn run(world: &World, only: Option<Day>, memory_bytes_max: usize) -> Result<Vec<AttributedDay>, BillingError> {
    let mut options = AttributionOptions::default();
    options.batch.memory_bytes_max = memory_bytes_max;
    let mut session = hold(&world.database, AdvisoryLock::Attribution).await;
    attribute(&world.database, &mut session, &world.store, &options, only, &NextDay).await
}

/// The revision, conversions and unattributed conversions of each day that was due.
async fn due(world: &World) -> Vec<(i32, i64, i64)> {
    let days = run(world, None, 1 << 20).await.unwrap();
    days.iter().map(|day| (day.revision, day.conversions, day.unattributed_conversions)).collect()
}

/// Each campaign with its millionths of a conversion.
async fn credits(world: &World, model: &str) -> Vec<(i64, i64)> {
    let of_model = "SELECT campaign_id, sum(conversions_micros)::bigint FROM billing.attribution_credit
        WHERE model = $1 GROUP BY 1 ORDER BY 1";
    sqlx::query_as(of_model).bind(model).fetch_all(&world.pool).await.unwrap()
}

/// The conversions of advertiser 10 with this goal, the Markov credit of each campaign, and how many paths they have.
async fn of_goal(world: &World, day: Day, goal: &str) -> (i64, Vec<i64>, usize) {
    let days = day..Day::of(day.end_ms()).unwrap();
    let paths = common_paths(&world.reports(), 10, days.clone(), goal, 9).await.unwrap();
    let (goal, models) = (goal.to_owned(), vec!["markov"]);
    let question =
        AttributionQuestion { advertiser_id: 10, days, goal, models, by_ad: false, after: vec![], rows_max: 9 };
    let page = attribution_page(&world.reports(), &question).await.unwrap();
    assert_eq!(page.goals, ["purchase"], "without the goal of the other advertiser");
    let credits = page.rows.iter().map(|row| row.conversions_micros).collect();
    (page.totals.iter().map(|sums| sums.conversions).sum(), credits, paths.len())
}

async fn files_of_touches(world: &World) -> Vec<PathBuf> {
    let names = world.store.files("").await.unwrap().into_iter().filter(|name| is_file_of_touches(name));
    names.map(|name| world.folder.path().join(name)).collect()
}

async fn touches_of(world: &World, user_id: &str) -> u64 {
    let cipher = UserCipher(stored_secret(&world.database).await.unwrap().unwrap().subject_key());
    let contents = files_of_touches(world).await.into_iter().map(|file| std::fs::read(file).unwrap());
    contents.map(|content| touches_of_users(content.into(), &[user_id.to_owned()], cipher).unwrap()).sum()
}

pub(crate) async fn conversions_follow_the_billed_clicks_and_every_late_input(environment: &Environment) {
    let world = environment.world().await;
    let (day, topic) = (Day::of(NOON_MS).unwrap(), format!("{}_conversions", world.topic));
    create_topic(&world.brokers, &topic).await;
    for campaign in 1..=4 {
        set_terms(&world, campaign, 1, 100, 1_000_000, 0).await;
    }
    let (last, anonymous) = (click("buyer", 3, NOON_MS), click("", 2, NOON_MS - DAY_MS));
    let clicks = [
        click("buyer", 2, NOON_MS - 30 * DAY_MS - 1),
        click("buyer", 1, NOON_MS - 30 * DAY_MS),
        Click { user_agent: "SomeSpider".to_owned(), ..click("buyer", 1, NOON_MS - 3 * HOUR_MS) },
        click("buyer", 2, NOON_MS - 2 * HOUR_MS),
        click("buyer", 2, NOON_MS - 2 * HOUR_MS),
        click("buyer", 4, NOON_MS - HOUR_MS),
        last.clone(),
        click("buyer", 1, NOON_MS + 1),
        anonymous.clone(),
        click("stranger", 4, NOON_MS - 5),
        click("browser", 3, NOON_MS - 6),
    ];
    produce(&world, &clicks.map(|click| record(partitioner().shard(click.campaign_id, click.id()), vec![click])));
    produce(&world, &valid_clicks_of(4, 400, NOON_MS));
    world.archive_all().await;
    let by_click = |advertiser| Conversion { click_id: Some(anonymous.click_id), ..conversion(advertiser, "b", "", 7) };
    // The last two name only a click of the other advertiser.
    let mut sent = [conversion(10, "a", "buyer", 90), by_click(10), conversion(10, "c", "stranger", 5), by_click(20)];
    for (one, goal) in sent.iter_mut().zip(["purchase", "", "purchase", "signup"]) {
        one.goal = goal.to_owned();
    }
    archive(&world, &topic, &sent, 4).await;

    let unbilled = run(&world, None, 1 << 20).await.unwrap().remove(0);
    assert_eq!((unbilled.unattributed_conversions, unbilled.unbilled_days.len()), (4, 3));
    for day in archived_days(&world.database).await.unwrap() {
        run_day(&world, day).await;
    }
    let books = dump(&world).await;
    assert_eq!(due(&world).await, [(2, 4, 2)]);
    assert_eq!(credits(&world, "first").await, [(1, 1_000_000), (2, 1_000_000)]);
    assert_eq!(credits(&world, "last").await, [(2, 1_000_000), (3, 1_000_000)]);
    // With the path of the user who did not convert, the removal effects are as 3 to 6 to 4.
    assert_eq!(credits(&world, "markov").await, [(1, 461_538), (2, 923_077), (3, 615_385)]);
    let values = "SELECT campaign_id, value_micros FROM billing.attribution_credit
        WHERE model = 'linear' AND currency = 'USD' ORDER BY 1";
    let values: Vec<(i64, i64)> = sqlx::query_as(values).fetch_all(&world.pool).await.unwrap();
    assert_eq!(values, [(1, 30), (2, 37), (3, 30)], "a duplicate and a robot earn nothing");
    let paths = "SELECT campaign_ids FROM billing.attribution_path ORDER BY rank";
    let paths: Vec<Vec<i64>> = sqlx::query_scalar(paths).fetch_all(&world.pool).await.unwrap();
    assert_eq!(paths, [vec![1, 2, 3], vec![2]]);
    assert_eq!(of_goal(&world, day, "").await, (3, vec![461_538, 923_077, 615_385], 2));
    // In the same chain, the removal effects on the one attributed purchase are as 1 to 2 to 4.
    assert_eq!(of_goal(&world, day, "purchase").await, (2, vec![142_857, 285_714, 571_429], 1));
    assert!(due(&world).await.is_empty(), "nothing has changed");
    assert_eq!(dump(&world).await, books);

    // Damaged touches are made again, here with so little memory that shards are scanned in parts.
    for file in files_of_touches(&world).await.iter().filter(|file| file.to_str().unwrap().contains(&day.to_string())) {
        std::fs::write(file, "damaged").unwrap();
    }
    let again = run(&world, Some(day), 8 << 10).await.unwrap().remove(0);
    assert_eq!((again.revision, again.is_unchanged), (2, true));

    let verdict = (last.click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review);
    Judges::of(&world).await.judge(&world, &[verdict]).await;
    run_day(&world, day).await;
    assert_eq!(due(&world).await, [(3, 4, 2)]);
    assert_eq!(credits(&world, "last").await, [(2, 2_000_000)]);

    sqlx::query("INSERT INTO catalog.attribution_window VALUES (10, 29)").execute(&world.pool).await.unwrap();
    assert_eq!(due(&world).await, [(4, 4, 2)]);
    assert_eq!(credits(&world, "first").await, [(2, 2_000_000)]);

    let late = [conversion(10, "d", "browser", 1), Conversion { retracted: true, ..conversion(10, "c", "", 0) }];
    archive(&world, &topic, &late, 6).await;
    assert_eq!(due(&world).await, [(5, 4, 1)]);
    assert_eq!(of_goal(&world, day, "purchase").await.0, 1, "a retraction needs no goal");

    // The previous release wrote to this folder.
    let current = world.store.files("touches").await.unwrap().remove(0);
    let unkeyed = current.replace("ranged-", "");
    world.store.put(&unkeyed, b"unkeyed".to_vec()).await.unwrap();
    remove_outdated_touches(&world.database, &world.store, None).await.unwrap();
    assert!(world.store.read_if_present(&unkeyed).await.unwrap().is_none());

    assert_eq!(touches_of(&world, "buyer").await, 2 * 5, "by click and by user");
    let buyer = Subjects::of(&[Subject::user("buyer").unwrap()]);
    erase(&world.database, &world.store, &BatchOptions::default().reading(), &buyer).await.unwrap();
    remove_outdated_touches(&world.database, &world.store, None).await.unwrap();
    assert_eq!(touches_of(&world, "buyer").await, 0);
    assert_eq!(due(&world).await, [(6, 4, 2)]);
    assert_eq!((touches_of(&world, "buyer").await, touches_of(&world, "browser").await), (0, 2));

    // A conversion is dated before midnight, and its click after it. The placeholder links nothing.
    let midnight_ms = day.start_ms() + DAY_MS;
    let named = click("null", 1, midnight_ms + 5_000);
    let early = |event_id, click_id| Conversion {
        click_id,
        event_time_ms: midnight_ms - 60_000,
        ..conversion(10, event_id, "null", 1)
    };
    archive(&world, &topic, &[early("e", Some(named.click_id)), early("f", None)], 8).await;
    assert_eq!(due(&world).await, [(7, 6, 4)]);
    produce(&world, &[record(partitioner().shard(1, named.id()), vec![named])]);
    world.archive_all().await;
    run_day(&world, Day::of(midnight_ms).unwrap()).await;
    assert_eq!(due(&world).await, [(8, 6, 3)]);
}

pub(crate) async fn a_refund_of_a_later_day_restates_the_day_of_its_order(environment: &Environment) {
    let (world, order_day) = (environment.world().await, Day::of(NOON_MS - 9 * DAY_MS).unwrap());
    let topic = format!("{}_conversions", world.topic);
    create_topic(&world.brokers, &topic).await;
    let sent = |event_id, days_ago: u64, retracted| Conversion {
        event_time_ms: NOON_MS - days_ago * DAY_MS,
        retracted,
        ..conversion(10, event_id, "ann", 5)
    };
    archive(&world, &topic, &[sent("a", 9, false), sent("b", 9, false), sent("c", 9, false)], 3).await;
    assert_eq!(due(&world).await, [(1, 3, 3)]);

    archive(&world, &topic, &[sent("a", 5, true), sent("late", 5, true)], 5).await;
    let days = run(&world, None, 1 << 20).await.unwrap();
    let found = Vec::from_iter(days.iter().map(|day| (day.conversions, day.unmatched_retractions)));
    assert_eq!(found, [(0, 1), (2, 0)], "the day of the refunds, and that of the orders");
    assert!(due(&world).await.is_empty(), "nothing has changed");

    // A run stops after the day of a further refund.
    archive(&world, &topic, &[sent("b", 0, true)], 6).await;
    run(&world, Day::of(NOON_MS), 1 << 20).await.unwrap();
    let restated = run(&world, None, 1 << 20).await.unwrap().pop().unwrap();
    assert_eq!((restated.day, restated.conversions), (order_day, 1), "only c is left");

    archive(&world, &topic, &[sent("late", 9, false)], 7).await;
    let restated = run(&world, None, 1 << 20).await.unwrap().pop().unwrap();
    assert_eq!((restated.day, restated.conversions), (order_day, 1), "this order's refund came first");
}
