//! `make demo`, with fewer clicks.

use clap::Parser;
use clicktally_chaos_tests::demo::{self, DemoOptions};
use clicktally_chaos_tests::trial::turn;
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
async fn the_demo_bills_every_honest_click_once_although_the_leader_is_killed() {
    let _turn = turn().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (report, data) = (folder.path().join("report.json"), folder.path().join("data"));
    // On a busy machine, the kill may hold clicks back for longer than the demo's own allowed lateness.
    let arguments = "demo --program=clicktally --clicks=20000 --rate=2000 --steady-ads=1 --allowed-lateness-s=30";
    let options = DemoOptions { report, data_dir: data, ..DemoOptions::parse_from(arguments.split(' ')) };
    assert!(Box::pin(demo::run(&options)).await.unwrap(), "the numbers agree");

    let report = std::fs::read(&options.report).unwrap();
    let report: Value = serde_json::from_slice(&report).unwrap();
    let number = |path: &str| report.pointer(path).and_then(Value::as_u64).unwrap();
    assert!(number("/sent") > 20_000 && number("/late") > 0 && number("/killed/shards") > 0, "{report}");
    assert!(number("/bots/caught") > number("/bots/sent") / 2, "the defaults enforce the rules of fraud: {report}");
    assert_eq!(number("/invoiced_clicks"), number("/counted") + number("/late"), "{report}");
}
