//! What people are shown of fraud: the rates, and how much of the archive a list of invalid clicks may read.

use clicktally_billing::Day;
use clicktally_database::fraud::{RateDimension, fraud_rates, write_day_rates, write_minute_rates};
use clicktally_database::reports::delete_expired;
use clicktally_database::{AdvisoryLock, DatabaseError};
use clicktally_fraud::reason::Reason;
use clicktally_fraud::tally::{Dimension, OTHER_NAME, Tally};
use clicktally_ports::Unlisted;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;

use crate::billing_claims::count;
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, hold, partitioner};
use crate::reading_claims::list;

fn tally(minute_ms: u64, slice: u16, name: &str, reason: Option<Reason>, clicks: u64) -> Tally {
    Tally { minute_ms, slice, dimension: Dimension::Source, name: name.to_owned(), reason, enforced: true, clicks }
}

pub(crate) async fn rates_count_each_click_once_however_often_they_are_written(environment: &Environment) {
    let world = environment.world().await;
    let (database, day, next_ms) = (&world.database, Day::of(NOON_MS).unwrap(), NOON_MS + 24 * HOUR_MS);
    let span = day.start_ms()..day.end_ms() + 24 * HOUR_MS;
    let shown = async |by| -> Vec<String> {
        let (total, rows) = fraud_rates(database, span.clone(), by, 2).await.unwrap();
        let all = [total].into_iter().chain(rows);
        all.map(|row| format!("{} {} {} {}", row.value, row.clicks, row.marked_clicks, row.enforced_clicks)).collect()
    };
    assert_eq!(shown(RateDimension::Source).await, [" 0 0 0"]);

    write_minute_rates(database, &[tally(NOON_MS, 0, "replaced", None, 5)]).await.unwrap();
    let minutes = [
        tally(NOON_MS, 0, "shop", None, 90),
        tally(NOON_MS, 1, "shop", Some(Reason::Burst), 10),
        Tally { enforced: false, ..tally(next_ms, 0, "app'\0", Some(Reason::Drain), 4) },
        tally(next_ms, 0, "quiet", None, 6),
        Tally { dimension: Dimension::Campaign, ..tally(NOON_MS, 0, OTHER_NAME, None, 90) },
        Tally { dimension: Dimension::Campaign, ..tally(NOON_MS, 1, "7", Some(Reason::Burst), 10) },
    ];
    let (first, second) = tokio::join!(write_minute_rates(database, &minutes), write_minute_rates(database, &minutes));
    first.and(second).unwrap();
    assert_eq!(shown(RateDimension::Source).await, [" 110 14 10", "shop 100 10 10", "app'\u{fffd} 4 4 0"]);
    assert_eq!(shown(RateDimension::Campaign).await, [" 100 10 10", "7 10 10 10", "(other) 90 0 0"]);

    let night = [tally(NOON_MS, 0, "shop", None, 70), tally(NOON_MS, 1, "shop", Some(Reason::SlowDrip), 30)];
    for _ in 0..2 {
        write_day_rates(database, day, &night).await.unwrap();
    }
    assert_eq!(shown(RateDimension::Reason).await, [" 110 34 30", "slow_drip 30 30 30", "drain 4 4 0"]);

    let mut session = hold(database, AdvisoryLock::RollUps).await;
    for (level, rows_left) in [("minutes", 2), ("sums", 0)] {
        let expire = "UPDATE reports.kept SET since = '2100-01-01Z', changed_at = 'epoch' WHERE level = $1";
        sqlx::query(expire).bind(level).execute(&world.pool).await.unwrap();
        while delete_expired(&mut session).await.unwrap() {}
        assert_eq!(count(&world, "SELECT count(*) FROM reports.fraud_rate").await, rows_left, "{level}");
    }
    let expired = fraud_rates(database, span.clone(), RateDimension::Source, 1).await;
    assert!(matches!(expired, Err(DatabaseError::Expired { .. })), "{expired:?}");
}

pub(crate) async fn a_list_that_would_read_too_much_is_told_a_range_that_fits(environment: &Environment) {
    let world = environment.world().await;
    let shard = partitioner().shard(7, ClickId(1));
    for event_time_ms in [NOON_MS + 3 * HOUR_MS, NOON_MS] {
        let click = Click { click_id: 1, campaign_id: 7, ad_id: 9, event_time_ms, evidence: 1, ..Click::default() };
        produce(&world, &[record(shard, vec![click])]);
        world.archive_all().await;
    }
    let page = async |hours, rows_max| list(&world, 7, hours, rows_max).await;
    let fitting = Some(NOON_MS + 2 * HOUR_MS);
    assert!(matches!(page(4, 15_000).await, Err(Unlisted::TooLarge { fitting_to_ms }) if fitting_to_ms == fitting));
    assert_eq!(page(2, 15_000).await.unwrap().items.len(), 1);
    assert_eq!(page(2, 1_000_000).await.unwrap().items, [], "a wider margin finds the first copy");
    assert!(matches!(page(4, 1).await, Err(Unlisted::TooLarge { fitting_to_ms: None })));
}
