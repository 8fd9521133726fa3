//! Over whole days, the amounts of reports sum to the invoices less credits, at every level.

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::issue::{Closing, close};
use clicktally_billing::recalculation::{RecalculationOptions, recalculate, show_amounts};
use clicktally_database::reports::{Decision, Purpose, days_without_amounts};
use clicktally_proto::clock::SystemClock;
use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::event_time::Minute;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::billing_claims::{finalize_by_override, run_day, set_terms, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::correction_claims::{amounts, issue_period, set_buyer};
use crate::environment::{Environment, World};
use crate::issue_claims::rules;
use crate::report_claims::{DAY, HOUR, ask, complete_before, roll_up_all};
use crate::verdict_claims::Judges;

/// Not whole cents.
const PRICE: i64 = 333_333;

/// Billed and given-away micros, which all levels must agree on. `None`: no day is billed.
async fn shown(world: &World) -> Option<(i64, i64)> {
    let mut levels: Vec<Option<(i64, i64)>> = Vec::new();
    for table in ["ad_hour", "ad_day", "campaign_hour", "campaign_day"] {
        let sql = format!(
            "SELECT sum(spend_micros - unbilled_micros)::bigint, sum(given_away_micros)::bigint FROM reports.{table}
             JOIN reports.billed_day ON day = (begins AT TIME ZONE 'UTC')::date HAVING count(*) > 0"
        );
        levels.push(sqlx::query_as(sqlx::AssertSqlSafe(sql)).fetch_optional(&world.pool).await.unwrap());
    }
    // Minutes, hours and days, and the days of a zone that is five and a half hours ahead.
    let first = Minute::of(NOON_MS).0 - DAY / 2;
    for (step, from) in [(1, first), (HOUR, first), (DAY, first), (DAY, first - 330)] {
        let page = ask(world, step as usize, from, from + 2 * DAY).await;
        let billed = page.rows.iter().filter_map(|(_, counts)| counts.billed.as_ref());
        let billed = billed.map(|billed| (billed.billed_micros, billed.given_away_micros));
        levels.push(billed.reduce(|sum, row| (sum.0 + row.0, sum.1 + row.1)));
    }
    assert!(levels.iter().all(|level| *level == levels[0]), "{levels:?}");
    levels[0]
}

/// The hour, and its billed and given-away clicks.
async fn hours(world: &World) -> Vec<(i32, i64, i64)> {
    let hours = sqlx::query_as(
        "SELECT extract(hour FROM begins AT TIME ZONE 'UTC')::integer, sum(spend_micros - unbilled_micros)::bigint / $1,
            sum(given_away_micros)::bigint / $1
         FROM reports.cube_hour GROUP BY begins ORDER BY begins",
    );
    hours.bind(PRICE).fetch_all(&world.pool).await.unwrap()
}

/// Reports are summed up to well after the day of the clicks.
pub(crate) async fn summed_world(environment: &Environment) -> (World, Day) {
    let (world, day) = (environment.world().await, Day::of(NOON_MS).unwrap());
    complete_before(&world, Minute::of(day.start_ms()).0 + 2 * DAY).await;
    roll_up_all(&world.reports()).await;
    (world, day)
}

pub(crate) async fn recount(world: &World, day: Day) {
    let options = RecalculationOptions { batch: BatchOptions::default(), workers: 1 };
    let purpose = Purpose::Restate(Decision { by: "ann", reason: "a test" });
    recalculate(&world.database, &world.store, &[day], &options, purpose).await.unwrap();
}

pub(crate) async fn close_day(world: &World, day: Day) {
    world.archive_all().await;
    run_day(world, day).await;
    finalize_by_override(world, day).await;
}

pub(crate) async fn reports_sum_to_the_invoices_less_credits(environment: &Environment) {
    let (world, day) = summed_world(environment).await;
    set_terms(&world, 1, 1, PRICE, 7 * PRICE, 0).await;
    set_buyer(&world, 10, ("DE", None)).await;
    let first = valid_clicks(5, NOON_MS);
    produce(&world, &first);
    produce(&world, &valid_clicks(5, NOON_MS + HOUR_MS));
    world.archive_all().await;
    run_day(&world, day).await;
    assert_eq!(shown(&world).await, None, "a draft bills nothing");

    finalize_by_override(&world, day).await;
    assert_eq!(shown(&world).await, Some((7 * PRICE, 3 * PRICE)), "although reports lack the clicks");
    recount(&world, day).await;
    assert_eq!(shown(&world).await, Some((7 * PRICE, 3 * PRICE)));
    assert_eq!(hours(&world).await, [(12, 5, 0), (13, 2, 3)]);
    let void = issue_period(&world, "2024-03", &rules()).await.remove(0);
    close(&world.database, &void.number, Closing::Void, ("ann", "a wrong address"), &SystemClock).await.unwrap();
    let mut issued = issue_period(&world, "2024-03", &rules()).await;
    assert_eq!(amounts(issued.iter())[..2], [7 * PRICE, 2_330_000]);

    // A late click beyond the budget gets no memo.
    produce(&world, &valid_clicks(1, NOON_MS + 2 * HOUR_MS));
    close_day(&world, day).await;
    assert_eq!(shown(&world).await, Some((7 * PRICE, 4 * PRICE)));

    let invalid = |place: usize| (first[place].clicks[0].click_id, TrafficClass::GeneralInvalid, VerdictTier::Review);
    Judges::of(&world).await.judge(&world, &[invalid(0), invalid(1), invalid(2)]).await;
    close_day(&world, day).await;
    issued.extend(issue_period(&world, "2024-04", &rules()).await);
    let tied = Some((amounts(issued.iter())[0], 3 * PRICE));
    assert_eq!((shown(&world).await, tied), (tied, Some((5 * PRICE, 3 * PRICE))));
    recount(&world, day).await;
    assert_eq!(shown(&world).await, tied);
    let expected = [(12, 2, 0), (13, 3, 2), (14, 0, 1)];
    assert_eq!(hours(&world).await, expected);

    // An earlier release has billed the day, and its minutes have expired.
    let earlier = "DELETE FROM reports.billed_day; DELETE FROM reports.ad_minute;
        UPDATE reports.kept SET since = '2024-03-04Z' WHERE level = 'minutes'";
    sqlx::raw_sql(earlier).execute(&world.pool).await.unwrap();
    assert_eq!(days_without_amounts(&world.database).await.unwrap(), [day]);
    show_amounts(&world.database, &world.store, day, &BatchOptions::default()).await.unwrap();
    assert_eq!(days_without_amounts(&world.database).await.unwrap(), []);
    assert_eq!(hours(&world).await, expected);
}

pub(crate) async fn clicks_are_given_away_until_the_budget_is_renewed(environment: &Environment) {
    let (world, day) = summed_world(environment).await;
    // At 03:00 the budget is raised, and a day gets three clicks, which include the earlier one. The next begins at 05:00.
    set_terms(&world, 1, 1, PRICE, PRICE, 0).await;
    let lima = LocalTime::new("America/Lima".to_owned(), vec![(Minute(0), -300)]).unwrap();
    let delivery = Delivery { daily_budget_micros: Some(3 * PRICE), ..Delivery::always(lima) };
    set_terms(&world, 1, 2, PRICE, 100 * PRICE, day.start_ms() + 3 * HOUR_MS).await;
    let deliver = sqlx::query("UPDATE catalog.campaign_terms SET delivery = $1::text::jsonb WHERE revision = 2");
    deliver.bind(serde_json::to_string(&delivery).unwrap()).execute(&world.pool).await.unwrap();
    for (hour, clicks) in [(1, 2), (4, 5), (6, 2)] {
        produce(&world, &valid_clicks(clicks, day.start_ms() + hour * HOUR_MS));
    }
    close_day(&world, day).await;
    recount(&world, day).await;
    assert_eq!(shown(&world).await, Some((5 * PRICE, 4 * PRICE)));
    assert_eq!(hours(&world).await, [(1, 1, 1), (4, 2, 3), (6, 2, 0)]);
}
