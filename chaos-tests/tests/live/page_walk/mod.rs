//! The dashboard in a real browser, on a cluster that counts meanwhile.

mod advertiser;
mod login_proxy;
mod tracker;

use std::path::Path;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use serde_json::json;
use tokio::process::Command;

use crate::invoice_forms::issue_and_read;
use crate::programs::{PROJECT, printed, python_packages};

/// Drives the browser. It comes with a program of its own, and never fetches a browser here.
const PACKAGE: &str = "playwright==1.66.1";

/// A busy machine must not turn a slow query into a 503.
pub(crate) const PATIENT: (&str, &str) = ("CLICKTALLY_REPORTS__DEADLINE_MS", "120000");

/// Runs a script of this folder. Its first argument is the folder for screenshots.
async fn walk(script: &str, arguments: &[&str]) {
    let place = env!("CARGO_TARGET_TMPDIR");
    let screenshots = Path::new(place).join("page");
    std::fs::create_dir_all(&screenshots).unwrap();
    let axe = printed(Command::new(format!("{PROJECT}/chaos-tests/axe-core")).arg(place)).await;
    let mut command = Command::new("python3");
    command.env("PYTHONPATH", python_packages(&[PACKAGE]).await).env("PYTHONDONTWRITEBYTECODE", "1").env("AXE", axe);
    command.arg(format!("{PROJECT}/chaos-tests/tests/live/page_walk/{script}"));
    printed(command.arg(screenshots).args(arguments).env("PATIENCE_MS", HANG_MAX.as_millis().to_string())).await;
}

#[tokio::test]
async fn the_page_moves_with_the_clicks_and_serves_every_reader() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    trial.cluster.start_nodes(&[PATIENT, ("CLICKTALLY_NIGHTLY__SCHEDULE", "0 0 1 7 *")]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    // The page must report that the schedule waits.
    sqlx::query("UPDATE billing.schedule_start SET at = NULL").execute(trial.database.pool()).await.unwrap();
    let client = &trial.cluster.client;
    let money = |amount_micros: i64| json!({ "amount_micros": amount_micros, "currency": "EUR" });
    let terms = json!({
        "campaign_id": 7, "advertiser_id": 5, "name": "<b>Frühling</b>", "cost_per_click": money(250_000),
        "budget": money(1_000_000_000),
    });
    eventually("the campaign exists", HANG_MAX, async || client.post("/v1/campaigns", &terms).await).await.unwrap();
    issue_and_read(trial.folder(), client, &trial.services.postgres.url()).await;
    let load = trial.start_load(&["--rate=300", "--campaigns=10"]).unwrap();
    let (url, pid) = (client.urls[0].clone(), trial.cluster.nodes[0].pid().unwrap().to_string());
    walk("walk.py", &[&url, &pid]).await;
    load.end().await.unwrap();
}
