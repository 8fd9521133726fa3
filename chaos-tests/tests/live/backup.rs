//! A backup and the archive bring back invoices, terms and spend, also the spend that came after the backup.

use std::ops::Range;
use std::path::{Path, PathBuf};

use clicktally_chaos_tests::cluster::{Cluster, ClusterOptions};
use clicktally_chaos_tests::database::Database;
use clicktally_chaos_tests::services::Services;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};

use crate::credits::money;
use crate::halted_parts::until_said_everywhere;

const PRICE: i64 = 10_000;
const SIGNED: [&str; 4] = ["--by", "operator", "--reason", "the disks are lost"];
/// The rows that a restore must bring back as they were.
const BOOKS: &str = "SELECT jsonb_build_array(
    (SELECT jsonb_agg(t ORDER BY number) FROM billing.issued_invoice t WHERE number = 'CT-000001'),
    (SELECT jsonb_agg(t ORDER BY transaction_id, entry) FROM billing.ledger_entry t
        WHERE transaction_id LIKE '202511%' OR transaction_id LIKE 'CT-000001%'),
    (SELECT jsonb_agg(t ORDER BY sequence) FROM billing.payment t),
    (SELECT jsonb_agg(t ORDER BY campaign_id, revision) FROM catalog.campaign_terms t),
    (SELECT jsonb_agg(t ORDER BY file) FROM billing.archive_manifest t WHERE stream = 'clicks'))::text";

/// Runs a subcommand on the first node's configuration. Returns its exit code, and all that it has printed.
pub(crate) async fn run(trial: &Trial, arguments: &[&str]) -> (i32, Value, String) {
    let node = &trial.cluster.nodes[0];
    let mut command = tokio::process::Command::new(node.binary());
    command.args(arguments).args(["--output=json", "--config"]).arg(node.config()).env("CLICKTALLY_URL", &node.url);
    // A restore warns of a seller that differs from the backup's.
    if arguments.contains(&"billing") {
        command.env("CLICKTALLY_INVOICES__SELLER_NAME", "Example Ads").env("CLICKTALLY_INVOICES__SELLER_COUNTRY", "US");
    }
    let output = command.env("CLICKTALLY_INVOICES__KEY_FILE", key_file(trial)).output().await.unwrap();
    let result = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), result, said)
}

pub(crate) async fn succeed(trial: &Trial, arguments: &[&str]) -> Value {
    let (code, result, said) = run(trial, arguments).await;
    assert_eq!(code, 0, "{arguments:?}: {said}");
    result
}

fn key_file(trial: &Trial) -> PathBuf {
    trial.folder().join("signing.key")
}

/// Makes the key that signs invoices. [`run`] names its file.
pub(crate) async fn make_key(trial: &Trial) {
    succeed(trial, &["billing", "make-key", key_file(trial).to_str().unwrap(), "--name", "example.com/ads"]).await;
}

pub(crate) async fn start(nodes: u64) -> Trial {
    let mut trial = Trial::prepare(ClusterOptions { nodes, groups: 2, ..ClusterOptions::default() }).await.unwrap();
    trial.cluster.start().await.unwrap();
    make_key(&trial).await;
    let address = json!({ "street": "1 Main Street", "city": "Springfield", "postal_code": "12345", "country": "US" });
    put(&trial, "/v1/advertisers/acme", &json!({ "name": "Acme \\N Ltd", "address": address })).await;
    trial
}

async fn put(trial: &Trial, path: &str, body: &Value) {
    trial.until(path, async || trial.cluster.client.put(path, body).await).await.unwrap();
}

async fn set_terms(trial: &Trial, campaign: &str, price: i64, more: Value) {
    let mut terms = json!({ "advertiser_id": "acme", "cost_per_click": money(price), "budget": money(150 * PRICE) });
    terms.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    put(trial, &format!("/v1/campaigns/{campaign}"), &terms).await;
}

/// Sends clicks of `spring` in a window that has fired, and waits until the campaign has spent so much.
async fn click(trial: &Trial, time_s: u64, numbers: Range<u32>, spent: i64) {
    let click =
        |n: u32| json!({ "event_id": n.to_string(), "timestamp": time_s, "campaign_id": "spring", "ad_id": "hat" });
    let clicks = json!(numbers.map(click).collect::<Vec<Value>>());
    trial
        .until("the clicks are accepted", async || trial.cluster.client.post("/v1/clicks", &clicks).await)
        .await
        .unwrap();
    until_spent(trial, spent).await;
}

async fn until_spent(trial: &Trial, spent: i64) {
    let has_spent = async || {
        for url in &trial.cluster.client.urls {
            let status = trial.cluster.client.get_from(url, "/v1/campaigns/spring/budget").await?;
            anyhow::ensure!(status["spent"] == money(spent), "{status}");
        }
        Ok(())
    };
    trial.until("every node has the spend", has_spent).await.unwrap();
}

async fn until_reported(trial: &Trial, clicks: u64) {
    let is_reported = async || {
        let counts = trial.stream_counts().await?;
        anyhow::ensure!(counts.values().sum::<u64>() == clicks, "{counts:?}");
        Ok(())
    };
    trial.until("the reports have all clicks", is_reported).await.unwrap();
}

/// Returns when all counted clicks are archived.
pub(crate) async fn back_up(trial: &Trial, folder: &str) -> String {
    let to = trial.folder().join(folder);
    let taken = async || {
        let (code, taken, said) = run(trial, &["backup", "--to", to.to_str().unwrap()]).await;
        anyhow::ensure!(code == 0, "{said}");
        Ok(taken["backup"].as_str().unwrap().to_owned())
    };
    trial.until("a backup is taken", taken).await.unwrap()
}

pub(crate) async fn restore(trial: &Trial, backup: &str, more: &[&str]) -> (i32, Value, String) {
    run(trial, &[&["restore", "--from", backup][..], &SIGNED[..], more].concat()).await
}

pub(crate) async fn start_restored(trial: &mut Trial, restored: &Value) {
    let key = [("CLICKTALLY_CLUSTER__RESTORE", restored["restore"].as_str().unwrap())];
    trial.cluster.start_nodes(&key).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
}

/// Leaves the archive and the backups.
pub(crate) async fn lose_every_disk(trial: &mut Trial, services: &str) {
    trial.cluster.kill().await;
    trial.cluster.found_anew().await.unwrap();
    trial.services.kafka.kill().await;
    trial.services.postgres.kill().await;
    std::fs::remove_file(key_file(trial)).unwrap();
    let (folder, binary) = (trial.folder().to_owned(), trial.cluster.binary().unwrap().to_owned());
    std::fs::create_dir(folder.join(services)).unwrap();
    trial.services = Services::for_tests(&folder.join(services)).await.unwrap();
    trial.cluster = Cluster::prepare(&folder, &binary, &trial.services, trial.cluster.options.clone()).unwrap();
    trial.database = Database::new(&trial.services.postgres.url()).unwrap();
}

async fn ask(trial: &Trial, query: &'static str) -> String {
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let answer: String = sqlx::query_scalar(query).fetch_one(&pool).await.unwrap();
    pool.close().await;
    answer
}

async fn answers(trial: &Trial, paths: &[&str]) -> Vec<Value> {
    let mut answers = Vec::new();
    for path in paths {
        answers.push(trial.until(path, async || trial.cluster.client.get(path).await).await.unwrap());
    }
    answers
}

async fn invoice(trial: &Trial, day: &str) {
    for step in ["run", "reconcile", "finalize"] {
        succeed(trial, &["billing", step, "--day", day]).await;
    }
    succeed(trial, &["billing", "issue", "--period", &day[..7]]).await;
}

/// Until the archive's journal of the catalogue has these texts.
async fn until_journaled(trial: &Trial, texts: &[&str]) {
    let has_all = async || {
        for text in texts {
            let mut grep = tokio::process::Command::new("grep");
            let found = grep.args(["-rqF", text]).arg(trial.folder().join("archive/catalogue")).status().await?;
            anyhow::ensure!(found.success(), "{text}");
        }
        Ok(())
    };
    trial.until("the journal has the changes", has_all).await.unwrap();
}

async fn a_rehearsal_on_the_running_archive_is_refused(trial: &Trial, backup: &str) {
    let url = trial.services.postgres.url();
    let pool = sqlx::PgPool::connect(&url).await.unwrap();
    sqlx::raw_sql("CREATE DATABASE scratch").execute(&pool).await.unwrap();
    pool.close().await;
    let mut scratch = reqwest::Url::parse(&url).unwrap();
    scratch.set_path("scratch");
    let node = &trial.cluster.nodes[0];
    let mut command = tokio::process::Command::new(node.binary());
    command.args(["restore", "--from", backup]).args(SIGNED).arg("--config").arg(node.config());
    let output = command.env("CLICKTALLY_POSTGRES__URL", scratch.as_str()).output().await.unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && said.contains("of a running cluster"), "{said}");
    let pool = sqlx::PgPool::connect(scratch.as_str()).await.unwrap();
    let tables: i64 = sqlx::query_scalar("SELECT count(*) FROM pg_stat_user_tables").fetch_one(&pool).await.unwrap();
    pool.close().await;
    assert!(tables == 0 && !trial.folder().join("archive/restores").exists());
}

/// Needs an issued invoice. Replaces the nodes, Kafka and PostgreSQL.
pub(crate) async fn a_backup_and_the_archive_bring_back_terms_spend_and_an_invoice(trial: &mut Trial) {
    let time_s = SystemClock.now_ms() / 1_000 - 70;
    set_terms(trial, "spring", PRICE, json!({})).await;
    click(trial, time_s, 0..10, 10 * PRICE).await;
    let last_backup = "SELECT finished_at::text FROM audit.last_backup";
    let previous = ask(trial, last_backup).await;
    let backup = back_up(trial, "backups").await;
    assert_ne!(ask(trial, last_backup).await, previous, "a backup resets the age that its alert reads");
    // Only the archive has these clicks, and these changes of the catalogue.
    click(trial, time_s, 10..20, 20 * PRICE).await;
    set_terms(trial, "later", PRICE, json!({})).await;
    set_terms(trial, "later", 2 * PRICE, json!({ "effective_from": (time_s + 86_400).to_string() })).await;
    trial.cluster.client.post("/v1/campaigns/later/pause", &json!({})).await.unwrap();
    put(trial, "/v1/ads/later-ad", &json!({ "campaign_id": "later" })).await;
    set_terms(trial, "later", 3 * PRICE, json!({ "name": "the last change" })).await;
    until_journaled(trial, &["later-ad", "the last change"]).await;
    back_up(trial, "unused").await;
    let paths = ["/v1/campaigns/spring", "/v1/invoices/CT-000001", "/v1/campaigns/later", "/v1/ads/later-ad"];
    let before = answers(trial, &paths).await;
    a_rehearsal_on_the_running_archive_is_refused(trial, &backup).await;

    lose_every_disk(trial, "second").await;
    let (code, restored, said) = restore(trial, &backup, &[]).await;
    assert_eq!(code, 0, "{said}");
    start_restored(trial, &restored).await;
    until_spent(trial, 20 * PRICE).await;
    assert_eq!(answers(trial, &paths).await, before);
    // Half of these are repeats.
    click(trial, time_s, 15..25, 25 * PRICE).await;
}

#[tokio::test]
#[ignore = "long"]
async fn after_the_loss_of_every_disk_a_restore_gives_equal_invoices_terms_and_spend() {
    let mut trial = start(3).await;
    let time_s = SystemClock.now_ms() / 1_000 - 70;
    // No midnight passes during the test.
    let zone = if (6..18).contains(&(time_s / 3_600 % 24)) { "UTC" } else { "Asia/Tokyo" };
    let delivery = json!({
        "time_zone": zone, "begins_at": "at_once", "ends_at": "never", "hours": "always",
        "daily_budget": money(500 * PRICE), "pacing": "as_soon_as_possible",
    });
    set_terms(&trial, "spring", PRICE, json!({ "delivery": delivery })).await;
    set_terms(&trial, "autumn", PRICE, json!({ "effective_from": "2025-11-01T00:00:00Z" })).await;
    set_terms(&trial, "autumn", 2 * PRICE, json!({ "effective_from": (time_s + 86_400).to_string() })).await;
    trial.cluster.client.post("/v1/campaigns/autumn/pause", &json!({})).await.unwrap();
    put(&trial, "/v1/ads/shoes", &json!({ "campaign_id": "autumn" })).await;
    let log = trial.folder().join("history.csv");
    let rows =
        "2025-11-03T12:00:00Z,shoes,autumn\n2025-11-03T12:01:00Z,shoes,autumn\n2025-12-03T12:00:00Z,shoes,autumn";
    std::fs::write(&log, format!("timestamp,ad_id,campaign_id\n{rows}\n")).unwrap();
    succeed(&trial, &["import", log.to_str().unwrap(), "--format", "csv"]).await;
    invoice(&trial, "2025-11-03").await;
    let today = trial.cluster.client.get("/v1/invoices/CT-000001").await.unwrap()["issued_on"].clone();
    let payment = ["--on", today.as_str().unwrap(), "--reference", "transfer 77", "--by", "finance"];
    succeed(&trial, &[&["billing", "pay", "CT-000001"][..], &payment[..]].concat()).await;
    click(&trial, time_s, 0..40, 40 * PRICE).await;
    let backup = back_up(&trial, "backups").await;

    // These come after the backup: repeats, new clicks, and an invoice.
    click(&trial, time_s, 20..100, 100 * PRICE).await;
    invoice(&trial, "2025-12-03").await;
    back_up(&trial, "unused").await;
    let paths = ["/v1/campaigns/spring", "/v1/campaigns/autumn", "/v1/ads/shoes", "/v1/invoices/CT-000001"];
    let (before, books) = (answers(&trial, &paths).await, ask(&trial, BOOKS).await);
    let key = std::fs::read(key_file(&trial)).unwrap();
    lose_every_disk(&mut trial, "second").await;

    for (file, fault) in [("state/group-1", "differs from its checksum"), ("SHA256SUMS", "partial")] {
        let path = Path::new(&backup).join(file);
        let whole = std::fs::read(&path).unwrap();
        let damaged = if fault == "partial" { std::fs::remove_file(&path) } else { std::fs::write(&path, &whole[1..]) };
        damaged.unwrap();
        let (code, _, said) = restore(&trial, &backup, &[]).await;
        assert!(code == 1 && said.contains(fault), "{said}");
        std::fs::write(&path, whole).unwrap();
    }
    assert_eq!(ask(&trial, "SELECT count(*)::text FROM pg_stat_user_tables").await, "0");
    assert!(!key_file(&trial).exists() && !trial.folder().join("archive/restores").exists());

    let (code, restored, said) = restore(&trial, &backup, &[]).await;
    assert_eq!((code, &restored["clicks_replayed"]), (2, &json!(80)), "{said}");
    assert!(restored["warnings"].as_array().unwrap().len() == 1 && said.contains("CT"), "the lost invoice: {said}");
    assert_eq!(std::fs::read(key_file(&trial)).unwrap(), key);
    start_restored(&mut trial, &restored).await;
    until_spent(&trial, 100 * PRICE).await;
    assert_eq!(answers(&trial, &paths).await, before);
    assert_eq!(ask(&trial, BOOKS).await, books);
    assert_eq!(answers(&trial, &["/v1/campaigns/spring/budget"]).await[0]["today"]["spent"], money(100 * PRICE));
    until_reported(&trial, 100).await;
    let (code, _, said) = run(&trial, &["billing", "issue", "--period", "2025-12"]).await;
    assert!(code == 1, "the number of the lost invoice is not used again: {said}");

    // The new topic's offsets begin at 0. A sender repeats some clicks, and the budget runs out.
    click(&trial, time_s, 90..150, 150 * PRICE).await;
    until_reported(&trial, 150).await;
    until_said_everywhere(&trial, &[]).await;
    back_up(&trial, "unused").await;

    // The same backup knows nothing of the second topic.
    lose_every_disk(&mut trial, "third").await;
    let (_, restored, said) = restore(&trial, &backup, &[]).await;
    assert_eq!(restored["clicks_replayed"], 80 + 60, "{said}");
    start_restored(&mut trial, &restored).await;
    let is_paused = async || {
        let status = trial.cluster.client.get("/v1/campaigns/spring/budget").await?;
        anyhow::ensure!(status["reason"] == "budget_spent", "{status}");
        Ok(())
    };
    trial.until("the budget is spent", is_paused).await.unwrap();
    until_reported(&trial, 150).await;
    succeed(&trial, &["billing", "run", "--day", "all"]).await;
    let days = trial.cluster.bill("reconcile", "all", &["--output", "json"]).await.unwrap();
    assert!(days.lines().all(|day| serde_json::from_str::<Value>(day).unwrap()["unexplained"] == 0), "{days}");
    assert_eq!(trial.database.clicks_billed_at(PRICE).await.unwrap(), 150 + 3);
    succeed(&trial, &["archive", "verify"]).await;
    succeed(&trial, &["audit", "log", "--verify"]).await;
}

async fn empty_database(trial: &mut Trial) {
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let empty = "DROP SCHEMA audit, billing, catalog, reports, public CASCADE; CREATE SCHEMA public";
    sqlx::raw_sql(empty).execute(&pool).await.unwrap();
    trial.database = Database::new(&trial.services.postgres.url()).unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn a_restore_keeps_what_has_survived() {
    let mut trial = start(1).await;
    let time_s = SystemClock.now_ms() / 1_000 - 70;
    set_terms(&trial, "spring", PRICE, json!({})).await;
    click(&trial, time_s, 0..10, 10 * PRICE).await;
    let backup = back_up(&trial, "backups").await;
    click(&trial, time_s, 10..20, 20 * PRICE).await;
    set_terms(&trial, "spring", 2 * PRICE, json!({})).await;
    set_terms(&trial, "winter", PRICE, json!({})).await;
    click(&trial, time_s, 20..30, 40 * PRICE).await;
    // A run waits until PostgreSQL has all terms.
    succeed(&trial, &["billing", "run", "--day", "all"]).await;
    let paths = ["/v1/campaigns/spring", "/v1/campaigns/winter"];
    let before = answers(&trial, &paths).await;
    let (code, _, said) = restore(&trial, &backup, &[]).await;
    assert!(code == 1 && said.contains("stop all nodes"), "{said}");

    // Kafka and PostgreSQL survive.
    trial.cluster.stop().await.unwrap();
    let (code, restored, said) = restore(&trial, &backup, &[]).await;
    assert_eq!((code, &restored["database_loaded"]), (0, &json!(false)), "{said}");
    let key = [("CLICKTALLY_CLUSTER__RESTORE", restored["restore"].as_str().unwrap())];
    trial.cluster.start_nodes(&key).await.unwrap();
    trial.cluster.nodes[0].until_logged("is older than [cluster] restore").await.unwrap();
    trial.cluster.kill().await;
    trial.cluster.found_anew().await.unwrap();
    start_restored(&mut trial, &restored).await;
    assert_eq!(answers(&trial, &paths).await, before);
    click(&trial, time_s, 25..35, 50 * PRICE).await;
    until_reported(&trial, 35).await;
    until_said_everywhere(&trial, &[]).await;

    // The node and Kafka survive.
    trial.cluster.stop().await.unwrap();
    empty_database(&mut trial).await;
    let (code, restored, said) = restore(&trial, &backup, &["--database-only"]).await;
    assert_eq!((code, &restored["restore"]), (0, &Value::Null), "{said}");
    trial.cluster.start().await.unwrap();
    until_spent(&trial, 50 * PRICE).await;
    until_reported(&trial, 35).await;
    succeed(&trial, &["billing", "run", "--day", "all"]).await;
    assert_eq!(trial.database.billed().await.unwrap().clicks, 35);
    until_said_everywhere(&trial, &[]).await;
}
