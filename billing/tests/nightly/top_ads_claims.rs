//! The lists of each minute's top ads miss no more clicks than they say.

use clicktally_database::reports::ReportStore;
use clicktally_database::reports::sums::top_ads::{listed_ads, texts_of_ads};
use clicktally_proto::event_time::Minute;

use crate::billing_claims::count;
use crate::environment::Environment;
use crate::report_claims::{FIRST, complete_before, roll_up_all, take_all_clicks};

/// Ad n has about 3,000 / n clicks in a minute, and up to two more by chance. So the end of the list keeps changing.
const ROWS: &str = "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, revision,
        state, ad_text)
    SELECT to_timestamp(minute::bigint * 60), ad, 1, 3000 / ad + abs(hashint8(minute::bigint * ad)) % 3, 0, 0, 1, 'final',
        'ad_' || ad
    FROM generate_series($1, $1 + 19) minute, generate_series(1, 1500) ad";

pub(crate) async fn the_lists_of_a_day_are_within_their_bound(environment: &Environment) {
    let world = environment.world().await;
    let database = &world.database;
    sqlx::query(ROWS).bind(i32::try_from(FIRST).unwrap()).execute(&world.pool).await.unwrap();
    let minutes: Vec<Minute> = (FIRST - 1_420..FIRST + 20).map(Minute).collect();
    let listed = listed_ads(database, &minutes).await.unwrap();
    let exact: Vec<(i64, i64)> = sqlx::query_as("SELECT ad_id, sum(clicks)::bigint FROM reports.ad_minute GROUP BY 1")
        .fetch_all(&world.pool)
        .await
        .unwrap();
    let missed = |(ad_id, clicks): &(i64, i64)| {
        let found = listed.ads.get(&ad_id.cast_unsigned()).map_or(0, |(found, _)| *found);
        clicks.cast_unsigned().checked_sub(found).expect("no ad gets more than it has")
    };
    let most_missed = exact.iter().map(missed).max().unwrap();
    assert!(most_missed <= listed.left_out_clicks && listed.left_out_clicks < 2 * most_missed, "{most_missed}");
    assert!(exact.iter().filter(|(ad_id, _)| *ad_id <= 100).all(|ad| missed(ad) == 0));
    assert_eq!(texts_of_ads(database, &[(7, listed.ads[&7].1)]).await.unwrap()[&7], "ad_7");

    complete_before(&world, FIRST + 20).await;
    roll_up_all(&ReportStore::without_files(database)).await;
    assert_eq!(count(&world, "SELECT count(*) FROM reports.top_ads").await, 25 * 60);
    let stored = listed_ads(database, &minutes).await.unwrap();
    assert_eq!((stored.left_out_clicks, stored.ads.len()), (listed.left_out_clicks, listed.ads.len()));
    assert!(stored.ads.iter().all(|(ad_id, (clicks, _))| listed.ads[ad_id].0 == *clicks));

    take_all_clicks(&world, FIRST).await;
    assert_eq!(listed_ads(database, &minutes).await.unwrap(), Default::default());
}
