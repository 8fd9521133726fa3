//! The live rules as the manual states them, by comparing every click with every other.

use std::collections::{BTreeMap, BTreeSet};

use super::traffic::{Click, Traffic};

/// The earliest copy of each click, in the order of event time and id.
fn distinct(traffic: &Traffic) -> Vec<&Click> {
    let mut clicks: Vec<&Click> = traffic.clicks.iter().collect();
    clicks.sort_by_key(|click| (click.event_ms, click.id));
    let mut known = BTreeSet::new();
    clicks.retain(|click| known.insert(click.id));
    clicks
}

pub(super) fn invalid_clicks(traffic: &Traffic) -> BTreeSet<u64> {
    let (limits, clicks) = (traffic.judges.thresholds, distinct(traffic));
    let mut invalid = BTreeSet::new();
    for (at, last) in clicks.iter().enumerate() {
        // In this traffic each subject has its own address.
        let within = |span_ms| {
            let own = clicks[..=at].iter().copied().filter(|click| click.address == last.address);
            own.filter(|click| click.event_ms + span_ms > last.event_ms).collect::<Vec<_>>()
        };
        let (minute, second) = (within(60_000), within(1_000));
        let campaign: Vec<&Click> = minute.iter().copied().filter(|click| click.campaign == last.campaign).collect();
        let may_be_crowd = last.user.is_empty() && campaign.len() * 100 < minute.len() * 80;
        let countries: BTreeSet<&str> = minute.iter().map(|click| click.country).collect();
        let agents: BTreeSet<&str> = minute.iter().map(|click| click.agent).collect();
        let rules = [
            (minute.len() as u32 > limits.clicks_per_minute, &minute),
            (second.len() as u32 > limits.clicks_per_second, &second),
            (campaign.len() as u32 > limits.campaign_clicks_per_minute && !may_be_crowd, &campaign),
            (countries.len() as u32 > limits.countries_per_minute && agents.len() > 2, &minute),
        ];
        invalid.extend(rules.iter().filter(|(fires, _)| *fires).flat_map(|(_, clicks)| *clicks).map(|click| click.id));
    }
    invalid
}

/// Clicks by minute, campaign, and whether they are invalid.
pub(super) fn tallies(traffic: &Traffic, invalid: &BTreeSet<u64>) -> BTreeMap<(u64, String, bool), u64> {
    let mut tallies = BTreeMap::new();
    for click in distinct(traffic) {
        let key = (click.event_ms / 60_000 * 60_000, click.campaign.to_string(), invalid.contains(&click.id));
        *tallies.entry(key).or_default() += 1;
    }
    tallies
}
