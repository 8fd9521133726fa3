//! Which days may be finalised.

use clicktally_billing::invoice::{DayFacts, NotReady, missing};
use clicktally_database::Day;
use clicktally_database::billing::{DeliveringRegion, NewestRun, ReconciledRun};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::region::Gap;

const LATENESS_MS: u64 = 900_000;

fn found(now_ms: UnixMillis, computed_at_ms: UnixMillis, change: fn(&mut Option<ReconciledRun>)) -> Vec<NotReady> {
    let bill_sha256 = Some("a".repeat(64));
    let run = NewestRun { bill_sha256: bill_sha256.clone(), ..draft(1, computed_at_ms) };
    let mut reconciled = Some(ReconciledRun {
        revision: 1,
        bill_sha256,
        batch_clicks: 100,
        unexplained: 0,
        unexplained_amounts: 0,
        pages: false,
        reconciled_at_ms: now_ms,
    });
    change(&mut reconciled);
    let reconciled = reconciled.as_ref();
    missing(&DayFacts { day: day(), lateness_ms: LATENESS_MS, now_ms, run: &run, reconciled, regions: &[] })
}

fn draft(revision: i32, computed_at_ms: UnixMillis) -> NewestRun {
    let regions_complete_to = [("us".to_owned(), computed_at_ms)].into();
    NewestRun { revision, is_final: false, computed_at_ms, bill_sha256: None, regions_complete_to }
}

fn day() -> Day {
    "2026-11-23".parse().unwrap()
}

#[test]
fn a_day_is_final_only_after_its_lateness_and_from_a_run_that_saw_all_of_it() {
    let complete_ms = day().end_ms() + LATENESS_MS;
    assert_eq!(found(complete_ms, complete_ms, |_| {}), []);
    let early = found(complete_ms - 1, complete_ms - 1, |_| {});
    assert_eq!(early, [NotReady::NotOver { wait_s: 1 }]);
    assert!(early[0].to_string().contains("in 1 s: wait"));
    assert_eq!(found(complete_ms, complete_ms - 1, |_| {}), [NotReady::RunTooEarly]);
}

#[test]
fn only_a_reconciliation_of_this_very_run_counts() {
    let later_ms = day().end_ms() + LATENESS_MS;
    let reconciled = |change| found(later_ms, later_ms, change);
    assert_eq!(reconciled(|reconciled| *reconciled = None), [NotReady::NotReconciled]);
    assert_eq!(reconciled(|reconciled| reconciled.as_mut().unwrap().revision = 2), [NotReady::NotReconciled]);
    let other_bill = |reconciled: &mut Option<ReconciledRun>| {
        reconciled.as_mut().unwrap().bill_sha256 = Some("b".repeat(64));
    };
    assert_eq!(reconciled(other_bill), [NotReady::NotReconciled]);
    let pages = |reconciled: &mut Option<ReconciledRun>| {
        let reconciled = reconciled.as_mut().unwrap();
        (reconciled.pages, reconciled.unexplained, reconciled.unexplained_amounts) = (true, 7, 2);
    };
    let early = |reconciled: &mut Option<ReconciledRun>| reconciled.as_mut().unwrap().reconciled_at_ms -= 1;
    assert_eq!(reconciled(early), [NotReady::ReconciledTooEarly]);
    assert_eq!(reconciled(pages), [NotReady::Unexplained { clicks: 7, of: 100, amounts: 2 }]);
}

#[test]
fn a_day_waits_for_each_region_that_may_hold_its_clicks() {
    let (begins_ms, due_ms) = (day().start_ms() - LATENESS_MS, day().end_ms() + LATENESS_MS);
    let owed = |run: NewestRun, complete_to_ms, unlisted_at_ms, gaps: &[(UnixMillis, UnixMillis)]| {
        let gaps = gaps.iter().map(|&(from_ms, to_ms)| Gap { from_ms, to_ms, noticed_ms: 0 }).collect();
        let regions = &[DeliveringRegion { name: "us".to_owned(), complete_to_ms, unlisted_at_ms, gaps }];
        let (lateness_ms, run) = (LATENESS_MS, &run);
        let facts = DayFacts { day: day(), lateness_ms, now_ms: due_ms, run, reconciled: None, regions };
        let names: Vec<&str> =
            missing(&facts).iter().map(NotReady::name).filter(|name| name.contains("region")).collect();
        names.join(" ")
    };
    assert_eq!(owed(draft(1, due_ms), due_ms, None, &[(0, begins_ms - 1), (due_ms, due_ms)]), "");
    assert_eq!(owed(draft(1, due_ms), due_ms, None, &[(0, begins_ms)]), "region_gap");
    assert_eq!(owed(draft(1, due_ms), due_ms - 1, None, &[]), "region_behind");
    assert_eq!(owed(draft(1, due_ms - 1), due_ms, None, &[]), "run_before_regions");
    assert_eq!(owed(draft(2, due_ms), 0, None, &[]), "", "a memo does not wait");
    let noon_ms = begins_ms.midpoint(due_ms);
    assert_eq!(owed(draft(1, noon_ms), noon_ms, Some(noon_ms), &[]), "", "it was retired");
    assert_eq!(owed(draft(1, noon_ms), noon_ms - 1, Some(noon_ms), &[]), "region_behind", "it was lost");
    assert_eq!(owed(draft(1, 0), 0, Some(begins_ms - 1), &[]), "", "it was lost before the day");
}
