//! When a run will end.

use clicktally_billing::nights::remaining_ms;
use clicktally_database::billing::StageReport;

fn stage(name: &str, done_tasks: u64, elapsed_ms: u64) -> StageReport {
    let is_running = done_tasks < 10;
    StageReport { stage: name.to_owned(), tasks: 10, done_tasks, elapsed_ms, is_running, ..StageReport::default() }
}

#[test]
fn the_rest_follows_from_the_last_run_unless_this_one_is_slower() {
    let before = [stage("pack", 10, 100), stage("count", 10, 300)];
    assert_eq!(remaining_ms(&[], &before), Some(400));
    assert_eq!(remaining_ms(&[stage("pack", 5, 50)], &before), Some(350));
    assert_eq!(remaining_ms(&[stage("pack", 5, 500)], &before), Some(800));
    assert_eq!(
        remaining_ms(&[stage("pack", 5, 50)], &[]),
        Some(100 * 12 - 50),
        "a first run takes twelve times its packing"
    );
    let reviewed = [stage("sight", 10, 100), StageReport { reused_tasks: 10, ..stage("pack", 10, 0) }];
    assert_eq!(remaining_ms(&reviewed, &[]), Some(100 * 5 - 100), "or five times its sighting");
    assert_eq!(remaining_ms(&[stage("pack", 0, 50)], &[]), None);
}
