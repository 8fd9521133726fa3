//! `clicktally attribution paths`.

use std::process::Command;

use serde_json::{Value, json};

use crate::project::PROGRAM;

/// The result, or the standard error of a failure.
fn paths(table: &str, options: &[&str]) -> Result<Value, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, table).unwrap();
    let mut command = Command::new(PROGRAM);
    let output =
        command.args(["attribution", "paths", "--output=json"]).arg(file.path()).args(options).output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8(output.stderr).unwrap());
    }
    Ok(serde_json::from_slice(&output.stdout).unwrap())
}

#[test]
fn every_channel_is_listed_by_credit_and_an_empty_path_is_unattributed() {
    let table = "Path;Conversions;Nulls\r\nb > c>a;7,0;\r\nd;0;1\r\n;2;0\r\n";
    let result = paths(table, &["--model=time_decay", "--half-life=1"]).unwrap();
    let channels = result["channels"].as_array().unwrap().iter();
    let found: Vec<Value> = channels.map(|row| json!([row["channel"], row["conversions"]])).collect();
    assert_eq!(Value::from(found), json!([["a", 4.0], ["c", 2.0], ["b", 1.0], ["d", 0.0]]));
    assert_eq!((&result["attributed"], &result["unattributed"]), (&json!(7), &json!(2)));
}

#[test]
fn a_bad_file_is_refused_with_its_line_and_column() {
    for (row, cause) in [
        ("a > > b,1,0", "line 2: column path has a channel without a name"),
        ("a,-1,0", "line 2: column conversions is \"-1\""),
        ("a,1.5,0", "line 2: column conversions is \"1.5\""),
        ("a,1,1.000", "line 2: column nulls is \"1.000\""),
    ] {
        let error = paths(&format!("path,conversions,nulls\n{row}\n"), &["--model=markov"]).unwrap_err();
        assert!(error.contains(cause), "{row}: {error}");
    }
    assert!(paths("path,conversions\na,1\n", &["--model=markov"]).unwrap_err().contains("no column nulls"));
}
