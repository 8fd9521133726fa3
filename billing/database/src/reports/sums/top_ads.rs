//! `reports.top_ads`: the ads with the most clicks of each final minute of the last day
//! (docs/decisions/071-top-ads-of-a-day.md). It only saves time: a minute without a row is ranked when it is asked for.

use std::collections::HashMap;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::AdId;
use futures::TryStreamExt;
use sqlx::PgConnection;

use crate::column::{from_bigint, to_bigint, to_minute, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::row_stream::yielding;

/// The columns of `reports.top_ads` for the minute `asked`: the first 1,000 ads, the clicks of the next one, and
/// their texts.
macro_rules! ranked {
    () => {
        "SELECT asked, coalesce(array_agg(ad_id ORDER BY place) FILTER (WHERE place <= 1000), '{}'),
            coalesce(array_agg(clicks ORDER BY place) FILTER (WHERE place <= 1000), '{}'),
            coalesce(max(clicks) FILTER (WHERE place > 1000), 0),
            array_agg(ad_text ORDER BY place) FILTER (WHERE place <= 1000)
         FROM (SELECT ad_id, max(ad_text) AS ad_text, sum(clicks)::bigint AS clicks,
                row_number() OVER (ORDER BY sum(clicks) DESC, ad_id) AS place
            FROM reports.classed_minute WHERE minute = asked AND clicks > 0 GROUP BY ad_id ORDER BY place LIMIT 1001) ads"
    };
}

/// The sum of the top-ad lists of several minutes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedAds {
    /// The clicks of each ad in the minutes that list it, and one of these minutes.
    pub ads: HashMap<AdId, (u64, Minute)>,
    /// An upper bound on any ad's clicks in the minutes that do not list it.
    pub left_out_clicks: u64,
}

/// Sums the top-ad lists of these minutes, which must be final and in PostgreSQL, less the marks of live verdicts.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn listed_ads(database: &Database, minutes: &[Minute]) -> Result<ListedAds, DatabaseError> {
    let lists = sqlx::query_as::<_, (DateTime<Utc>, Vec<i64>, Vec<i64>, i64)>(concat!(
        "SELECT minute, ad_ids, CASE WHEN marked_ids IS NULL THEN clicks ELSE ARRAY(
            SELECT greatest(0, counted - coalesce(marked, 0))
            FROM unnest(ad_ids, clicks) WITH ORDINALITY listed (ad_id, counted, place)
            LEFT JOIN unnest(marked_ids, marked_clicks) mark (ad_id, marked) USING (ad_id) ORDER BY place) END,
            left_out_clicks
         FROM (SELECT minute, ad_ids, clicks, left_out_clicks, NULL FROM reports.top_ads WHERE minute = ANY ($1)
         UNION ALL
         SELECT list.* FROM (SELECT unnest($1::timestamptz[]) EXCEPT SELECT minute FROM reports.top_ads) missing (asked),
            LATERAL (",
        ranked!(),
        ") list) lists, LATERAL (SELECT array_agg(ad_id), array_agg(marked) FROM (
            SELECT ad_id, sum(clicks)::bigint AS marked FROM reports.live_mark WHERE minute = lists.minute GROUP BY 1
         ) ads) marks (marked_ids, marked_clicks)"
    ));
    let mut lists = yielding(lists.bind(starts(minutes)?).fetch(database.pool()));
    let mut listed = ListedAds::default();
    while let Some((minute, ad_ids, clicks, left_out_clicks)) = lists.try_next().await? {
        let minute = to_minute(minute)?;
        for (ad_id, clicks) in ad_ids.into_iter().zip(clicks) {
            let (sum, _) = listed.ads.entry(from_bigint(ad_id, "ad id")?).or_insert((0, minute));
            *sum = sum.saturating_add(from_bigint(clicks, "clicks")?);
        }
        listed.left_out_clicks = listed.left_out_clicks.saturating_add(from_bigint(left_out_clicks, "clicks")?);
    }
    Ok(listed)
}

/// The texts of ads, each from a minute in which it has a row. An ad whose id is a number is left out.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn texts_of_ads(database: &Database, ads: &[(AdId, Minute)]) -> Result<HashMap<AdId, String>, DatabaseError> {
    let (ad_ids, minutes): (Vec<AdId>, Vec<Minute>) = ads.iter().copied().unzip();
    let texts: Vec<(i64, String)> = sqlx::query_as(
        "SELECT asked.ad_id, ad_text FROM unnest($1::bigint[], $2::timestamptz[]) asked (ad_id, minute), LATERAL (
            SELECT ad_text FROM reports.ad_minute WHERE (minute, ad_id) = (asked.minute, asked.ad_id)
            UNION ALL SELECT ad_texts[array_position(ad_ids, asked.ad_id)] FROM reports.top_ads WHERE minute = asked.minute
            LIMIT 1) named
         WHERE ad_text <> ''",
    )
    .bind(ad_ids.into_iter().map(|id| to_bigint(id, "ad id")).collect::<Result<Vec<i64>, _>>()?)
    .bind(starts(&minutes)?)
    .fetch_all(database.pool())
    .await?;
    texts.into_iter().map(|(ad_id, text)| Ok((from_bigint(ad_id, "ad id")?, text))).collect()
}

fn starts(minutes: &[Minute]) -> Result<Vec<DateTime<Utc>>, DatabaseError> {
    minutes.iter().map(|minute| to_timestamp(minute.start_ms())).collect()
}

/// Keeps the lists of the 25 hours before `complete`: adds up to an hour of them, the newest first, and deletes older
/// ones. Returns whether it has added any.
pub(crate) async fn keep_lists(t: &mut PgConnection, complete: Minute) -> Result<bool, DatabaseError> {
    let added = sqlx::query(concat!(
        "WITH old AS (DELETE FROM reports.top_ads WHERE minute < $1 - interval '25 hours')
         INSERT INTO reports.top_ads SELECT list.* FROM (
            SELECT generate_series(greatest($1 - interval '25 hours', 'epoch'), $1 - interval '1 minute', '1 minute')
            EXCEPT SELECT minute FROM reports.top_ads ORDER BY 1 DESC LIMIT 60) missing (asked), LATERAL (",
        ranked!(),
        ") list"
    ));
    Ok(added.bind(to_timestamp(complete.start_ms())?).execute(t).await?.rows_affected() > 0)
}
