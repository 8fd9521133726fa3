//! Which terms a click falls under: the newest revision in effect at its event time.

use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::local_days::{DayBeginning, LocalDaySpan};
use crate::catalog::Terms;
use crate::day::Day;

/// The day on which clocks go back has one hour more.
const LOCAL_DAY_MS_MAX: u64 = 25 * 3_600_000;

/// Clicks of the campaign with event times in `[from_ms, to_ms)` fall under `revision`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermsInterval {
    pub campaign_id: i64,
    pub revision: i64,
    /// What a click costs under these terms, unless it has a lower signed price.
    pub price_micros: Micros,
    pub from_ms: u64,
    pub to_ms: u64,
    /// When the terms came into force. Only the first terms of a campaign cover event times before that, and only for
    /// clicks that arrive after it: an earlier click had no terms, and the stream charged nothing for it.
    pub agreed_ms: u64,
}

impl TermsInterval {
    /// Whether a click with these times falls under this interval. The batch's SQL restates this rule.
    pub fn holds(&self, event_time_ms: u64, arrival_ms: u64) -> bool {
        let is_agreed =
            event_time_ms >= self.agreed_ms || arrival_ms >= self.agreed_ms || is_broken("first-terms-cover-all");
        (self.from_ms..self.to_ms).contains(&event_time_ms) && is_agreed
    }
}

/// All terms of all campaigns.
#[derive(Debug, Clone, Default)]
pub struct TermsTimeline {
    /// All terms, sorted by campaign and revision.
    terms: Vec<Terms>,
}

fn key_of(terms: &Terms) -> (i64, i64) {
    (terms.campaign_id, terms.revision)
}

impl TermsTimeline {
    /// Builds the timeline. Each revision of a campaign must occur only once.
    pub fn new(terms: impl IntoIterator<Item = Terms>) -> TermsTimeline {
        let mut terms = Vec::from_iter(terms);
        terms.sort_unstable_by_key(key_of);
        TermsTimeline { terms }
    }

    pub fn all(&self) -> &[Terms] {
        &self.terms
    }

    pub fn get(&self, campaign_id: i64, revision: i64) -> Option<&Terms> {
        Some(&self.terms[self.terms.binary_search_by_key(&(campaign_id, revision), key_of).ok()?])
    }

    /// The terms of the highest revision.
    pub fn newest(&self, campaign_id: i64) -> Option<&Terms> {
        let up_to = &self.terms[..self.terms.partition_point(|terms| terms.campaign_id <= campaign_id)];
        up_to.last().filter(|terms| terms.campaign_id == campaign_id)
    }

    /// Every campaign's life cut into intervals, one set of terms in each. They cover `[0, u64::MAX)` without gap or
    /// overlap: a click before the first terms falls under the first ones. A higher revision wins from its start on,
    /// also over a lower revision that starts later (the clock of the node that took it may have been behind).
    pub fn intervals(&self) -> Vec<TermsInterval> {
        self.terms.chunk_by(|one, next| one.campaign_id == next.campaign_id).flat_map(intervals_of).collect()
    }

    /// The campaign's revisions from this one on.
    fn since(&self, campaign_id: i64, revision: i64) -> impl Iterator<Item = &Terms> {
        let first = self.terms.partition_point(|terms| key_of(terms) < (campaign_id, revision));
        self.terms[first..].iter().take_while(move |terms| terms.campaign_id == campaign_id)
    }

    /// Whether any terms of the campaign begin before that time.
    pub fn begins_before(&self, campaign_id: i64, time_ms: u64) -> bool {
        self.since(campaign_id, 0).any(|terms| terms.effective_from_ms < time_ms)
    }

    /// The time zone in which a day's clicks under these terms count against a daily budget. Clicks under terms without
    /// a daily budget count against the campaign's next daily budget, in that budget's zone.
    fn budget_zone(&self, day: Day, campaign_id: i64, revision: i64) -> Option<&LocalTime> {
        let own = self.get(campaign_id, revision)?;
        let next = self.since(campaign_id, revision).find(|terms| terms.daily_budget_micros().is_some());
        let counts_them = |next: &&Terms| {
            next.revision == revision
                || next.counts_whole_day && next.effective_from_ms < day.end_ms() + LOCAL_DAY_MS_MAX
        };
        let deciding = next.filter(counts_them).or((!own.counts_whole_day).then_some(own))?;
        Some(&deciding.delivery.as_ref()?.local_time)
    }

    /// The first daily budgets of this day whose local day has begun on the day before.
    pub fn day_beginnings(&self, day: Day) -> Vec<DayBeginning> {
        let is_first = |pair: &&[Terms]| {
            pair[0].campaign_id == pair[1].campaign_id
                && pair[0].daily_budget_micros().is_none()
                && pair[1].daily_budget_micros().is_some()
                && pair[1].counts_whole_day
                && (day.start_ms()..day.end_ms()).contains(&pair[1].effective_from_ms)
        };
        let beginning = |pair: &[Terms]| {
            let Terms { campaign_id, currency, effective_from_ms, .. } = pair[1];
            let Delivery { local_time, .. } = pair[1].delivery.as_ref()?;
            let local_day = local_time.day(Minute::of(effective_from_ms));
            let midnight = local_time.begins(local_day);
            (midnight.start_ms() < day.start_ms()).then_some(DayBeginning {
                campaign_id,
                currency,
                local_day,
                midnight,
            })
        };
        self.terms.windows(2).filter(is_first).filter_map(beginning).collect()
    }

    /// How the terms that are in force on a day divide it into the days of daily budgets.
    pub fn local_days(&self, day: Day) -> Vec<LocalDaySpan> {
        let is_in_force = |interval: &TermsInterval| interval.from_ms < day.end_ms() && interval.to_ms > day.start_ms();
        let intervals = self.intervals().into_iter().filter(is_in_force);
        intervals.flat_map(|interval| self.local_days_of(day, &interval)).collect()
    }

    fn local_days_of(&self, day: Day, interval: &TermsInterval) -> Vec<LocalDaySpan> {
        let TermsInterval { campaign_id, revision: terms_revision, .. } = *interval;
        let Some(local_time) = self.budget_zone(day, campaign_id, terms_revision) else { return Vec::new() };
        let (begins, ends) = (Minute::of(day.start_ms()), Minute::of(day.end_ms()));
        let mut spans = Vec::new();
        let mut from = begins;
        while from < ends {
            let local_day = local_time.day(from);
            let to = local_time.begins(local_day.next()).min(ends);
            assert!(to > from, "a local day ends after each of its minutes");
            spans.push(LocalDaySpan { campaign_id, terms_revision, minutes: from..to, local_day });
            from = to;
        }
        spans
    }
}

/// Cuts all time into intervals of terms. `revisions` must be all revisions of one campaign.
fn intervals_of(revisions: &[Terms]) -> Vec<TermsInterval> {
    let campaign_id = revisions[0].campaign_id;
    let shift_ms = u64::from(is_broken("price-interval-shifted"));
    let start = |terms: &Terms| (terms.effective_from_ms + shift_ms, terms.revision, terms.cost_per_click_micros);
    let mut starts = Vec::from_iter(revisions.iter().map(start));
    starts.sort_unstable();
    let mut intervals: Vec<TermsInterval> = Vec::new();
    let mut began_ms = 0;
    for (from_ms, revision, price_micros) in starts {
        let interval =
            TermsInterval { campaign_id, revision, price_micros, from_ms, to_ms: u64::MAX, agreed_ms: from_ms };
        match intervals.last_mut() {
            None => intervals.push(TermsInterval { from_ms: 0, ..interval }),
            Some(before) if revision < before.revision => continue,
            // The previous revision was replaced at the instant it began, so it was never in effect.
            Some(before) if began_ms == from_ms => (before.revision, before.price_micros) = (revision, price_micros),
            Some(before) => {
                before.to_ms = from_ms;
                intervals.push(interval);
            }
        }
        began_ms = from_ms;
    }
    assert!(
        intervals.windows(2).all(|pair| pair[0].to_ms == pair[1].from_ms && pair[0].revision < pair[1].revision),
        "intervals follow each other without gap or overlap, and later ones have higher revisions"
    );
    assert!(
        intervals.first().is_none_or(|first| first.from_ms == 0)
            && intervals.last().is_none_or(|last| last.to_ms == u64::MAX),
        "the intervals of a campaign cover all time"
    );
    intervals
}
