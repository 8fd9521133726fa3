//! What the program does without a cluster.

use std::process::Command;

use crate::project::PROGRAM;

#[test]
fn bash_completes_subcommands_options_and_their_values() {
    let completed = |before: &str, word: &str| {
        let script = format!(
            r#"source <("$0" completions bash); COMP_WORDS=(clicktally {before} {word})
            COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); _clicktally clicktally {word} "${{COMP_WORDS[-2]}}"
            echo "${{COMPREPLY[@]}}""#
        );
        String::from_utf8(Command::new("bash").args(["-c", &script, PROGRAM]).output().unwrap().stdout).unwrap()
    };
    assert_eq!(completed("", "repo"), "report\n");
    assert_eq!(completed("report", "--gran"), "--granularity\n");
    assert_eq!(completed("report --output", "c"), "csv\n");
}

#[test]
fn a_subcommand_that_has_no_csv_refuses_it() {
    let output = Command::new(PROGRAM).args(["config", "init", "--output", "csv"]).output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty());
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("only report, query and privacy export print CSV"),
        "{output:?}"
    );
}
