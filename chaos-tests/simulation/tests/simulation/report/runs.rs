//! Runs to make reports of. They are made up, and shaped like real ones.

use clicktally_chaos_report::{
    BudgetAnswers, BudgetLimit, ClusterRecord, FaultKind, FaultOutcome, Finding, NotTested, Ownership, RecoveryGoal,
    RunRecord, Sample, Verdict,
};

const START_MS: u64 = 1_772_357_405_000;
const SENT_PER_S: u64 = 1_000;
const PRICE_MICROS: i64 = 2_000;

fn verdict(number: u8, title: &str, compared: &str) -> Verdict {
    let finding = Finding::Held { compared: compared.to_owned() };
    Verdict { invariant: Some(number), title: title.to_owned(), finding }
}

fn recovered(began_s: u64, lasted_ms: u64, recovered_after_ms: u64) -> FaultOutcome {
    let began_ms = START_MS + began_s * 1_000;
    FaultOutcome::Recovered { began_ms, healed_ms: began_ms + lasted_ms, recovered_after_ms, measured_from_ms: None }
}

/// A sample a second. While `is_down`, nothing is counted, and the clicks wait.
fn samples(length_s: u64, is_down: impl Fn(u64) -> bool, budget_micros: i64) -> Vec<Sample> {
    let mut samples = vec![Sample { at_ms: START_MS, clicks_counted: Some(0), ..Sample::default() }];
    let mut now = samples[0].clone();
    for second in 1..=length_s {
        now.at_ms += 1_000;
        now.clicks_sent += SENT_PER_S + second * 37 % 60;
        let counted = now.clicks_counted.unwrap_or(0);
        let waiting = now.clicks_sent - counted;
        let counts = if is_down(second) { 0 } else { waiting.min(4 * SENT_PER_S) };
        now.clicks_counted = Some(counted + counts);
        now.lag_records = Some(waiting - counts);
        now.watermark_delay_ms = Some(2_000 + (waiting - counts) / SENT_PER_S * 1_000 + second * 13 % 7 * 100);
        let spent = i64::try_from(counted + counts).unwrap() * PRICE_MICROS;
        now.spend_micros = Some(spent.min(budget_micros));
        let has_money = spent < budget_micros;
        now.answers.serve += if has_money && !is_down(second) { 400 } else { 0 };
        now.answers.throttle += if spent * 10 > budget_micros * 8 && has_money { 60 } else { 0 };
        now.answers.pause += if has_money && !is_down(second) { 20 } else { 400 };
        samples.push(now.clone());
    }
    samples
}

/// Twelve faults in five minutes, and nothing to complain about.
pub(crate) fn good() -> RunRecord {
    let faults = vec![
        FaultKind::Kill.record("node 2", recovered(20, 0, 1_840)),
        FaultKind::Pause.record("node 1", recovered(45, 6_000, 900)),
        FaultKind::BrokerFrozen.record("the broker", recovered(70, 12_000, 2_300)),
        FaultKind::PoisonRecords.record("shards 3 and 9", recovered(92, 1_000, 0)),
        FaultKind::Partition.record("node 3", recovered(105, 10_000, 1_200)),
        FaultKind::Kill.record("node 1", recovered(112, 0, 2_120)),
        FaultKind::PostgresDown.record("PostgreSQL", recovered(140, 25_000, 3_100)),
        FaultKind::DuplicateStorm.record("campaign 4", recovered(150, 20_000, 400)),
        FaultKind::OneWayPartition.record("node 1 \u{2192} node 2", recovered(190, 9_000, 700)),
        FaultKind::RestartAll.record("all nodes", recovered(215, 0, 8_400)),
        FaultKind::HotKey.record("ad 77", recovered(240, 20_000, 300)),
        FaultKind::Kill.record("node 3", recovered(270, 0, 1_510)),
        FaultKind::Loss
            .record("node 2", FaultOutcome::Skipped { reason: "the suite leaves it out on two cores".to_owned() }),
    ];
    let is_down = |second: u64| matches!(second, 20..=21 | 70..=84 | 112..=113 | 215..=222 | 270);
    let unchecked = "no billing run is in this suite; the suite money has one";
    RunRecord {
        suite: "standard".to_owned(),
        seed: 42,
        version: "0.1.0".to_owned(),
        start_ms: START_MS,
        end_ms: START_MS + 312_400,
        replay_command: "clicktally chaos run standard --seed 42".to_owned(),
        stopped_early: None,
        cluster: ClusterRecord { nodes: 3, groups: 4, ownership: Ownership::Own },
        faults,
        samples: samples(300, is_down, 560_000_000),
        budget: Some(BudgetLimit {
            currency: "USD".to_owned(),
            budget_micros: 560_000_000,
            tolerance_micros: 5_000_000,
        }),
        verdicts: vec![
            verdict(
                1,
                "final window counts = distinct valid on-time clicks of the log.",
                "4,212 windows with 308,841 clicks",
            ),
            verdict(
                2,
                "a shard's committed offset is the end of the log once it is quiet, and epochs never go back.",
                "64 shards",
            ),
            verdict(
                8,
                "every click of the raw log is in the archive, exactly once by manifest.",
                "308,852 records in 131 files",
            ),
            verdict(
                10,
                "for each shard, read = counted + duplicate + late + invalid + quarantined + misrouted.",
                "64 shards, 308,852 records",
            ),
            verdict(11, "every click that was acknowledged is in the raw log.", "308,841 acknowledged clicks"),
            verdict(14, "after the faults everything heals.", "12 faults"),
            Verdict {
                invariant: Some(23),
                title: "every accepted click is billed once.".to_owned(),
                finding: Finding::NotChecked { reason: unchecked.to_owned() },
            },
            Verdict {
                invariant: None,
                title: "nothing halted in silence.".to_owned(),
                finding: Finding::Held { compared: "900 answers of 3 nodes".to_owned() },
            },
        ],
        recovery_goals: vec![
            RecoveryGoal {
                name: "shard takeover after a kill".to_owned(),
                median_goal_ms: Some(2_000),
                p99_goal_ms: 5_000,
                measured_ms: vec![1_840, 2_120, 1_510],
            },
            RecoveryGoal {
                name: "Raft failover".to_owned(),
                median_goal_ms: None,
                p99_goal_ms: 1_500,
                measured_ms: vec![610, 840, 720, 1_050],
            },
            RecoveryGoal {
                name: "full restart".to_owned(),
                median_goal_ms: None,
                p99_goal_ms: 30_000,
                measured_ms: vec![8_400],
            },
        ],
        not_tested: vec![NotTested {
            what: "slow and failing disks".to_owned(),
            reason: "the run has no access to the machine's block devices".to_owned(),
        }],
    }
}

/// The same run, with clicks counted twice, a budget that was overrun, and a node that stays away.
pub(crate) fn broken() -> RunRecord {
    let mut record = good();
    record.suite = "budget".to_owned();
    let twice =
        (1..=57).map(|ad| format!("ad {ad}, minute 09:3{}: expected 1,000 clicks, found {}", ad % 10, 1_000 + ad));
    record.verdicts[0].finding = Finding::Broken { details: twice.collect() };
    record.verdicts.push(Verdict {
        invariant: Some(5),
        title: "what a campaign has spent is its counted clicks at its price.".to_owned(),
        finding: Finding::Broken { details: vec!["campaign 4 spent 571.20 USD of 560.00 USD".to_owned()] },
    });
    let FaultOutcome::Recovered { began_ms, healed_ms, .. } = record.faults[10].outcome else {
        panic!("a fault that recovered")
    };
    let details = "shard 17 is halted: the log has lost offsets 812 to 901".to_owned();
    record.faults[10].outcome = FaultOutcome::NotRecovered { began_ms, healed_ms: Some(healed_ms), details };
    for (second, sample) in record.samples.iter_mut().enumerate() {
        if second >= 246 {
            sample.halted_parts = vec!["shard 17".to_owned()];
        }
        sample.answers.wrong = if second >= 71 { 3 } else { 0 };
        sample.spend_micros = sample.spend_micros.map(|spent| spent * 102 / 100);
    }
    record.recovery_goals[1].measured_ms.push(2_400);
    record
}

/// Two hundred faults in two hours.
pub(crate) fn crowded() -> RunRecord {
    let mut record = good();
    record.suite = "soak".to_owned();
    let kinds = FaultKind::ALL;
    record.faults = (0..200_u64)
        .map(|number| {
            let kind = kinds[usize::try_from(number * 7).unwrap() % kinds.len()];
            let target = format!("node {}", 1 + number % 3);
            kind.record(target, recovered(20 + number * 35, 2_000 + number * 977 % 30_000, 300 + number * 389 % 4_000))
        })
        .collect();
    record.samples = samples(7_200, |second| second % 35 == 21, i64::MAX / 100);
    record.budget = None;
    record.end_ms = START_MS + 7_230_000;
    record.recovery_goals[0].measured_ms = (0..200).map(|number| 300 + number * 389 % 4_000).collect();
    record
}

/// A run that ended before its first sample.
pub(crate) fn empty() -> RunRecord {
    RunRecord {
        stopped_early: Some("Ctrl-C".to_owned()),
        end_ms: START_MS,
        faults: Vec::new(),
        samples: Vec::new(),
        budget: None,
        verdicts: Vec::new(),
        recovery_goals: Vec::new(),
        not_tested: Vec::new(),
        ..good()
    }
}

/// Every text is an attack on the page.
pub(crate) fn hostile(text: &str) -> RunRecord {
    let mut record = broken();
    let json = serde_json::to_string(&record).unwrap();
    let mut value: serde_json::Value = serde_json::from_str(&json).unwrap();
    poison(&mut value, text);
    record = serde_json::from_value(value).unwrap();
    record.samples.last_mut().unwrap().answers =
        BudgetAnswers { serve: u64::MAX, throttle: 1, pause: 1, wrong: u64::MAX };
    record
}

/// Replaces every text, except those that name a variant.
fn poison(value: &mut serde_json::Value, text: &str) {
    match value {
        serde_json::Value::Object(fields) => {
            for (name, field) in fields {
                if !["ownership", "outcome", "finding"].contains(&name.as_str()) || field.is_object() {
                    poison(field, text);
                }
            }
        }
        serde_json::Value::Array(values) => values.iter_mut().for_each(|value| poison(value, text)),
        serde_json::Value::String(old) => text.clone_into(old),
        _ => {}
    }
}
