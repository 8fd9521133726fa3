//! When a run will end. Pure.

use clicktally_database::billing::StageReport;

/// A first run takes about so many times as long as it needs to read its files. The stage `sight` reads them, or `pack`
/// in a run without a review.
const RUN_PER_SIGHT: u64 = 5;
const RUN_PER_PACK: u64 = 12;

/// Each stage takes as long as in the run `before`, or as its finished tasks suggest if that is longer. `None`: nothing
/// tells yet.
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

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(remaining_ms(&[stage("pack", 5, 50)], &[]), Some(100 * RUN_PER_PACK - 50));
        let reviewed = [stage("sight", 10, 100), StageReport { reused_tasks: 10, ..stage("pack", 10, 0) }];
        assert_eq!(remaining_ms(&reviewed, &[]), Some(100 * RUN_PER_SIGHT - 100));
        assert_eq!(remaining_ms(&[stage("pack", 0, 50)], &[]), None);
    }
}
