//! Old reports expire. A question about them is refused, and never answered from what happens to be left.

use clicktally_billing::Day;
use clicktally_database::reports::{Billed, RetentionDays, delete_expired, expire, kept};
use clicktally_database::{AdvisoryLock, DatabaseError};
use clicktally_proto::event_time::Minute;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::billing_claims::{count, finalize_by_override};
use crate::clicks::NOON_MS;
use crate::environment::{Environment, World, hold};
use crate::night_claims::bill;
use crate::report_claims::{DAY, END, FIRST, HOUR, ask, clicks, complete_before, fill, roll_up_all, try_to_ask};
use crate::restatement_claims::a_counted_day;
use crate::verdict_claims::Judges;

const ROWS: &str = "SELECT count(*) FROM reports.ad_minute";

async fn take_turn(world: &World, minutes: u16, sums: u16) {
    let mut session = hold(&world.database, AdvisoryLock::RollUps).await;
    expire(&mut session, None, RetentionDays { minutes, sums, in_postgres: 0, postgres_hours: 0 }).await.unwrap();
    while delete_expired(&mut session).await.unwrap() {}
}

async fn run(world: &World, statements: &'static str) {
    sqlx::raw_sql(statements).execute(&world.pool).await.unwrap();
}

async fn let_an_hour_pass(world: &World) {
    run(world, "UPDATE reports.kept SET changed_at = changed_at - interval '1 hour'").await;
}

pub(crate) async fn what_has_expired_is_refused_first_and_deleted_later(environment: &Environment) {
    let world = environment.world().await;
    fill(&world).await;
    let all = count(&world, ROWS).await;
    take_turn(&world, 7, 25).await;
    assert_eq!(kept(&world.database).await.unwrap().minutes_since, Minute(0), "nothing is summed up yet");
    roll_up_all(&world.reports()).await;
    take_turn(&world, 90, 1_098).await;
    assert_eq!(kept(&world.database).await.unwrap().minutes_since, Minute(0), "nothing is old enough");

    // The sums end on Tuesday, 1 December. The week before began on the 23rd.
    let (monday, sums_since) = (FIRST + 22 * DAY, END - 25 * DAY);
    take_turn(&world, 7, 25).await;
    assert_eq!(count(&world, ROWS).await, all, "a reader that has begun goes on");
    for is_deleted in [false, true] {
        for (step, from, since) in [(1, monday - 1, monday), (HOUR, monday - 30, monday), (DAY, FIRST, sums_since)] {
            let refused = try_to_ask(&world, step as usize, from, monday + DAY).await;
            assert!(
                matches!(refused, Err(DatabaseError::Expired { since: named, .. }) if named.0 == since),
                "{refused:?}"
            );
        }
        for (step, from) in [(1, monday), (HOUR, sums_since), (DAY, sums_since)] {
            let page = ask(&world, step as usize, from, monday + DAY).await;
            assert_eq!(clicks(&page), u64::from(2 * (monday + DAY - from)), "deleted: {is_deleted}");
        }
        let_an_hour_pass(&world).await;
        take_turn(&world, 7, 25).await;
    }
    assert_eq!(count(&world, ROWS).await, i64::from(4 * (END - monday)));
    assert_eq!(count(&world, "SELECT count(*) FROM reports.campaign_day").await, 2 * 25);
    take_turn(&world, 90, 1_098).await;
    assert_eq!(kept(&world.database).await.unwrap().minutes_since.0, monday, "a longer setting brings nothing back");
}

pub(crate) async fn a_day_of_kolkata_and_its_billed_amount_outlast_their_minutes(environment: &Environment) {
    let world = environment.world().await;
    // Kolkata's 2 and 3 November. Each quarter hour has a click, and the second day has one more.
    let (from, to) = (FIRST + 18 * HOUR + 30, FIRST + 2 * DAY + 18 * HOUR + 30);
    run(
        &world,
        "INSERT INTO reports.ad_minute SELECT minute, 10, 1, 1, 0, 5, 1, 'final' FROM (
            SELECT generate_series(timestamptz '2026-11-01Z', '2026-11-04Z', '15 minutes') UNION SELECT '2026-11-02 18:31Z'
         ) minutes (minute)",
    )
    .await;
    complete_before(&world, END).await;
    roll_up_all(&world.reports()).await;
    // Only 1 November (UTC) is billed. A click in a split hour was given away, and one in a whole hour.
    run(
        &world,
        "INSERT INTO reports.billed_day VALUES ('2026-11-01', 1);
         INSERT INTO reports.unbilled_minute (minute, campaign_id, ad_id, device_type, country, region, ad_format,
            campaign_text, ad_text, unbilled_micros, given_away_micros)
         SELECT unnest(ARRAY['2026-11-01 18:45Z', '2026-11-01 23:45Z']::timestamptz[]), 1, 10, '', '', '', '', '', '', 5, 5;
         UPDATE reports.campaign_hour SET unbilled_micros = 5, given_away_micros = 5
         WHERE begins IN ('2026-11-01 18:00Z', '2026-11-01 23:00Z')",
    )
    .await;
    let billed = Billed { clicks: 22, billed_micros: 100, given_away_micros: 10 };
    for minutes_left in [290, 0] {
        assert_eq!(count(&world, ROWS).await, minutes_left);
        let page = ask(&world, DAY as usize, from, to).await;
        let days: Vec<_> = page.rows.iter().map(|(_, counts)| (counts.clicks, counts.billed)).collect();
        assert_eq!(days, [(96, Some(billed)), (97, None)]);
        take_turn(&world, 7, 1_098).await;
        let_an_hour_pass(&world).await;
        take_turn(&world, 7, 1_098).await;
    }
    // A former build lets minutes expire without summing their quarters.
    run(&world, "DELETE FROM reports.ad_quarter WHERE begins < '2026-11-02Z'").await;
    let refused = try_to_ask(&world, DAY as usize, from, to).await;
    assert!(matches!(refused, Err(DatabaseError::Expired { .. })), "{refused:?}");
    let_an_hour_pass(&world).await;
    take_turn(&world, 7, 7).await;
    let_an_hour_pass(&world).await;
    take_turn(&world, 7, 7).await;
    assert_eq!(count(&world, "SELECT count(*) FROM reports.ad_quarter").await, 0, "quarters expire with their hours");
}

pub(crate) async fn a_week_of_minutes_is_dropped_whole(environment: &Environment) {
    let world = environment.world().await;
    let partitions = async || count(&world, "SELECT count(*) FROM reports.minute_partition").await;
    // The nodes were off for a year, and the window writer is faster than the duty.
    run(
        &world,
        "INSERT INTO reports.ad_minute SELECT now() + interval '52 weeks', 1, 1, 1, 0, 0, 1, 'final';
         SELECT reports.add_partitions(now() + interval '52 weeks');
         INSERT INTO reports.ad_minute SELECT now() + weeks * interval '1 week', 2, 1, 1, 0, 0, 1, 'final'
            FROM unnest(ARRAY[0, 52, 53, 54]) weeks",
    )
    .await;
    assert_eq!(partitions().await, 3, "the first one, and two weeks that had no rows");
    assert_eq!(count(&world, "SELECT count(*) FROM reports.ad_minute_other").await, 2);
    run(&world, "UPDATE reports.kept SET since = date_trunc('week', now() + interval '54 weeks', 'UTC')").await;
    let_an_hour_pass(&world).await;
    take_turn(&world, 90, 1_098).await;
    assert_eq!((partitions().await, count(&world, ROWS).await), (1, 1));
}

pub(crate) async fn an_expired_day_gets_its_sums_from_the_batch(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    let first = Minute::of(day.start_ms()).0;
    let ids = a_counted_day(&world).await;
    // The stream had a click too many in another hour.
    run(&world, "INSERT INTO reports.ad_minute SELECT min(minute) - interval '5 hours', 1, 1, 1, 0, 0, 1, 'final' FROM reports.ad_minute")
        .await;
    complete_before(&world, first + 30 * DAY).await;
    roll_up_all(&world.reports()).await;
    take_turn(&world, 7, 1_098).await;
    let_an_hour_pass(&world).await;
    take_turn(&world, 7, 1_098).await;
    assert_eq!((count(&world, ROWS).await, clicks(&ask(&world, HOUR as usize, first, first + DAY).await)), (0, 21));

    Judges::of(&world).await.judge(&world, &[(ids[0], TrafficClass::GeneralInvalid, VerdictTier::Review)]).await;
    let open = bill(&world).await;
    assert!(open[0].1.as_ref().is_some_and(|reason| reason.contains("no longer kept")), "{open:?}");
    finalize_by_override(&world, day).await;
    bill(&world).await;
    for step in [HOUR, DAY] {
        assert_eq!(clicks(&ask(&world, step as usize, first, first + DAY).await), 19);
    }
}
