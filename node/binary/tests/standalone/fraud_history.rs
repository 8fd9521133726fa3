//! `clicktally fraud evaluate --from`, and what `fraud train --from` refuses before it needs a cluster.

use std::process::Command;

use serde_json::{Value, json};

use crate::project::PROGRAM;

const LABELS: &str = "--label-column=label";

/// The standard output, or the standard error of a failure.
fn fraud(subcommand: &str, log: &str, options: &[&str]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, log).unwrap();
    let output = Command::new(PROGRAM).args(["fraud", subcommand, "--from"]).arg(file.path()).args(options).output();
    let (output, text) = (output.unwrap(), |bytes| String::from_utf8(bytes).unwrap());
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn figures(log: &str, options: &[&str]) -> Value {
    serde_json::from_str(&fraud("evaluate", log, &[options, &["--output=json"]].concat()).unwrap()).unwrap()
}

fn rule<'a>(figures: &'a Value, reason: &str) -> &'a Value {
    figures["reasons"].as_array().unwrap().iter().find(|rule| rule["reason"] == reason).unwrap()
}

/// As a spreadsheet saves it, newest first. Mallory drains an ad days after the other clicks.
fn spreadsheet() -> String {
    let drain: String =
        (0..30).rev().map(|n| format!("{};7;m{n};mallory;;0,50;INVALID\r\n", 1_790_500_000 + n)).collect();
    format!(
        "\u{feff}Timestamp;Ad ID;Event ID;User ID;User Agent;Cost per click;Label\r\n{drain}\
         1790000300;7;e1;ann;;1;valid\r\n1790000300;7;e1;ann;;1;valid\r\n1790000200;7;;bob;;2;invalid\r\n\
         1790000100;7;;cy;Googlebot/2.1;4;valid\r\n1790000000;7;;di;Googlebot/2.1;8;\r\nsoon;7;;ed;;1;valid\r\n"
    )
}

#[test]
fn each_rule_has_its_precision_recall_and_money() {
    let found = figures(&spreadsheet(), &[LABELS]);
    assert_eq!(json!([found["clicks"], found["copies"], found["labelled_clicks"]]), json!([34, 1, 33]));
    assert_eq!(found["files"][0]["skipped"][0]["first_line"], 37);
    let rules = &found["rules"];
    assert!(["precision", "recall"].iter().all(|name| (rules[name].as_f64().unwrap() - 30.0 / 31.0).abs() < 1e-9));
    assert_eq!(json!([rules["honest_unbilled_micros"], rules["fraud_billed_micros"]]), json!([4_000_000, 2_000_000]));
    let shown = |reason| json!(["marked", "marked_micros", "precision"].map(|name| &rule(&found, reason)[name]));
    assert_eq!([shown("drain"), shown("robot")], [json!([30, 15_000_000, 1.0]), json!([2, 12_000_000, 0.0])]);
    let text = fraud("evaluate", &spreadsheet(), &[LABELS]).unwrap();
    assert!(text.contains("96.77 %") && text.contains("rules and model"), "{text}");
}

#[test]
fn an_access_log_without_labels_shows_what_the_configured_lists_and_thresholds_would_mark() {
    let line = |address: u8, second: u8| {
        format!("192.0.{address}.1 - - [21/Sep/2026:14:13:{second} +0000] \"GET /c?ad_id=7 HTTP/1.1\" 302 0\n")
    };
    let log = [line(1, 10), line(2, 10), line(2, 20), line(2, 30), line(3, 10)].concat();
    let folder = tempfile::tempdir().unwrap();
    let (config, denied) = (folder.path().join("node.toml"), folder.path().join("denied.txt"));
    std::fs::write(&denied, "192.0.1.0/24\n").unwrap();
    let settings = format!("[fraud]\nmode = 'off'\nclicks_per_minute = 2\ndenied_address_files = [{denied:?}]\n");
    std::fs::write(&config, settings).unwrap();
    assert_eq!(figures(&log, &[])["rules"], json!({ "marked": 0, "marked_micros": 0 }));
    let found = figures(&log, &["--config", config.to_str().unwrap(), "--cost-per-click=0.25"]);
    assert_eq!(found["rules"], json!({ "marked": 4, "marked_micros": 1_000_000 }));
    assert_eq!(rule(&found, "denied_address")["marked"], 1);
}

#[test]
fn a_log_that_cannot_be_judged_is_refused_with_cause_and_remedy() {
    let one_sided = r#"{"timestamp": 1790000000, "ad_id": 7, "label": "valid"}"#;
    for (subcommand, log, expected) in [
        ("evaluate", "timestamp,ad_id,verdict\n", "by --label-column; it has timestamp, ad_id, verdict"),
        (
            "evaluate",
            "timestamp,ad_id,label\n1790000000,7,\x1b[2J\n",
            r#"line 2: label is "\u{1b}[2J", which is not a"#,
        ),
        ("evaluate", r#"{"timestamp": 1790000000, "ad_id": 7}"#, "no click has a label in 'label'"),
        ("evaluate", "timestamp,ad_id,label\nsoon,7,valid\n", "line 2: timestamp is \"soon\""),
        ("evaluate", "timestamp,ad_id,label\n", "has no rows"),
        ("evaluate", &"x\n".repeat(2_000_001), "more than 2000000 lines"),
        ("train", one_sided, "training needs both kinds"),
    ] {
        let error = fraud(subcommand, log, &[LABELS]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(fraud("train", one_sided, &[]).unwrap_err().contains("--label-column"));
    assert!(figures(one_sided, &[LABELS])["no_model"].is_string());
}
