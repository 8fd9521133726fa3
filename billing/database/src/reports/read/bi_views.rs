//! The views for BI tools (docs/reference/views.md), for a reader that learns their columns at run time.

use crate::day::Day;
use crate::reports::ReportStore;
use crate::reports::files::{Kind, Selection, cold_days, lend};
use crate::reports::impressions;
use crate::reports::kept::kept_in;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use clicktally_proto::event_time::{Minute, UnixMillis};
use sqlx::{AssertSqlSafe, Postgres, Transaction};

use crate::attribution::{days_in_files, lend_credits};
use crate::column::to_timestamp;
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BiView {
    name: String,
    /// Each column's name and PostgreSQL type, in order.
    pub columns: Vec<(String, String)>,
}

/// One snapshot of a view. It holds a connection of the pool.
pub struct BiRows {
    transaction: Transaction<'static, Postgres>,
    reports: ReportStore,
    view: BiView,
    /// The time spans that are still to be read. Each day that needs files has a span of its own.
    spans: VecDeque<(Range<UnixMillis>, Option<Day>)>,
    cold: Vec<Day>,
    is_open: bool,
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn bi_views(database: &Database) -> Result<Vec<BiView>, DatabaseError> {
    let views: Vec<(String, Vec<String>, Vec<String>)> = sqlx::query_as(
        "SELECT view_name, array_agg(column_name ORDER BY position), array_agg(data_type ORDER BY position)
         FROM reports.bi_columns GROUP BY 1 ORDER BY 1",
    )
    .fetch_all(database.pool())
    .await?;
    let views = views.into_iter();
    Ok(views.map(|(name, names, types)| BiView { name, columns: names.into_iter().zip(types).collect() }).collect())
}

impl BiView {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Opens the view's rows whose hour or day begins in `span`. A view without a time column returns all its rows.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange` for a span beyond the calendar.
    #[clicktally_proto::boxed]
    pub async fn rows(&self, reports: &ReportStore, span: Range<UnixMillis>) -> Result<BiRows, DatabaseError> {
        let mut transaction = reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
        let (mut spans, mut from_ms) = (VecDeque::new(), span.start);
        let mut cold = Vec::new();
        if self.sums_by_ad().is_some() {
            let kept_since = kept_in(&mut transaction).await?.sums_since;
            let minutes = Minute::of(span.start).max(kept_since)..Minute::of(span.end);
            cold = cold_days(&mut transaction, &minutes).await?;
            let mut in_files = BTreeSet::from_iter(cold.iter().copied());
            if self.has_credits() {
                let days = days_in_files(&mut transaction).await?;
                in_files.extend(days.into_iter().filter(|day| span.contains(&day.start_ms())));
            }
            if self.has_impressions_by_ad() {
                in_files.extend(impressions::days_in_files(&mut transaction, &minutes).await?);
            }
            for day in in_files {
                let own = day.start_ms().max(span.start)..day.end_ms().min(span.end);
                spans.extend([(from_ms..own.start, None), (own.clone(), Some(day))]);
                from_ms = own.end;
            }
        }
        spans.push_back((from_ms..span.end, None));
        spans.retain(|(span, _)| !span.is_empty());
        Ok(BiRows { transaction, reports: reports.clone(), view: self.clone(), spans, cold, is_open: false })
    }

    fn has_credits(&self) -> bool {
        self.name() == "bi_attribution"
    }

    fn has_impressions_by_ad(&self) -> bool {
        self.name().starts_with("bi_impression_")
    }

    /// The kind of per-ad sums that this view is built from, if any.
    fn sums_by_ad(&self) -> Option<Kind> {
        match self.name() {
            "bi_ad_hours" | "bi_impression_hours" | "bi_impression_days" => Some(Kind::Hour),
            "bi_ad_days" | "bi_attribution" => Some(Kind::Day),
            _ => None,
        }
    }
}

impl BiRows {
    /// The next rows, each a JSON object. Empty after the last one.
    ///
    /// # Errors
    /// `Sql`; `Archive`; `DayFileLost`.
    #[clicktally_proto::boxed]
    pub async fn fetch(&mut self) -> Result<Vec<String>, DatabaseError> {
        loop {
            if self.is_open {
                let rows: Vec<String> =
                    sqlx::query_scalar("FETCH 4096 FROM shown").fetch_all(&mut *self.transaction).await?;
                if !rows.is_empty() {
                    return Ok(rows);
                }
                sqlx::query("CLOSE shown").execute(&mut *self.transaction).await?;
                self.is_open = false;
            }
            let Some((span, day)) = self.spans.pop_front() else { return Ok(Vec::new()) };
            self.open(span, day).await?;
        }
    }

    async fn open(&mut self, span: Range<UnixMillis>, day: Option<Day>) -> Result<(), DatabaseError> {
        if let Some(day) = day.filter(|_| self.view.has_credits()) {
            lend_credits(&mut self.transaction, &self.reports, day).await?;
        }
        if let Some(day) = day.filter(|_| self.view.has_impressions_by_ad()) {
            impressions::lend_impressions(&mut self.transaction, &self.reports, day).await?;
        }
        let cold = day.filter(|day| self.cold.contains(day));
        if let Some((day, kind)) = cold.zip(self.view.sums_by_ad()) {
            lend(&mut self.transaction, &self.reports, kind, &Selection::of_day(day)).await?;
        }
        // Interpolating the name is safe: it comes from the list of views that the migration defines.
        let mut declare = format!("DECLARE shown CURSOR FOR SELECT to_json(v)::text FROM reports.{} v", self.view.name);
        if self.view.columns.iter().any(|(name, _)| name == "begins") {
            let (from, to) = (to_timestamp(span.start)?.to_rfc3339(), to_timestamp(span.end)?.to_rfc3339());
            declare += &format!(" WHERE begins >= '{from}' AND begins < '{to}'");
        }
        sqlx::query(AssertSqlSafe(declare)).persistent(false).execute(&mut *self.transaction).await?;
        self.is_open = true;
        Ok(())
    }
}
