//! `clicktally up` as a script uses it: wait for its lines, use the addresses, Ctrl-C, and the same again on the same
//! folder.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually, eventually_by_progress};
use clicktally_embedded::child;
use clicktally_proto::clock::{Clock, SystemClock};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

use crate::invoice_forms::issue_and_read;

const NAMES: [&str; 3] = ["CLICKTALLY_URL", "CLICKTALLY_KAFKA", "DATABASE_URL"];

pub(crate) fn folder() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("clicktally-up-").tempdir().unwrap()
}

/// This build with its defaults. Its nightly run at 03:00 would race with what a test imports, bills and recalculates, so
/// the schedule gets a time zone in which that is at least eleven hours away.
pub(crate) async fn start(data: &Path, log_path: &Path, more: &[&str]) -> (Child, BTreeMap<String, String>) {
    let hour = SystemClock.now_ms() / 3_600_000 % 24;
    let time_zone = if (4..16).contains(&hour) { "UTC" } else { "Etc/GMT+12" };
    let mut program = tokio::process::Command::new(binary_beside_this_program().unwrap());
    program.env("CLICKTALLY_NIGHTLY__TIME_ZONE", time_zone).env("CLICKTALLY_LOG", "warn");
    start_program(program, data, log_path, more).await
}

/// This build, with nightly runs by a cron expression.
async fn start_scheduled(data: &Path, log_path: &Path, schedule: &str) -> (Child, BTreeMap<String, String>) {
    let mut program = tokio::process::Command::new(binary_beside_this_program().unwrap());
    program.env("CLICKTALLY_NIGHTLY__SCHEDULE", schedule).env("CLICKTALLY_LOG", "warn");
    start_program(program, data, log_path, &[]).await
}

/// Starts it and waits until it has printed every line that scripts wait for.
pub(crate) async fn start_program(
    mut program: tokio::process::Command,
    data: &Path,
    log_path: &Path,
    more: &[&str],
) -> (Child, BTreeMap<String, String>) {
    let log = std::fs::File::options().create(true).append(true).open(log_path).unwrap();
    let mut up = program
        .args(["up", "--print-env", "--http-port=0", "--data-dir"])
        .arg(data)
        .args(more)
        .stdout(Stdio::piped())
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(up.stdout.take().unwrap()).lines();
    let mut environment = BTreeMap::new();
    let printed = async {
        while !environment.contains_key("DATABASE_URL") {
            let line = lines.next_line().await?.context("it ended before it was ready")?;
            let (name, value) = line.split_once('=').with_context(|| format!("not NAME=VALUE: {line}"))?;
            environment.insert(name.to_owned(), value.to_owned());
        }
        anyhow::Ok(())
    };
    // Loading the sample bills two months, so each of its steps extends the deadline.
    let steps = || std::fs::read_to_string(log_path).unwrap().matches("sample, step").count();
    let stalled = eventually_by_progress("it is up", async || Err(format!("{} steps of the sample began", steps())));
    let printed = tokio::select! {
        printed = printed => printed,
        stalled = stalled => stalled,
    };
    printed.with_context(|| child::tail(log_path)).unwrap();
    assert!(NAMES.iter().all(|name| environment.contains_key(*name)), "{environment:?}");
    (up, environment)
}

pub(crate) async fn stop(mut up: Child) {
    let pid = Pid::from_raw(i32::try_from(up.id().unwrap()).unwrap());
    kill(pid, Signal::SIGINT).unwrap();
    let status = tokio::time::timeout(HANG_MAX, up.wait()).await.expect("it does not stop").unwrap();
    assert!(status.success(), "{status}");
}

/// A script may use the database as soon as it has the address.
async fn require_all_tables(database_url: &str) {
    let pool = sqlx::PgPool::connect(database_url).await.unwrap();
    let applied: i64 = sqlx::query_scalar("SELECT count(*) FROM _sqlx_migrations").fetch_one(&pool).await.unwrap();
    let migrations = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../billing/database/migrations");
    assert_eq!(usize::try_from(applied).unwrap(), std::fs::read_dir(migrations).unwrap().count());
}

/// Sends it until it is acknowledged: a request may time out on a busy machine, and a repeat does not count. Returns
/// the answer.
async fn send_click(client: &ClusterClient, event: &str) -> serde_json::Value {
    let click = || {
        let now_s = SystemClock.now_ms() / 1_000;
        serde_json::json!({ "event_id": event, "timestamp": now_s, "campaign_id": 1, "ad_id": 7 })
    };
    eventually("the click is acknowledged", HANG_MAX, async || client.post("/v1/clicks", &click()).await).await.unwrap()
}

/// The program as its user calls it, with the configuration of the first node.
pub(crate) async fn command(data: &Path, arguments: &[&str]) -> Vec<serde_json::Value> {
    let mut command = tokio::process::Command::new(binary_beside_this_program().unwrap());
    command.arg("--output=json").args(arguments).arg("--config").arg(data.join("node-1.toml"));
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().collect::<Result<_, _>>().unwrap()
}

async fn import_history(data: &Path) {
    let log = data.join("history.csv");
    std::fs::write(&log, "timestamp,ad_id\n2024-03-01T10:00:00Z,7\n2024-03-02T10:00:00Z,7\n").unwrap();
    // The catalogue does not know the ad, so no campaign may pay.
    let mut unnamed = tokio::process::Command::new(binary_beside_this_program().unwrap());
    unnamed.args(["import", "--format=csv", "--config"]).arg(data.join("node-1.toml")).arg(&log);
    let unnamed = unnamed.env_remove("CLICKTALLY_URL").output().await.unwrap();
    assert_eq!(unnamed.status.code(), Some(2), "{unnamed:?}");
    assert!(String::from_utf8_lossy(&unnamed.stdout).contains("no campaign"), "{unnamed:?}");
    command(data, &["import", log.to_str().unwrap(), "--format=csv", "--campaign-id=wrong"]).await;
    let import = ["import", log.to_str().unwrap(), "--format=csv", "--campaign-id=history"];
    let imported = command(data, &import).await;
    assert_eq!((&imported[0]["clicks_without_terms"], &imported[0]["replaced_clicks"]), (&2.into(), &2.into()));
    assert_eq!((&imported[0]["clicks"], &imported[0]["days"]), (&2.into(), &"2024-03-01 to 2024-03-02".into()));
    assert_eq!(imported[0]["clicks_without_event_id"], 2);
    let again = command(data, &import).await;
    assert!(again[0]["clicks"] == 0 && again[0]["was_imported_at"].is_string(), "{again:?}");
    // An undecided overlap is refused. A log without a click is no success, nor is the repeat of an import that left a faulty row out.
    let (empty, part) = (data.join("empty.csv"), data.join("part.csv"));
    std::fs::write(&empty, "timestamp,ad_id\n").unwrap();
    std::fs::write(&part, "timestamp,ad_id\nnever,7\n2024-03-01T10:00:00Z,7\n").unwrap();
    let same = Some("--overlap=same");
    let attempts = [(&part, None, 1, "history.csv"), (&part, same, 2, "line 2"), (&part, same, 2, "line 2")];
    for (file, overlap, code, said) in attempts.into_iter().chain([(&empty, None, 2, "has no rows")]) {
        let mut import = tokio::process::Command::new(binary_beside_this_program().unwrap());
        import.args(["import", "--format=csv", "--campaign-id=history", "--config"]).arg(data.join("node-1.toml"));
        let output = import.arg(file).args(overlap).output().await.unwrap();
        assert!(
            output.status.code() == Some(code) && String::from_utf8_lossy(&output.stderr).contains(said),
            "{output:?}"
        );
    }
    let billed = command(data, &["billing", "run", "--day=2024-03-02"]).await;
    assert_eq!((&billed[0]["unique_valid_clicks"], &billed[0]["billed_clicks"]), (&1.into(), &0.into()));
    // The stream has never seen it. Its reports get it from the archive.
    let day = ["recalc", "--from=2024-03-02", "--to=2024-03-02", "--by=ann", "--reason=history"];
    let changed = command(data, &day).await;
    assert_eq!((&changed[0]["clicks_before"], &changed[0]["clicks_after"]), (&0.into(), &1.into()));
}

/// A click of today turns out to be one of a robot.
async fn judge_and_bill(data: &Path, client: &ClusterClient, captured: &serde_json::Value) {
    let timestamp = SystemClock.now_ms() / 1_000;
    let verdict = |click_id: &serde_json::Value| serde_json::json!({ "click_id": click_id, "timestamp": timestamp, "verdict": "sivt", "judge": "model 3" });
    let verdicts = [verdict(&captured["results"][0]["click_id"]), verdict(&"no id".into())];
    let answer = client.post("/v1/verdicts", &verdicts.into()).await.unwrap();
    assert_eq!((&answer["accepted"], &answer["errors"][0]["field"]), (&1.into(), &"click_id".into()));
    let days = command(data, &["billing", "run", "--day=all"]).await;
    // Midnight may have passed since the click.
    let judged: u64 = days.iter().map(|day| day["judged_clicks"].as_u64().unwrap()).sum();
    assert_eq!(judged, 1);
}

async fn until_counted(client: &ClusterClient, clicks: u64) {
    eventually("the clicks are counted", HANG_MAX, async || {
        let counted: u64 = client.cluster().await?.shards().values().map(|shard| shard.outcomes.counted).sum();
        anyhow::ensure!(counted == clicks, "{counted} of {clicks}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
}

/// The only click is of `clicked_day`, so no day is over unless midnight has passed since.
async fn until_a_nightly_run_is_done_without_a_day(client: &ClusterClient, clicked_day: u64) {
    eventually("a nightly run is done, and has billed no day", HANG_MAX, async || {
        let runs = client.get("/v1/billing/runs").await?;
        let is_empty = runs["items"][0]["state"] == "done" && runs["items"][0]["days"] == serde_json::json!([]);
        anyhow::ensure!(is_empty || today() != clicked_day, "{runs}");
        anyhow::Ok(())
    })
    .await
    .unwrap();
}

fn today() -> u64 {
    SystemClock.now_ms() / 86_400_000
}

/// With a schedule, the system finalises the imported days by itself. Reports get the day that was not recalculated.
async fn bill_by_schedule(data: &Path, log_path: &Path, client: &ClusterClient) {
    let (up, _) = start_scheduled(data, log_path, "* * * * *").await;
    eventually("nightly runs have finalised the imported days", HANG_MAX, async || {
        let runs = client.get("/v1/billing/runs").await?;
        // A run that has ended lists its days. Just after midnight it fails, because yesterday's clicks are not final.
        let listed = runs["items"].as_array().context("no runs")?.iter();
        let days: Vec<_> = listed.filter_map(|run| run["days"].as_array()).flatten().collect();
        let is_final = |date: &str| days.iter().any(|day| day["day"] == date && day["is_final"] == true);
        anyhow::ensure!(is_final("2024-03-01") && is_final("2024-03-02"), "{runs}");
        anyhow::Ok(())
    })
    .await
    .unwrap();
    assert_eq!(outdated_windows(data).await, 0);
    stop(up).await;
}

/// How many rows of the imported days differ between the reports and the archive.
async fn outdated_windows(data: &Path) -> serde_json::Value {
    command(data, &["recalc", "--from=2024-03-01", "--to=2024-03-02", "--dry-run"]).await[0]["changed_windows"].take()
}

/// Each shard's lag is known to its owner alone; the command asks every node.
async fn until_status_knows_every_lag(url: &str) {
    eventually("the status shows every shard's lag", HANG_MAX, async || {
        let mut status = tokio::process::Command::new(binary_beside_this_program()?);
        let output = status.args(["cluster", "status", "--output=json", "--url", url]).output().await?;
        let cluster: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        let shards = cluster["groups"][0]["shards"].as_array().context("no shards")?;
        let known = shards.iter().filter(|shard| shard["lag_records"] == 0).count();
        anyhow::ensure!(known == 16, "of {} shards, {known} have lag 0", shards.len());
        anyhow::Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn a_local_system_prints_its_addresses_takes_a_click_and_goes_on_where_it_stopped() {
    let folder = folder();
    let (data, log) = (folder.path().join("data"), folder.path().join("up.log"));
    let (up, first) = start(&data, &log, &[]).await;
    require_all_tables(&first["DATABASE_URL"]).await;
    let client = ClusterClient::new(vec![first["CLICKTALLY_URL"].clone()]).unwrap();
    let clicked_day = today();
    send_click(&client, "one").await;
    until_counted(&client, 1).await;
    until_status_knows_every_lag(&first["CLICKTALLY_URL"]).await;
    issue_and_read(&data, &client, &first["DATABASE_URL"]).await;
    let runs = client.get("/v1/billing/runs").await.unwrap();
    assert_eq!(runs["items"], serde_json::json!([]), "no run is made up for that was due before the first start");
    // The migration leaves this in a database that has clicks and no nightly run.
    let pool = sqlx::PgPool::connect(&first["DATABASE_URL"]).await.unwrap();
    sqlx::query("UPDATE billing.schedule_start SET at = NULL").execute(&pool).await.unwrap();
    pool.close().await;
    stop(up).await;

    // One run is due each year, so no second one races with the imports below.
    let (up, second) = start_scheduled(&data, &log, "0 0 1 7 *").await;
    assert_eq!(second, first, "members and clients know each other by address");
    eventually("the first node is ready", HANG_MAX, async || {
        anyhow::ensure!(client.is_ready(&second["CLICKTALLY_URL"]).await, "it is not");
        anyhow::Ok(())
    })
    .await
    .unwrap();
    until_counted(&client, 1).await;
    let findings = async || client.get("/v1/cluster").await.unwrap()["findings"].to_string();
    eventually("the schedule says that it waits", HANG_MAX, async || {
        anyhow::ensure!(findings().await.contains("billing night"), "it does not");
        anyhow::Ok(())
    })
    .await
    .unwrap();
    assert_eq!(client.get("/v1/billing/runs").await.unwrap()["items"], serde_json::json!([]), "the schedule waits");
    command(&data, &["billing", "night"]).await;
    eventually("the schedule has started", HANG_MAX, async || {
        anyhow::ensure!(findings().await == "[]", "it waits");
        anyhow::Ok(())
    })
    .await
    .unwrap();
    until_a_nightly_run_is_done_without_a_day(&client, clicked_day).await;
    send_click(&client, "one").await;
    let two = send_click(&client, "two").await;
    until_counted(&client, 2).await;
    judge_and_bill(&data, &client, &two).await;
    import_history(&data).await;
    assert_eq!(outdated_windows(&data).await, 1);
    stop(up).await;

    bill_by_schedule(&data, &log, &client).await;
}

/// Starts two regions, sends a click to the secondary, and stops them when the primary has counted so many.
async fn count_through_the_secondary(data: &Path, log_path: &Path, event: &str, clicks: u64) {
    let (up, environment) = start(data, log_path, &["--regions=2", "--nodes=1"]).await;
    let client = |name: &str| ClusterClient::new(vec![environment[name].clone()]).unwrap();
    send_click(&client("CLICKTALLY_SECONDARY_URL"), event).await;
    until_counted(&client("CLICKTALLY_URL"), clicks).await;
    stop(up).await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_primary_region_counts_a_click_of_the_secondary() {
    let folder = folder();
    count_through_the_secondary(&folder.path().join("data"), &folder.path().join("up.log"), "one", 1).await;
}

#[tokio::test]
#[ignore = "long"]
async fn two_local_regions_count_a_click_of_the_secondary_once_also_after_a_restart() {
    let folder = folder();
    let (data, log) = (folder.path().join("data"), folder.path().join("up.log"));
    count_through_the_secondary(&data, &log, "one", 1).await;
    count_through_the_secondary(&data, &log, "two", 2).await;
    let mut alone = tokio::process::Command::new(binary_beside_this_program().unwrap());
    let refused = alone.args(["up", "--nodes=1", "--data-dir"]).arg(&data).kill_on_drop(true).output();
    let refused = tokio::time::timeout(HANG_MAX, refused).await.expect("it starts without its secondary").unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("give --regions 2"), "{refused:?}");
}
