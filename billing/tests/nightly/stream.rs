//! Plays the stream, which these claims do not run. Its rows come from the naive recount, and not from the batch.

use crate::environment::World;
use crate::recount::{Tally, Window, recount};

/// The counts of each window and country of the log.
pub(crate) type StreamRows = std::collections::BTreeMap<(Window, String), Tally>;

/// What a stream without mistakes counts. A window that has only copies has a row of zeros.
pub(crate) fn counted_rows(world: &World) -> StreamRows {
    recount(&world.produced.lock()).rows_by_country
}

/// Writes the rows as final, unless they are there. `price_micros` gets a campaign and a time in milliseconds.
pub(crate) async fn write_rows(world: &World, rows: StreamRows, revision: i64, price_micros: fn(u64, u64) -> i64) {
    let row = |(((minute, ad, campaign), country), tally): ((Window, String), Tally)| {
        let spend = tally.clicks * price_micros(campaign, minute * 60_000);
        serde_json::json!({
            "start_s": minute * 60, "ad": ad, "campaign": campaign, "country": country, "clicks": tally.clicks,
            "invalid": tally.invalid, "spend": spend,
        })
    };
    sqlx::query(
        "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, country, clicks, invalid_clicks, spend_micros, revision,
            state, unique_users, user_sketch)
         SELECT to_timestamp(start_s), ad, campaign, country, clicks, invalid, spend, $2, 'final', 0, ''
         FROM json_to_recordset($1::json)
            AS counted (start_s bigint, ad bigint, campaign bigint, country text, clicks bigint, invalid bigint, spend bigint)
         ON CONFLICT DO NOTHING",
    )
    .bind(rows.into_iter().map(row).collect::<serde_json::Value>().to_string())
    .bind(revision)
    .execute(&world.pool)
    .await
    .unwrap();
}

/// The stream counts the clicks of one minute, at 100 micros each.
pub(crate) async fn stream_counts(world: &World, minute_ms: u64) {
    let mut rows = counted_rows(world);
    rows.retain(|((minute, ..), _), _| minute * 60_000 == minute_ms);
    write_rows(world, rows, 1, |_, _| 100).await;
}
