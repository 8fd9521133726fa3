//! Adds batches to `reports.impression_sum`.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::event_time::Minute;
use clicktally_proto::fault;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use futures::{StreamExt, stream};
use sqlx::{Connection, PgConnection, Postgres, Transaction};

use super::batches::read_batch;
use super::counts::CountRow;
use crate::connection::Database;
use crate::day::Day;
use crate::error::{DatabaseError, require_count};
use crate::locks::{AdvisoryLock, LockSession, lock_in_transaction};
use crate::reports::ReportStore;
use crate::reports::files::remove_files;
use crate::reports::spans::WITHOUT_TIMEOUTS;

/// Maximum number of batches in one transaction. A transaction also takes no further batch once it has `SUMS_MAX` sums.
const BATCHES_MAX: usize = 2_000;
const SUMS_MAX: usize = 1_000_000;
const SUMS_PER_QUERY: usize = 50_000;
const READS_AT_ONCE: usize = 16;

/// The statement that adds changes to every level of sums. Sums saturate.
const ADD: &str = "INSERT INTO reports.impression_sum AS known
    SELECT level, to_timestamp((minute - minute % minutes) * 60), campaign_id * by_campaign, ad_id * by_ad,
        max(CASE by_campaign WHEN 1 THEN campaign_text ELSE '' END COLLATE \"C\"),
        max(CASE by_ad WHEN 1 THEN ad_text ELSE '' END COLLATE \"C\"), least(sum(impressions), 9223372036854775807)
    FROM unnest($1::bigint[], $2::bigint[], $3::bigint[], $4::text[], $5::text[], $6::bigint[])
            new (campaign_id, ad_id, minute, campaign_text, ad_text, impressions),
        (VALUES ('ad_hour', 60, 1, 1), ('campaign_hour', 60, 1, 0), ('campaign_day', 1440, 1, 0), ('all_hour', 60, 0, 0))
            levels (level, minutes, by_campaign, by_ad)
    GROUP BY level, minute - minute % minutes, 3, 4
    ON CONFLICT (level, begins, campaign_id, ad_id)
    DO UPDATE SET impressions = least(known.impressions::numeric + excluded.impressions, 9223372036854775807)";

/// What is added to the sum of each campaign, ad and hour, with the texts of the two ids.
#[derive(Debug, Default)]
pub(super) struct Changes(BTreeMap<(CampaignId, AdId, Minute), ([String; 2], i64)>);

impl Changes {
    pub(super) fn add(&mut self, row: CountRow<'_>) {
        let new = || ([row.campaign_text, row.ad_text].map(str::to_owned), 0);
        let (_, sum) = self.0.entry((row.campaign_id, row.ad_id, row.hour)).or_insert_with(new);
        *sum = sum.saturating_add(row.impressions);
    }

    /// Adds the changes to the sums. `t` must be a transaction from [`begin_change`].
    pub(super) async fn apply(self, t: &mut PgConnection) -> Result<(), DatabaseError> {
        let changes = Vec::from_iter(self.0.into_iter().filter(|(_, (_, sum))| *sum != 0));
        for some in changes.chunks(SUMS_PER_QUERY) {
            let texts = |place: usize| Vec::from_iter(some.iter().map(|(_, (texts, _))| texts[place].as_str()));
            sqlx::query(ADD)
                .bind(Vec::from_iter(some.iter().map(|((campaign_id, ..), _)| campaign_id.cast_signed())))
                .bind(Vec::from_iter(some.iter().map(|((_, ad_id, _), _)| ad_id.cast_signed())))
                .bind(Vec::from_iter(some.iter().map(|((.., hour), _)| i64::from(hour.0))))
                .bind(texts(0))
                .bind(texts(1))
                .bind(Vec::from_iter(some.iter().map(|(_, (_, sum))| *sum)))
                .execute(&mut *t)
                .await?;
        }
        Ok(())
    }
}

/// Begins a transaction that changes sums. A lock serialises these transactions, so each sees the result of the
/// previous one.
pub(crate) async fn begin_change(connection: &mut PgConnection) -> Result<Transaction<'_, Postgres>, DatabaseError> {
    let mut t = connection.begin().await?;
    sqlx::raw_sql(WITHOUT_TIMEOUTS).execute(&mut *t).await?;
    lock_in_transaction(&mut t, AdvisoryLock::ImpressionSums).await?;
    Ok(t)
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn has_unsummed_batches(database: &Database) -> Result<bool, DatabaseError> {
    let any = "SELECT min(accepted_at) IS NOT NULL FROM reports.impression_batch WHERE NOT is_summed";
    Ok(sqlx::query_scalar(any).fetch_one(database.pool()).await?)
}

/// Adds the oldest batches that are not summed yet, in one transaction. Returns whether more are waiting.
///
/// # Errors
/// `Sql`; `Archive`. An error changes nothing.
#[clicktally_proto::boxed]
pub async fn sum_batches(reports: &ReportStore, session: &mut LockSession) -> Result<bool, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::ImpressionBatches, "one node reads each batch");
    let waiting = sqlx::query_as(
        "SELECT key, file FROM reports.impression_batch WHERE NOT is_summed ORDER BY accepted_at LIMIT $1",
    );
    let waiting: Vec<(String, String)> = waiting.bind(BATCHES_MAX as i64).fetch_all(session.connection()).await?;
    let store = reports.files()?.as_ref();
    let reads = Vec::from_iter(waiting.iter().map(|(_, file)| read_batch(store, file.clone())));
    let mut reads = stream::iter(reads).buffered(READS_AT_ONCE);
    let (mut changes, mut summed, mut lost) = (Changes::default(), Vec::new(), Vec::new());
    let (mut unfiled_days, mut unfiled_files) = (Vec::new(), Vec::new());
    for (key, file) in &waiting {
        match reads.next().await.filter(|_| changes.0.len() < SUMS_MAX) {
            None => break,
            Some(Err(DatabaseError::DayFileLost { fault, .. })) => {
                tracing::error!(file, %fault, "this batch of impressions is lost, unless its sender repeats it");
                lost.push(key.as_str());
                remove_files(reports, vec![file.clone()]).await?;
            }
            Some(tuples) => {
                let mut hours = BTreeSet::new();
                for row in CountRow::all_in(&tuples?) {
                    hours.insert(row.hour);
                    changes.add(row);
                }
                for day in BTreeSet::from_iter(hours.into_iter().filter_map(|hour| Day::of(hour.start_ms()))) {
                    unfiled_days.push(day.date());
                    unfiled_files.push(file.as_str());
                }
                summed.push(key.as_str());
            }
        }
    }
    drop(reads);
    let mut t = begin_change(session.connection()).await?;
    let mark =
        sqlx::query("UPDATE reports.impression_batch SET is_summed = true WHERE key = ANY ($1) AND NOT is_summed");
    let marked = mark.bind(&summed).execute(&mut *t).await?.rows_affected();
    require_count("summed batches of impressions", summed.len() as u64, marked)?;
    sqlx::query("DELETE FROM reports.impression_batch WHERE key = ANY ($1)").bind(&lost).execute(&mut *t).await?;
    let unfiled = sqlx::query("INSERT INTO reports.unfiled_batch SELECT * FROM unnest($1::date[], $2::text[])");
    unfiled.bind(unfiled_days).bind(unfiled_files).execute(&mut *t).await?;
    changes.apply(&mut t).await?;
    fault::point("impressions.before_commit");
    t.commit().await?;
    Ok(waiting.len() == BATCHES_MAX || summed.len() + lost.len() < waiting.len())
}
