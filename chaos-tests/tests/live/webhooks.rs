//! The events of a budget, a pause and an invoice reach their advertiser and the operator: signed, in order, and once
//! more after a failure. Another advertiser gets none.

use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use clicktally_database::Database;
use clicktally_database::webhooks::conditions::are_webhooks_on;
use clicktally_proto::clock::{Clock, SystemClock};
use ring::hmac;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::credits::money;
use crate::invoice_forms::plant_books;

const PRICE_MICROS: i64 = 1_000;
const ACME: &str = "/v1/advertisers/acme/webhook";
const RIVAL: &str = "/v1/advertisers/rival/webhook";

#[derive(Clone)]
struct Post {
    receiver: String,
    headers: HeaderMap,
    body: String,
}

impl Post {
    fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }

    fn verified(&self, secret: &str) -> Value {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(secret.strip_prefix("whsec_").unwrap()).unwrap());
        let content = format!("{}.{}.{}", self.header("webhook-id"), self.header("webhook-timestamp"), self.body);
        let signature = STANDARD.encode(hmac::sign(&key, content.as_bytes()));
        assert_eq!(self.header("webhook-signature"), format!("v1,{signature}"));
        serde_json::from_str(&self.body).unwrap()
    }
}

/// Returns its address and what it is sent. It fails at the first post to `acme`. `picky` knows only `budget.spent`, and
/// `gone` wants nothing.
async fn start_receiver() -> (String, watch::Receiver<Vec<Post>>) {
    let (keep, posts) = watch::channel(Vec::<Post>::new());
    let take = move |Path(receiver): Path<String>, headers: HeaderMap, body: String| {
        let is_rejected = receiver == "acme" && keep.borrow().iter().all(|post| post.receiver != "acme");
        let status = match receiver.as_str() {
            "picky" if !body.contains("\"budget.spent\"") => StatusCode::BAD_REQUEST,
            "gone" => StatusCode::GONE,
            _ if is_rejected => StatusCode::BAD_GATEWAY,
            _ => StatusCode::OK,
        };
        keep.send_modify(|posts| posts.push(Post { receiver, headers, body }));
        std::future::ready(status)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router = axum::Router::new().route("/{receiver}", axum::routing::post(take));
    tokio::spawn(async move { axum::serve(listener, router).await });
    (address, posts)
}

/// Waits until the receiver has at least so many posts, and returns all.
async fn until_posted(trial: &Trial, posts: &watch::Receiver<Vec<Post>>, receiver: &str, count: usize) -> Vec<Post> {
    let posted = async || {
        let own: Vec<Post> = posts.borrow().iter().filter(|post| post.receiver == receiver).cloned().collect();
        anyhow::ensure!(own.len() >= count, "{receiver} has {} posts of {count}", own.len());
        Ok(own)
    };
    trial.until("the events are posted", posted).await.unwrap()
}

async fn put(trial: &Trial, path: &str, body: Value) -> Value {
    trial.until(path, async || trial.cluster.client.put(path, &body).await).await.unwrap()
}

async fn post(trial: &Trial, path: &str, body: Value) {
    trial.until(path, async || trial.cluster.client.post(path, &body).await).await.unwrap();
}

async fn set_budget(trial: &Trial, clicks: i64) {
    let budget = money(clicks * PRICE_MICROS);
    let terms = json!({"advertiser_id": "acme", "cost_per_click": money(PRICE_MICROS), "budget": budget});
    put(trial, "/v1/campaigns/summer", terms).await;
}

async fn click(trial: &Trial, numbers: std::ops::Range<u32>) {
    let time_s = SystemClock.now_ms() / 1_000;
    let one =
        |number: u32| json!({"event_id": number.to_string(), "timestamp": time_s, "campaign_id": "summer", "ad_id": 9});
    post(trial, "/v1/clicks", Value::Array(numbers.map(one).collect())).await;
}

async fn issue_invoice(trial: &Trial) {
    plant_books(&trial.services.postgres.url()).await;
    let seller = [
        ("CLICKTALLY_INVOICES__SELLER_NAME", "Clicks"),
        ("CLICKTALLY_INVOICES__SELLER_COUNTRY", "DE"),
        ("CLICKTALLY_INVOICES__VAT_BASIS_POINTS", "0"),
        ("CLICKTALLY_INVOICES__SELLER_VAT_ID", "DE123456789"),
    ];
    let issue = async || trial.cluster.run_verb("billing", &["issue", "--period=2026-11"], &seller).await;
    trial.until("the invoice is issued", issue).await.unwrap();
}

#[tokio::test]
async fn events_reach_their_advertiser_and_the_operator_signed_and_in_order() {
    let (address, posts) = start_receiver().await;
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let (url_file, secret_file) = (trial.folder().join("webhook-url"), trial.folder().join("webhook-secret"));
    let operator_secret = format!("whsec_{}", STANDARD.encode([7_u8; 32]));
    std::fs::write(&url_file, format!("http://{address}/operator\n")).unwrap();
    std::fs::write(&secret_file, &operator_secret).unwrap();
    let hosts = json!([address]).to_string();
    let settings = [
        ("CLICKTALLY_WEBHOOKS__URL_FILE", url_file.to_str().unwrap()),
        ("CLICKTALLY_WEBHOOKS__SECRET_FILE", secret_file.to_str().unwrap()),
        ("CLICKTALLY_WEBHOOKS__ALLOWED_HOSTS", hosts.as_str()),
    ];
    trial.cluster.start_nodes(&settings).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let database = Database::connect(&trial.services.postgres.url()).await.unwrap();
    let is_on = async || {
        anyhow::ensure!(are_webhooks_on(&database).await?, "the first pass has not ended");
        Ok(())
    };
    trial.until("webhooks are on", is_on).await.unwrap();

    let seat = json!({"street": "", "city": "Wien", "postal_code": "1010", "country": "AT", "vat_id": "ATU12345678"});
    for name in ["acme", "rival"] {
        put(&trial, &format!("/v1/advertisers/{name}"), json!({"name": name, "address": seat})).await;
    }
    let client = &trial.cluster.client;
    let unlisted = format!("http://{address}/acme").replace("127.0.0.1", "localhost");
    let refused = client.put(ACME, &json!({"url": unlisted})).await.unwrap_err().to_string();
    assert!(refused.contains("allowed_hosts"), "{refused}");
    put(&trial, RIVAL, json!({"url": format!("http://{address}/rival")})).await;
    let url = format!("http://{address}/acme");
    let created = put(&trial, ACME, json!({"url": url, "rotate_secret": true})).await;
    assert_eq!(put(&trial, ACME, json!({"url": url})).await["secret"], Value::Null, "it is shown once, and stays");

    set_budget(&trial, 10).await;
    click(&trial, 0..9).await;
    until_posted(&trial, &posts, "operator", 1).await;
    click(&trial, 9..10).await;
    until_posted(&trial, &posts, "operator", 2).await;
    set_budget(&trial, 100).await;
    until_posted(&trial, &posts, "operator", 3).await;
    post(&trial, "/v1/campaigns/summer/pause", json!({})).await;
    until_posted(&trial, &posts, "operator", 4).await;
    issue_invoice(&trial).await;

    let to_operator = until_posted(&trial, &posts, "operator", 5).await;
    let events: Vec<Value> = to_operator.iter().map(|post| post.verified(&operator_secret)).collect();
    let types: Vec<&str> = events.iter().map(|event| event["type"].as_str().unwrap()).collect();
    assert_eq!(types, ["budget.nearly_spent", "budget.spent", "campaign.serving", "campaign.paused", "invoice.issued"]);
    let budget = money(10 * PRICE_MICROS);
    let spent = json!({
        "campaign_id": "summer", "advertiser_id": "acme", "state": "active", "period": "total", "budget": budget, "spent": budget,
    });
    assert_eq!(events[1]["data"], spent);
    assert_eq!([&events[4]["data"]["number"], &events[4]["data"]["advertiser_id"]], ["CT-000001", "acme"]);

    let to_acme = until_posted(&trial, &posts, "acme", 6).await;
    assert_eq!(to_acme[0].header("webhook-id"), to_acme[1].header("webhook-id"), "the rejected post is repeated");
    let secret = created["secret"].as_str().unwrap();
    assert_eq!(to_acme[1..].iter().map(|post| post.verified(secret)).collect::<Vec<_>>(), events);
    let rival = trial.until("the status is read", async || client.get(RIVAL).await).await.unwrap();
    assert_eq!(rival["pending_events"], 0);
    assert!(posts.borrow().iter().all(|post| post.receiver != "rival"));
    assert!(to_acme[0].header("user-agent").starts_with("clicktally/"));
    a_refused_event_holds_up_no_other_and_410_ends_them(&trial, &address).await;
}

async fn a_refused_event_holds_up_no_other_and_410_ends_them(trial: &Trial, address: &str) {
    let until = async |what: &str, holds: fn(&Value) -> bool| {
        let is_so = async || {
            let webhook = trial.cluster.client.get(ACME).await?;
            anyhow::ensure!(holds(&webhook), "{webhook}");
            Ok(())
        };
        trial.until(what, is_so).await.unwrap();
    };
    let url = format!("http://{address}/picky");
    until("all is delivered", |webhook| webhook["pending_events"] == 0).await;
    put(trial, ACME, json!({"url": url})).await;
    post(trial, &format!("{ACME}/test"), json!({})).await;
    post(trial, "/v1/campaigns/summer/resume", json!({})).await;
    until("the test and the start are refused", |webhook| webhook["pending_events"] == 2).await;
    click(trial, 10..100).await;
    until("the stop is delivered", |webhook| {
        let deliveries = webhook["deliveries"].as_array().unwrap();
        let first_test = deliveries.iter().rposition(|post| post["type"] == "webhook.test");
        let is_taken = |post: &Value| post["type"] == "budget.spent" && post["error"].is_null();
        deliveries.iter().take(first_test.unwrap_or(0)).any(is_taken)
    })
    .await;
    let wanted = put(trial, ACME, json!({"url": url, "events": ["budget.spent", "campaign.serving"]})).await;
    assert_eq!(wanted["pending_events"], 0, "the start must not follow the stop, and the test is not wanted");

    put(trial, ACME, json!({"url": format!("http://{address}/gone")})).await;
    post(trial, &format!("{ACME}/test"), json!({})).await;
    until("it is disabled", |webhook| webhook["disabled"] == true && webhook["pending_events"] == 0).await;
    assert_eq!(put(trial, ACME, json!({"url": url})).await["disabled"], false);
}
