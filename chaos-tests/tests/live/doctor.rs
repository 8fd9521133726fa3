//! Configurations that would lose clicks or stall billing: `doctor` names each, and a node does no harm with it.

use std::path::Path;
use std::process::Stdio;

use clicktally_chaos::executor::Executor as BillingExecutor;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_database::{AdvisoryLock, Database};
use clicktally_embedded::{Postgres, port};
use serde_json::Value;
use sqlx::{Connection, Executor, PgConnection};
use tokio::process::{Child, Command};

/// The faults of node 1 with these settings, one on each line.
async fn doctor(trial: &Trial, settings: &[(&str, &str)]) -> String {
    let node = &trial.cluster.nodes[0];
    let mut doctor = Command::new(node.binary());
    doctor.envs(settings.iter().map(|(key, value)| (format!("CLICKTALLY_{key}"), value)));
    let output = doctor.args(["doctor", "--output", "json", "--config"]).arg(node.config()).output().await.unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let faults = report["faults"].as_array().unwrap();
    assert_eq!(output.status.code(), Some(i32::from(!faults.is_empty())));
    faults.iter().map(|found| format!("{}\n", found["fault"].as_str().unwrap())).collect()
}

/// Debian's PgBouncer with its default settings, and the URL that leads through it.
async fn pgbouncer(folder: &Path, postgres: &Postgres, mode: &str) -> (Child, String) {
    let (port, file, direct) = (port::choose_free().unwrap(), folder.join(format!("{mode}.ini")), postgres.url());
    let password = direct.split([':', '@']).nth(2).unwrap();
    let settings = format!(
        "[databases]\nclicktally = host=127.0.0.1 port={} user=clicktally password={password}\n[pgbouncer]\n\
         listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = {mode}\n",
        postgres.port()
    );
    std::fs::write(&file, settings).unwrap();
    let mut pooler = Command::new("/usr/sbin/pgbouncer");
    // It refuses to run as root.
    if std::os::unix::fs::MetadataExt::uid(&file.metadata().unwrap()) == 0 {
        pooler.args(["--user", "nobody"]);
    }
    let pooler = pooler.arg(file).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    #[allow(clippy::disallowed_methods)] // Only waits until it listens.
    let listens = async || tokio::net::TcpStream::connect(("127.0.0.1", port)).await;
    eventually("PgBouncer listens", HANG_MAX, listens).await.unwrap();
    (pooler, direct.replace(&format!(":{}/", postgres.port()), &format!(":{port}/")))
}

#[tokio::test]
async fn doctor_names_a_dead_executor() {
    let trial = Trial::start().await.unwrap();
    let start = async |name| BillingExecutor::start(&trial.cluster, name, &[]).await.unwrap();
    let (stays, dies) = (start("stays").await, start("dies").await);
    let addresses = format!("{},{}", stays.address, dies.address);
    dies.child.kill().await;
    let found = doctor(&trial, &[("BILLING__EXECUTORS", addresses.as_str())]).await;
    let names = |address: &str| found.contains(&format!("the executor {address} cannot"));
    assert!(names(&dies.address) && !names(&stays.address), "{found}");
}

#[tokio::test]
async fn doctor_names_each_fault_and_is_silent_on_a_right_configuration() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    assert_eq!(doctor(&trial, &[]).await, "", "before the first start");

    let direct = trial.services.postgres.url();
    let mut owner = PgConnection::connect(&direct).await.unwrap();
    owner.execute("CREATE ROLE guest LOGIN PASSWORD 'guest'").await.unwrap();
    let guest = format!("postgres://guest:guest@{}", direct.split_once('@').unwrap().1);
    let (_sessions, by_session) = pgbouncer(trial.folder(), &trial.services.postgres, "session").await;
    let (_transactions, by_transaction) = pgbouncer(trial.folder(), &trial.services.postgres, "transaction").await;
    for (url, remedy) in [(&guest, "ALTER DATABASE"), (&by_transaction, "pool_mode = session")] {
        let found = doctor(&trial, &[("POSTGRES__URL", url)]).await;
        let refused = Database::connect_and_migrate(url).await.unwrap_err().to_string();
        assert!(found.contains(remedy) && refused.contains(remedy), "{found}, {refused}");
    }
    let pooled = Database::connect_and_migrate(&by_session).await.unwrap();
    let held = pooled.try_lock(AdvisoryLock::Importer).await.unwrap();
    assert!(held.is_some() && pooled.try_lock(AdvisoryLock::Importer).await.unwrap().is_none());

    trial.cluster.start().await.unwrap();
    let has_id = async || std::fs::metadata(trial.folder().join("archive/archive-id"));
    eventually("the archive has an id", HANG_MAX, has_id).await.unwrap();
    assert_eq!(doctor(&trial, &[("POSTGRES__URL", &by_session)]).await, "");
    let elsewhere = trial.folder().join("elsewhere");
    std::fs::create_dir(&elsewhere).unwrap();
    let elsewhere = elsewhere.to_str().unwrap();
    for (key, value, names) in [
        ("ARCHIVE__LOCATION", "", "each node would use a folder of its own"),
        ("ARCHIVE__LOCATION", elsewhere, "is not this cluster's archive"),
        ("CLUSTER__NAME", "another", "node 2 of cluster clicktally"),
        ("CLUSTER__GROUPS", "2", "has 16 partitions"),
        ("LOG__REPLICATION", "3", "[log] replication is 3"),
    ] {
        let found = doctor(&trial, &[(key, value)]).await;
        assert!(found.contains(names), "{key}: {found}");
    }

    owner.execute("CREATE DATABASE empty").await.unwrap();
    let empty = format!("{}/empty", direct.rsplit_once('/').unwrap().0);
    for (key, value, remedy) in [
        ("ARCHIVE__LOCATION", elsewhere, "set [archive] location"),
        ("LOG__TOPIC_PREFIX", "other.", "give [log] brokers and topic_prefix"),
        ("POSTGRES__URL", &empty, "give [postgres] url the same database"),
    ] {
        let is_named =
            async || Some(doctor(&trial, &[(key, value)]).await).filter(|found| found.contains(remedy)).ok_or(key);
        eventually("doctor names the service", HANG_MAX, is_named).await.unwrap();
        let settings = [(&*format!("CLICKTALLY_{key}"), value), ("CLICKTALLY_LOG_OUTPUT", "json")];
        trial.cluster.node(3).unwrap().restart(&settings).await.unwrap();
        eventually("the node is not ready, and says what to set", HANG_MAX, async || {
            let ready = format!("{}/readyz", trial.cluster.nodes[2].url);
            let takes_clicks = reqwest::get(format!("{ready}?scope=capture")).await?.status() == 200;
            let answer = reqwest::get(ready).await?;
            let (status, health) = (answer.status(), answer.text().await?);
            anyhow::ensure!(
                status == 503 && health.contains(remedy) && takes_clicks != key.starts_with("LOG"),
                "{health}"
            );
            Ok(())
        })
        .await
        .unwrap();
        let now_s = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let click = serde_json::json!({"event_id": key, "campaign_id": "1", "ad_id": "1", "timestamp": now_s});
        let sent = reqwest::Client::new().post(format!("{}/v1/clicks", trial.cluster.nodes[2].url)).json(&click).send();
        assert_eq!(sent.await.unwrap().status(), if key.starts_with("LOG") { 503 } else { 202 });
    }
    assert_eq!(std::fs::read_dir(elsewhere).unwrap().count(), 0);
    assert_eq!(Database::connect(&empty).await.unwrap().schema_version().await.unwrap(), 0);
    assert!(trial.cluster.nodes[2].has_logged(r#""level":"ERROR","message":"halted until an operator acts""#).unwrap());
}
