//! How fast the cluster must recover, and the times that a run has measured.

use std::time::Duration;

use clicktally_chaos_report::RecoveryGoal;

use crate::checks::ct6_fail_closed::CUT_OFF_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    RaftFailover,
    ShardTakeover,
    FailClosed,
    HaltNoticed,
    RestartOfAll,
    KafkaBack,
    PostgresBack,
}

/// With the name, and the goals for the median and for the 99th percentile.
const GOALS: [(Goal, &str, Option<Duration>, Duration); 7] = [
    (Goal::RaftFailover, "another Raft leader", None, Duration::from_millis(1_500)),
    (Goal::ShardTakeover, "shard takeover", Some(Duration::from_secs(2)), Duration::from_secs(5)),
    (Goal::FailClosed, "the last yes of a node that is cut off", None, Duration::from_millis(CUT_OFF_MS)),
    (Goal::HaltNoticed, "a halted part is reported", None, Duration::from_secs(5)),
    (Goal::RestartOfAll, "restart of all nodes", None, Duration::from_secs(30)),
    (Goal::KafkaBack, "counting after Kafka's return", None, Duration::from_secs(30)),
    (Goal::PostgresBack, "reports after PostgreSQL's return", None, Duration::from_secs(30)),
];

/// Every goal with its times, which are in milliseconds.
pub fn recorded(measured: &[(Goal, u64)]) -> Vec<RecoveryGoal> {
    let record = |(goal, name, median, p99): (Goal, &str, Option<Duration>, Duration)| RecoveryGoal {
        name: name.to_owned(),
        median_goal_ms: median.map(millis),
        p99_goal_ms: millis(p99),
        measured_ms: measured.iter().filter(|(of, _)| *of == goal).map(|(_, ms)| *ms).collect(),
    };
    GOALS.map(record).to_vec()
}

pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
