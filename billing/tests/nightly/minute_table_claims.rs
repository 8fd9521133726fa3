//! With `[billing] writes_minutes`, the default without a profile, a run also fills two tables by minute.

use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_database::AdvisoryLock;
use clicktally_database::lifetimes::delete_details;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::event_time::Minute;

use crate::billing_claims::{count, run_day, set_catalogue, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, generate, produce, record, sign};
use crate::environment::{Environment, World, hold};
use crate::profile::batch_options;
use crate::recount::{Tally, recount};
use crate::report_claims::{DAY, complete_before, roll_up_all};

pub(crate) fn with_minute_tables(options: BatchOptions) -> BatchOptions {
    BatchOptions { writes_minutes: true, ..options }
}

/// Every row of both tables, as text.
pub(crate) async fn minute_tables(world: &World) -> Vec<String> {
    let rows = "SELECT 'window ' || t::text FROM billing.batch_ad_minute t
        UNION ALL SELECT 'price ' || t::text FROM billing.batch_signed_price t ORDER BY 1";
    sqlx::query_scalar(rows).fetch_all(&world.pool).await.unwrap()
}

pub(crate) async fn writes_minutes_fills_its_tables_until_they_expire_or_it_is_turned_off(environment: &Environment) {
    let world = environment.world().await;
    set_catalogue(&world).await;
    let mut records = generate(4, 1_000);
    records.iter_mut().step_by(5).for_each(|logged| sign(logged, 10_000));
    // Five clicks come again as clicks of a third day.
    let third_ms = NOON_MS + 48 * HOUR_MS;
    for first in valid_clicks(5, NOON_MS) {
        let again = record(first.shard, vec![Click { event_time_ms: third_ms, ..first.clicks[0].clone() }]);
        records.extend([first, again]);
    }
    produce(&world, &records);
    world.archive_all().await;
    let days = [NOON_MS, NOON_MS + 24 * HOUR_MS, third_ms].map(|at_ms| Day::of(at_ms).unwrap());
    let fill = async |day| {
        run(&world.database, &world.store, day, &with_minute_tables(batch_options()), &SystemClock).await.unwrap()
    };
    fill(days[2]).await;
    assert_eq!(count(&world, "SELECT sum(strayed_copies)::bigint FROM billing.batch_ad_minute").await, 5);
    run_day(&world, days[2]).await;
    assert_eq!(minute_tables(&world).await, [""; 0], "a run of the profile empties its day");

    for day in days {
        fill(day).await;
    }
    let windows = sqlx::query_as::<_, (i64, i64, i64, i64, i64, i64)>(
        "SELECT (extract(epoch FROM minute) / 60)::bigint, ad_id, campaign_id, clicks, invalid_clicks, duplicates
         FROM billing.batch_ad_minute_total ORDER BY 1, 2, 3",
    );
    let windows = windows.fetch_all(&world.pool).await.unwrap().into_iter();
    let windows = windows.map(|(minute, ad, campaign, clicks, invalid, copies)| {
        ((minute.cast_unsigned(), ad.cast_unsigned(), campaign.cast_unsigned()), Tally { clicks, invalid, copies })
    });
    let recounted = recount(&records);
    assert_eq!(Vec::from_iter(windows), Vec::from_iter(recounted.windows()));
    let winners = |is: fn(&Click) -> bool| {
        i64::try_from(recounted.winners.iter().filter(|(click, ..)| is(click)).count()).unwrap()
    };
    let portuguese = "SELECT sum(clicks)::bigint FROM billing.batch_ad_minute WHERE country = 'PT'";
    assert_eq!(count(&world, portuguese).await, winners(|click| click.country == "PT"));
    let signed = "SELECT sum(clicks)::bigint FROM billing.batch_signed_price WHERE signed_micros = 10000";
    assert_eq!(count(&world, signed).await, winners(|click| !click.impression_token.is_empty()));

    let all = minute_tables(&world).await;
    fill(days[0]).await;
    assert!(minute_tables(&world).await == all, "a rerun gives the same rows");

    complete_before(&world, Minute::of(days[2].end_ms()).0 + 10 * DAY).await;
    roll_up_all(&world.reports()).await;
    for (kept_days, left) in [(13, all.len()), (10, 0)] {
        let mut session = hold(&world.database, AdvisoryLock::RollUps).await;
        while delete_details(&mut session, kept_days).await.unwrap() {}
        assert_eq!(minute_tables(&world).await.len(), left);
    }
}
