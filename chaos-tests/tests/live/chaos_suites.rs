//! `clicktally chaos` as an SRE uses it: a suite that holds, and one that finds a mistake.

use std::path::Path;
use std::process::ExitStatus;

use clicktally_chaos_report::{Finding, RunRecord, read_record};
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::trial::turn;

/// Runs `smoke` for a minute, as the only piece of a soak. The nodes inherit the environment.
async fn smoke(report: &Path, environment: &[(&str, &str)]) -> (ExitStatus, RunRecord, String) {
    let _turn = turn().await.unwrap();
    let mut command = tokio::process::Command::new(binary_beside_this_program().unwrap());
    command.args(["chaos", "run", "smoke", "--seed=1", "--minutes=1", "--total-clicks=1", "--report"]).arg(report);
    let output = command.envs(environment.iter().copied()).kill_on_drop(true).output().await.unwrap();
    let said = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let record = read_record(&report.join("piece-1")).unwrap_or_else(|error| panic!("{error}\n{said}"));
    (output.status, record, said)
}

#[tokio::test]
#[ignore = "long"]
async fn the_smoke_suite_holds_and_writes_its_report() {
    let report = tempfile::tempdir().unwrap();
    let (status, record, said) = smoke(report.path(), &[]).await;
    assert_eq!(status.code(), Some(0), "{said}");
    assert!(record.faults.len() >= 3 && record.samples.len() >= 20, "{said}");
    assert!(["report.html", "junit.xml"].iter().all(|file| report.path().join("piece-1").join(file).is_file()));
    let (status, again, said) = smoke(report.path(), &[]).await;
    assert!(status.success() && again == record && said.starts_with("Pieces that held: 1,"), "{said}");
}

/// Without this, a suite that checks nothing would pass as well.
#[tokio::test]
#[ignore = "long"]
async fn a_suite_finds_clicks_that_are_counted_twice_and_names_the_promise() {
    let report = tempfile::tempdir().unwrap();
    let (status, record, said) = smoke(report.path(), &[("CLICKTALLY_BREAK", "identity")]).await;
    assert_eq!(status.code(), Some(1), "{said}");
    let broken = record.verdicts.iter().filter(|verdict| matches!(verdict.finding, Finding::Broken { .. }));
    let numbers: Vec<Option<u8>> = broken.map(|verdict| verdict.invariant).collect();
    assert!(numbers.contains(&Some(1)), "{numbers:?}\n{said}");
    let (status, again, said) = smoke(report.path(), &[]).await;
    assert!(status.code() == Some(1) && again == record, "a piece that broke is kept: {said}");
}
