//! Imported counts. Unlike a batch, an import replaces, because exports overlap and are corrected.

use chrono::{DateTime, Utc};

use super::counts::{CountRow, Counts};
use super::sums::{Changes, begin_change};
use crate::column::to_minute;
use crate::connection::Database;
use crate::error::DatabaseError;

const SENT: &str = "(SELECT to_timestamp(minute * 60) AS begins, ad_id, campaign_id, publisher, impressions
    FROM unnest($2::bigint[], $3::bigint[], $4::bigint[], $5::text[], $6::bigint[])
        sent (minute, ad_id, campaign_id, publisher, impressions)) sent";

#[derive(Debug, Clone, Copy, Default)]
pub struct Import<'a> {
    pub source: &'a str,
    /// The catalogue has named the campaigns, so an earlier import of an ad is replaced in whichever campaign it was.
    pub follows_ads: bool,
    /// Each count is that of a whole UTC day, at its noon.
    pub is_daily: bool,
}

/// Replaces what the source has imported for each campaign, ad and hour of `counts`. A day replaces all its hours, and an
/// hour replaces its day.
///
/// # Errors
/// `Sql`. Nothing has changed then.
#[clicktally_proto::boxed]
pub async fn import_impressions(database: &Database, import: Import<'_>, counts: &Counts) -> Result<(), DatabaseError> {
    let Import { source, follows_ads, is_daily } = import;
    let rows = Vec::from_iter(counts.iter().map(|(key, count)| CountRow::of(key, *count)));
    let with_rows = |statement: String| {
        let numbers = |of: fn(&CountRow<'_>) -> i64| Vec::from_iter(rows.iter().map(of));
        sqlx::query_as::<_, (DateTime<Utc>, i64, i64, i64)>(sqlx::AssertSqlSafe(statement))
            .bind(source)
            .bind(numbers(|row| row.hour.0.into()))
            .bind(numbers(|row| row.ad_id.cast_signed()))
            .bind(numbers(|row| row.campaign_id.cast_signed()))
            .bind(Vec::from_iter(rows.iter().map(|row| row.publisher)))
            .bind(numbers(|row| row.impressions))
    };
    let mut connection = database.pool().acquire().await?;
    let mut t = begin_change(&mut connection).await?;
    let remove = format!(
        "DELETE FROM reports.imported_impression old USING (
            SELECT sent.*, date_trunc('day', begins, 'UTC') + hour * interval '1 hour' AS replaced
            FROM {SENT}, generate_series(0, 23) hour
            WHERE {is_daily} OR hour IN (12, extract(hour FROM begins AT TIME ZONE 'UTC'))) sent
         WHERE (old.begins, old.ad_id, old.source) = (sent.replaced, sent.ad_id, $1)
            AND ({is_daily} OR old.is_daily OR old.begins = sent.begins)
            AND ({follows_ads} OR old.campaign_id = sent.campaign_id)
         RETURNING old.begins, old.campaign_id, old.ad_id, old.impressions"
    );
    let replaced = with_rows(remove).fetch_all(&mut *t).await?;
    let add = format!(
        "INSERT INTO reports.imported_impression SELECT begins, ad_id, $1, campaign_id, publisher, impressions, {is_daily}
         FROM {SENT} WHERE impressions > 0"
    );
    with_rows(add).fetch_all(&mut *t).await?;
    let mut changes = Changes::default();
    rows.iter().for_each(|row| changes.add(*row));
    for (begins, campaign_id, ad_id, impressions) in replaced {
        changes.add(CountRow {
            campaign_id: campaign_id.cast_unsigned(),
            ad_id: ad_id.cast_unsigned(),
            hour: to_minute(begins)?,
            campaign_text: "",
            ad_text: "",
            publisher: "",
            impressions: -impressions,
        });
    }
    changes.apply(&mut t).await?;
    Ok(t.commit().await?)
}
