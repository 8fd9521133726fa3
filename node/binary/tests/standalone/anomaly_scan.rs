//! `clicktally anomaly scan`, also on seven series of the Numenta Anomaly Benchmark (MIT, in `../shared/data/nab`).

use std::collections::BTreeMap;
use std::io::Write;
use std::process::Command;

use serde_json::Value;

use crate::project::{PROGRAM, root};

/// The result, unless the scan failed, and the standard error.
fn scan(table: &str) -> (Option<Value>, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, table).unwrap();
    let output = Command::new(PROGRAM).args(["anomaly", "scan", "--output", "json"]).arg(file.path()).output().unwrap();
    let result = output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap());
    (result, String::from_utf8(output.stderr).unwrap())
}

/// 50 clicks every five minutes from 2026-01-01 on, and 500 in row 600.
fn with_spike(rows: u64) -> String {
    let row = |row| format!("{},{}\n", 1_767_225_600 + 300 * row, if row == 600 { 500 } else { 50 });
    format!("timestamp,value\n{}", (0..rows).map(row).collect::<String>())
}

#[test]
fn an_alarm_names_its_row_and_needs_no_later_one() {
    for rows in [601, 1_000] {
        let result = scan(&with_spike(rows)).0.unwrap();
        let [episode] = &result["episodes"].as_array().unwrap()[..] else { panic!("{result}") };
        assert_eq!(episode["row"], 600);
        assert_eq!(episode["start"], "2026-01-03T02:00:00Z");
        assert_eq!(episode["kind"], "spike");
        assert_eq!(episode["expected"], 50.0);
    }
}

#[test]
fn a_repeated_time_is_reported_and_keeps_its_row_number() {
    let (result, warnings) = scan(&with_spike(700).replacen(",50\n", ",50\n1767225600,50\n", 1));
    assert_eq!(result.unwrap()["episodes"][0]["row"], 601);
    assert!(warnings.contains("line 3: a row that is not later"), "{warnings}");
}

#[test]
fn a_short_file_says_that_it_has_no_baseline() {
    let (result, warnings) = scan(&with_spike(10));
    assert_eq!(result.unwrap()["has_baseline"], false);
    assert!(warnings.contains("no baseline"), "{warnings}");
}

#[test]
fn a_bad_file_is_refused_with_its_line_and_column() {
    for (second_row, cause) in [
        ("soon,1", "line 3: column timestamp is \"soon\""),
        ("2026-01-02 00:05:00,-1", "line 3: column value is \"-1\""),
        ("2026-01-02 00:05:00,NaN", "line 3: column value is \"NaN\""),
        ("2026-01-02 00:05:00,", "line 3: column value is \"\""),
        ("2026-01-01 00:00:00,1", "line 3: its time is before 2026-01-02T00:00:00Z"),
        ("2026-01-03 00:00:00,1", "advances by 86400 seconds"),
    ] {
        let (result, error) = scan(&format!("timestamp,value\n2026-01-02 00:00:00,1\n{second_row}\n"));
        assert!(result.is_none() && error.contains(cause), "{second_row}: {error}");
    }
}

/// The benchmark's points for one series, and its false alarms. A window is its first and its last row.
fn points(alarms: &[f64], windows: &[(f64, f64)]) -> (f64, usize) {
    let sigmoid = |place: f64| if place > 3.0 { -1.0 } else { 2.0 / (1.0 + (5.0 * place).exp()) - 1.0 };
    let of_window = |&(first, last): &(f64, f64)| match alarms.iter().find(|row| (first..=last).contains(*row)) {
        Some(row) => sigmoid(-(last - row + 1.0) / (last - first + 1.0)) / sigmoid(-1.0),
        None => -1.0,
    };
    let of_false_alarm = |row: &f64| match windows.iter().rfind(|(_, last)| last < row) {
        Some((first, last)) => 0.11 * sigmoid((row - last) / (last - first)),
        None => -0.11,
    };
    let is_false = |row: &f64| !windows.iter().any(|&(first, last)| (first..=last).contains(row));
    let false_alarms: Vec<f64> = alarms.iter().copied().filter(is_false).collect();
    (windows.iter().map(of_window).chain(false_alarms.iter().map(of_false_alarm)).sum(), false_alarms.len())
}

#[test]
#[ignore = "needs ../shared/data/nab"]
fn the_benchmark_scores_at_least_62_with_at_most_32_false_alarms_needing_nab_data() {
    let folder = root().join("../shared/data/nab");
    let labels = std::fs::read_to_string(folder.join("windows.json")).unwrap();
    let labels: BTreeMap<String, Vec<[String; 2]>> = serde_json::from_str(&labels).unwrap();
    let (mut sum, mut false_alarms, mut all_windows) = (0.0, 0, 0.0);
    for (name, windows) in labels {
        let table = std::fs::read_to_string(folder.join(name)).unwrap();
        let lines: Vec<&str> = table.lines().skip(1).collect();
        let row_of = |time: &str| lines.iter().position(|line| line.starts_with(&time[..19])).unwrap() as f64;
        let windows: Vec<(f64, f64)> = windows.iter().map(|[first, last]| (row_of(first), row_of(last))).collect();
        let result = scan(&table).0.unwrap();
        let rows = result["episodes"].as_array().unwrap().iter().map(|episode| episode["row"].as_f64().unwrap());
        let alarms: Vec<f64> = rows.filter(|row| *row >= (0.15 * lines.len() as f64).min(750.0)).collect();
        let (earned, wrong) = points(&alarms, &windows);
        sum += earned;
        false_alarms += wrong;
        all_windows += windows.len() as f64;
    }
    let score = 100.0 * (sum + all_windows) / (2.0 * all_windows);
    writeln!(std::io::stderr(), "NAB: score {score:.1}, {false_alarms} false alarms").unwrap();
    assert!(score >= 62.0 && false_alarms <= 32, "score {score:.1}, {false_alarms} false alarms");
}
