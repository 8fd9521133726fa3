//! Which refused events of a campaign must not be posted again, because the receiver has taken a later one.
//!
//! A start must not arrive after its stop, nor a stop after its start, nor a warning after its budget is spent.

use super::outbox::EventType::{self, NearlySpent, Serving, Spent};

/// An event in the queue of an endpoint.
pub struct CampaignEvent {
    pub sequence: i64,
    pub event_type: EventType,
    /// Which budget the event is about: `daily` or `total`.
    pub period: Option<String>,
}

/// `queued`: the events of one campaign in their order. Returns the sequences that the event `taken` outdates.
pub fn outdated(queued: &[CampaignEvent], taken: i64) -> Vec<i64> {
    let Some((taken, earlier)) = queued.split_last().filter(|(last, _)| last.sequence == taken) else {
        return Vec::new();
    };
    let is_outdated = |event: &&CampaignEvent| {
        let spends_it = |later: &CampaignEvent| {
            later.event_type == Spent && later.sequence > event.sequence && later.period == event.period
        };
        match (event.event_type, taken.event_type) {
            (NearlySpent, Serving) => earlier.iter().any(spends_it),
            (NearlySpent, _) => spends_it(taken),
            (_, NearlySpent) => false,
            (own, later) => (own == Serving) != (later == Serving),
        }
    };
    earlier.iter().filter(is_outdated).map(|event| event.sequence).collect()
}
