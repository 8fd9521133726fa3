//! Which refused events of a campaign must not be posted again, because the receiver has taken a later one.

use clicktally_database::webhooks::outbox::EventType::{NearlySpent, Paused, Serving, Spent};
use clicktally_database::webhooks::outdated::{CampaignEvent, outdated};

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
