//! What a run records for the budgets: `billing.accounted_day`, `billing.day_account` and `billing.billed_lines`.
//!
//! `billing.account_total` changes in the same transaction. For a run of release 0.4.0, a trigger derives the accounts.

use clicktally_proto::account::{Amounts, RECENT_DAYS};
use sqlx::types::Json;

use super::archived_stream::ArchivedStream;
use super::day_results::{ArchivedTo, DayReplacement, NewRun};
use super::imported_lines::delete_needless_lines;
use super::log_generation::log_generations;
use super::manifest::offsets_in;
use super::usage::DayAccount;
use crate::column::to_bigint;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// A run reads this before it chooses its files, so that they have every click of its day below these offsets.
#[clicktally_proto::boxed]
pub async fn archived_to(database: &Database) -> Result<ArchivedTo, DatabaseError> {
    let mut generations = log_generations(database, ArchivedStream::Clicks).await?;
    let mut connection = database.pool().acquire().await?;
    let mut offsets = Vec::new();
    for (shard, offset) in offsets_in(&mut connection, ArchivedStream::Clicks, generations.newest()).await? {
        offsets.resize(usize::from(shard.0), 0);
        offsets.push(to_bigint(offset, "log offset")?);
    }
    Ok(ArchivedTo { log_id: generations.0.pop().map(|(_, log_id)| log_id), offsets })
}

impl DayReplacement {
    /// Replaces the day's accounts, and deletes the lines of days that are no longer recent. Call it after
    /// [`DayReplacement::record_run`], and also if the bill is unchanged, because the run has read further.
    #[clicktally_proto::boxed]
    pub async fn record_accounts(&mut self, run: &NewRun, accounts: &[DayAccount]) -> Result<(), DatabaseError> {
        let (t, date) = (&mut *self.t, self.day.date());
        let today = Day::of(run.computed_at_ms).ok_or(DatabaseError::OutOfRange("time"))?;
        let first_date = today.date() - chrono::Days::new(RECENT_DAYS.into());
        let delete = "SELECT set_config('clicktally.has_accounts', 'on', true), billing.delete_accounts(ARRAY[$1])";
        sqlx::query(delete).bind(date).execute(&mut *t).await?;
        let column = |figure: fn(&Amounts) -> i64| Vec::from_iter(accounts.iter().map(|of| figure(&of.amounts)));
        let recent = accounts.iter().filter(|_| date >= first_date);
        sqlx::query(
            "WITH account AS (
                INSERT INTO billing.day_account SELECT $1, * FROM unnest(
                    $2::bigint[], $3::text[], $4::bigint[], $5::bigint[], $6::bigint[], $7::bigint[], $8::bigint[])),
             expired AS (DELETE FROM billing.billed_lines WHERE day < $10)
             INSERT INTO billing.billed_lines
             SELECT $1, * FROM unnest($2::bigint[], $3::text[], $9::jsonb[]) AS new (id, currency, lines) WHERE lines IS NOT NULL",
        )
        .bind(date)
        .bind(Vec::from_iter(accounts.iter().map(|account| account.campaign_id)))
        .bind(Vec::from_iter(accounts.iter().map(|account| account.currency.as_str())))
        .bind(column(|amounts| amounts.billed_micros))
        .bind(column(|amounts| amounts.gross_micros))
        .bind(column(|amounts| amounts.late_micros))
        .bind(column(|amounts| amounts.given_back_micros))
        .bind(column(|amounts| amounts.given_back_clicks))
        .bind(Vec::from_iter(recent.map(|account| Json(&account.lines))))
        .bind(first_date)
        .execute(&mut *t)
        .await?;
        let note = "SELECT billing.add_accounts(ARRAY[$1], 1), billing.note_runs(ARRAY[$1])";
        sqlx::query(note).bind(date).execute(&mut *t).await?;
        sqlx::query("UPDATE billing.accounted_day SET log_id = $2, read_to = $3, is_derived = false WHERE day = $1")
            .bind(date)
            .bind(&run.read_to.log_id)
            .bind(&run.read_to.offsets)
            .execute(&mut *t)
            .await?;
        delete_needless_lines(t, today).await
    }
}
