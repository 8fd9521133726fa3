//! What a run writes down, as it is in `record.json`. `docs/operating/chaos.md` has the table of its fields.
//!
//! The record holds facts only. Percentiles, rates and sentences are computed by the forms.
//! Fields may be added with a default. None is renamed or dropped, because old records must stay readable.

use serde::{Deserialize, Serialize};

/// One run of a suite, from its start to its last check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRecord {
    /// The name that `clicktally chaos run` takes.
    pub suite: String,
    /// Together with the suite it determines the schedule of the faults.
    pub seed: u64,
    /// The version of the `clicktally` that ran.
    pub version: String,
    /// Unix milliseconds.
    pub start_ms: u64,
    /// Unix milliseconds, after the last check.
    pub end_ms: u64,
    /// The command line that repeats the run, for a person to copy. It contains no secrets.
    pub replay_command: String,
    /// Why the run ended before its schedule did, such as Ctrl-C. `None` if it ran to its end.
    #[serde(default)]
    pub stopped_early: Option<String>,
    pub cluster: ClusterRecord,
    /// In the order of the schedule, the skipped ones included.
    pub faults: Vec<FaultRecord>,
    /// In the order of time.
    pub samples: Vec<Sample>,
    /// The limit on the spend that the samples have. `None` if the suite watches no budget.
    #[serde(default)]
    pub budget: Option<BudgetLimit>,
    /// One for each check of the suite, whatever it found.
    pub verdicts: Vec<Verdict>,
    pub recovery_goals: Vec<RecoveryGoal>,
    pub not_tested: Vec<NotTested>,
}

/// The cluster that was tested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub nodes: u32,
    /// Raft groups.
    pub groups: u32,
    pub ownership: Ownership,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ownership {
    /// The run started the cluster for itself.
    Own,
    /// The run was pointed at a cluster that others use. Only faults that are safe there were injected.
    Foreign,
}

/// One planned fault. [`crate::FaultKind::record`] fills the texts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultRecord {
    /// The name of a [`crate::FaultKind`], such as `kill`.
    pub kind: String,
    /// The node, link, service or campaign, such as `node 2` or `node 1 → node 3`.
    pub target: String,
    /// One sentence.
    pub does: String,
    /// What an operator should have seen meanwhile. One sentence or two.
    pub expected_symptom: String,
    /// A file of `docs/runbooks`, such as `node-down.md`.
    pub runbook: String,
    pub outcome: FaultOutcome,
}

/// What became of a planned fault. All times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum FaultOutcome {
    Recovered {
        began_ms: u64,
        healed_ms: u64,
        /// From `measured_from_ms` until counting went on.
        recovered_after_ms: u64,
        /// The beginning of a fault that the cluster must overcome by itself, such as a killed node. The start of what
        /// was down, such as Kafka. `None` means `healed_ms`.
        #[serde(default)]
        measured_from_ms: Option<u64>,
    },
    NotRecovered {
        began_ms: u64,
        /// `None` if the fault could not be undone.
        healed_ms: Option<u64>,
        /// What was still wrong when the run stopped waiting.
        details: String,
    },
    Skipped {
        reason: String,
    },
}

impl FaultOutcome {
    /// How long the cluster still took after the healing; 0 if it had recovered by then, or never did.
    pub fn after_healing_ms(&self) -> u64 {
        let FaultOutcome::Recovered { healed_ms, recovered_after_ms, measured_from_ms, .. } = *self else { return 0 };
        recovered_after_ms.saturating_sub(healed_ms.saturating_sub(measured_from_ms.unwrap_or(healed_ms)))
    }
}

/// What was seen at one moment. Counters are totals since the start of the run, so a lost sample loses nothing.
/// A value that could not be read is `None`, never zero.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// Unix milliseconds.
    pub at_ms: u64,
    /// Total: clicks that the log acknowledged.
    pub clicks_sent: u64,
    /// Total: clicks that the stream path has counted.
    pub clicks_counted: Option<u64>,
    /// Records of the log that no committed checkpoint covers, over all shards.
    pub lag_records: Option<u64>,
    /// How far the slowest shard's watermark is behind the clock.
    pub watermark_delay_ms: Option<u64>,
    /// Totals.
    pub answers: BudgetAnswers,
    /// What the campaigns under test have spent, in millionths of the currency.
    pub spend_micros: Option<i64>,
    /// Parts that report that they have halted, by name, such as `shard 17`.
    pub halted_parts: Vec<String>,
}

/// Answers to budget checks since the start of the run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetAnswers {
    pub serve: u64,
    pub throttle: u64,
    pub pause: u64,
    /// Answers that the oracle refutes, such as *serve* from a node that had lost its quorum. They are also counted
    /// above.
    pub wrong: u64,
}

/// What the campaigns under test may spend together, in millionths of the currency.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetLimit {
    /// ISO 4217, such as `USD`.
    pub currency: String,
    pub budget_micros: i64,
    /// Allowed on top of the budget.
    pub tolerance_micros: i64,
}

/// What one check found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The n of CT-n. `None` for a promise of the suite that has no number.
    pub invariant: Option<u8>,
    /// The statement that must hold.
    pub title: String,
    pub finding: Finding,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "finding", rename_all = "snake_case")]
pub enum Finding {
    Held {
        /// What was compared, with numbers: `4,200 windows with 1,203,004 clicks`. It shows that the check was not
        /// empty.
        compared: String,
    },
    Broken {
        /// One line for each contradiction, with the expected and the found value.
        details: Vec<String>,
    },
    NotChecked {
        reason: String,
    },
}

/// How fast something must recover, and how fast it did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryGoal {
    /// Such as `shard takeover`.
    pub name: String,
    /// For half of the measured times.
    #[serde(default)]
    pub median_goal_ms: Option<u64>,
    /// For 99 of 100 measured times.
    pub p99_goal_ms: u64,
    /// In any order. Empty if no fault of the run measures it.
    pub measured_ms: Vec<u64>,
}

/// What a reader could believe to be covered, and is not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotTested {
    pub what: String,
    pub reason: String,
}
