//! The rule that names causes.

use std::collections::BTreeMap;

use clicktally_billing::reconcile::{Cause, ComparedWindow, explain};
use proptest::prelude::*;

#[test]
fn a_lost_click_of_a_final_window_is_unexplained() {
    let cell =
        ComparedWindow { batch_clicks: 10, stream_clicks: 7, late: 2, is_final: true, ..ComparedWindow::default() };
    assert_eq!(explain(&cell), BTreeMap::from([(Cause::Late, 2), (Cause::Unexplained, 1)]));
    let skipped = ComparedWindow { skipped: 5, ..cell };
    assert_eq!(explain(&skipped), BTreeMap::from([(Cause::Late, 2), (Cause::Skipped, 1)]));
    let open = ComparedWindow { is_final: false, ..cell };
    assert_eq!(explain(&open), BTreeMap::from([(Cause::Late, 2), (Cause::StreamPending, 1)]));
}

#[test]
fn counting_twice_is_never_pending_nor_late() {
    let cell = ComparedWindow { batch_clicks: 10, stream_clicks: 11, late: 5, ..ComparedWindow::default() };
    assert_eq!(explain(&cell), BTreeMap::from([(Cause::Unexplained, -1)]));
    let strayed = ComparedWindow { strayed_copies: 1, ..cell };
    assert_eq!(explain(&strayed), BTreeMap::from([(Cause::Duplicate, -1)]));
}

#[test]
fn a_verdict_that_differs_is_named() {
    let cell = ComparedWindow {
        batch_clicks: 8,
        batch_invalid: 4,
        stream_clicks: 10,
        stream_invalid: 2,
        ..ComparedWindow::default()
    };
    assert_eq!(explain(&cell), BTreeMap::from([(Cause::Invalid, -2)]));
    // One came late and is invalid, so the sums hide that a verdict made another one valid.
    let hidden = ComparedWindow { batch_clicks: 1, batch_invalid: 1, stream_invalid: 1, ..ComparedWindow::default() };
    assert_eq!(explain(&ComparedWindow { made_valid: 1, ..hidden }), BTreeMap::from([(Cause::Invalid, 1)]));
    assert!(!explain(&hidden).contains_key(&Cause::Invalid));
}

proptest! {
    #[test]
    fn the_causes_sum_to_the_difference(
        batch_clicks in 0_i64..50, stream_clicks in 0_i64..50, batch_invalid in 0_i64..9, stream_invalid in 0_i64..9,
        late in 0_i64..9, skipped in 0_i64..9, imported in 0_i64..9, made_valid in 0_i64..9, made_invalid in 0_i64..9,
        assigned in 0_i64..9, collisions in 0_i64..9, strayed_copies in 0_i64..9, is_final: bool) {
        let cell = ComparedWindow {
            batch_clicks, batch_invalid, stream_clicks, stream_invalid, late, skipped, imported, made_valid,
            assigned, made_invalid, collisions, strayed_copies, is_final
        };
        let difference = batch_clicks - stream_clicks;
        let causes = explain(&cell);
        prop_assert_eq!(causes.values().sum::<i64>(), difference);
        prop_assert!(causes.values().all(|part| *part != 0 && (*part > 0) == (difference > 0)));
    }
}
