//! What a run records for the budgets: `billing.accounted_day`, `billing.day_account` and `billing.billed_lines`.
//!
//! `billing.account_total` changes in the same transaction. For a run of release 0.4.0, a trigger derives the accounts.

use chrono::NaiveDate;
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
        self.note_freed_budgets(accounts).await?;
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
        let read = "UPDATE billing.accounted_day SET log_id = $2, read_to = $3, is_derived = false, has_room = false
            WHERE day = $1";
        sqlx::query(read).bind(date).bind(&run.read_to.log_id).bind(&run.read_to.offsets).execute(&mut *t).await?;
        delete_needless_lines(t, today).await
    }

    /// Makes the final days due whose free clicks may fit now that this day bills a campaign less. A neighbouring day
    /// can share a daily budget with this day. Any other day gains only if the total budget has stopped it. Clicks that
    /// an invoice shows as given away stay free.
    async fn note_freed_budgets(&mut self, accounts: &[DayAccount]) -> Result<(), DatabaseError> {
        sqlx::query(
            "WITH fallen AS MATERIALIZED (
                SELECT campaign_id, currency, total.billed_micros FROM billing.day_account old
                LEFT JOIN unnest($2::bigint[], $3::text[], $4::bigint[]) AS new (campaign_id, currency, billed_micros)
                    USING (campaign_id, currency)
                JOIN billing.account_total total USING (campaign_id, currency)
                WHERE day = $1 AND coalesce(new.billed_micros, 0) < old.billed_micros)
             UPDATE billing.accounted_day SET has_room = true WHERE day <> $1 AND day IN (
                SELECT day FROM fallen JOIN billing.batch_campaign_day capped USING (campaign_id, currency)
                WHERE unbilled_cause = 'budget_cap' AND clicks - billed_clicks > (
                        SELECT coalesce(sum(given_away), 0) FROM billing.standing_shown_clicks
                        WHERE (day, campaign_id, terms_revision, price_micros)
                            = (capped.day, capped.campaign_id, capped.terms_revision, capped.price_micros))
                    AND (abs(day - $1) = 1 OR EXISTS (
                        SELECT FROM catalog.campaign_terms WHERE campaign_id = capped.campaign_id
                            AND revision >= capped.terms_revision AND budget_micros < billed_micros + price_micros))
                INTERSECT SELECT day FROM billing.batch_run WHERE state = 'final')",
        )
        .bind(self.day.date())
        .bind(Vec::from_iter(accounts.iter().map(|account| account.campaign_id)))
        .bind(Vec::from_iter(accounts.iter().map(|account| account.currency.as_str())))
        .bind(Vec::from_iter(accounts.iter().map(|account| account.amounts.billed_micros)))
        .execute(&mut *self.t)
        .await?;
        Ok(())
    }
}

/// The final days that are due because another day has freed some of their budgets.
#[clicktally_proto::boxed]
pub async fn days_with_room(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let days: Vec<NaiveDate> = sqlx::query_scalar("TABLE billing.day_with_room").fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(Day::from).collect())
}
