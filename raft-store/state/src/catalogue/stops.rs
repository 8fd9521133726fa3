//! Since when campaigns are stopped, and from when on their clicks are given away.
//!
//! A campaign is stopped while it is paused, archived or past the end of its flight, and stays so until a flight begins.
//! A campaign whose start is postponed is stopped from when it would have run.
//! After the group's delay it gets a revision of its terms that gives its clicks away, and its resumption gets one that
//! bills them again. So a stop reaches the batch, the journal and a restore on the path that all terms take.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use clicktally_proto::command::PlannedTerms;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use serde::{Deserialize, Serialize};

use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

const RULE: Field<Option<StopRule>> = Field { tag: Tag::StopRule, before: || None };
const FOLLOWS_FLIGHTS: Field<bool> = Field { tag: Tag::FollowsFlights, before: bool::default };
const REPLACED: Field<BTreeSet<u64>> = Field { tag: Tag::ReplacedStops, before: BTreeSet::new };

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StopRule {
    /// Delay between a stop and the first click that is given away. `None`: the clicks of a stopped campaign are always
    /// billed.
    pub(crate) free_after_ms: Option<u64>,
    /// When the rule was set. No earlier click is given away, so that final days do not change.
    pub(crate) since_ms: UnixMillis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stop {
    /// Start of the stop, which is in the future for a flight that has not ended yet. Once the stop is enacted: the
    /// time from which clicks are given away.
    pub(crate) since_ms: UnixMillis,
    /// The terms in force give their clicks away.
    pub(crate) is_enacted: bool,
    /// When the stop ends by itself: the start of the flight, if the campaign is only waiting for it.
    pub(crate) resumes_ms: Option<UnixMillis>,
}

impl Stop {
    /// A campaign's stop after a change at `now_ms`. `runs_ms`: when its new state and flight let it run. A campaign that
    /// stays stopped keeps its stop, so no edit makes its clicks billable again.
    pub(crate) fn after(before: Option<Stop>, now_ms: UnixMillis, runs_ms: Range<UnixMillis>) -> Option<Stop> {
        let resumes_ms = (now_ms < runs_ms.end).then_some(runs_ms.start);
        let kept = before.filter(|stop| stop.has_begun(now_ms) && !runs_ms.contains(&now_ms));
        let new = Stop { since_ms: runs_ms.end.max(now_ms), is_enacted: false, resumes_ms: None };
        kept.map(|stop| Stop { resumes_ms, ..stop }).or((runs_ms.end < UnixMillis::MAX).then_some(new))
    }

    /// As [`Stop::after`], but the flight decides when a new stop begins. `ran_ms`: `runs_ms` before the change.
    pub(crate) fn by_flight(
        before: Option<Stop>,
        now_ms: UnixMillis,
        ran_ms: &Range<UnixMillis>,
        runs_ms: Range<UnixMillis>,
    ) -> Option<Stop> {
        if runs_ms.is_empty() || runs_ms.contains(&now_ms) || before.is_some_and(|stop| stop.has_begun(now_ms)) {
            return Stop::after(before, now_ms, runs_ms);
        }
        if runs_ms.end <= now_ms {
            return Some(Stop { since_ms: runs_ms.end, is_enacted: false, resumes_ms: None });
        }
        let postponed_before = before.filter(|stop| stop.resumes_ms.is_some()).map(|stop| stop.since_ms);
        let would_run_ms = postponed_before.or((now_ms < ran_ms.end).then_some(ran_ms.start.max(now_ms)));
        match would_run_ms.filter(|since_ms| *since_ms < runs_ms.start && !is_broken("postponed-start-billed")) {
            Some(since_ms) => Some(Stop { since_ms, is_enacted: false, resumes_ms: Some(runs_ms.start) }),
            None => Stop::after(before, now_ms, runs_ms),
        }
    }

    fn has_begun(&self, now_ms: UnixMillis) -> bool {
        self.is_enacted || self.since_ms <= now_ms
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stops {
    /// The group's rule for stops. `None`: stops are not tracked, as in older builds.
    pub(crate) rule: Option<StopRule>,
    /// Whether new stops are computed by [`Stop::by_flight`]. If so, the rule's start time limits only the stops that
    /// existed when the rule was set.
    pub(crate) follows_flights: bool,
    by_campaign: BTreeMap<CampaignId, Stop>,
    /// Index of the stops that are not enacted, by start time. It is derived, so snapshots do not store it.
    waiting: BTreeSet<(UnixMillis, CampaignId)>,
    /// Index of the stops that end with the start of a flight, by that time. It is derived too.
    resuming: BTreeSet<(UnixMillis, CampaignId)>,
    /// The revisions that gave their clicks away, among the replaced terms that PostgreSQL may lack.
    pub(super) replaced: BTreeSet<u64>,
}

impl Stops {
    pub(crate) fn all(&self) -> &BTreeMap<CampaignId, Stop> {
        &self.by_campaign
    }

    pub(crate) fn get(&self, campaign: CampaignId) -> Option<Stop> {
        self.by_campaign.get(&campaign).copied()
    }

    pub(crate) fn is_enacted(&self, campaign: CampaignId) -> bool {
        self.get(campaign).is_some_and(|stop| stop.is_enacted)
    }

    /// Returns whether the campaign had no stop.
    pub(crate) fn set(&mut self, campaign: CampaignId, stop: Option<Stop>) -> bool {
        let before = self.by_campaign.remove(&campaign);
        self.by_campaign.extend(stop.map(|stop| (campaign, stop)));
        if let Some(before) = before {
            self.waiting.remove(&(before.since_ms, campaign));
            self.resuming.remove(&(before.resumes_ms.unwrap_or_default(), campaign));
        }
        self.resuming.extend(stop.and_then(|stop| stop.resumes_ms).map(|resumes_ms| (resumes_ms, campaign)));
        self.waiting.extend(stop.filter(|stop| !stop.is_enacted).map(|stop| (stop.since_ms, campaign)));
        before.is_none()
    }

    /// The time from which clicks are given away, for a stop that began at `since_ms`.
    pub(crate) fn free_from_ms(&self, since_ms: UnixMillis) -> Option<UnixMillis> {
        let rule = self.rule?;
        let is_limited = !self.follows_flights || is_broken("backdated-end-billed");
        Some(since_ms.saturating_add(rule.free_after_ms?).max(if is_limited { rule.since_ms } else { 0 }))
    }

    /// Keeps the stops that are not enacted yet from giving away clicks from before the rule.
    pub(crate) fn limit_to_rule(&mut self) {
        let Some(StopRule { free_after_ms: Some(delay_ms), since_ms }) = self.rule else { return };
        let since_ms = since_ms.saturating_sub(delay_ms);
        for (_, campaign) in Vec::from_iter(self.waiting.range(..(since_ms, 0)).copied()) {
            self.set(campaign, self.get(campaign).map(|stop| Stop { since_ms, ..stop }));
        }
    }

    /// When the campaign's stop is next to be enacted or to end.
    pub(crate) fn next_step_ms(&self, campaign: CampaignId) -> Option<UnixMillis> {
        let stop = self.get(campaign)?;
        self.free_from_ms(stop.since_ms).filter(|_| !stop.is_enacted).into_iter().chain(stop.resumes_ms).min()
    }

    /// The next step of each stop, up to this time: first the ends, then the enactments, each by time.
    pub(crate) fn steps_until(&self, until_ms: UnixMillis) -> [impl Iterator<Item = PlannedTerms>; 2] {
        [(&self.resuming, false), (&self.waiting, true)].map(|(stops, is_delayed)| {
            let steps = stops.iter().map_while(move |&(at_ms, campaign_id)| {
                let at_ms = if is_delayed { self.free_from_ms(at_ms)? } else { at_ms };
                (at_ms <= until_ms).then_some(PlannedTerms { campaign_id, effective_from_ms: at_ms })
            });
            steps.filter(|step| self.next_step_ms(step.campaign_id) == Some(step.effective_from_ms))
        })
    }

    /// Writes the snapshot head. The stops themselves have chunks of their own.
    pub(super) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        head.put_if_set(&RULE, &self.rule)?;
        head.put_if_set(&FOLLOWS_FLIGHTS, &self.follows_flights)?;
        head.put_if_set(&REPLACED, &self.replaced)
    }

    pub(super) fn take(head: &mut HeadReader) -> Result<Stops, HeadError> {
        Ok(Stops {
            rule: head.take_if_set(&RULE)?,
            follows_flights: head.take_if_set(&FOLLOWS_FLIGHTS)?,
            replaced: head.take_if_set(&REPLACED)?,
            ..Stops::default()
        })
    }
}
