//! One run: every day whose inputs differ from those of its stored result.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::work::{Finished, Piece, Work, pieces_of};
use clicktally_archive::{ArchiveStore, ReportFiles, remove_unused_attribution, sha256_of};
use clicktally_archive_file::records::each_in_piece;
use clicktally_archive_file::touches::UserCipher;
use clicktally_attribution::{WINDOW_DAYS_MAX, Window};
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::attribution::{
    NewAttribution, Tuples, each_stored_tuple, fill_tables, replace_attribution, stored_result,
};
use clicktally_database::billing::attribution::{
    attributed_inputs, attribution_windows, last_retraction_day, note_retracted_days,
};
use clicktally_database::billing::expired_files::{expired_days, lacks_files};
use clicktally_database::billing::{ArchivedStream, archived_days, conversion_days, conversion_files};
use clicktally_database::reports::Placement;
use clicktally_database::{Database, DatabaseError, Day, LockSession};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::DAY_MS;
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;

use super::conversions::{DayConversions, DayFacts};
use super::credits::{Credits, MEMORY_FACTOR};
use super::join::paths_of;
use super::paths::Windows;
use super::result_rows::{CAMPAIGN_SUMS, RowsHash, TOTALS, Written};
use super::search::Search;
use super::touch_files::{DayTouches, TouchInputs, remove_outdated_touches};
use super::weekly::WeeklyStamps;
use crate::batch::BatchOptions;
use crate::error::{BillingError, repeat_after_losses};

/// Minimum number of days for which a day is restated, whatever has expired, because most late conversions arrive
/// within that time.
const RESTATED_DAYS_MIN: u32 = 7;
/// Touches of older days are deleted after each run, and made again when a restatement needs them.
const TOUCHES_KEPT_DAYS: u32 = WINDOW_DAYS_MAX + 15;

#[derive(Debug, Clone, Default)]
pub struct AttributionOptions {
    pub batch: BatchOptions,
    /// After how many days the archive has no user ids. `None`: it keeps them.
    pub personal_days: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AttributedDay {
    pub day: Day,
    pub revision: i32,
    /// The stored result was the same already.
    pub is_unchanged: bool,
    pub conversions: i64,
    pub unattributed_conversions: i64,
    /// Retractions of the day that name no conversion.
    pub unmatched_retractions: u64,
    /// Days of the window whose clicks are left out, because they have no billing run.
    pub unbilled_days: Vec<Day>,
    /// Days of the window whose clicks are left out, because their files have expired.
    pub expired_days: Vec<Day>,
}

/// Attributes the day `only`, or else every day before today whose inputs have changed, newest first. The session
/// holds `AdvisoryLock::Attribution`.
///
/// # Errors
/// `DayExpired` if the day `only` has expired. Otherwise the first error of any day, after all days were tried.
#[clicktally_proto::boxed]
pub async fn attribute(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    options: &AttributionOptions,
    only: Option<Day>,
    clock: &dyn Clock,
) -> Result<Vec<AttributedDay>, BillingError> {
    let today = Day::of(clock.now_ms()).ok_or(BillingError::Overflow("the time"))?;
    let mut run = Run::start(database, store, options).await?;
    let stored = attributed_inputs(database).await?;
    let mut days: BTreeSet<Day> = conversion_days(database).await?.into_iter().collect();
    if let Some(day) = only
        && (run.expired_days.contains(&day)
            || (!days.contains(&day) && lacks_files(database, ArchivedStream::Conversions, day).await?))
    {
        return Err(DatabaseError::DayExpired(day.date()).into());
    }
    let is_kept = |day: Day| {
        is_closed(day, today, options.personal_days)
            || (day < days_before(today, RESTATED_DAYS_MIN) && !run.expired_in_window(day).is_empty())
    };
    days.retain(|day| *day < today && !(stored.contains_key(day) && is_kept(*day)));
    let days: Vec<Day> = only.map_or_else(|| days.into_iter().rev().collect(), |day| vec![day]);
    let (mut attributed, mut first_error) = (Vec::new(), None);
    let stamps = WeeklyStamps::read(database, &days, today).await?;
    for day in days {
        // A day with newly found retractions cannot wait, because the stamps were read before this run found them.
        if only.is_none() && stamps.may_wait(day) && !run.retracted_days.contains(&day) {
            continue;
        }
        let inputs_sha256 = run.inputs_sha256(day).await?;
        if only.is_none() && stored.get(&day).is_some_and(|stored| inputs_sha256.contains(stored)) {
            stamps.note_current(database, day).await?;
            continue;
        }
        match repeat_after_losses!(run.attribute_day(session, day, inputs_sha256.clone(), clock)) {
            Ok(result) => {
                stamps.note_current(database, day).await?;
                attributed.push(result);
            }
            Err(error) => {
                tracing::error!(%day, %error, "this day is not attributed");
                first_error = first_error.or(Some(error));
            }
        }
    }
    remove_outdated_touches(database, store, Some(days_before(today, TOUCHES_KEPT_DAYS))).await?;
    remove_unused_attribution(session, store).await?;
    if options.batch.placement == Placement::Tables {
        fill_tables(&ReportFiles::beside(database, store), session).await?;
    }
    first_error.map_or(Ok(attributed), Err)
}

/// Whether the day's window reaches clicks whose user ids may have expired. A restatement would lose their credit.
pub fn is_closed(day: Day, today: Day, personal_days: Option<u32>) -> bool {
    let open_days = |days: u32| days.saturating_sub(WINDOW_DAYS_MAX + 1).max(RESTATED_DAYS_MIN);
    personal_days.is_some_and(|days| day < days_before(today, open_days(days)))
}

/// The day that is `days` earlier, but not before 1 January 1970.
fn days_before(day: Day, days: u32) -> Day {
    Day::of(day.start_ms().saturating_sub(u64::from(days) * DAY_MS)).unwrap_or(day)
}

fn day_after(day: Day) -> Day {
    Day::of(day.start_ms() + DAY_MS).unwrap_or(day)
}

/// The day and those that its longest window reaches, newest first.
fn days_of_window(day: Day) -> Vec<Day> {
    let mut days: Vec<Day> = (0..=WINDOW_DAYS_MAX).map(|days| days_before(day, days)).collect();
    days.dedup();
    days
}

/// The tuples that tasks wrote as records.
fn tuples<'a>(work: &'a Work, records: &[Piece]) -> Tuples<'a> {
    let read = work.read(records).map_err(|error| DatabaseError::Archive(error.into()));
    read.map_ok(|pieces| Vec::from_iter(each_in_piece(&pieces).map(|(_, tuple)| tuple.0)).concat()).boxed()
}

/// The hash of the day's stored result. Rows that an earlier release stored are hashed again, so that an upgrade
/// restates nothing.
async fn stored_hash(
    database: &Database,
    session: &mut LockSession,
    day: Day,
) -> Result<Option<RowsHash>, DatabaseError> {
    let Some(text) = stored_result(database, day).await? else { return Ok(None) };
    if let Some(hash) = RowsHash::of_text(&text) {
        return Ok(Some(hash));
    }
    let mut hash = RowsHash::default();
    each_stored_tuple(session, day, &mut |tuple| hash.add(tuple)).await?;
    Ok(Some(hash))
}

struct Run<'a> {
    database: &'a Database,
    store: &'a ArchiveStore,
    options: &'a BatchOptions,
    windows: Windows,
    days_with_clicks: BTreeSet<Day>,
    expired_days: BTreeSet<Day>,
    /// The hash of the inputs of each day's touches. `None`: the day has no billing run.
    touch_inputs: BTreeMap<Day, Option<String>>,
    /// The days with conversions that the days of this run retract.
    retracted_days: BTreeSet<Day>,
}

impl<'a> Run<'a> {
    async fn start(
        database: &'a Database,
        store: &'a ArchiveStore,
        options: &'a AttributionOptions,
    ) -> Result<Run<'a>, BillingError> {
        let windows = Windows(attribution_windows(database).await?);
        if windows.0.values().any(|days| Window::of_days(*days).is_err()) {
            return Err(BillingError::Overflow("a window"));
        }
        let days_with_clicks = archived_days(database).await?.into_iter().collect();
        let expired_days = expired_days(database).await?.into_iter().collect();
        let (options, touch_inputs, retracted_days) = (&options.batch, BTreeMap::new(), BTreeSet::new());
        Ok(Run { database, store, options, windows, days_with_clicks, expired_days, touch_inputs, retracted_days })
    }

    fn expired_in_window(&self, day: Day) -> Vec<Day> {
        self.expired_days.range(days_before(day, WINDOW_DAYS_MAX)..=day).copied().collect()
    }

    /// Hashes a day's inputs. It is computed before the inputs are read, so the day is due again if they change
    /// meanwhile.
    ///
    /// The second hash also covers the next day. It is stored only for a day that reads the next day, so other days do
    /// not become due when that changes.
    async fn inputs_sha256(&mut self, day: Day) -> Result<[String; 2], BillingError> {
        // An earlier copy of a conversion may claim another day, and a later retraction may take it back.
        let last = last_retraction_day(self.database, day).await?.unwrap_or(day);
        let files = conversion_files(self.database, days_before(day, WINDOW_DAYS_MAX)..=last).await?;
        let mut text: String = files.into_iter().map(|file| file.sha256).collect();
        text.extend(self.windows.0.iter().map(|(advertiser, days)| format!(" {advertiser}:{days}")));
        for day in days_of_window(day) {
            text += &self.touch_inputs_text(day).await?;
        }
        let mut with_next_day = format!("{text}{}", self.touch_inputs_text(day_after(day)).await?);
        let later_reports = conversion_files(self.database, day_after(day)..=day_after(day)).await?;
        with_next_day.extend(later_reports.into_iter().map(|file| file.sha256));
        Ok([text, with_next_day].map(|text| sha256_of(text.as_bytes())))
    }

    async fn touch_inputs_text(&mut self, day: Day) -> Result<String, BillingError> {
        let sha256 = match self.touch_inputs.get(&day) {
            Some(known) => known.clone(),
            None => TouchInputs::of(self.database, day).await?.map(|inputs| inputs.sha256),
        };
        let text = format!(" {}", sha256.as_deref().unwrap_or_default());
        self.touch_inputs.insert(day, sha256);
        Ok(text)
    }

    async fn credit(
        &self,
        search: &Search<'_>,
        conversions: DayConversions,
        clock: &dyn Clock,
    ) -> Result<Vec<Finished<Written>>, BillingError> {
        let Search { work, day, .. } = *search;
        let windows = work.share(day, &self.windows).await?;
        let sums = paths_of(search, conversions, &windows).await?.sum(work, day).await?;
        let mut parts = work.parts(day, vec![sums], MEMORY_FACTOR).await?;
        parts.iter_mut().for_each(|part| part.inputs.push(windows.clone()));
        let credits = Credits { day, attempt_ms: clock.now_ms() };
        Ok(work.run(parts.into_iter().map(|part| part.with(day, credits)).collect()).await?)
    }

    async fn attribute_day(
        &mut self,
        session: &mut LockSession,
        day: Day,
        [of_window, with_next_day]: [String; 2],
        clock: &dyn Clock,
    ) -> Result<AttributedDay, BillingError> {
        let (database, store) = (self.database, self.store);
        let cipher = UserCipher(PrivacyRequests { database, store }.secret().await?.subject_key());
        let held = database.hold_archive_files().await?;
        let (mut touches, mut unbilled_days) = (Vec::new(), Vec::new());
        for day in days_of_window(day) {
            touches.push(DayTouches::of(database, store, day, cipher, self.options, None).await?);
            if self.days_with_clicks.contains(&day) && self.touch_inputs.get(&day) == Some(&None) {
                unbilled_days.insert(0, day);
            }
        }
        let work = self.options.open(database, store).await?;
        let mut conversions = DayConversions::of(&work, day, cipher).await?;
        let DayFacts { unmatched_retractions: unmatched, late_retractions: late, needs_next_day, retracted_days } =
            std::mem::take(&mut conversions.facts);
        // Record the retracted days before storing the result, because a stored day is not read again after a crash.
        note_retracted_days(database, day, &retracted_days).await?;
        self.retracted_days.extend(retracted_days);
        let (next_day, inputs_sha256) = if needs_next_day {
            (DayTouches::of(database, store, day_after(day), cipher, self.options, Some(&work)).await?, with_next_day)
        } else {
            (DayTouches::default(), of_window)
        };
        let search = Search { work: &work, day, days: &touches, next_day: &next_day, cipher };
        let credited = self.credit(&search, conversions, clock).await?;
        let step = self.options.progress.step("write credits", 1);
        let totals = tuples(&work, &pieces_of(&credited, TOTALS));
        let campaign_sums = tuples(&work, &pieces_of(&credited, CAMPAIGN_SUMS));
        let Written { files, hash, conversions, unattributed_conversions } =
            credited.into_iter().map(|task| task.output).fold(Written::default(), Written::and);
        let is_unchanged = stored_hash(database, session, day).await? == Some(hash);
        let new = NewAttribution {
            day,
            inputs_sha256,
            result_sha256: hash.to_text(),
            is_unchanged,
            computed_at_ms: clock.now_ms(),
            files,
            totals,
            campaign_sums,
        };
        let revision = replace_attribution(&work.reports, session, new).await?;
        step.finish_task();
        work.close_part().await;
        drop(held);
        if let Some(first) = unbilled_days.first() {
            tracing::warn!(%day, %first, days = unbilled_days.len(), "attribution leaves out the clicks of days \
                without a billing run; run `clicktally billing run`, and the next attribution restates the day");
        }
        if unmatched.count > 0 {
            tracing::warn!(%day, unmatched_retractions = unmatched.count, event_ids = ?unmatched.event_ids,
                "retractions match no conversion: send them with the advertiser_id and event_id of their \
                conversions, and a timestamp up to 30 days after theirs");
        }
        if late.count > 0 {
            tracing::warn!(%day, late_retractions = late.count, event_ids = ?late.event_ids,
                "retractions match only repeats of this day, and their conversions still count: send them again \
                with the timestamp of the conversion's first report");
        }
        tracing::info!(%day, revision, conversions, unattributed_conversions, "attribution run");
        Ok(AttributedDay {
            day,
            revision,
            is_unchanged,
            conversions,
            unattributed_conversions,
            unmatched_retractions: unmatched.count,
            unbilled_days,
            expired_days: self.expired_in_window(day),
        })
    }
}
