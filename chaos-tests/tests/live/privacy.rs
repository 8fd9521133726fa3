//! After an erasure and the log's expiry no store holds a person, also after a restore. A neighbour keeps everything.

use std::collections::BTreeMap;

use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click_log::{QUARANTINE, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::Partitioner;
use rdkafka::admin::{AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::producer::FutureRecord;
use rdkafka::{Offset, TopicPartitionList};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::backup::{back_up, lose_every_disk, restore, run, start, start_restored, succeed};
use crate::programs::{printed, python_packages};

/// A user id, an address, a part of a user agent, and the value of an unknown field.
type Person = [&'static str; 4];
const ERASED: Person = ["user-4711", "203.0.113.7", "PlantedAgent", "erased@example.com"];
/// The id and the address begin as the erased ones do.
const NEIGHBOUR: Person = ["user-47110", "203.0.113.70", "OtherAgent", "kept@example.com"];

/// Prints how many rows of the Parquet files below a folder hold each value as a whole word.
const DUCKDB: &str = "
import duckdb, glob, re, sys
files = glob.glob(sys.argv[1] + '/**/*.parquet', recursive=True)
rows = [repr(row) for file in files for row in duckdb.read_parquet(file).fetchall()]
print([sum(bool(re.search(re.escape(value) + r'\\b', row)) for row in rows) for value in sys.argv[2:]])";

/// Returns the id of the click.
async fn click(trial: &Trial, [user, address, agent, mail]: Person, event_id: String, time_s: u64) -> Value {
    let click = json!([{
        "event_id": event_id, "timestamp": time_s, "campaign_id": "people", "ad_id": "cap", "user_id": user,
        "ip_address": address, "user_agent": format!("Mozilla/5.0 (X11; Linux) {agent}/1.0"), "mail": mail,
    }]);
    let accepted = trial.until("it is accepted", async || trial.cluster.client.post("/v1/clicks", &click).await).await;
    accepted.unwrap()["results"][0]["click_id"].take()
}

/// Three clicks, a verdict that names the person, and a malformed record.
async fn plant(trial: &Trial, person: Person, prefix: &str, time_s: u64) {
    let mut click_id = Value::Null;
    for number in 0..3 {
        click_id = click(trial, person, format!("{prefix}{number}"), time_s + number).await;
    }
    let reason = format!("a complaint about {}", person[0]);
    let verdict = json!([{ "click_id": click_id, "timestamp": time_s + 2, "verdict": "sivt", "reason": reason }]);
    trial.cluster.client.post("/v1/verdicts", &verdict).await.unwrap();
    let malformed = json!({ "user_id": person[0], "timestamp": "yesterday" }).to_string();
    let record = FutureRecord::<(), str>::to(RAW_CLICKS).partition(0).payload(&malformed);
    trial.services.log().probe_producer().unwrap().send(record, HANG_MAX).await.unwrap();
}

/// The records with a value of the person, by store.
async fn scan(trial: &Trial, [user, address, agent, mail]: Person, more: &[&str]) -> BTreeMap<String, u64> {
    let mut arguments = vec!["privacy", "scan", "--user-id", user, "--ip-address", address];
    arguments.extend(["--text", agent, "--text", mail]);
    arguments.extend(more);
    let (code, scan, said) = run(trial, &arguments).await;
    assert_eq!((code, &scan["unread"]), (if scan["found"] == 0 { 0 } else { 2 }, &json!([])), "{said}");
    assert!(!said.contains(user), "{said}");
    let stores = scan["stores"].as_array().unwrap().iter().filter(|store| store["found"] != 0);
    stores.map(|store| (store["store"].as_str().unwrap().to_owned(), store["found"].as_u64().unwrap())).collect()
}

fn stores(found: &[(&str, u64)]) -> BTreeMap<String, u64> {
    found.iter().map(|(store, records)| ((*store).to_owned(), *records)).collect()
}

async fn duckdb(trial: &Trial, person: Person) -> String {
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", python_packages(&["duckdb==2.0.1"]).await);
    printed(python.args(["-c", DUCKDB]).arg(trial.folder().join("archive")).args(person)).await.trim().to_owned()
}

async fn export(trial: &Trial, subject: Value) -> Value {
    let asked = async || trial.cluster.client.post("/v1/privacy/exports", &subject).await;
    let mut export = trial.until("it is exported", asked).await.unwrap();
    export["exported_at"].take();
    export
}

/// Deletes the records as Kafka does at the end of their retention.
async fn expire_log(trial: &Trial) {
    let raw = Partitioner::new(trial.cluster.options.groups).partitions();
    let mut all = TopicPartitionList::new();
    for (topic, partitions) in [(RAW_CLICKS, raw), (VERDICTS, VERDICT_PARTITIONS.into()), (QUARANTINE, 1)] {
        (0..partitions).for_each(|partition| all.add_partition_offset(topic, partition, Offset::End).unwrap());
    }
    trial.services.log().admin().unwrap().delete_records(&all, &AdminOptions::new()).await.unwrap();
}

async fn an_endless_retention_is_reported(trial: &Trial) {
    let endless = AlterConfig::new(ResourceSpecifier::Topic(QUARANTINE)).set("max.message.bytes", "9000000");
    let admin = trial.services.log().admin().unwrap();
    admin.alter_configs(&[endless.set("retention.ms", "-1")], &AdminOptions::new()).await.unwrap();
    let is_halted = async || {
        let health = trial.cluster.client.get("/readyz").await?;
        anyhow::ensure!(health["halted"].to_string().contains("log retention"), "{health}");
        Ok(())
    };
    trial.until("the node reports the retention", is_halted).await.unwrap();
    let (code, _, said) = run(trial, &["doctor"]).await;
    assert!(code == 1 && said.contains("quarantine keeps personal data without a limit"), "{said}");
}

async fn until_erased(trial: &Trial, erasure: &Value) -> Value {
    let path = format!("/v1/privacy/erasures/{}", erasure["id"].as_str().unwrap());
    let is_erased = async || {
        let request = trial.cluster.client.get(&path).await?;
        anyhow::ensure!(request["state"] == "erased", "{request}");
        Ok(request)
    };
    trial.until("the erasure is applied", is_erased).await.unwrap()
}

/// Deletes files of the archive, so no other check may read it meanwhile.
pub(crate) async fn a_person_who_is_erased_over_http_stays_only_in_kafka_and_a_neighbour_is_untouched(trial: &Trial) {
    let time_s = SystemClock.now_ms() / 1_000;
    click(trial, ERASED, "erased".to_owned(), time_s).await;
    click(trial, NEIGHBOUR, "neighbour".to_owned(), time_s).await;
    let is_archived = async || {
        let found = scan(trial, ERASED, &[]).await;
        anyhow::ensure!(found.contains_key("archive"), "{found:?}");
        Ok(())
    };
    trial.until("the archive has the person", is_archived).await.unwrap();

    let subject = json!({ "user_id": ERASED[0] });
    let request = async || trial.cluster.client.post("/v1/privacy/erasures", &subject).await;
    let erasure = until_erased(trial, &trial.until("the erasure is accepted", request).await.unwrap()).await;
    assert!(erasure["receipt"].is_string(), "{erasure}");
    assert_eq!(scan(trial, ERASED, &[]).await.into_keys().collect::<Vec<_>>(), ["kafka raw_clicks"]);
    let own = export(trial, subject).await;
    assert_eq!((&own["erased"], &own["clicks"]), (&json!(true), &json!([])));
    let neighbour = export(trial, json!({ "user_id": NEIGHBOUR[0] })).await;
    assert!(NEIGHBOUR[2..].iter().all(|value| neighbour["clicks"][0].to_string().contains(value)), "{neighbour}");
    // This cluster stores only the network of an address.
    let by_address = export(trial, json!({ "ip_address": "203.0.113.0" })).await["clicks"].to_string();
    assert!(by_address.contains("neighbour"), "{by_address}");
    assert!(NEIGHBOUR.iter().all(|value| !by_address.contains(value)), "{by_address}");
}

#[tokio::test]
#[ignore = "long"]
async fn an_erased_person_is_in_no_store_also_after_a_restore_and_a_neighbour_is_untouched() {
    let mut trial = start(1).await;
    let time_s = SystemClock.now_ms() / 1_000 - 70;
    plant(&trial, ERASED, "a", time_s).await;
    plant(&trial, NEIGHBOUR, "b", time_s).await;
    let own = export(&trial, json!({ "user_id": ERASED[0] })).await;
    let counts = ["clicks", "malformed_records"].map(|list| own[list].as_array().unwrap().len());
    assert_eq!((counts, &own["clicks"][2]["verdicts"][0]["class"]), ([3, 1], &json!("sivt")), "{own}");
    assert!(ERASED.iter().all(|value| own["clicks"][0].to_string().contains(value)), "{own}");
    let of_log = own["purposes"].as_array().unwrap().iter().find(|one| one["fields"] == "a second copy of all fields");
    assert_eq!(of_log.unwrap()["retention_days"], 8, "a week, and a segment of a day: {own}");

    let in_log = [("kafka raw_clicks", 4), ("kafka quarantine", 1), ("kafka verdicts", 1)];
    let is_everywhere = async || {
        let found = scan(&trial, ERASED, &[]).await;
        anyhow::ensure!(found == stores(&[&in_log[..], &[("archive", 5)]].concat()), "{found:?}");
        Ok(())
    };
    trial.until("every store has the planted values", is_everywhere).await.unwrap();
    let backup = back_up(&trial, "backups").await;
    assert_eq!(duckdb(&trial, ERASED).await, "[5, 3, 3, 3]");
    assert_eq!(export(&trial, json!({ "user_id": ERASED[0] })).await, own, "the archive gives what the log gave");
    let (node, as_csv) = (&trial.cluster.nodes[0], ["privacy", "export", "--output=csv", "--ip-address", ERASED[1]]);
    let table = printed(Command::new(node.binary()).args(as_csv).arg("--config").arg(node.config())).await;
    assert_eq!(table.lines().filter(|line| line.starts_with("click,") && line.contains(ERASED[1])).count(), 3);
    assert!(!table.contains(ERASED[0]), "also a verdict names the user: {table}");
    let neighbour = export(&trial, json!({ "user_id": NEIGHBOUR[0] })).await;

    let erasure = succeed(&trial, &["privacy", "erase", "--user-id", ERASED[0], "--force", "--wait"]).await;
    assert_eq!(scan(&trial, ERASED, &[]).await, stores(&in_log));
    assert_eq!(export(&trial, json!({ "ip_address": ERASED[1] })).await["clicks"], json!([]));
    expire_log(&trial).await;
    let is_gone = async |trial: &Trial| {
        assert_eq!(scan(trial, ERASED, &["--path", backup.as_str()]).await, stores(&[]));
        assert_eq!(duckdb(trial, ERASED).await, "[0, 0, 0, 0]");
        assert!(ERASED.iter().all(|value| !trial.cluster.nodes[0].has_logged(value).unwrap()));
        assert_eq!(export(trial, json!({ "user_id": ERASED[0] })).await["erased"], true);
        assert_eq!(export(trial, json!({ "user_id": NEIGHBOUR[0] })).await, neighbour);
        assert_eq!(duckdb(trial, NEIGHBOUR).await, "[5, 3, 3, 3]");
    };
    is_gone(&trial).await;

    // The backup is older than the erasure.
    lose_every_disk(&mut trial, "second").await;
    let (_, restored, said) = restore(&trial, &backup, &[]).await;
    assert_eq!(restored["warnings"], json!([]), "{said}");
    start_restored(&mut trial, &restored).await;
    until_erased(&trial, &erasure).await;
    click(&trial, ERASED, "again".to_owned(), SystemClock.now_ms() / 1_000).await;
    is_gone(&trial).await;
    succeed(&trial, &["archive", "verify"]).await;
    an_endless_retention_is_reported(&trial).await;
}
