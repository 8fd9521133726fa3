//! The part of a report that the copies of cold days answer. It applies the rules of `report_sql`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use sqlx::PgConnection;

use crate::binary_copy::Fields;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::{CountsRow, Kind, Selection};
use crate::reports::rules::question::{ReportQuestion, ReportSubject};
use crate::reports::rules::report_counts::{Billed, ReportCounts, ReportKey};
use crate::reports::rules::report_parts::{DAY_MINUTES, Parts};
use crate::row_filter::has_dimensions;

/// Splits the times on `cold` days off `parts`, and returns them. Hours and days are split off only if `is_by_ad`,
/// because PostgreSQL keeps the other sums. `ends` lists the minutes at which a day's files end; PostgreSQL has the
/// rest of that day.
pub(super) fn take_cold(parts: &mut Parts, cold: &[Day], ends: &[Minute], is_by_ad: bool) -> Parts {
    let take = |ranges: &mut Vec<Range<Minute>>| {
        let mut sides = [Vec::<Range<Minute>>::new(), Vec::new()];
        for mut range in std::mem::take(ranges) {
            while !range.is_empty() {
                let begin = Minute(range.start.0 - range.start.0 % DAY_MINUTES);
                let next_day = Minute(begin.0 + DAY_MINUTES);
                let cold_end = ends.iter().copied().find(|end| (begin..next_day).contains(end)).unwrap_or(next_day);
                let is_cold = range.start < cold_end
                    && cold.binary_search_by_key(&begin.start_ms(), |day| day.start_ms()).is_ok();
                let end = range.end.min(if is_cold { cold_end } else { next_day });
                let side = &mut sides[usize::from(is_cold)];
                match side.last_mut().filter(|last| last.end == range.start) {
                    Some(last) => last.end = end,
                    None => side.push(range.start..end),
                }
                range.start = end;
            }
        }
        let [warm, cold] = sides;
        *ranges = warm;
        cold
    };
    let mut taken =
        Parts { minutes: take(&mut parts.minutes), quarters: take(&mut parts.quarters), ..Parts::default() };
    if is_by_ad {
        (taken.hours, taken.days) = (take(&mut parts.hours), take(&mut parts.days));
    }
    taken
}

/// The first rows after the question's cursor, summed from the files of cold days.
pub(super) struct ColdRows<'a> {
    pub(crate) question: &'a ReportQuestion,
    pub(super) billed_days: &'a BTreeSet<Minute>,
    /// Whether this minute of a campaign is read from PostgreSQL and the archive, instead of from a replica.
    pub(super) is_written: &'a (dyn Fn(u64, Minute) -> bool + Sync),
    pub(crate) rows: BTreeMap<ReportKey, ReportCounts>,
    pub(super) rows_read: u64,
    /// Rows at or after this key are ignored, because earlier rows already fill the page.
    pub(crate) end: Option<ReportKey>,
}

impl ColdRows<'_> {
    pub(crate) async fn read(
        &mut self,
        t: &mut PgConnection,
        reports: &ReportStore,
        cold: &[Day],
        parts: &Parts,
    ) -> Result<(), DatabaseError> {
        let subject = match &self.question.subject {
            ReportSubject::Campaigns(ids) => (Some(ids.as_slice()), None),
            ReportSubject::Ad(ad) => (None, Some(*ad)),
            ReportSubject::AdInCampaigns(ad, ids) => (Some(ids.as_slice()), Some(*ad)),
            ReportSubject::AllCampaigns => (None, None),
        };
        let levels: [(&[Kind], _); 4] = [
            (&[Kind::Minute, Kind::Unbilled], &parts.minutes),
            (&[Kind::Quarter, Kind::Unbilled], &parts.quarters),
            (&[Kind::Hour], &parts.hours),
            (&[Kind::Day], &parts.days),
        ];
        for (kinds, times) in levels.into_iter().filter(|(_, times)| !times.is_empty()) {
            let selection = Selection::of(t, reports, cold, times, subject).await?;
            for &kind in kinds {
                let mut files = selection.read(t, reports, kind).await?;
                while let Some(tuples) = files.try_next().await? {
                    for fields in Fields::of_tuples(&tuples) {
                        self.add(CountsRow::of(fields, kind)?);
                        tokio::task::coop::consume_budget().await;
                    }
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, row: CountsRow<'_>) {
        let ReportQuestion { breakdown, bounds, filter, after, rows_max, .. } = self.question;
        if !has_dimensions(*filter, row.dimensions) || !(self.is_written)(row.campaign_id, row.begins) {
            return;
        }
        self.rows_read += 1;
        let shown = |is_asked: bool, text: &str| if is_asked { text.to_owned() } else { String::new() };
        let key = ReportKey {
            begins: bounds[bounds.partition_point(|bound| *bound <= row.begins) - 1],
            campaign_id: if breakdown.by_campaign { row.campaign_id } else { 0 },
            ad_id: if breakdown.by_ad { row.ad_id } else { 0 },
            dimensions: std::array::from_fn(|place| shown(breakdown.by_dimension[place], row.dimensions[place])),
        };
        if after.as_ref().is_some_and(|after| key <= *after) || self.end.as_ref().is_some_and(|end| key >= *end) {
            return;
        }
        let billed = self.billed_days.contains(&Minute(row.begins.0 - row.begins.0 % DAY_MINUTES)).then(|| Billed {
            clicks: row.counts.clicks,
            billed_micros: row.counts.spend_micros.saturating_sub(row.unbilled_micros),
            given_away_micros: row.given_away_micros,
        });
        let (campaign_text, ad_text) =
            (shown(breakdown.by_campaign, row.campaign_text), shown(breakdown.by_ad, row.ad_text));
        let counts = ReportCounts { billed, campaign_text, ad_text, ..row.counts }.of_campaign(row.campaign_id);
        let known = self.rows.len();
        self.rows.entry(key).or_default().merge(counts);
        // Keep one row more than a page, to show that more rows follow. Trim only occasionally, because trimming scans
        // the rows.
        let kept = rows_max.saturating_add(1);
        if self.rows.len() > known && self.rows.len().is_multiple_of(kept.saturating_mul(2)) {
            let mut with_clicks = self.rows.iter().filter(|(_, counts)| counts.clicks > 0 || counts.invalid_clicks > 0);
            if let Some(end) = with_clicks.nth(kept).map(|(key, _)| key.clone()) {
                self.rows.split_off(&end);
                self.end = Some(end);
            }
        }
    }
}
