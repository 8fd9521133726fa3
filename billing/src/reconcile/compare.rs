//! What stream and batch have of one campaign, summed window by window. Sums over different minutes can be merged. Pure.

use std::collections::BTreeMap;

use clicktally_database::Day;
use clicktally_database::billing::{DifferingWindow, PricedClicks};
use clicktally_proto::event_time::UnixMillis;
use serde::{Deserialize, Serialize};

use super::amounts::AmountSums;
use super::explain::{Cause, ComparedWindow, explain};
use super::final_before::FinalBefore;
use crate::bill::Terms;

/// Terms that began at least this long before a day have priced all of its clicks.
const SETTLED_MS: u64 = 3_600_000;

/// Clicks of a window that only one side counts as valid, by known cause. [`ComparedWindow`] describes the fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OneSided {
    pub late: i64,
    pub skipped: i64,
    pub imported: i64,
    pub assigned: i64,
    pub collisions: i64,
    pub made_valid: i64,
    pub made_invalid: i64,
    pub strayed_copies: i64,
}

impl OneSided {
    pub(super) fn counts(&mut self) -> [&mut i64; 8] {
        let OneSided { late, skipped, imported, assigned, collisions, made_valid, made_invalid, strayed_copies } = self;
        [late, skipped, imported, assigned, collisions, made_valid, made_invalid, strayed_copies]
    }

    pub(super) fn add(&mut self, mut other: OneSided) {
        self.counts().into_iter().zip(other.counts()).for_each(|(own, other)| *own += *other);
    }
}

/// A campaign that may have had several prices on a day. Its amounts are compared minute by minute.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Repriced {
    /// The campaign's terms, sorted by revision, without names and deliveries.
    terms: Vec<Terms>,
    backdated_at_ms: UnixMillis,
}

impl Repriced {
    /// Finds the campaigns that may have had several prices on the day. `backdatings` holds when each campaign got
    /// backdated first terms.
    pub fn all(day: Day, terms: &[Terms], backdatings: &BTreeMap<i64, UnixMillis>) -> BTreeMap<i64, Repriced> {
        let mut all: BTreeMap<i64, Repriced> = BTreeMap::new();
        for terms in terms {
            let campaign = all.entry(terms.campaign_id).or_default();
            campaign.terms.push(Terms { name: String::new(), delivery: None, ..*terms });
            campaign.backdated_at_ms = backdatings.get(&terms.campaign_id).copied().unwrap_or(0);
        }
        all.retain(|_, Repriced { terms, backdated_at_ms }| {
            terms.sort_unstable_by_key(|terms| terms.revision);
            let begins_ms = terms.iter().map(|terms| terms.effective_from_ms).min().unwrap_or(0);
            begins_ms.max(*backdated_at_ms) + SETTLED_MS > day.start_ms()
                || terms.iter().any(|other| other.cost_per_click_micros != terms[0].cost_per_click_micros)
        });
        all
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ComparedCampaign {
    pub(super) batch_clicks: i64,
    pub(super) stream_clicks: i64,
    /// The differences of the campaign's windows by cause: their signed sum, and the sum of their absolute values.
    pub(super) causes: BTreeMap<Cause, (i64, u64)>,
    /// Amounts that were compared minute by minute. Used only for a [`Repriced`] campaign.
    pub(super) by_minute: AmountSums,
    /// The day's clicks as one row, dated at their last minute. Used only for a campaign that is not [`Repriced`].
    pub(super) whole_day: Option<PricedClicks>,
}

impl ComparedCampaign {
    /// Explains one window, adds its differences to the sums, and returns them by cause. Empty if both sides agree.
    pub fn add_window(
        &mut self,
        window: &DifferingWindow,
        one_sided: OneSided,
        final_before: &FinalBefore,
    ) -> BTreeMap<Cause, i64> {
        let DifferingWindow { batch_clicks, batch_invalid, stream_clicks, stream_invalid, .. } = *window;
        if batch_clicks == stream_clicks {
            return BTreeMap::new();
        }
        let OneSided { late, skipped, imported, assigned, collisions, made_valid, made_invalid, strayed_copies } =
            one_sided;
        let causes = explain(&ComparedWindow {
            batch_clicks,
            batch_invalid,
            stream_clicks,
            stream_invalid,
            late,
            skipped,
            imported,
            assigned,
            collisions,
            made_valid,
            made_invalid,
            strayed_copies,
            is_final: window.is_marked_final || final_before.covers(window.campaign_id.cast_unsigned(), window.minute),
        });
        causes.iter().for_each(|(cause, clicks)| self.add_cause(*cause, (*clicks, clicks.unsigned_abs())));
        causes
    }

    fn add_cause(&mut self, cause: Cause, (clicks, absolute): (i64, u64)) {
        let sums = self.causes.entry(cause).or_default();
        *sums = (sums.0.saturating_add(clicks), sums.1.saturating_add(absolute));
    }

    /// Adds all clicks of one minute. `max_ahead_ms` is how far ahead of its arrival a click may be dated.
    pub fn add_minute(&mut self, minute: PricedClicks, repriced: Option<&Repriced>, max_ahead_ms: u64) {
        self.batch_clicks += minute.batch_clicks;
        self.stream_clicks = self.stream_clicks.saturating_add(minute.stream_clicks);
        let Some(&Repriced { ref terms, backdated_at_ms }) = repriced else { return self.add_to_day(minute) };
        self.by_minute.add(&Vec::from_iter(terms), &PricedClicks { backdated_at_ms, ..minute }, max_ahead_ms);
    }

    fn add_to_day(&mut self, more: PricedClicks) {
        let day = self.whole_day.get_or_insert_default();
        (day.campaign_id, day.minute) = (more.campaign_id, day.minute.max(more.minute));
        day.batch_clicks += more.batch_clicks;
        day.stream_clicks = day.stream_clicks.saturating_add(more.stream_clicks);
        day.stream_micros = day.stream_micros.saturating_add(more.stream_micros);
        day.newest_revision = day.newest_revision.max(more.newest_revision);
        more.by_price.into_iter().for_each(|at_price| day.add_at_price(at_price));
    }

    pub(super) fn merge(&mut self, other: ComparedCampaign) {
        self.batch_clicks += other.batch_clicks;
        self.stream_clicks = self.stream_clicks.saturating_add(other.stream_clicks);
        other.causes.into_iter().for_each(|(cause, sums)| self.add_cause(cause, sums));
        self.by_minute.merge(other.by_minute);
        other.whole_day.into_iter().for_each(|more| self.add_to_day(more));
    }
}
