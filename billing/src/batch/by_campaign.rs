//! Values by campaign. Each task gets only the values of the campaigns in its key range.

use std::ops::RangeInclusive;

use clicktally_archive_file::records::campaign_keys;
use clicktally_database::Day;
use serde::{Deserialize, Serialize};

use crate::bill::{TermsInterval, TermsTimeline};

/// Campaign ids with their values, sorted by the campaigns' shuffle keys.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ByCampaign<T>(Vec<(u64, T)>);

impl<T: Clone> ByCampaign<T> {
    pub(crate) fn new(facts: impl IntoIterator<Item = (i64, T)>) -> ByCampaign<T> {
        let mut facts =
            Vec::from_iter(facts.into_iter().map(|(campaign_id, fact)| (campaign_id.cast_unsigned(), fact)));
        facts.sort_by_key(|(campaign_id, _)| (*campaign_keys(*campaign_id).start(), *campaign_id));
        ByCampaign(facts)
    }

    fn slice(&self, keys: &RangeInclusive<u64>) -> &[(u64, T)] {
        let from = &self.0[self.0.partition_point(|(id, _)| campaign_keys(*id).end() < keys.start())..];
        &from[..from.iter().take_while(|(id, _)| campaign_keys(*id).start() <= keys.end()).count()]
    }

    pub(crate) fn within(&self, keys: &RangeInclusive<u64>) -> ByCampaign<T> {
        ByCampaign(self.slice(keys).to_vec())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, fact)| fact)
    }

    pub(crate) fn of(&self, campaign_id: u64) -> impl Iterator<Item = &T> {
        self.slice(&campaign_keys(campaign_id)).iter().filter(move |(id, _)| *id == campaign_id).map(|(_, fact)| fact)
    }
}

impl ByCampaign<TermsInterval> {
    /// The terms in force on a day. The intervals are cut to the day, so that later terms do not change a task's input.
    pub(crate) fn terms_of(day: Day, terms: &TermsTimeline) -> ByCampaign<TermsInterval> {
        let cut = |interval: TermsInterval| {
            let (from_ms, to_ms) = (interval.from_ms.max(day.start_ms()), interval.to_ms.min(day.end_ms()));
            (from_ms < to_ms).then_some((interval.campaign_id, TermsInterval { from_ms, to_ms, ..interval }))
        };
        ByCampaign::new(terms.intervals().into_iter().filter_map(cut))
    }

    pub(crate) fn in_force(&self, campaign_id: u64, event_time_ms: u64, arrival_ms: u64) -> Option<&TermsInterval> {
        self.of(campaign_id).find(|interval| interval.holds(event_time_ms, arrival_ms))
    }
}
