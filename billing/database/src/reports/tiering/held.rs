//! Days whose rows tasks are reading or replacing.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::{Minute, UnixMillis};
use sqlx::PgConnection;

use super::tables::has_minutes;
use crate::column::{from_timestamp, to_minute};
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{LockSession, own_days};
use crate::reports::ReportStore;
use crate::reports::files::kinds::Kind;
use crate::reports::files::lost::{note_lost, take_lost};
use crate::reports::files::reader::{listed_files, remove_files};
use crate::reports::files::writer::{FileWriter, ReportFile};
use crate::reports::spans::begin;
use crate::reports::sums::quarters::{are_summed, split_hours};

/// A consistent snapshot of a day's rows, as files.
#[derive(Debug)]
pub struct DaySource {
    pub day: Day,
    pub files: Vec<ReportFile>,
    /// Before this minute the day is read only from files, so all earlier windows are final.
    pub cold_before: Minute,
    /// False if the day's minutes have expired, so that the files hold only sums.
    pub has_minutes: bool,
    /// Whether the files' sums include all quarter hours that are kept.
    pub has_quarters: bool,
    /// The day is known to have lost a file.
    pub lacks_files: bool,
}

/// A lock on some days. While it is held, no other session replaces or moves their rows, or deletes their files.
#[derive(Debug)]
pub struct HeldDays {
    pub(crate) reports: ReportStore,
    session: LockSession,
    /// When the hold began, by PostgreSQL's clock.
    pub since_ms: UnixMillis,
    /// Temporary files. They are deleted on release, unless they are listed by then.
    pub scratch: Vec<ReportFile>,
}

impl HeldDays {
    /// Locks the days, and waits for any other holder. `days` must be sorted.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn hold(reports: &ReportStore, days: &[Day]) -> Result<HeldDays, DatabaseError> {
        let mut session = own_days(reports, days).await?;
        let since_ms = from_timestamp(sqlx::query_scalar("SELECT now()").fetch_one(session.connection()).await?)?;
        Ok(HeldDays { reports: reports.clone(), session, since_ms, scratch: Vec::new() })
    }

    /// The days are held for as long as this connection works.
    pub(crate) fn connection(&mut self) -> &mut PgConnection {
        self.session.connection()
    }

    /// Returns the day's rows of these kinds as files. Rows that are still read from PostgreSQL are first exported to
    /// files, except late clicks. Sums are left out while the day has its minutes, unless the caller `needs_sums`.
    ///
    /// # Errors
    /// `Sql`; `Archive`.
    #[clicktally_proto::boxed]
    pub async fn source(&mut self, day: Day, kinds: &[Kind], needs_sums: bool) -> Result<DaySource, DatabaseError> {
        let mut t = begin(self.session.connection()).await?;
        let has_minutes = has_minutes(&mut t, day).await?;
        let state = sqlx::query_as(
            "SELECT (SELECT before FROM reports.cold_span WHERE day = $1),
                EXISTS (SELECT FROM reports.incomplete_day WHERE day = $1 AND lacks = 'files')",
        );
        let (before, lacks_files): (Option<DateTime<Utc>>, bool) = state.bind(day.date()).fetch_one(&mut *t).await?;
        let is_wanted = |kind: &Kind| if kind.is_by_minute() { has_minutes } else { !has_minutes || needs_sums };
        let mut kinds = Vec::from_iter(kinds.iter().copied().filter(is_wanted));
        let cold_before = before.map_or(Ok(day.minutes().start), to_minute)?;
        let mut files = if before.is_some() { listed_files(&mut t, day, &kinds).await? } else { Vec::new() };
        let in_tables = cold_before..day.minutes().end;
        kinds.retain(|kind| *kind != Kind::LateClick && !in_tables.is_empty());
        for kind in kinds {
            let written = FileWriter::new(&self.reports, day, kind, "")?.copy(&mut t, &in_tables).await?;
            self.scratch.extend_from_slice(&written);
            files.extend(written);
        }
        let cold = before.map(|_| day);
        let has_quarters =
            has_minutes || are_summed(&mut t, &split_hours(day.minutes().start), cold.as_slice()).await?;
        t.commit().await?;
        Ok(DaySource { day, files, cold_before, has_minutes, has_quarters, lacks_files })
    }

    /// Removes the lost files from `source`, and records the loss for its day. Returns the kind and the error of each.
    /// Files in `unreadable` are read again, and count as lost if that fails too.
    ///
    /// # Errors
    /// `Sql`; `Archive`.
    #[clicktally_proto::boxed]
    pub async fn take_lost(
        &mut self,
        source: &mut DaySource,
        unreadable: &[String],
    ) -> Result<Vec<(Kind, DatabaseError)>, DatabaseError> {
        let lost = take_lost(&self.reports, source.day, &mut source.files, unreadable).await?;
        if !lost.is_empty() {
            note_lost(self.session.connection(), &[source.day.date()]).await?;
        }
        Ok(lost)
    }

    #[clicktally_proto::boxed]
    pub async fn release(mut self) {
        let released = async {
            let unlisted = sqlx::query_scalar(
                "SELECT name FROM unnest($1::text[]) name WHERE NOT EXISTS (SELECT FROM reports.day_file WHERE file = name)",
            );
            let names = Vec::from_iter(self.scratch.into_iter().map(|file| file.stored.file));
            remove_files(&self.reports, unlisted.bind(names).fetch_all(self.session.connection()).await?).await?;
            self.session.unlock_all().await
        };
        if let Err(error) = released.await {
            tracing::warn!(%error, "unused files of reports stay in the archive until their day is next restated");
        }
    }
}
