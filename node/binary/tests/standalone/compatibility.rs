//! A program that was written against the previous release keeps working, apart from the deliberate breaks in
//! `chaos-tests/releases/withdrawn`. The live test `shared_cluster` checks the labels of metrics and the columns of tables.

use std::path::Path;
use std::process::Command;

use crate::project::{PROGRAM, root};

/// What this build breaks of the release that is listed in the folder.
fn breaks(releases: &Path) -> Vec<String> {
    let mut check = Command::new(root().join("chaos-tests/releases/offers.py"));
    let output = check.args(["check", "--program", PROGRAM, "--releases"]).arg(releases).output().unwrap();
    let breaks: Vec<String> = String::from_utf8_lossy(&output.stderr).lines().map(str::to_owned).collect();
    assert_eq!(output.status.success(), breaks.is_empty(), "{output:?}");
    breaks
}

#[test]
fn routes_subcommands_keys_metrics_topics_and_targets_of_the_previous_release_are_still_offered() {
    assert_eq!(breaks(&root().join("chaos-tests/releases")), [""; 0]);
}

#[test]
fn a_removed_flag_a_changed_type_and_a_new_demand_are_breaks_unless_they_are_withdrawn() {
    let folder = tempfile::tempdir().unwrap();
    let facts =
        "command clicktally config check: exists\ncommand clicktally up --gone: flag\nkey node.id: str\nmake test\n";
    std::fs::write(folder.path().join("old.txt"), facts).unwrap();
    std::fs::write(folder.path().join("withdrawn"), "").unwrap();
    let expected = [
        "old: gone or changed: command clicktally up --gone: flag",
        "old: gone or changed: key node.id: str",
        "old: newly required: command clicktally config check needs argument 1",
    ];
    assert_eq!(breaks(folder.path()), expected);

    let withdrawn = "# A reason.\nkey node.id: str\ncommand clicktally config check needs argument 1\n";
    std::fs::write(folder.path().join("withdrawn"), withdrawn).unwrap();
    assert_eq!(breaks(folder.path()), expected[..1]);
}
