//! Generates days of clicks with their ground truth. A seed and a day always give the same clicks.
//!
//! The behaviour and the share of each kind are assumptions: no public data has a fraud label for each click.

mod actors;
pub mod kind;

use clicktally_proto::event_time::{DAY_MS, UnixMillis};

use self::actors::{Actors, DATA_CENTRE, DOUBTFUL, NOTORIOUS, RELAY};
use self::kind::Kind;
use crate::lists::{Lists, Range};
use crate::sighting::Sighting;

/// Day 0 is 1 January 2026.
const FIRST_DAY_MS: UnixMillis = 20_454 * DAY_MS;

#[derive(Debug, Clone, PartialEq)]
pub struct GeneratedClick {
    pub kind: Kind,
    /// The clicks of a day are numbered from 1, in the order of their event times.
    pub click_id: u64,
    pub event_time_ms: UnixMillis,
    pub campaign_id: u64,
    pub ad_id: u64,
    pub publisher: &'static str,
    pub user_id: String,
    pub ip_address: String,
    pub user_agent: String,
    pub country: &'static str,
    pub sender_tag: u64,
}

impl GeneratedClick {
    pub fn sighting(&self) -> Sighting<'_> {
        Sighting {
            click_id: self.click_id,
            event_time_ms: self.event_time_ms,
            ingest_time_ms: self.event_time_ms,
            campaign_id: self.campaign_id,
            ad_id: self.ad_id,
            offset: self.click_id,
            sender_tag: self.sender_tag,
            source: "generated",
            publisher: self.publisher,
            user_id: &self.user_id,
            ip_address: &self.ip_address,
            user_agent: &self.user_agent,
            country: self.country,
            ..Sighting::default()
        }
    }

    /// From 0.10 to 2.00 USD, by campaign.
    pub fn price_micros(&self) -> u64 {
        (self.campaign_id * 7 % 20 + 1) * 100_000
    }
}

/// About 50,000 clicks of every kind, in the order of their event times.
pub fn day(seed: u64, day: u16) -> Vec<GeneratedClick> {
    let mut clicks = Vec::new();
    for (kind, _, count) in Kind::ALL {
        clicks.append(&mut Actors::new(seed, FIRST_DAY_MS + u64::from(day) * DAY_MS, kind).act(count));
    }
    clicks.sort_by_key(|click| click.event_time_ms);
    clicks.iter_mut().zip(1..).for_each(|(click, id)| click.click_id = id);
    clicks
}

/// What the operator of this traffic knows: data centres, one relay and reputations. No honest crowd is on an allow list.
pub fn lists() -> Lists {
    let ranges = |prefix: &str| Range::parse(&format!("{prefix}.0.0/16")).into_iter().collect();
    let reputations = vec![(50, ranges(DOUBTFUL)), (95, ranges(NOTORIOUS))];
    Lists { data_centres: ranges(DATA_CENTRE), relays: ranges(RELAY), reputations, ..Lists::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_repeats_from_its_seed_and_a_fifth_of_it_is_fraud() {
        let clicks = day(1, 3);
        assert!(clicks == day(1, 3) && clicks != day(2, 3));
        assert!(clicks.iter().all(|click| (click.event_time_ms - FIRST_DAY_MS) / DAY_MS == 3));
        let fraudulent = clicks.iter().filter(|click| click.kind.is_fraud()).count();
        assert!((190..210).contains(&(fraudulent * 1_000 / clicks.len())), "{fraudulent} of {}", clicks.len());
    }
}
