//! The rules that need the whole day of one subject.

use clicktally_proto::click::shared_id::is_crowd;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;

use crate::finding::Finding;
use crate::reason::Reason;
use crate::rules::{exceeds, is_single_minded};
use crate::seen::{Seen, spread};
use crate::settings::Thresholds;

/// A user may be active on all campaigns together in so many times the minutes that one campaign allows.
const ALL_CAMPAIGNS_FACTOR: u32 = 5;
/// A traveller sees so many countries in a day, and a person has so many agents.
const COUNTRIES_MAX: usize = 4;
const AGENTS_MAX: usize = 4;

/// Whether many people share the subject's user id. Each address with its agent is then judged by itself.
pub(super) fn is_shared_id(day: &[Seen]) -> bool {
    let distinct = |of: fn(&Seen) -> u64| spread(day.iter().map(of), &mut Vec::new()).0;
    day.len() > AGENTS_MAX
        && is_crowd(day.len(), distinct(|click| click.network), distinct(|click| click.agent.into()))
        && !is_broken("shared-id-is-one-person")
}

/// `day` has the subject's judged clicks, in order. It is left in another order.
pub(super) fn judge(day: &mut [Seen], limits: &Thresholds, now_ms: UnixMillis, findings: &mut Vec<Finding>) {
    let (clicks, minutes_max) = (day.len(), limits.campaign_minutes_per_day);
    if !exceeds(clicks, minutes_max) && !exceeds(clicks, limits.networks_per_day) {
        return;
    }
    let mut mark =
        |clicks: &mut [Seen], reason| clicks.iter_mut().for_each(|click| click.mark(reason, now_ms, findings));
    if rotates(day, limits) {
        return mark(day, Reason::Rotation);
    }
    if day[0].has_user && exceeds(active_minutes(day), minutes_max.saturating_mul(ALL_CAMPAIGNS_FACTOR)) {
        return mark(day, Reason::SlowDrip);
    }
    day.sort_unstable_by_key(|click| (click.campaign_id, click.order()));
    for campaign in day.chunk_by_mut(|a, b| a.campaign_id == b.campaign_id) {
        if exceeds(active_minutes(campaign), minutes_max) && is_single_minded(&campaign[0], campaign.len(), clicks) {
            mark(campaign, Reason::SlowDrip);
        }
    }
}

fn active_minutes(clicks: &[Seen]) -> usize {
    clicks.chunk_by(|a, b| a.minute_ms() == b.minute_ms()).count()
}

/// Mobile networks and relays also give a person many addresses, so the networks need a second sign: the user
/// hardly ever returns to one, or changes country or agent too often.
fn rotates(day: &[Seen], limits: &Thresholds) -> bool {
    let mut scratch = Vec::new();
    let mut spread = |of: fn(&Seen) -> u64| spread(day.iter().map(of), &mut scratch);
    let networks = spread(|click| click.network).0;
    exceeds(networks, limits.networks_per_day)
        && (networks * 4 > day.len() * 3
            || spread(|click| click.country.into()).0 > COUNTRIES_MAX
            || spread(|click| click.agent.into()).0 > AGENTS_MAX)
}
