//! When a run will end. Pure.

use clicktally_database::billing::StageReport;

/// Estimated duration of a first run, as a multiple of the stage that reads its files. That stage is `sight`, or `pack`
/// in a run without a review.
const RUN_PER_SIGHT: u64 = 5;
const RUN_PER_PACK: u64 = 12;

/// Estimates the remaining time of a run. Each stage takes as long as in the run `before`, or as its finished tasks
/// suggest if that is longer. `None` if there is no basis for an estimate yet.
pub fn remaining_ms(now: &[StageReport], before: &[StageReport]) -> Option<u64> {
    let whole_ms = |stage: &StageReport| {
        let (done, all) = (stage.done_tasks - stage.reused_tasks, stage.tasks - stage.reused_tasks);
        Some(stage.elapsed_ms.saturating_mul(all).checked_div(done)?.max(stage.elapsed_ms))
    };
    let own_rest = |stage: &StageReport| whole_ms(stage).map_or(0, |whole_ms| whole_ms - stage.elapsed_ms);
    let of_running: u64 = now.iter().filter(|stage| stage.is_running).map(own_rest).sum();
    if before.is_empty() {
        let run_ms = |name: &str, factor: u64| {
            Some(whole_ms(now.iter().find(|stage| stage.stage == name)?)?.saturating_mul(factor))
        };
        let whole_ms = run_ms("sight", RUN_PER_SIGHT).or_else(|| run_ms("pack", RUN_PER_PACK))?;
        return Some(whole_ms.saturating_sub(now.iter().map(|stage| stage.elapsed_ms).sum()).max(of_running));
    }
    let rest = |earlier: &StageReport| {
        let own = now.iter().find(|stage| stage.stage == earlier.stage);
        let running_ms = own.filter(|stage| stage.is_running).map_or(0, own_rest);
        earlier.elapsed_ms.saturating_sub(own.map_or(0, |stage| stage.elapsed_ms) + running_ms)
    };
    Some(of_running + before.iter().map(rest).sum::<u64>())
}
