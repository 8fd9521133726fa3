//! Imported counts. Unlike a batch, an import replaces, because exports overlap and are corrected.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::click::publisher::payee;
use clicktally_proto::event_time::Minute;

use super::counts::{CountKey, CountRow, Counts};
use super::replacement::{ImportedCount, Lowering, Replacement, Uncovered, replace};
use super::sums::{Changes, begin_change};
use crate::column::to_minute;
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES};

/// The UTC hours at which a daily count may be stored: see [`Import::count`].
const DAILY_HOURS: Range<u32> = 9..13;

/// The query for the stored counts that an import may overlap. `$4` is null, or lists the publishers in lower case.
/// PostgreSQL lowercases only ASCII here, so non-ASCII names always pass the filter.
const STORED: &str = "SELECT begins, ad_id, campaign_id, publisher, impressions, is_daily, day_begins, day_ends, is_split
    FROM reports.imported_impression JOIN (
        SELECT to_timestamp(minute * 60) AS begins, ad_id FROM unnest($2::bigint[], $3::bigint[]) near (minute, ad_id)
    ) near USING (begins, ad_id)
    WHERE source = $1 AND ($4::text[] IS NULL OR publisher = '' OR lower(btrim(publisher)) = ANY ($4) OR publisher ~ '[^ -~]')";

const TWIN_SOURCE: &str = "SELECT source FROM reports.imported_impression JOIN (
        SELECT to_timestamp(minute * 60) AS begins, ad_id, publisher, impressions
        FROM unnest($2::bigint[], $3::bigint[], $4::text[], $5::bigint[]) sent (minute, ad_id, publisher, impressions)
    ) sent USING (begins, ad_id, publisher, impressions)
    WHERE source <> $1 GROUP BY source HAVING 2 * count(*) > cardinality(array_remove($5, 0)) ORDER BY source LIMIT 1";

const REMOVE: &str = "DELETE FROM reports.imported_impression old
    USING unnest($2::timestamptz[], $3::bigint[], $4::bigint[], $5::text[]) gone (begins, ad_id, campaign_id, publisher)
    WHERE (old.begins, old.ad_id, old.source, old.campaign_id, old.publisher)
        = (gone.begins, gone.ad_id, $1, gone.campaign_id, gone.publisher)";

const ADD: &str = "INSERT INTO reports.imported_impression
    SELECT to_timestamp(minute * 60), ad_id, $1, campaign_id, publisher, impressions, $2,
        CASE WHEN $2 THEN to_timestamp(since * 60) END, CASE WHEN $2 THEN to_timestamp(before * 60) END, $3
    FROM unnest($4::bigint[], $5::bigint[], $6::bigint[], $7::text[], $8::bigint[], $9::bigint[], $10::bigint[])
        sent (minute, ad_id, campaign_id, publisher, impressions, since, before)
    WHERE impressions > 0";

#[derive(Debug, Clone, Default)]
pub struct Import<'a> {
    pub source: &'a str,
    /// The campaigns were looked up in the catalogue, so an ad's earlier counts are replaced whichever campaign they
    /// are under.
    pub follows_ads: bool,
    /// Each count covers a whole day, identified by the UTC date of the count's hour.
    pub is_daily: bool,
    /// The minutes of each local day, keyed by the UTC midnight of its date. A date without an entry is a UTC day.
    pub local_days: BTreeMap<Minute, Range<Minute>>,
    /// The export is split by publisher, so a count without a publisher does not cover other publishers. This is
    /// implied if any count names a publisher.
    pub is_split: bool,
    pub lowering: Lowering,
    /// Nothing is stored if the result has a [`Replacement::twin_source`].
    pub refuses_twin: bool,
    pub is_dry_run: bool,
}

#[derive(sqlx::FromRow)]
struct StoredRow {
    begins: DateTime<Utc>,
    ad_id: i64,
    campaign_id: i64,
    publisher: String,
    impressions: i64,
    is_daily: bool,
    day_begins: Option<DateTime<Utc>>,
    day_ends: Option<DateTime<Utc>>,
    is_split: bool,
}

fn hours_at(begins: Minute, is_daily: bool) -> Range<Minute> {
    let minutes = if is_daily { DAY_MINUTES } else { HOUR_MINUTES };
    let start = begins.0 - begins.0 % minutes;
    Minute(start)..Minute(start + minutes)
}

impl StoredRow {
    fn count(&self) -> Result<ImportedCount, DatabaseError> {
        let begins = to_minute(self.begins)?;
        let hours = match self.day_begins.zip(self.day_ends) {
            Some((since, before)) => to_minute(since)?..to_minute(before)?,
            None => hours_at(begins, self.is_daily),
        };
        Ok(ImportedCount {
            ad_id: self.ad_id.cast_unsigned(),
            campaign_id: self.campaign_id.cast_unsigned(),
            publisher: (self.is_split || !self.publisher.is_empty()).then(|| payee(&self.publisher).into_owned()),
            begins,
            hours,
            is_daily: self.is_daily,
            impressions: self.impressions.cast_unsigned(),
        })
    }
}

impl Import<'_> {
    /// Places a count in time. A day covers the UTC hours that begin in it. Its count is stored at 12:00 UTC, or in its
    /// last hour if it ends earlier. So the count has the same date in UTC and in its own time zone.
    fn count(&self, key: &CountKey, impressions: u64) -> ImportedCount {
        let of_utc = hours_at(key.hour, self.is_daily);
        let local = self.local_days.get(&of_utc.start).filter(|_| self.is_daily).unwrap_or(&of_utc);
        let [start, end] = [local.start, local.end].map(|bound| bound.0.next_multiple_of(HOUR_MINUTES));
        ImportedCount {
            ad_id: key.ad.id,
            campaign_id: key.campaign.id,
            publisher: self.is_split.then(|| key.publisher.clone()),
            begins: Minute((of_utc.start.0 + DAY_MINUTES / 2).min(end - HOUR_MINUTES)),
            hours: Minute(start)..Minute(end),
            is_daily: self.is_daily,
            impressions,
        }
    }
}

/// The hours and ads of the stored counts that the sent ones may overlap.
fn near(sent: &[ImportedCount]) -> (Vec<i64>, Vec<i64>) {
    let mut near = BTreeSet::new();
    for ImportedCount { ad_id, begins, hours, .. } in sent {
        let day = begins.0 / DAY_MINUTES;
        let daily = (day.saturating_sub(1)..=day + 1)
            .flat_map(|day| DAILY_HOURS.map(move |hour| (24 * day + hour) * HOUR_MINUTES));
        let minutes = (hours.start.0..hours.end.0).step_by(HOUR_MINUTES as usize).chain(daily);
        near.extend(minutes.map(|minute| (i64::from(minute), ad_id.cast_signed())));
    }
    near.into_iter().unzip()
}

/// Replaces the counts of the source that `counts` overlap, by the rules of [`replace`]. A refusal changes nothing.
///
/// # Errors
/// `Sql`. An error changes nothing.
#[clicktally_proto::boxed]
pub async fn import_impressions(
    database: &Database,
    mut import: Import<'_>,
    counts: &Counts,
) -> Result<Result<Replacement, Uncovered>, DatabaseError> {
    let mut sums = Counts::new();
    for (key, count) in counts {
        let hour = hours_at(key.hour, import.is_daily).start;
        *sums.entry(CountKey { hour, publisher: payee(&key.publisher).into_owned(), ..key.clone() }).or_default() +=
            count;
    }
    import.is_split |= sums.keys().any(|key| !key.publisher.is_empty());
    let sent = Vec::from_iter(sums.iter().map(|(key, count)| import.count(key, *count)));
    let publishers = Vec::from_iter(sums.keys().map(|key| key.publisher.as_str()));
    let mut connection = database.pool().acquire().await?;
    let mut t = begin_change(&mut connection).await?;
    let (minutes, ads) = near(&sent);
    let rows = sqlx::query_as(STORED).persistent(false).bind(import.source).bind(minutes).bind(ads);
    let rows: Vec<StoredRow> = rows.bind(import.is_split.then_some(&publishers)).fetch_all(&mut *t).await?;
    let stored = rows.iter().map(StoredRow::count).collect::<Result<Vec<_>, _>>()?;
    let numbers = |of: fn(&ImportedCount) -> u64| Vec::from_iter(sent.iter().map(|count| of(count).cast_signed()));
    let twin_source: Option<String> = sqlx::query_scalar(TWIN_SOURCE)
        .persistent(false)
        .bind(import.source)
        .bind(numbers(|count| count.begins.0.into()))
        .bind(numbers(|count| count.ad_id))
        .bind(&publishers)
        .bind(numbers(|count| count.impressions))
        .fetch_optional(&mut *t)
        .await?;
    let is_kept = !import.is_dry_run && (!import.refuses_twin || twin_source.is_none());
    let replaced = replace(&stored, &sent, import.follows_ads, import.lowering);
    let replacement = match replaced.map(|replacement| Replacement { twin_source, ..replacement }) {
        Ok(replacement) if is_kept => replacement,
        unchanged => return Ok(t.rollback().await.map(|()| unchanged)?),
    };
    let gone = || replacement.places.iter().map(|place| &rows[*place]);
    sqlx::query(REMOVE)
        .bind(import.source)
        .bind(Vec::from_iter(gone().map(|row| row.begins)))
        .bind(Vec::from_iter(gone().map(|row| row.ad_id)))
        .bind(Vec::from_iter(gone().map(|row| row.campaign_id)))
        .bind(Vec::from_iter(gone().map(|row| row.publisher.as_str())))
        .execute(&mut *t)
        .await?;
    sqlx::query(ADD)
        .bind(import.source)
        .bind(import.is_daily)
        .bind(import.is_split)
        .bind(numbers(|count| count.begins.0.into()))
        .bind(numbers(|count| count.ad_id))
        .bind(numbers(|count| count.campaign_id))
        .bind(&publishers)
        .bind(numbers(|count| count.impressions))
        .bind(numbers(|count| count.hours.start.0.into()))
        .bind(numbers(|count| count.hours.end.0.into()))
        .execute(&mut *t)
        .await?;
    let mut changes = Changes::default();
    for (key, count) in sums.keys().zip(&sent) {
        changes.add(CountRow { hour: count.begins, ..CountRow::of(key, count.impressions) });
    }
    for ImportedCount { campaign_id, ad_id, begins, impressions, .. } in
        replacement.places.iter().map(|place| &stored[*place])
    {
        let (campaign_id, ad_id, impressions) = (*campaign_id, *ad_id, -impressions.cast_signed());
        changes.add(CountRow {
            campaign_id,
            ad_id,
            hour: *begins,
            campaign_text: "",
            ad_text: "",
            publisher: "",
            impressions,
        });
    }
    changes.apply(&mut t).await?;
    t.commit().await?;
    Ok(Ok(replacement))
}
