//! The recent terms of one campaign, so that a click is charged by those of its own minute.

use clicktally_proto::account::{DailyBudget, LineTerms, Offsets, RECENT_DAYS};
use clicktally_proto::delivery::LocalTime;
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

/// Enough for an edit every ten minutes of the two days in which a verdict can change a budget.
const REVISIONS_MAX: usize = 288;

/// What one revision of a campaign's terms says about money.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Terms {
    pub(crate) from_ms: UnixMillis,
    pub(crate) price_micros: Micros,
    /// 0 for the terms of a stop.
    pub(crate) budget_micros: Micros,
    pub(crate) daily_budget_micros: Option<Micros>,
}

/// Terms with the time zone of their daily budget.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InForce<'a> {
    pub(crate) terms: Terms,
    pub(crate) zone: Option<&'a LocalTime>,
}

impl InForce<'_> {
    pub(crate) fn line_terms(self, minute: Minute) -> LineTerms {
        let Terms { from_ms, budget_micros, daily_budget_micros, .. } = self.terms;
        let daily = daily_budget_micros.zip(self.zone).map(|(budget_micros, zone)| {
            let day = zone.day(minute);
            DailyBudget { day, midnight: zone.begins(day), budget_micros }
        });
        LineTerms { from_ms, budget_micros, daily }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Replaced {
    terms: Terms,
    /// Only if the next revision has another zone.
    zone: Option<LocalTime>,
    /// How far the shards had counted when the next revision came.
    counted_to: Offsets,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TermsHistory {
    /// The oldest first. The catalogue has the terms in force.
    replaced: Vec<Replaced>,
    /// Clicks before these offsets were charged nothing, or by terms that are forgotten.
    pub(crate) known_from: Offsets,
}

impl TermsHistory {
    /// The terms for clicks of this minute: the newest that begin before its end, or else the oldest that are known.
    /// `counted_at`: the salt and offset of a click that was charged already, before any later revision came.
    pub(crate) fn of<'a>(&'a self, now: InForce<'a>, minute: Minute, counted_at: Option<(usize, u64)>) -> InForce<'a> {
        let mut found = now;
        for Replaced { terms, zone, counted_to } in self.replaced.iter().rev() {
            let has_begun = found.terms.from_ms < minute.end_ms() || is_broken("charged-at-new-terms");
            let was_known = counted_at.is_none_or(|(salt, offset)| offset >= counted_to[salt]);
            if has_begun && (was_known || is_broken("credit-at-new-price")) {
                break;
            }
            found = InForce { terms: *terms, zone: zone.as_ref().or(found.zone) };
        }
        found
    }

    /// Keeps terms that were just replaced, and forgets those that ended before the recent days.
    pub(crate) fn replace(&mut self, replaced: InForce<'_>, next_zone: Option<&LocalTime>, counted_to: Offsets) {
        let zone = replaced.zone.filter(|zone| next_zone != Some(zone)).cloned();
        self.replaced.push(Replaced { terms: replaced.terms, zone, counted_to });
        // Measured from the replaced terms, so that one edit by a wrong clock forgets nothing.
        let oldest_ms = replaced.terms.from_ms.saturating_sub(u64::from(RECENT_DAYS) * DAY_MS);
        while self.replaced.get(1).is_some_and(|second| second.terms.from_ms < oldest_ms)
            || self.replaced.len() > REVISIONS_MAX
        {
            self.known_from = self.replaced.remove(0).counted_to;
        }
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(self.replaced.as_slice())
    }

    pub(super) fn begin_log(&mut self) {
        self.known_from = Offsets::default();
        self.replaced.iter_mut().for_each(|replaced| replaced.counted_to = Offsets::default());
    }
}
