//! When a shard's actor wakes up. A wake-up costs as much as a hundred clicks, and a Raft round as much as thousands.
//! Pure.

use std::time::Duration;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::GroupId;

/// The pauses between two drains. They delay no click, because a shard also drains before each checkpoint.
pub(super) const BUSY_PAUSE: Duration = Duration::from_millis(10);
const TRICKLE_PAUSE: Duration = Duration::from_millis(250);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Number of clicks per pause from which a shard counts as busy. A longer pause could then fill the reader's queue.
const BUSY_CLICKS: u64 = 1_250;
/// Number of moments per checkpoint interval at which groups cut. More phases spread the load, and fewer phases batch
/// more work.
const PHASES: u64 = 4;
/// Number of groups that share a phase. Each phase costs a fetch and fsyncs of its own, so phases are filled one by
/// one.
const GROUPS_PER_PHASE: u64 = 4;

/// The next pause between drains. `clicks` is the number of clicks read since the `last` pause began.
pub(super) fn drain_pause(last: Duration, clicks: u64) -> Duration {
    match clicks {
        0 => (last * 2).min(IDLE_PAUSE_MAX),
        1..BUSY_CLICKS => (last * 2).min(TRICKLE_PAUSE),
        _ => BUSY_PAUSE,
    }
}

/// Shards with a trickle of clicks drain at the same moments, so that their thread wakes once for all of them.
pub(super) fn until_drain(pause: Duration, now_ms: UnixMillis) -> Duration {
    if pause == TRICKLE_PAUSE { until_phase(0, pause, now_ms) } else { pause }
}

/// Time until the group's next checkpoint. All shards of a group cut at the same moments, and so do the groups of one
/// phase. They then share their Kafka request, their appends and their fsyncs. Clock skew only loses that saving.
pub(super) fn until_checkpoint(group: GroupId, interval: Duration, now_ms: UnixMillis) -> Duration {
    until_phase(u64::from(group.0) / GROUPS_PER_PHASE % PHASES, interval, now_ms)
}

fn until_phase(phase: u64, interval: Duration, now_ms: UnixMillis) -> Duration {
    let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX).max(1);
    Duration::from_millis(interval_ms - now_ms.wrapping_add(interval_ms / PHASES * phase) % interval_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_shard_wakes_rarely_and_a_backlog_ends_that_at_once() {
        let idle = (0..10).fold(BUSY_PAUSE, |last, _| drain_pause(last, 0));
        assert_eq!([0, 1, 5_000].map(|clicks| drain_pause(idle, clicks).as_millis()), [1_000, 250, 10]);
        assert_eq!([BUSY_PAUSE, TRICKLE_PAUSE].map(|pause| until_drain(pause, 1_037).as_millis()), [10, 213]);
    }

    #[test]
    fn the_shards_of_a_group_cut_together_within_one_interval() {
        let at = |group, now_ms: u64| {
            u128::from(now_ms) + until_checkpoint(GroupId(group), Duration::from_millis(500), now_ms).as_millis()
        };
        assert_eq!([1_000, 1_001, 1_499, 1_500].map(|now_ms| at(0, now_ms)), [1_500, 1_500, 1_500, 2_000]);
        assert_eq!([3, 4, 7, 16].map(|group| at(group, 1_000)), [1_500, 1_375, 1_375, 1_500]);
    }
}
