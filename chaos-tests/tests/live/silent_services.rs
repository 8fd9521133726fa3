//! Services that go silent or refuse, while the nodes keep running.

use clicktally_chaos::database_link::DatabaseLink;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::{Trial, turn};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_embedded::{Postgres, PostgresOptions};
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use rdkafka::admin::{AdminOptions, AlterConfig, ResourceSpecifier};
use serde_json::json;

#[tokio::test]
#[ignore = "long"]
async fn a_holder_that_is_cut_off_in_silence_loses_its_lock_and_knows_it() {
    let (_turn, folder) = (turn().await.unwrap(), tempfile::tempdir().unwrap());
    let postgres = Postgres::start(PostgresOptions::for_tests(folder.path().join("postgres"))).await.unwrap();
    let link = DatabaseLink::open(&postgres).await.unwrap();
    let (cut_off, other) =
        (Database::connect(link.url()).await.unwrap(), Database::connect(&postgres.url()).await.unwrap());
    let mut lost = cut_off.lock(AdvisoryLock::Archiver).await.unwrap();
    let mut idle = other.lock(AdvisoryLock::Compactor).await.unwrap();

    link.silence_open_connections();
    let both = async { tokio::join!(lost.require_held(), other.lock(AdvisoryLock::Archiver)) };
    let (of_previous, of_next) = tokio::time::timeout(HANG_MAX, both).await.unwrap();
    assert!(of_previous.is_err() && of_next.is_ok());
    lost.lost().await;
    assert!(idle.is_held().await, "a holder that only has nothing to do keeps its lock");
    assert!(cut_off.try_lock(AdvisoryLock::Importer).await.unwrap().is_some(), "new connections work");
}

/// Kafka refuses writes, as it does without enough replicas in sync. Its partitions look complete meanwhile.
#[tokio::test]
#[ignore = "long"]
async fn clicks_that_wait_at_one_node_pause_the_budgets_of_the_others() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    trial.cluster.start().await.unwrap();
    let money = |micros: u64| json!({ "amount_micros": micros, "currency": "USD" });
    let terms = json!({ "campaign_id": 1, "advertiser_id": 1, "cost_per_click": money(1), "budget": money(5_000_000) });
    trial.until("a campaign", async || trial.cluster.client.post("/v1/campaigns", &terms).await).await.unwrap();
    let mut without_replica = trial.cluster.prepare_auto_joiner(4, true).unwrap();
    without_replica.start(&[]).await.unwrap();
    without_replica.until_logged("holds no replica").await.unwrap();
    let urls = [&trial.cluster.nodes[0].url, &without_replica.url, &trial.cluster.nodes[1].url];
    let [member, only_captures, other] = urls.map(|url| trial.cluster.client.through(vec![url.clone()]));
    let limit_records = async |bytes: &str| {
        let topic = AlterConfig::new(ResourceSpecifier::Topic(RAW_CLICKS)).set("max.message.bytes", bytes);
        trial.services.log().admin().unwrap().alter_configs([&topic], &AdminOptions::new()).await.unwrap();
    };
    let answers = async |reason: &str| {
        let answer = other.post("/v1/budget/check", &json!({ "campaign_id": 1 })).await?;
        anyhow::ensure!(answer["results"][0]["reason"] == reason, "{answer}");
        Ok(())
    };
    let (durable, fast) = ("/v1/clicks", "/v1/clicks?ack=fast");
    for (capture, path) in [(&member, durable), (&member, fast), (&only_captures, durable), (&only_captures, fast)] {
        eventually("the campaign is served", HANG_MAX, async || answers("within_budget").await).await.unwrap();
        limit_records("1").await;
        let click = json!({ "event_id": "e", "ad_id": 1, "campaign_id": 1, "timestamp": SystemClock.now_ms() / 1_000 });
        let repeat = async || {
            let _ = capture.post(path, &click).await;
            answers("counting_behind").await
        };
        eventually("the campaign is paused", HANG_MAX, repeat).await.unwrap();
        limit_records("8388608").await;
    }
    eventually("the spool is written", HANG_MAX, async || answers("within_budget").await).await.unwrap();
}
