//! Clicks without consent, by every way in: they count, and neither the archive nor any log names the person.

use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use rdkafka::producer::FutureRecord;
use reqwest::redirect::Policy;
use serde_json::{Value, json};

use crate::signed_links::link;

const BROWSER: &str = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
const ADDRESS: &str = "203.0.113.77";
/// For the nodes, and for the subcommands that take clicks.
pub(crate) const SETTINGS: [(&str, &str); 2] =
    [("CLICKTALLY_PRIVACY__TRUNCATE_ADDRESSES", "true"), ("CLICKTALLY_LOG", "info,clicktally=debug")];

/// `keys`: the nodes' file of link keys.
pub(crate) async fn a_click_without_consent_is_counted_and_its_person_is_stored_nowhere(trial: &Trial, keys: &str) {
    let path = |name: &str| trial.folder().join(name).display().to_string();
    let (history, watched) = (path("history.jsonl"), path("watched.jsonl"));
    let (cluster, url, now_ms) = (&trial.cluster, &trial.cluster.client.urls[0], SystemClock.now_ms());
    let post = async |path: &str, body: &Value| {
        trial.until("accepted", async || cluster.client.post(path, body).await).await.unwrap()
    };
    post("/v1/privacy/opt_outs", &json!({ "user_id": "planted-out" })).await;
    cluster.client.get("/v1/privacy/erasures/planted-in-path").await.unwrap_err();

    let clicks = |way: &str| {
        let people = [
            ("given", "planted-in", BROWSER, true),
            ("refused", "planted-no", BROWSER, false),
            ("robot", "planted-no", "Googlebot/2.1", false),
            ("opted-out", "planted-out", BROWSER, true),
        ];
        people.map(|(kind, user, agent, consent)| {
            json!({
                "event_id": format!("consent-{way}/{kind}"), "timestamp": now_ms / 1_000, "campaign_id": 21,
                "ad_id": 21, "user_id": user, "ip_address": ADDRESS, "user_agent": agent, "consent": consent,
                "publisher": "news",
            })
        })
    };
    let answer = post("/v1/clicks", &json!(clicks("http"))).await;
    assert!(answer["accepted"] == 4 && answer.get("ignored_fields").is_none(), "{answer}");
    let producer = trial.services.log().probe_producer().unwrap();
    for value in clicks("kafka").map(|click| click.to_string()) {
        producer.send(FutureRecord::<(), _>::to(RAW_CLICKS).partition(0).payload(&value), HANG_MAX).await.unwrap();
    }
    for (file, way) in [(&history, "import"), (&watched, "watch")] {
        std::fs::write(file, clicks(way).map(|click| format!("{click}\n")).concat()).unwrap();
    }
    cluster.run_verb("import", &[&history, "--overlap=separate"], &SETTINGS).await.unwrap();
    let mut watch = tokio::process::Command::new(cluster.binary().unwrap());
    watch.args(["watch", "--once", "--name=east", &watched, "--into-log"]).arg(cluster.nodes[0].config());
    assert!(watch.envs(SETTINGS).status().await.unwrap().success());
    let signed = [
        "make",
        "--ad=21",
        "--campaign=21",
        "--to=https://shop.example/",
        "--event-id=consent-link/refused",
        "--url",
        url,
    ];
    let browser = reqwest::Client::builder().redirect(Policy::none()).user_agent(BROWSER).build().unwrap();
    assert_eq!(browser.get(link(keys, &signed).await).header("sec-gpc", "1").send().await.unwrap().status(), 302);

    let sql = "SELECT DISTINCT event_id, user_id, ip_address, user_agent, device_type, evidence FROM clicks \
               WHERE event_id LIKE 'consent-%'";
    let (from, to) = (format_time(now_ms), format_time(now_ms + 3_600_000));
    let query = [sql, "--output=json", "--from", &from[..10], "--to", &to[..10]];
    let archived = async || {
        let rows = cluster.run_verb("query", &query, &[]).await?;
        anyhow::ensure!(rows.lines().count() == 17, "{rows}");
        Ok(rows)
    };
    for line in trial.until("all clicks are archived", archived).await.unwrap().lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        let kind = row["event_id"].as_str().unwrap().split_once('/').unwrap().1;
        let stored = ["user_id", "ip_address", "user_agent"].map(|field| row[field].as_str().unwrap_or_default());
        assert_eq!(stored, if kind == "given" { ["planted-in", "203.0.113.0", BROWSER] } else { [""; 3] }, "{row}");
        assert_eq!(row["evidence"], u32::from(kind == "robot"), "{row}");
    }
    let count =
        format!("/v1/ads/21/aggregated_count?from={0}&to={1}", now_ms / 60_000 * 60, now_ms / 60_000 * 60 + 600);
    let is_counted = async || {
        let counted = cluster.client.get(&count).await?;
        anyhow::ensure!(counted["click_count"] == 10, "{counted}");
        Ok(())
    };
    trial.until("the stream has counted all but the robots and the import", is_counted).await.unwrap();

    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let audited = async || {
        let rows: Vec<String> =
            sqlx::query_scalar("SELECT request::text FROM audit.request AS request").fetch_all(&pool).await?;
        anyhow::ensure!(rows.iter().any(|row| row.contains("opt_outs")), "{rows:?}");
        Ok(rows.concat())
    };
    let audit = trial.until("the opt-out is audited", audited).await.unwrap();
    for node in &cluster.nodes {
        let metrics = reqwest::get(format!("{}/metrics", node.url)).await.unwrap().text().await.unwrap();
        for subject in ["planted-", ADDRESS] {
            assert!(!node.has_logged(subject).unwrap() && !metrics.contains(subject) && !audit.contains(subject));
        }
    }
}
