//! Which terms a click falls under.

use clicktally_database::billing::TermsTimeline;
use clicktally_database::catalog::Terms;
use clicktally_proto::money::Currency;
use proptest::prelude::*;

fn terms(revision: i64, effective_from_ms: u64) -> Terms {
    Terms {
        campaign_id: 1,
        revision,
        advertiser_id: 1,
        name: String::new(),
        currency: Currency::USD,
        cost_per_click_micros: 1,
        budget_micros: 1,
        effective_from_ms,
        delivery: None,
        is_stopped: false,
        counts_whole_day: true,
    }
}

#[test]
fn a_click_from_before_the_first_terms_falls_under_them_only_if_it_arrives_later() {
    let timeline = TermsTimeline::new([terms(1, 100), terms(2, 200)]);
    let falls_under = |event_time_ms, arrival_ms| {
        timeline.intervals().iter().find(|interval| interval.holds(event_time_ms, arrival_ms)).map(|i| i.revision)
    };
    assert_eq!(falls_under(50, 99), None);
    assert_eq!(falls_under(50, 100), Some(1));
    // A device whose clock is ahead: the click is dated after the terms, and has them.
    assert_eq!(falls_under(100, 50), Some(1));
    assert_eq!(falls_under(150, 250), Some(1), "by its own time, not by its arrival");
    assert_eq!(falls_under(250, 150), Some(2));
}

proptest! {
    #[test]
    fn every_instant_has_exactly_the_newest_terms_in_effect_or_the_first(
        starts in proptest::collection::vec(0_u64..20, 1..8), at in 0_u64..25) {
        let all: Vec<Terms> = (1..).zip(&starts).map(|(revision, start)| terms(revision, *start)).collect();
        let first = starts.iter().min().copied().unwrap_or(0);
        let expected = all.iter().filter(|t| t.effective_from_ms <= at.max(first)).map(|t| t.revision).max();
        let holding: Vec<i64> = TermsTimeline::new(all).intervals().iter()
            .filter(|i| i.from_ms <= at && at < i.to_ms).map(|i| i.revision).collect();
        prop_assert_eq!(holding, expected.into_iter().collect::<Vec<_>>());
    }
}
