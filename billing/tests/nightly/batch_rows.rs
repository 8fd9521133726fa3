//! What the batch has counted, read as users get it: from the reports, after they have followed the runs.

use std::collections::BTreeMap;

use chrono::NaiveDate;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::recalculation::{RecalculationOptions, recalculate};
use clicktally_database::reports::{Purpose, WindowRow, windows_of_day};
use futures::TryStreamExt;

use crate::environment::World;
use crate::recount::Recount;

/// Restates the reports by the newest run of each day, as the nightly run does, and returns their rows that have a
/// click, in order. It uses the reader of `clicktally query`, so the rows may be in PostgreSQL or in files.
pub(crate) async fn restated_rows(world: &World, batch: BatchOptions) -> Vec<WindowRow> {
    let database = world.reports();
    let options = RecalculationOptions { batch, workers: 1 };
    let newest = sqlx::query_as::<_, (NaiveDate, i32)>("SELECT day, max(revision) FROM billing.batch_run GROUP BY day");
    let mut rows = Vec::new();
    for (day, revision) in newest.fetch_all(&world.pool).await.unwrap() {
        recalculate(&database, &world.store, &[day.into()], &options, Purpose::FollowRun(revision)).await.unwrap();
        rows.extend(windows_of_day(&database, day.into()).await.unwrap().try_concat().await.unwrap());
    }
    rows.retain(|row| row.clicks + row.invalid_clicks > 0);
    rows.sort_by_cached_key(|row| format!("{row:?}"));
    rows
}

/// The reports have the recount's clicks in each window and country, and the bills its duplicates of each campaign.
pub(crate) async fn assert_batch_equals(world: &World, recount: &Recount) {
    let reported = restated_rows(world, BatchOptions::default()).await.into_iter().map(|row| {
        let window = (u64::from(row.minute.0), row.ad_id.parse().unwrap(), row.campaign_id.parse().unwrap());
        ((window, row.country), (row.clicks.cast_signed(), row.invalid_clicks.cast_signed()))
    });
    let mut reported = Vec::from_iter(reported);
    reported.sort();
    let counted = recount.rows_by_country.iter().filter(|(_, tally)| tally.clicks + tally.invalid > 0);
    assert_eq!(reported, Vec::from_iter(counted.map(|(key, tally)| (key.clone(), (tally.clicks, tally.invalid)))));

    let mut copies = BTreeMap::<i64, i64>::new();
    for ((_, _, campaign), tally) in recount.windows() {
        *copies.entry(campaign.cast_signed()).or_default() += tally.copies;
    }
    let duplicates =
        "SELECT campaign_id, sum(duplicates)::bigint FROM billing.batch_campaign_day GROUP BY 1 ORDER BY 1";
    let duplicates: Vec<(i64, i64)> = sqlx::query_as(duplicates).fetch_all(&world.pool).await.unwrap();
    assert_eq!(duplicates, Vec::from_iter(copies));
}
