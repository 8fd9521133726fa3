//! `make demo`, with fewer clicks.

use clicktally_chaos_tests::trial::turn;
use serde_json::Value;
use tokio::process::Command;

#[tokio::test]
async fn the_demo_bills_every_honest_click_once_although_the_leader_is_killed() {
    let _turn = turn().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut demo = Command::new(env!("CARGO_BIN_EXE_scenario"));
    // On a busy machine, the kill may hold clicks back for longer than the demo's own allowed lateness.
    demo.args(["demo", "--clicks=20000", "--rate=2000", "--steady-ads=1", "--allowed-lateness-s=30"]);
    let output = demo.current_dir(&folder).kill_on_drop(true).output().await.unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains("everything agrees"), "{said}");

    let report = std::fs::read(folder.path().join("target/demo/report.json")).unwrap();
    let report: Value = serde_json::from_slice(&report).unwrap();
    let number = |path: &str| report.pointer(path).and_then(Value::as_u64).unwrap();
    assert!(number("/sent") > 20_000 && number("/late") > 0 && number("/killed/shards") > 0, "{report}");
    assert!(number("/bots/caught") > number("/bots/sent") / 2, "the profile enforces the rules of fraud: {report}");
    assert_eq!(number("/invoiced_clicks"), number("/counted") + number("/late"), "{report}");
}
