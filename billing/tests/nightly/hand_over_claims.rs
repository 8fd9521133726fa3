//! Budgets take each billed day from PostgreSQL, and the imported clicks that no bill has yet.

use std::time::Duration;

use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, price_imports, run};
use clicktally_billing::hand_over::{GroupBills, lost_day, offered_days};
use clicktally_database::billing::imported_lines::unpriced_days;
use clicktally_database::billing::stored_bills::{bills_version, stored_bills};
use clicktally_proto::account::{Amounts, BilledDays, CampaignBills, Line, RECENT_DAYS, utc_day};
use clicktally_proto::clock::{Clock, ManualClock, SystemClock};
use clicktally_proto::delivery::{Delivery, LocalDay, LocalTime};
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::money::Currency;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use sqlx::types::Json;

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks_of};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::environment::{Environment, World};
use crate::import_claims::{clicks, import};
use crate::verdict_claims::Judges;

fn day_number(time_ms: UnixMillis) -> u32 {
    utc_day(Minute::of(time_ms))
}

/// What a group gets at this time, if it hands over either all days that it is offered or none.
async fn handed_over(
    world: &World,
    campaign: u64,
    now_ms: UnixMillis,
    takes_days: bool,
) -> (BilledDays, CampaignBills) {
    let stored = stored_bills(&world.database, day_number(now_ms) - RECENT_DAYS, &[]).await.unwrap();
    let offered = offered_days(&stored, GroupId(0), None, &[]);
    let of_group = GroupBills::new(&stored, offered.into_iter().map(|day| (day, takes_days)));
    let bills = of_group.of_campaign(campaign, Currency::USD);
    assert!(bills.is_sound(), "{bills:?}");
    (of_group.days, bills)
}

pub(crate) async fn bills_of(world: &World, campaign: u64) -> CampaignBills {
    handed_over(world, campaign, SystemClock.now_ms(), true).await.1
}

async fn price_all(world: &World, clock: &dyn Clock) {
    for day in unpriced_days(&world.database).await.unwrap() {
        price_imports(&world.database, &world.store, day, &BatchOptions::default(), clock).await.unwrap();
    }
    assert!(unpriced_days(&world.database).await.unwrap().is_empty());
}

/// Campaign 1 pays 100 micros a click. Its local days begin at 21:00 UTC.
async fn set_daily_budget(world: &World, daily_budget_micros: i64) {
    let zone = LocalTime::new("Europe/Istanbul".to_owned(), vec![(Minute(0), 180)]).unwrap();
    let delivery = Delivery { daily_budget_micros: Some(daily_budget_micros), ..Delivery::always(zone) };
    let terms = "INSERT INTO catalog.campaign_terms (campaign_id, revision, advertiser_id, name, currency,
            cost_per_click_micros, budget_micros, tolerance_micros, effective_from, delivery)
        VALUES (1, 1, 10, 'daily', 'USD', 100, 1000000, 0, 'epoch', $1)";
    sqlx::query(terms).bind(Json(delivery)).execute(&world.pool).await.unwrap();
}

pub(crate) async fn a_day_is_handed_over_with_what_its_run_has_read_and_its_imports_count_until_then(
    environment: &Environment,
) {
    let world = environment.world().await;
    let (day, number) = (Day::of(NOON_MS).unwrap(), day_number(NOON_MS));
    let [afternoon, next_day] = [6, 24].map(|hours| {
        let clock = ManualClock::default();
        clock.advance(Duration::from_millis(NOON_MS + hours * HOUR_MS));
        clock
    });
    let run_at = async |clock: &ManualClock| {
        run(&world.database, &world.store, day, &BatchOptions::default(), clock).await.unwrap()
    };
    let billed_and_imported = async |takes_days| {
        let (_, bills) = handed_over(&world, 1, next_day.now_ms(), takes_days).await;
        assert_eq!(bills.billed.iter().map(|(_, micros)| micros).sum::<i64>(), bills.total.billed_micros);
        (bills.total.billed_micros, bills.imported.iter().map(Line::gross_micros).sum::<i64>())
    };
    let days = async |takes_days| handed_over(&world, 1, next_day.now_ms(), takes_days).await.0;
    let import_new = async |log: &str, new_clicks, hours: u64| {
        import(&world, log, 1, &clicks(&valid_clicks_of(1, new_clicks, NOON_MS + hours * HOUR_MS))).await
    };
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    let posted = valid_clicks_of(1, 4, NOON_MS);
    produce(&world, &posted);
    world.archive_all().await;
    import(&world, "log", 1, &[clicks(&posted), clicks(&valid_clicks_of(1, 3, NOON_MS + HOUR_MS))].concat()).await;
    price_all(&world, &afternoon).await;
    assert_eq!(billed_and_imported(true).await, (0, 300), "the stream has charged the posted clicks");

    run_at(&afternoon).await;
    assert_eq!(billed_and_imported(true).await, (0, 300), "a draft of an open day is no bill");
    assert!(days(true).await.days.is_empty());
    let lost = async || lost_day(&stored_bills(&world.database, number, &[]).await.unwrap(), &[number - 1, number]);
    assert_eq!(lost().await, Some(number), "a group that has handed the day over must keep its bill");

    // This import is priced only after a run has read it.
    import_new("second log", 2, 2).await;
    run_at(&next_day).await;
    price_all(&world, &next_day).await;
    assert_eq!((billed_and_imported(true).await, lost().await), ((900, 0), None));
    assert_eq!(billed_and_imported(false).await, (0, 500));
    assert_eq!((days(true).await.open_day, days(false).await.open_day), (number + 1, number));
    run_at(&afternoon).await;
    assert_eq!(
        (billed_and_imported(true).await, lost().await),
        ((900, 0), None),
        "a corrected clock takes no bill back"
    );

    import_new("third log", 1, 3).await;
    price_all(&world, &next_day).await;
    assert_eq!(billed_and_imported(true).await, (900, 100));
    assert_eq!(billed_and_imported(false).await, (0, 600));
    finalize_by_override(&world, day).await;
    assert_eq!(billed_and_imported(true).await, (900, 100), "the final run has not read the third log");
    run_at(&next_day).await;
    finalize_by_override(&world, day).await;
    assert_eq!(billed_and_imported(true).await, (1_000, 0));

    // A run whose bill is unchanged records how far it has read.
    produce(&world, &valid_clicks_of(1, 1, NOON_MS + 5 * DAY_MS));
    world.archive_all().await;
    let (version, read_before) = (bills_version(&world.database).await.unwrap(), days(true).await.days[0].read_to);
    run_at(&next_day).await;
    let read_to = days(true).await.days[0].read_to;
    assert!(read_to != read_before && bills_version(&world.database).await.unwrap() > version);
    let ends = world.log_ends().await;
    assert!(ends.iter().all(|(shard, end)| read_to.unwrap()[usize::from(shard.0)] == *end), "{read_to:?} {ends:?}");

    sqlx::query("UPDATE billing.accounted_day SET log_id = $1")
        .bind(LogId([1; 16]).to_string())
        .execute(&world.pool)
        .await
        .unwrap();
    let stored = stored_bills(&world.database, number + 20, &[number]).await.unwrap();
    let offered = |log: u8, charged: &[u32]| offered_days(&stored, GroupId(0), Some(LogId([log; 16])), charged);
    assert_eq!((offered(1, &[number])[0].read_to, offered(2, &[number])[0].read_to), (read_to, None));
    assert!(offered(1, &[]).is_empty(), "an old day is offered only to a group that has charged it");

    run_day(&world, day).await;
    let kept = "SELECT (SELECT count(*) FROM billing.billed_lines) + (SELECT count(*) FROM billing.imported_lines)";
    assert_eq!((count(&world, kept).await, bills_of(&world, 1).await.total.billed_micros), (0, 1_000));
}

pub(crate) async fn old_imports_are_charged_as_one_line_within_their_daily_budgets(environment: &Environment) {
    let world = environment.world().await;
    set_daily_budget(&world, 550).await;
    let payable_and_free = async || {
        price_all(&world, &SystemClock).await;
        let bills = bills_of(&world, 1).await;
        let line = |line: &Line| (line.gross_micros() - line.free_micros, line.free_micros);
        (bills.total.billed_micros, Vec::from_iter(bills.imported.iter().map(line)))
    };
    // The second local day has four clicks on each side of midnight in UTC.
    let history =
        [(3, 0), (4, 10), (4, 14)].map(|(n, hours)| clicks(&valid_clicks_of(1, n, NOON_MS + hours * HOUR_MS)));
    import(&world, "log", 1, &history.concat()).await;
    assert_eq!(payable_and_free().await, (0, vec![(800, 300)]));
    assert_eq!(count(&world, "SELECT count(*) FROM billing.batch_run").await, 0);
    run_day(&world, Day::of(NOON_MS).unwrap()).await;
    assert_eq!(payable_and_free().await, (700, vec![(100, 300)]));

    // A corrected import moves the clicks to a campaign without terms.
    assert_eq!(import(&world, "log", 1, &clicks(&valid_clicks_of(2, 11, NOON_MS))).await, 11);
    assert_eq!(payable_and_free().await, (700, vec![]));
}

pub(crate) async fn the_days_that_the_previous_release_bills_are_handed_over_too(environment: &Environment) {
    let world = environment.world().await;
    let (day, number) = (Day::of(NOON_MS).unwrap(), day_number(NOON_MS));
    set_daily_budget(&world, 550).await;
    produce(&world, &valid_clicks_of(1, 7, NOON_MS));
    world.archive_all().await;
    import(&world, "log", 1, &clicks(&valid_clicks_of(1, 4, NOON_MS + 10 * HOUR_MS))).await;
    price_all(&world, &SystemClock).await;
    run_day(&world, day).await;
    let read_to = handed_over(&world, 1, NOON_MS + DAY_MS, true).await.0.days[0].read_to;
    assert_eq!(read_to.unwrap().iter().sum::<u64>(), 7);

    // The previous release replaces the run and its results, and knows nothing of accounts.
    let rerun = "CREATE TEMPORARY TABLE run ON COMMIT DROP AS TABLE billing.batch_run;
        DELETE FROM billing.invoice; DELETE FROM billing.batch_run;
        UPDATE billing.batch_campaign_day
            SET clicks = 10, billed_clicks = 8, amount_micros = 800, invalid_clicks = 1, sophisticated_clicks = 1;
        UPDATE billing.batch_local_day SET amount_micros = 300 WHERE amount_micros = 400;
        INSERT INTO billing.batch_run TABLE pg_temp.run";
    sqlx::raw_sql(rerun).execute(&world.pool).await.unwrap();
    let (days, bills) = handed_over(&world, 1, NOON_MS + DAY_MS, true).await;
    let total = Amounts {
        billed_micros: 800,
        gross_micros: 1_000,
        late_micros: 0,
        given_back_micros: 100,
        given_back_clicks: 1,
    };
    assert_eq!((bills.total, days.days[0].read_to, bills.imported.len()), (total, read_to, 0));
    let parts = bills.billed.iter().map(|(line, micros)| (line.terms.daily.map(|daily| daily.day), *micros));
    assert_eq!(Vec::from_iter(parts), [(None, 0), (Some(LocalDay(number)), 500), (Some(LocalDay(number + 1)), 300)]);

    let finalise = "UPDATE billing.batch_run SET state = 'final';
        INSERT INTO billing.billed_late_day SELECT day, 1, 'USD', 600 FROM billing.batch_run";
    sqlx::raw_sql(finalise).execute(&world.pool).await.unwrap();
    assert_eq!(bills_of(&world, 1).await.total, Amounts { late_micros: 600, ..total });
}

pub(crate) async fn a_run_of_an_open_day_frees_what_its_invalid_imported_clicks_cost(environment: &Environment) {
    let (world, afternoon) = (environment.world().await, ManualClock::default());
    afternoon.advance(Duration::from_millis(NOON_MS + HOUR_MS));
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    let imported = clicks(&valid_clicks_of(1, 3, NOON_MS));
    import(&world, "log", 1, &imported).await;
    price_all(&world, &afternoon).await;
    let verdict = (imported[0].click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review);
    Judges::of(&world).await.judge(&world, &[verdict]).await;
    run(&world.database, &world.store, Day::of(NOON_MS).unwrap(), &BatchOptions::default(), &afternoon).await.unwrap();
    price_all(&world, &afternoon).await;
    let (_, bills) = handed_over(&world, 1, afternoon.now_ms(), true).await;
    assert_eq!((bills.total.billed_micros, bills.imported.iter().map(Line::gross_micros).sum::<i64>()), (0, 200));
}
