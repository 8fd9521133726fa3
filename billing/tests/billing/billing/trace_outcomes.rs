//! What became of a click, concluded from the facts.

use clicktally_archive_file::rows::{Logged, Place};
use clicktally_billing::trace::{BillOutcome, Standing, StreamOutcome};
use clicktally_database::billing::ClickFacts;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::shard_key::ShardId;

fn copy(partition: u16, offset: u64, arrival_ms: u64) -> Logged<Click> {
    let place = Place { partition: ShardId(partition), generation: 0, offset, position: 0 };
    let value = Click { click_id: (1 << 63) + 3, event_time_ms: 1_000, ..Click::default() };
    Logged { place, arrival_ms, value }
}

#[test]
fn a_late_duplicate_does_not_make_its_click_late() {
    let outcome = |late_offset, state: Option<&str>, now_ms| {
        let facts = ClickFacts { late_offset, window_state: state.map(str::to_owned), ..ClickFacts::default() };
        StreamOutcome::of(&copy(3, 5, 1_000), &facts, now_ms)
    };
    assert_eq!(outcome(Some(9), Some("final"), 100_000), StreamOutcome::Counted);
    assert_eq!(outcome(Some(5), Some("final"), 100_000), StreamOutcome::Late);
    assert_eq!(outcome(None, Some("final"), 2_000), StreamOutcome::Pending, "it may turn out to be late");
    assert_eq!(outcome(None, None, 100_000), StreamOutcome::Pending);
}

#[test]
fn a_click_is_given_away_only_by_a_final_run_that_read_it() {
    let outcome = |is_read, has_draft| {
        let standing = Standing { is_on_a_line: false, is_paid: None, is_valid: true, has_terms: true, is_read };
        BillOutcome::of(standing, &ClickFacts { has_draft, is_capped: true, ..ClickFacts::default() })
    };
    assert_eq!(outcome(false, false), BillOutcome::AwaitsRun);
    assert_eq!(outcome(true, true), BillOutcome::Draft);
    assert_eq!(outcome(true, false), BillOutcome::GivenAway);
}

#[test]
fn a_late_click_takes_the_place_of_a_later_one_although_no_document_changes() {
    let outcome = |is_on_a_line, is_paid| {
        let standing =
            Standing { is_on_a_line, is_paid: Some(is_paid), is_valid: true, has_terms: true, is_read: true };
        BillOutcome::of(standing, &ClickFacts { is_capped: true, ..ClickFacts::default() })
    };
    assert_eq!([outcome(true, false), outcome(false, true)], [BillOutcome::GivenAway, BillOutcome::OnNoLine]);
}
