//! The rules that need only the last 60 seconds of one subject. The scorer and the review share them.
//!
//! A rule that fires marks every click that made it fire. No rule looks at earlier marks, so the result for a click
//! depends only on the clicks within 60 seconds of it.

use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::fault::is_broken;

use crate::finding::Finding;
use crate::reason::Reason;
use crate::seen::{Seen, spread};
use crate::settings::Thresholds;

const SECOND_MS: u64 = 1_000;
/// A phone changes between roaming, Wi-Fi and a VPN. More networks in 60 seconds are a second sign beside geography.
const NETWORKS_MAX: usize = 7;
/// One person has a phone and a computer. More agents in 60 seconds are a second sign beside geography.
const AGENTS_MAX: usize = 2;

/// True if the rule is on and the count is above its threshold.
pub(crate) fn exceeds(count: usize, threshold: u32) -> bool {
    threshold != 0 && count > threshold as usize
}

/// A subject without a user id may be a crowd behind one address. A crowd spreads its clicks, so such a subject must
/// give four fifths of them to one campaign before that counts against it. Behind a relay it is a crowd anyway.
pub(crate) fn is_single_minded(click: &Seen, on_campaign: usize, clicks: usize) -> bool {
    click.has_user || (on_campaign * 5 >= clicks * 4 && !click.is_relay)
}

/// Whether some clicks of one user id may be those of several people. Only the whole day tells.
pub(crate) fn may_be_crowd(clicks: &[Seen], chosen: &[usize]) -> bool {
    let has_several = |of: fn(&Seen) -> u64| {
        let values = || chosen.iter().map(|&at| of(&clicks[at])).filter(|value| *value != 0);
        let first = values().next();
        let second = values().find(|value| Some(*value) != first);
        values().any(|value| Some(value) != first && Some(value) != second)
    };
    chosen.len() > AGENTS_MAX && has_several(|click| click.network) && has_several(|click| click.agent.into())
}

#[derive(Default)]
pub(crate) struct MinuteRules {
    /// Leaves to the review what [`may_be_crowd`].
    pub(crate) spares_crowds: bool,
    window: Vec<usize>,
    scratch: Vec<u64>,
}

impl MinuteRules {
    /// Judges the click at `newest`. `earlier` gives the judged click of the same subject before a given one.
    pub(crate) fn judge(
        &mut self,
        clicks: &mut [Seen],
        newest: usize,
        earlier: impl Fn(usize) -> Option<usize>,
        limits: &Thresholds,
        findings: &mut Vec<Finding>,
    ) {
        // Most subjects have one click, and no count can be too high then.
        if earlier(newest).is_some() {
            self.count(clicks, newest, earlier, limits, findings);
        }
        let click = &mut clicks[newest];
        if exceeds(click.reputation.into(), limits.reputation.into()) {
            click.mark(Reason::Reputation, click.event_time_ms, findings);
        }
    }

    fn count(
        &mut self,
        clicks: &mut [Seen],
        newest: usize,
        earlier: impl Fn(usize) -> Option<usize>,
        limits: &Thresholds,
        findings: &mut Vec<Finding>,
    ) {
        let now_ms = clicks[newest].event_time_ms;
        let is_within = |click: &Seen, span_ms: UnixMillis| now_ms - click.event_time_ms < span_ms;
        // A longer window changes no result of velocity, and would make a flood cost quadratic time.
        let counts = [
            limits.clicks_per_minute,
            limits.clicks_per_second,
            limits.campaign_clicks_per_minute,
            limits.data_centre_clicks_per_minute,
        ];
        let clicks_max = counts.into_iter().fold(Thresholds::default().clicks_per_minute, u32::max) as usize + 1;
        let span_ms = if is_broken("velocity-by-calendar") { now_ms % WINDOW_MS + 1 } else { WINDOW_MS };
        self.window.clear();
        let chain = std::iter::successors(Some(newest), |&at| earlier(at));
        self.window.extend(chain.take_while(|&at| is_within(&clicks[at], span_ms)).take(clicks_max));

        let window = &self.window;
        if self.spares_crowds && may_be_crowd(clicks, window) {
            return;
        }
        let mut mark = |clicks: &mut [Seen], reason, is_meant: &dyn Fn(&Seen) -> bool| {
            for &at in window {
                if is_meant(&clicks[at]) {
                    clicks[at].mark(reason, now_ms, findings);
                }
            }
        };
        if exceeds(window.len(), limits.clicks_per_minute) {
            return mark(clicks, Reason::Velocity, &|_| true);
        }
        let in_second = |click: &Seen| is_within(click, SECOND_MS);
        if exceeds(window.iter().take_while(|&&at| in_second(&clicks[at])).count(), limits.clicks_per_second) {
            mark(clicks, Reason::Burst, &in_second);
        }
        let campaign_id = clicks[newest].campaign_id;
        let on_campaign = window.iter().filter(|&&at| clicks[at].campaign_id == campaign_id).count();
        if exceeds(on_campaign, limits.campaign_clicks_per_minute)
            && is_single_minded(&clicks[newest], on_campaign, window.len())
        {
            mark(clicks, Reason::Drain, &|click| click.campaign_id == campaign_id);
        }
        if exceeds(window.len(), limits.countries_per_minute) {
            let seen = || window.iter().map(|&at| &clicks[at]);
            let mut distinct = |of: fn(&Seen) -> u64| spread(seen().map(of), &mut self.scratch).0;
            if exceeds(distinct(|click| click.country.into()), limits.countries_per_minute)
                && (distinct(|click| click.network) > NETWORKS_MAX
                    || distinct(|click| click.agent.into()) > AGENTS_MAX
                    || seen().any(|click| exceeds(usize::from(click.reputation) * 2, limits.reputation.into()))
                    || is_broken("geography-decides-alone"))
            {
                mark(clicks, Reason::Geography, &|_| true);
            }
        }
        let hosted = window.iter().filter(|&&at| clicks[at].is_data_centre).count();
        if exceeds(hosted, limits.data_centre_clicks_per_minute) {
            mark(clicks, Reason::DataCentre, &|click| click.is_data_centre);
        }
    }
}
