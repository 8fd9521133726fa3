//! The batch bills by every price that was in force, and counts by the rules that the stream counts by.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Executors, Job, Step};
use clicktally_billing::batch::{BatchOptions, exported_terms, run, wait_until_terms_exported};
use clicktally_billing::nights::run_night;
use clicktally_billing::{BillingError, Day};
use clicktally_database::Database;
use clicktally_database::DatabaseError;
use clicktally_database::catalog::BackdatingRefusal::Billed;
use clicktally_database::catalog::{
    NewTerms, TermsExport, add_terms, all_terms, newest_revisions, note_backdating, note_exports,
};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::delivery::{Delivery, LocalTime, Pacing};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::money::Currency;

use crate::billing_claims::{count, set_terms, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::environment::Environment;
use crate::hand_over_claims::bills_of;
use crate::night_claims::nightly;
use crate::stream::{counted_rows, write_rows};

const NO_TIME: Duration = Duration::from_millis(100);

fn terms(revision: u64, cost_per_click_micros: i64) -> NewTerms<'static> {
    NewTerms {
        campaign_id: 1,
        revision,
        advertiser_id: 10,
        campaign_text: "campaign_123",
        advertiser_text: "",
        name: "spring",
        currency: Currency::USD,
        cost_per_click_micros,
        budget_micros: 1_000_000,
        tolerance_micros: 0,
        effective_from_ms: 1_700_000_000_123,
        delivery: None,
        is_stopped: false,
    }
}

pub(crate) async fn terms_of_another_cluster_are_refused_and_our_own_may_come_twice(environment: &Environment) {
    let world = environment.world().await;
    let own = [terms(500, 1), terms(501, 2)];
    for _ in 0..2 {
        assert_eq!(add_terms(&world.database, None, &own).await.unwrap(), []);
    }
    let written = "SELECT catalog.written(1) || ' of ' || catalog.written(10)";
    let written: String = sqlx::query_scalar(written).fetch_one(&world.pool).await.unwrap();
    assert_eq!(written, "campaign_123 of 10");
    let foreign = add_terms(&world.database, None, &[terms(502, 1), terms(501, 3)]).await.unwrap_err();
    assert!(matches!(foreign, DatabaseError::ForeignTerms { campaign_id: 1, revision: 501, found: 501 }), "{foreign}");
    let newest = newest_revisions(&world.database, None, &[1, 2]).await.unwrap();
    assert_eq!(newest.into_iter().collect::<Vec<_>>(), [(1, 501)], "nothing of a refused batch is there");
}

pub(crate) async fn first_terms_are_dated_back_but_never_over_a_final_bill_of_their_campaign(
    environment: &Environment,
) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    let date_back = async |campaign_id, from_ms| {
        note_backdating(&world.database, None, campaign_id, from_ms, SystemClock.now_ms()).await.unwrap()
    };
    produce(&world, &valid_clicks(10, NOON_MS));
    world.archive_all().await;
    let billed = async || {
        run(&world.database, &world.store, day, &BatchOptions::default(), &SystemClock).await.unwrap().billed_clicks
    };
    assert_eq!(billed().await, 0);
    for _ in 0..2 {
        assert_eq!(date_back(1, day.start_ms()).await, Ok(()), "a draft is not final");
    }
    add_terms(&world.database, None, &[NewTerms { effective_from_ms: day.start_ms(), ..terms(1, 100) }]).await.unwrap();
    assert_eq!(billed().await, 10);
    let empty_day = Day::of(day.end_ms()).unwrap();
    run(&world.database, &world.store, empty_day, &BatchOptions::default(), &SystemClock).await.unwrap();
    sqlx::query("UPDATE billing.batch_run SET state = 'final'").execute(&world.pool).await.unwrap();
    for (from_ms, expected) in [(0, Err(Billed(day))), (day.end_ms() - 1, Err(Billed(day))), (day.end_ms(), Ok(()))] {
        assert_eq!((date_back(1, from_ms).await, date_back(2, from_ms).await), (expected, Ok(())), "{from_ms}");
    }
}

pub(crate) async fn the_parts_of_a_local_day_share_its_budget(environment: &Environment) {
    let world = environment.world().await;
    // Five hours behind UTC, and 15 clicks a day.
    let delivery = Delivery {
        daily_budget_micros: Some(1_500),
        pacing: Pacing::Even,
        ..Delivery::always(LocalTime::new("America/Lima".to_owned(), vec![(Minute(0), -300)]).unwrap())
    };
    let agreed = NewTerms { cost_per_click_micros: 100, delivery: Some(&delivery), ..terms(1, 100) };
    for _ in 0..2 {
        assert_eq!(add_terms(&world.database, None, &[agreed]).await.unwrap(), []);
    }
    assert_eq!(all_terms(&world.database).await.unwrap()[0].delivery.as_ref(), Some(&delivery));
    let midnight_ms = Day::of(NOON_MS).unwrap().end_ms();
    for at_ms in [midnight_ms - HOUR_MS, midnight_ms + 2 * HOUR_MS, midnight_ms + 6 * HOUR_MS] {
        produce(&world, &valid_clicks(10, at_ms));
    }
    world.archive_all().await;
    let (first, second) = (Day::of(NOON_MS).unwrap(), Day::of(midnight_ms).unwrap());
    for (day, billed) in [(first, 10), (second, 5 + 10), (first, 10), (second, 15)] {
        let summary = run(&world.database, &world.store, day, &BatchOptions::default(), &SystemClock).await.unwrap();
        assert_eq!(summary.billed_clicks, billed, "{day}");
    }
}

pub(crate) async fn a_first_daily_budget_counts_its_whole_day_and_a_stop_ends_the_bill(environment: &Environment) {
    let world = environment.world().await;
    let (first, second) = (Day::of(NOON_MS).unwrap(), Day::of(NOON_MS + 24 * HOUR_MS).unwrap());
    let midnight_ms = first.end_ms();
    add_terms(&world.database, None, &[terms(1, 100)]).await.unwrap();
    // The local day begins three hours before that of UTC.
    for (clicks, at_ms) in [
        (5, NOON_MS),
        (4, midnight_ms - HOUR_MS),
        (3, midnight_ms + HOUR_MS),
        (20, midnight_ms + 3 * HOUR_MS),
        (6, midnight_ms + 5 * HOUR_MS),
    ] {
        produce(&world, &valid_clicks(clicks, at_ms));
    }
    world.archive_all().await;
    let billed = async |day| {
        let summary = run(&world.database, &world.store, day, &BatchOptions::default(), &SystemClock).await.unwrap();
        (summary.billed_clicks, summary.stopped_clicks)
    };
    assert_eq!(billed(first).await, (9, 0));
    let reported =
        "INSERT INTO reports.campaign_hour (begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros,
        cost_sum_micros, cost_count, revision) VALUES (to_timestamp($1::bigint / 1000), 1, '', 4, 0, 400, 0, 0, 1)";
    sqlx::query(reported).bind((midnight_ms - HOUR_MS).cast_signed()).execute(&world.pool).await.unwrap();
    let zone = LocalTime::new("Europe/Istanbul".to_owned(), vec![(Minute(0), 180)]).unwrap();
    let delivery = Delivery { daily_budget_micros: Some(1_500), ..Delivery::always(zone) };
    let daily = NewTerms { effective_from_ms: midnight_ms + 2 * HOUR_MS, delivery: Some(&delivery), ..terms(2, 100) };
    let stopped = NewTerms { revision: 3, effective_from_ms: midnight_ms + 4 * HOUR_MS, is_stopped: true, ..daily };
    add_terms(&world.database, None, &[daily, stopped]).await.unwrap();
    // The first day tells its part by its reports, and after another run by its bill.
    for (day, clicks) in [(second, (15 - 4, 6)), (first, (9, 0)), (second, (15 - 4, 6))] {
        assert_eq!(billed(day).await, clicks, "{day}");
    }
    assert_eq!(bills_of(&world, 1).await.total.billed_micros, 2_000, "a rerun replaces its day in the total");
}

pub(crate) async fn the_batch_waits_until_the_slowest_group_has_exported_its_terms(environment: &Environment) {
    let world = environment.world().await;
    let export = |group: u16, complete_to_ms: u64| TermsExport {
        group: GroupId(group),
        complete_to_ms,
        max_ahead_ms: 7,
        allowed_lateness_ms: 0,
    };
    let wait = |until_ms: u64| wait_until_terms_exported(&world.database, 2, until_ms, NO_TIME);
    note_exports(&world.database, None, &[export(0, 5_000)]).await.unwrap();
    let silent = wait(1).await.unwrap_err();
    assert!(matches!(silent, BillingError::TermsBehind { behind_ms: None, .. }), "{silent}");
    note_exports(&world.database, None, &[export(0, 4_000), export(1, 3_000)]).await.unwrap();
    let behind = wait(5_000).await.unwrap_err();
    assert!(matches!(behind, BillingError::TermsBehind { behind_ms: Some(2_000), .. }), "{behind}");

    let database = world.database.clone();
    let waiting =
        tokio::spawn(async move { wait_until_terms_exported(&database, 2, 5_000, Duration::from_secs(300)).await });
    note_exports(&world.database, None, &[export(1, 5_001)]).await.unwrap();
    let found = waiting.await.unwrap().unwrap();
    assert_eq!((found.complete_to_ms, found.max_ahead_ms), (5_000, 7), "a slower writer moves nothing back");
    assert!(matches!(exported_terms(&world.database, 1).await, Err(BillingError::OtherGroups { .. })));
}

pub(crate) async fn a_click_further_ahead_than_the_stream_counts_is_not_billed(environment: &Environment) {
    let world = environment.world().await;
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    let ahead_ms = SystemClock.now_ms() + 60_000;
    produce(&world, &valid_clicks(20, ahead_ms));
    world.archive_all().await;
    let day = Day::of(ahead_ms).unwrap();
    for (max_ahead_ms, billed, quarantined) in [(30_000, 0, 20), (300_000, 20, 0)] {
        let options = BatchOptions { max_ahead_ms, ..BatchOptions::default() };
        let summary = run(&world.database, &world.store, day, &options, &SystemClock).await.unwrap();
        assert_eq!((summary.billed_clicks, summary.quarantined), (billed, quarantined), "bound {max_ahead_ms} ms");
    }
}

pub(crate) async fn a_click_that_arrives_before_the_first_terms_is_not_billed_and_shown_so(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    produce(&world, &valid_clicks(20, NOON_MS));
    world.archive_all().await;
    // The clicks of campaign 1 arrive now. Its terms come an hour later.
    set_terms(&world, 1, 1, 100, 1_000_000, SystemClock.now_ms() + HOUR_MS).await;
    let early = run(&world.database, &world.store, day, &BatchOptions::default(), &SystemClock).await.unwrap();
    assert_eq!((early.unique_valid_clicks, early.billed_clicks), (20, 0));
    let causes: Vec<String> = sqlx::query_scalar("SELECT unbilled_cause FROM billing.batch_campaign_day")
        .fetch_all(&world.pool)
        .await
        .unwrap();
    assert_eq!(causes, ["unknown_campaign"]);
    // Terms that are older than their arrival bill them, although the clicks are dated years before.
    set_terms(&world, 1, 2, 100, 1_000_000, NOON_MS + HOUR_MS).await;
    let agreed = run(&world.database, &world.store, day, &BatchOptions::default(), &SystemClock).await.unwrap();
    assert_eq!(agreed.billed_clicks, 20);
}

/// Gives the campaign its first terms after the day was priced. It leaves all tasks to the coordinator.
#[derive(Debug)]
struct DatesBack(Database);

#[async_trait]
impl Executors for DatesBack {
    async fn run(&self, jobs: Vec<Arc<Job>>, _: &Step<'_>) -> Result<Vec<Arc<Job>>, ArchiveError> {
        if jobs[0].stage == "compare" {
            note_backdating(&self.0, None, 1, 0, SystemClock.now_ms()).await?.unwrap();
            add_terms(&self.0, None, &[NewTerms { effective_from_ms: 0, ..terms(1, 100) }]).await?;
        }
        Ok(jobs)
    }
}

pub(crate) async fn terms_that_are_dated_back_during_a_night_are_billed(environment: &Environment) {
    let world = environment.world().await;
    produce(&world, &valid_clicks(10, NOON_MS));
    world.archive_all().await;
    write_rows(&world, counted_rows(&world), 1, |_, _| 0).await;
    let options =
        BatchOptions { executors: Some(Arc::new(DatesBack(world.database.clone()))), ..BatchOptions::default() };
    let days = run_night(&world.database, &world.store, &nightly(None), &options, &SystemClock).await.unwrap();
    assert!(days[0].is_final, "{days:?}");
    assert_eq!(count(&world, "SELECT sum(amount_micros)::bigint FROM billing.invoice").await, 1_000);
}
