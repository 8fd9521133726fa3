//! Reads and writes the sums of an hour or a day, some thousands at a time.

use std::collections::BTreeMap;

use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use futures::TryStreamExt;
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::{AssertSqlSafe, PgConnection, Row};

use super::cube::Cube;
use crate::column::{from_bigint, to_bigint, to_timestamp};
use crate::error::DatabaseError;
use crate::reports::rules::report_counts::{ReportCounts, ReportKey, Users};
use crate::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES};
use crate::row_stream::yielding;

/// Sums that are held and written at once. Each has a sketch of at most 2 KiB.
pub(crate) const SUMS_PER_FETCH: usize = 4_096;

/// The key of an ad's sum within its hour or day.
pub(crate) const KEY: &str = "campaign_id, ad_id, device_type, country, region, ad_format";
/// The columns that [`counts_of`] reads, over a group of rows.
pub(crate) const SUMMED: &str = "max(campaign_text), max(ad_text),
    least(sum(clicks), 9223372036854775807)::bigint, least(sum(invalid_clicks), 9223372036854775807)::bigint,
    least(sum(spend_micros), 9223372036854775807)::bigint, least(sum(cost_sum_micros), 9223372036854775807)::bigint,
    least(sum(cost_count), 9223372036854775807)::bigint, max(revision),
    coalesce(array_agg(user_sketch) FILTER (WHERE clicks > 0), '{}'),
    least(sum(sophisticated_clicks), 9223372036854775807)::bigint";

/// The sum of one combination of dimensions of an ad.
pub(crate) type AdSum = (ReportKey, ReportCounts);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    Hour,
    Day,
}

impl Level {
    pub(crate) fn minutes(self) -> u32 {
        match self {
            Level::Hour => HOUR_MINUTES,
            Level::Day => DAY_MINUTES,
        }
    }

    /// The suffix of this level's table names.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Level::Hour => "hour",
            Level::Day => "day",
        }
    }

    /// The first minute of the period that contains `minute`.
    pub(crate) fn begin(self, minute: Minute) -> Minute {
        Minute(minute.0 - minute.0 % self.minutes())
    }
}

pub(super) type Statement = sqlx::query::Query<'static, sqlx::Postgres, PgArguments>;

/// A statement whose first parameter is `begin`. `sql` is made of constants alone.
pub(crate) fn at(begin: Minute, sql: String) -> Result<Statement, DatabaseError> {
    Ok(sqlx::query(AssertSqlSafe(sql)).bind(to_timestamp(begin.start_ms())?))
}

/// Opens the cursor that [`fetch`] reads. It does not see what the transaction writes later.
pub(crate) fn declare(begin: Minute, select: &str) -> Result<Statement, DatabaseError> {
    at(begin, format!("DECLARE sums NO SCROLL CURSOR FOR {select}"))
}

/// The next rows of the cursor. `None` after the last one, and then the cursor is closed.
pub(crate) async fn fetch<T>(
    t: &mut PgConnection,
    decode: fn(&PgRow) -> Result<T, DatabaseError>,
) -> Result<Option<Vec<T>>, DatabaseError> {
    let mut decoded = Vec::new();
    // A row brings many sketches, so each is decoded as it arrives. Its columns depend on the cursor, so the statement
    // is not cached.
    let next = sqlx::query(AssertSqlSafe(format!("FETCH {SUMS_PER_FETCH} FROM sums"))).persistent(false);
    let mut rows = yielding(next.fetch(&mut *t));
    while let Some(row) = rows.try_next().await? {
        decoded.push(decode(&row)?);
    }
    drop(rows);
    if decoded.is_empty() {
        sqlx::query("CLOSE sums").execute(t).await?;
        return Ok(None);
    }
    Ok(Some(decoded))
}

/// From the columns [`KEY`] and [`SUMMED`].
pub(crate) fn sum_of(row: &PgRow) -> Result<AdSum, DatabaseError> {
    let key = ReportKey {
        campaign_id: from_bigint(row.try_get(0)?, "campaign id")?,
        ad_id: from_bigint(row.try_get(1)?, "ad id")?,
        dimensions: [row.try_get(2)?, row.try_get(3)?, row.try_get(4)?, row.try_get(5)?],
        ..ReportKey::default()
    };
    Ok((key, counts_of(row, 6)?))
}

/// From the columns [`SUMMED`], which begin at `first`.
fn counts_of(row: &PgRow, first: usize) -> Result<ReportCounts, DatabaseError> {
    let number = |place: usize| -> Result<u64, DatabaseError> { from_bigint(row.try_get(first + place)?, "clicks") };
    let sketches: Vec<Option<Vec<u8>>> = row.try_get(first + 8)?;
    let mut users = Users::default();
    for sketch in sketches {
        users.merge(&Users::of_stored(sketch.as_deref())?);
    }
    Ok(ReportCounts {
        campaign_text: row.try_get(first)?,
        ad_text: row.try_get(first + 1)?,
        clicks: number(2)?,
        invalid_clicks: number(3)?,
        spend_micros: row.try_get(first + 4)?,
        costs: CostSum { sum_micros: row.try_get(first + 5)?, count: number(6)? },
        revision: number(7)?,
        users,
        sophisticated_clicks: number(9)?,
        ..ReportCounts::default()
    })
}

/// The tables of one hour, day or quarter hour.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SumTables {
    /// The suffix of the table names: `hour`, `day` or `quarter`.
    pub(crate) unit: &'static str,
    pub(crate) begin: Minute,
}

const COUNT_ARRAYS: [&str; 8] = ["bigint", "bigint", "bigint", "bigint", "bigint", "bytea", "bigint", "bigint"];

impl SumTables {
    pub(crate) async fn write_ads(self, t: &mut PgConnection, sums: &[AdSum]) -> Result<(), DatabaseError> {
        self.write_with_dimensions(t, "ad", sums).await
    }

    /// Adds sums to `cube`, and writes it when it is full.
    pub(crate) async fn add_to_cube(
        self,
        t: &mut PgConnection,
        cube: &mut Cube,
        sums: &[AdSum],
    ) -> Result<(), DatabaseError> {
        let currencies = currencies_of(t, sums).await?;
        for (key, counts) in sums {
            cube.add(key, counts, currencies.get(&key.campaign_id).map(String::as_str));
        }
        if cube.is_full() { self.write_cube(t, cube).await } else { Ok(()) }
    }

    /// Writes the rows of `cube`, and empties it.
    pub(crate) async fn write_cube(self, t: &mut PgConnection, cube: &mut Cube) -> Result<(), DatabaseError> {
        self.write_with_dimensions(t, "cube", &cube.take()).await
    }

    /// Merges sums that arrive in campaign order, and writes each finished campaign. `open` holds the last campaign,
    /// which may continue in the next call.
    pub(crate) async fn add_to_campaigns(
        self,
        t: &mut PgConnection,
        open: &mut Option<(CampaignId, ReportCounts)>,
        sums: Vec<AdSum>,
    ) -> Result<(), DatabaseError> {
        let mut whole = Vec::new();
        for (key, counts) in sums {
            match open {
                Some((id, sum)) if *id == key.campaign_id => sum.merge(counts),
                _ => whole.extend(open.replace((key.campaign_id, counts))),
            }
        }
        self.write_campaigns(t, &whole).await
    }

    pub(crate) async fn write_campaigns(
        self,
        t: &mut PgConnection,
        sums: &[(CampaignId, ReportCounts)],
    ) -> Result<(), DatabaseError> {
        if sums.is_empty() {
            return Ok(());
        }
        let arrays = [&["bigint", "text"][..], &COUNT_ARRAYS, &["bigint"]].concat();
        let insert = self.insert("campaign", &arrays)?;
        let ids = sums.iter().map(|(id, _)| to_bigint(*id, "campaign id")).collect::<Result<Vec<i64>, _>>()?;
        let texts: Vec<&str> = sums.iter().map(|(_, counts)| counts.campaign_text.as_str()).collect();
        let counts = sums.iter().map(|(_, counts)| counts);
        let users = |counts: &ReportCounts| counts.unique_users().and_then(|users| i64::try_from(users).ok());
        let users: Vec<Option<i64>> = counts.clone().map(users).collect();
        bind_counts(insert.bind(ids).bind(texts), counts)?.bind(users).execute(t).await?;
        Ok(())
    }

    async fn write_with_dimensions(
        self,
        t: &mut PgConnection,
        kind: &str,
        sums: &[AdSum],
    ) -> Result<(), DatabaseError> {
        if sums.is_empty() {
            return Ok(());
        }
        let ids = |id: fn(&ReportKey) -> u64| {
            sums.iter().map(|(key, _)| to_bigint(id(key), "id")).collect::<Result<Vec<i64>, _>>()
        };
        let arrays = [&["bigint"; 2][..], &["text"; 6], &COUNT_ARRAYS].concat();
        let insert = self.insert(kind, &arrays)?.bind(ids(|key| key.campaign_id)?).bind(ids(|key| key.ad_id)?);
        let insert = bind_dimensions(insert, sums.iter().map(|(key, _)| &key.dimensions))
            .bind(sums.iter().map(|(_, counts)| counts.campaign_text.as_str()).collect::<Vec<_>>())
            .bind(sums.iter().map(|(_, counts)| counts.ad_text.as_str()).collect::<Vec<_>>());
        bind_counts(insert, sums.iter().map(|(_, counts)| counts))?.execute(t).await?;
        Ok(())
    }

    /// Builds an `INSERT` that takes each column as one array of the given type. COPY would add 40 ms for a few rows:
    /// it sends its end marker separately, and that waits for the rows to be acknowledged.
    fn insert(self, kind: &str, arrays: &[&str]) -> Result<Statement, DatabaseError> {
        let arrays: Vec<String> = (2..).zip(arrays).map(|(number, of)| format!("${number}::{of}[]")).collect();
        let (unit, arrays) = (self.unit, arrays.join(", "));
        at(self.begin, format!("INSERT INTO reports.{kind}_{unit} SELECT $1, * FROM unnest({arrays})"))
    }
}

/// Looks up the currency of each campaign in `sums`. Campaigns that are not in the catalogue are left out.
async fn currencies_of(t: &mut PgConnection, sums: &[AdSum]) -> Result<BTreeMap<CampaignId, String>, DatabaseError> {
    let ids = sums.iter().map(|(key, _)| to_bigint(key.campaign_id, "campaign id"));
    let found: Vec<(i64, String)> =
        sqlx::query_as("SELECT campaign_id, currency::text FROM catalog.campaign WHERE campaign_id = ANY($1)")
            .bind(ids.collect::<Result<Vec<i64>, _>>()?)
            .fetch_all(t)
            .await?;
    found.into_iter().map(|(id, currency)| Ok((from_bigint(id, "campaign id")?, currency))).collect()
}

/// Binds one array for each dimension.
fn bind_dimensions<'d>(statement: Statement, dimensions: impl Iterator<Item = &'d [String; 4]> + Clone) -> Statement {
    let column = |place: usize| dimensions.clone().map(|values| values[place].as_str()).collect::<Vec<_>>();
    (0..4).fold(statement, |statement, place| statement.bind(column(place)))
}

/// Binds the count columns, which have the same order in all tables of sums.
fn bind_counts<'c>(
    query: Statement,
    counts: impl Iterator<Item = &'c ReportCounts> + Clone,
) -> Result<Statement, DatabaseError> {
    let numbers = |number: fn(&ReportCounts) -> u64| {
        counts.clone().map(|counts| to_bigint(number(counts), "clicks")).collect::<Result<Vec<i64>, _>>()
    };
    Ok(query
        .bind(numbers(|counts| counts.clicks)?)
        .bind(numbers(|counts| counts.invalid_clicks)?)
        .bind(counts.clone().map(|counts| counts.spend_micros).collect::<Vec<i64>>())
        .bind(counts.clone().map(|counts| counts.costs.sum_micros).collect::<Vec<i64>>())
        .bind(numbers(|counts| counts.costs.count)?)
        .bind(counts.clone().map(|counts| counts.users.stored()).collect::<Vec<_>>())
        .bind(numbers(|counts| counts.revision)?)
        .bind(numbers(|counts| counts.sophisticated_clicks)?))
}
