//! The rules as the manual states them, by comparing every click with every other.

use std::collections::{BTreeMap, BTreeSet};

use super::traffic::{BUFFERED_CAMPAIGNS, Click, SHARED_ID, Traffic};

/// The earliest copy of each click, in the order of event time and id.
fn distinct(traffic: &Traffic) -> Vec<&Click> {
    let mut clicks: Vec<&Click> = traffic.clicks.iter().collect();
    clicks.sort_by_key(|click| (click.event_ms, click.id));
    let mut known = BTreeSet::new();
    clicks.retain(|click| known.insert(click.id));
    clicks
}

/// What the scorers find.
pub(super) fn invalid_clicks(traffic: &Traffic) -> BTreeSet<u64> {
    let (limits, clicks) = (traffic.judges.thresholds, distinct(traffic));
    let mut invalid = BTreeSet::new();
    for (at, last) in clicks.iter().enumerate() {
        let is_own = |click: &&Click| match last.user.as_str() {
            "" | SHARED_ID => (&click.address, &click.agent) == (&last.address, &last.agent),
            user => click.user == user,
        };
        let within = |span_ms| {
            let own = clicks[..=at].iter().copied().filter(is_own);
            own.filter(|click| click.event_ms + span_ms > last.event_ms).collect::<Vec<_>>()
        };
        let (minute, second) = (within(60_000), within(1_000));
        let campaign: Vec<&Click> = minute.iter().copied().filter(|click| click.campaign == last.campaign).collect();
        let may_be_crowd = last.user.is_empty() && campaign.len() * 100 < minute.len() * 80;
        let countries: BTreeSet<&str> = minute.iter().map(|click| click.country).collect();
        let agents: BTreeSet<&str> = minute.iter().map(|click| click.agent.as_str()).collect();
        let of_sender = of_sender(&clicks[..=at], 60_000);
        let rules = [
            (of_sender.len() as u32 > limits.address_clicks_per_minute, &of_sender),
            (minute.len() as u32 > limits.clicks_per_minute, &minute),
            (second.len() as u32 > limits.clicks_per_second, &second),
            (campaign.len() as u32 > limits.campaign_clicks_per_minute && !may_be_crowd, &campaign),
            (countries.len() as u32 > limits.countries_per_minute && agents.len() > 2, &minute),
        ];
        invalid.extend(rules.iter().filter(|(fires, _)| *fires).flat_map(|(_, clicks)| *clicks).map(|click| click.id));
    }
    invalid
}

/// The clicks of the last one's sender within the time before it.
fn of_sender<'a>(clicks: &[&'a Click], span_ms: u64) -> Vec<&'a Click> {
    let Some(last) = clicks.last().filter(|last| last.sender.is_some()) else { return Vec::new() };
    clicks
        .iter()
        .copied()
        .filter(|click| click.sender == last.sender && click.event_ms + span_ms > last.event_ms)
        .collect()
}

/// What the night adds: five minutes of one sender with one agent.
pub(super) fn uniform_clicks(traffic: &Traffic) -> BTreeSet<u64> {
    let clicks = distinct(traffic);
    let windows = (0..clicks.len()).map(|at| of_sender(&clicks[..=at], 300_000));
    let busy = windows.filter(|window| window.len() as u32 * 3 > traffic.judges.thresholds.address_clicks_per_minute);
    busy.filter(|window| window.iter().all(|click| click.agent == window[0].agent))
        .flatten()
        .map(|click| click.id)
        .collect()
}

/// Timely clicks by minute, campaign, and whether they are invalid.
pub(super) fn tallies(traffic: &Traffic, invalid: &BTreeSet<u64>) -> BTreeMap<(u64, String, bool), u64> {
    let mut tallies = BTreeMap::new();
    for click in distinct(traffic).into_iter().filter(|click| click.campaign < BUFFERED_CAMPAIGNS) {
        let key = (click.event_ms / 60_000 * 60_000, click.campaign.to_string(), invalid.contains(&click.id));
        *tallies.entry(key).or_default() += 1;
    }
    tallies
}
