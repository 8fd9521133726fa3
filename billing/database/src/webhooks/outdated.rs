//! Which refused events of a campaign must not be posted again, because the receiver has taken a later one.
//!
//! A start must not arrive after its stop, nor a stop after its start, nor a warning after its budget is spent.

use super::outbox::EventType::{self, NearlySpent, Serving, Spent};

pub(super) struct CampaignEvent {
    pub(super) sequence: i64,
    pub(super) event_type: EventType,
    /// Which budget the event is about: `daily` or `total`.
    pub(super) period: Option<String>,
}

/// `queued`: the events of one campaign in their order. Returns the sequences that the event `taken` outdates.
pub(super) fn outdated(queued: &[CampaignEvent], taken: i64) -> Vec<i64> {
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

#[cfg(test)]
mod tests {
    use super::EventType::Paused;
    use super::*;

    #[test]
    fn a_taken_event_outdates_only_those_that_it_contradicts() {
        let (daily, total) = (Some("daily"), Some("total"));
        for (events, expected) in [
            (vec![(Serving, None), (Paused, None), (Spent, total)], vec![0]),
            (vec![(Spent, daily), (Serving, None), (Paused, None), (Serving, None)], vec![0, 2]),
            (vec![(NearlySpent, daily), (NearlySpent, total), (Spent, daily)], vec![0]),
            (vec![(NearlySpent, daily), (Paused, None), (Serving, None)], vec![1]),
            (vec![(NearlySpent, total), (Spent, total), (NearlySpent, total), (Serving, None)], vec![0, 1]),
            (vec![(NearlySpent, total), (Paused, None)], vec![]),
            (vec![(Serving, None), (NearlySpent, daily), (NearlySpent, total)], vec![]),
        ] {
            let queued = Vec::from_iter((0..).zip(&events).map(|(sequence, &(event_type, period))| CampaignEvent {
                sequence,
                event_type,
                period: period.map(str::to_owned),
            }));
            assert_eq!(outdated(&queued, queued.last().unwrap().sequence), expected, "{events:?}");
        }
    }
}
