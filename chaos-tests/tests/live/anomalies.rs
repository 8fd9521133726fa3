//! A spike and a drop in planted history are found, explained and posted. A steady, a paused and a new campaign are not.

use std::collections::BTreeSet;

use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_chaos_tests::trial::Trial;
use clicktally_database::AdvisoryLock;
use ring::hmac;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::sync::watch;

const SECRET: [u8; 32] = [7; 32];

/// Campaigns 101 to 104 and the source have 20 clicks a minute for five days, and campaign 105 has 400. Campaigns 102
/// and 103 and the source stop 110 minutes ago. An hour ago, campaign 101 and the new campaign 106 get 500 clicks from
/// Brazil.
const HISTORY: &str = "
    CREATE TEMPORARY TABLE planted AS
        SELECT minute, campaign::bigint, country, CASE WHEN campaign = 105 THEN 200 ELSE 10 END AS clicks
        FROM generate_series(date_trunc('hour', now(), 'UTC') - interval '120 hours', now(), interval '1 minute') AS minute,
            generate_series(101, 105) AS campaign, unnest(ARRAY['DE', 'US']) AS country
        WHERE campaign NOT IN (102, 103) OR minute < now() - interval '110 minutes'
        UNION ALL SELECT date_trunc('minute', now()) - interval '1 hour', unnest(ARRAY[101, 106]), 'BR', 500;
    INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, country, clicks, invalid_clicks, spend_micros, revision, state)
        SELECT minute, 109, campaign, country, clicks, 0, 0, 1, 'final' FROM planted
        WHERE minute >= date_trunc('hour', now(), 'UTC') - interval '5 hours';
    INSERT INTO reports.campaign_hour (begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros,
            cost_sum_micros, cost_count, revision)
        SELECT date_trunc('hour', minute, 'UTC'), campaign, '', sum(clicks), 0, 0, 0, 0, 1 FROM planted
        WHERE minute < (SELECT before FROM reports.rolled_up WHERE level = 'hour') GROUP BY 1, 2;
    INSERT INTO reports.source_minute (minute, source, received, accepted)
        SELECT minute, 'shop', sum(clicks), sum(clicks) FROM planted WHERE campaign = 102 GROUP BY 1";

fn name_of(item: &Value) -> String {
    let name = item["campaign_id"].as_str().or(item["source"].as_str()).unwrap_or("cluster");
    format!("{name} {}", item["kind"].as_str().unwrap())
}

/// What must exist before the nodes start.
pub(crate) struct Prepared {
    /// The environment of the nodes.
    pub(crate) settings: [(&'static str, String); 2],
    /// What the webhook was sent. It rejects the first post.
    posts: watch::Receiver<Vec<Value>>,
    /// Holds the job's lock until the history is complete.
    session: PgConnection,
}

pub(crate) async fn prepare(trial: &Trial) -> Prepared {
    let (post, posts) = watch::channel(Vec::<Value>::new());
    let take = move |headers: HeaderMap, body: String| {
        let header = |name: &str| headers[name].to_str().unwrap();
        let content = format!("{}.{}.{body}", header("webhook-id"), header("webhook-timestamp"));
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &SECRET), content.as_bytes());
        assert_eq!(header("webhook-signature"), format!("v1,{}", STANDARD.encode(signature)));
        post.send_modify(|posts| posts.push(serde_json::from_str(&body).unwrap()));
        let status = if post.borrow().len() == 1 { StatusCode::BAD_GATEWAY } else { StatusCode::OK };
        async move { status }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, secret) = (trial.folder().join("webhook-url"), trial.folder().join("webhook-secret"));
    std::fs::write(&url, format!("http://{}/\n", listener.local_addr().unwrap())).unwrap();
    std::fs::write(&secret, format!("whsec_{}\n", STANDARD.encode(SECRET))).unwrap();
    let webhook = axum::Router::new().route("/", axum::routing::post(take));
    tokio::spawn(async move { axum::serve(listener, webhook).await });

    let mut session = PgConnection::connect(&trial.services.postgres.url()).await.unwrap();
    let lock = format!("SELECT pg_advisory_lock({})", AdvisoryLock::Anomalies as i64);
    sqlx::query(AssertSqlSafe(lock)).execute(&mut session).await.unwrap();
    let settings = [
        ("CLICKTALLY_ANOMALIES__WEBHOOK_URL_FILE", url.display().to_string()),
        ("CLICKTALLY_ANOMALIES__WEBHOOK_SECRET_FILE", secret.display().to_string()),
    ];
    Prepared { settings, posts, session }
}

pub(crate) async fn planted_anomalies_are_found_explained_and_posted_with_a_signature(
    trial: &Trial,
    prepared: Prepared,
) {
    let Prepared { posts, mut session, .. } = prepared;
    let client = &trial.cluster.client;
    let money = |micros: u64| json!({"amount_micros": micros, "currency": "USD"});
    let campaign =
        json!({"campaign_id": "103", "advertiser_id": "7", "cost_per_click": money(10), "budget": money(1_000_000)});
    trial.until("the campaign is created", async || client.post("/v1/campaigns", &campaign).await).await.unwrap();
    client.post("/v1/campaigns/103/pause", &json!({})).await.unwrap();
    let is_rolled_up = async || {
        let sql = "SELECT before > now() - interval '2 hours' FROM reports.rolled_up WHERE level = 'hour'";
        anyhow::ensure!(sqlx::query_scalar::<_, bool>(sql).fetch_one(&mut session).await?, "no hour is rolled up");
        Ok(())
    };
    trial.until("the hours are rolled up", is_rolled_up).await.unwrap();
    sqlx::raw_sql(HISTORY).execute(&mut session).await.unwrap();
    session.close().await.unwrap();

    let expected = ["101 spike", "102 drop", "shop drop"];
    let is_posted = async || {
        let taken: BTreeSet<String> = posts.borrow().iter().skip(1).map(|post| name_of(&post["data"])).collect();
        anyhow::ensure!(expected.iter().all(|name| taken.contains(*name)), "only {taken:?} are posted");
        anyhow::ensure!(taken.contains(&name_of(&posts.borrow()[0]["data"])), "the first one is not repeated");
        Ok(())
    };
    trial.until("the episodes are posted", is_posted).await.unwrap();

    let (mut path, mut found) = (Some("/v1/anomalies?limit=2".to_owned()), Vec::new());
    while let Some(asked) = path {
        let page = client.get(&asked).await.unwrap();
        found.extend(page["items"].as_array().unwrap().iter().filter(|item| item["scope"] != "cluster").map(name_of));
        path = page["next"].as_str().map(|next| format!("/v1/anomalies?limit=2&cursor={next}"));
    }
    found.sort();
    assert_eq!(found, expected);
    let page = client.get("/v1/anomalies?campaign_id=101").await.unwrap();
    let spike = &page["items"][0];
    let facts = json!([page["baseline"], spike["severity"], spike["observed"], spike["explanation"]["value"]]);
    assert_eq!(facts, json!(["complete", "critical", 600, "BR"]), "{page}");
    assert_eq!(client.get("/v1/anomalies?campaign_id=106").await.unwrap()["baseline"], "none");
}
