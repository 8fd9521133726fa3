//! With an access file every caller has a role, an advertiser sees nothing of others, and a change counts at once.

use std::path::Path;

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};

use super::invoice_forms::issue_and_read;

/// What the command prints, as JSON.
pub(crate) async fn run(arguments: &[&str], environment: &[(&str, &str)]) -> anyhow::Result<Value> {
    let mut command = tokio::process::Command::new(binary_beside_this_program()?);
    let output = command.arg("--output=json").args(arguments).envs(environment.iter().copied()).output().await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// Id and text of a new key.
pub(crate) async fn create(file: &Path, arguments: &[&str]) -> (String, String) {
    let file = format!("--file={}", file.display());
    let made = run(&[&["access", &file, "create"], arguments].concat(), &[]).await.unwrap();
    let text = |field: &str| made[field].as_str().unwrap().to_owned();
    (text("id"), text("key"))
}

async fn until_answers(client: &ClusterClient, path: &str, expected: impl Fn(&Value) -> bool) {
    eventually(path, HANG_MAX, async || {
        let answer = client.get(path).await?;
        anyhow::ensure!(expected(&answer), "{path} answers {answer}");
        Ok(())
    })
    .await
    .unwrap();
}

async fn until_refused(client: &ClusterClient, path: &str, status: &str) {
    eventually(path, HANG_MAX, async || match client.get(path).await {
        Err(error) if error.to_string().contains(status) => Ok(()),
        answered => anyhow::bail!("{path}: {answered:?} instead of {status}"),
    })
    .await
    .unwrap();
}

/// Who changed something, or tried to, is recorded. A record that was changed later shows.
async fn check_the_record(trial: &Trial, advertiser: &ClusterClient) {
    advertiser.post("/v1/campaigns", &json!({})).await.unwrap_err();
    let config = format!("--config={}", trial.cluster.nodes[0].config().display());
    eventually("the requests are recorded", HANG_MAX, async || {
        let log = run(&["audit", "log", &config], &[]).await?;
        let is_there = |caller: &str, status: u64| {
            let is_it = |request: &Value| {
                request["caller"] == caller && request["path"] == "/v1/campaigns" && request["status"] == status
            };
            log["requests"].as_array().is_some_and(|requests| requests.iter().any(is_it))
        };
        anyhow::ensure!(is_there("ops", 201) && is_there("six", 403), "{log}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    let verify = async || run(&["audit", "log", &config, "--verify"], &[]).await;
    verify().await.unwrap();
    let database = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let forge = "ALTER TABLE audit.request DISABLE TRIGGER append_only; UPDATE audit.request SET caller = 'eve' WHERE number = 1";
    sqlx::raw_sql(forge).execute(&database).await.unwrap();
    assert!(verify().await.unwrap_err().to_string().contains("request 1 of node"));
}

/// A copy of a cookie ends on every node, and its key stays valid.
async fn check_signing_out(trial: &Trial, key: &str) {
    let (client, nodes) = (reqwest::Client::new(), &trial.cluster.nodes);
    let url = format!("{}/v1/session", nodes[0].url);
    let sign_in = async || {
        let answer = client.post(&url).bearer_auth(key).send().await.unwrap();
        answer.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned()
    };
    let (ended, other) = (sign_in().await, sign_in().await);
    assert!(client.delete(&url).header("cookie", &ended).send().await.unwrap().status().is_success());
    for node in nodes {
        for (cookie, role) in [(&ended, Value::Null), (&other, json!("operator"))] {
            eventually("the node knows who has signed out", HANG_MAX, async || {
                let asked = client.get(format!("{}/v1/session", node.url)).header("cookie", cookie);
                let session: Value = asked.send().await?.json().await?;
                anyhow::ensure!(session["role"] == role, "{session}");
                anyhow::Ok(())
            })
            .await
            .unwrap();
        }
    }
}

/// A repeat records nothing, and the advertiser is not told who has recorded the payment.
async fn check_payments(operator: &ClusterClient, advertiser: &ClusterClient) {
    let (invoice, path) = ("/v1/invoices/CT-000001", "/v1/invoices/CT-000001/payments");
    let open = advertiser.get(invoice).await.unwrap();
    let mut payment = json!({"amount": open["open"], "paid_on": "2020-01-01", "reference": "TR-2"});
    let refusal = operator.post(path, &payment).await.unwrap_err().to_string();
    assert!(refusal.contains(r#""field":"paid_on""#), "{refusal}");
    payment["paid_on"] = open["issued_on"].clone();
    for _ in 0..2 {
        assert_eq!(operator.post_with_key(path, &payment, Some("once")).await.unwrap()["state"], "paid");
    }
    assert!(operator.post(path, &payment).await.unwrap_err().to_string().contains("409"));
    let reworded = json!({"amount": open["open"], "paid_on": open["issued_on"], "reference": "TR-3"});
    let refusal = operator.post_with_key(path, &reworded, Some("once")).await.unwrap_err().to_string();
    assert!(refusal.contains("409") && refusal.contains("Idempotency-Key"), "{refusal}");
    payment["payment_id"] = advertiser.get(invoice).await.unwrap()["payments"][0]["payment_id"].clone();
    for (client, recorded_by) in [(operator, json!("ops")), (advertiser, Value::Null)] {
        payment["recorded_by"] = recorded_by;
        assert_eq!(client.get(invoice).await.unwrap()["payments"], json!([payment]));
    }
}

/// The order of campaign 7 is set on one node, and read by its advertiser alone.
async fn check_orders(trial: &Trial, operator_key: &str, [own, other]: [&ClusterClient; 2]) {
    let order = json!({"insertion_order": "IO-7", "line_item": null});
    for (campaign, body, status) in
        [(7, &order, 200), (7, &order, 412), (9, &order, 404), (7, &json!({"line_item": "a\nb"}), 400)]
    {
        let put = reqwest::Client::new().put(format!("{}/v1/campaigns/{campaign}/order", trial.cluster.nodes[1].url));
        let answer = put.bearer_auth(operator_key).header("If-Match", "\"0\"").json(body).send().await.unwrap();
        assert_eq!(answer.status(), status, "{answer:?}");
    }
    assert_eq!(own.get("/v1/campaigns/7/order").await.unwrap(), order);
    until_refused(other, "/v1/campaigns/7/order", "404").await;
}

/// Needs a cluster without campaigns and clicks. `file`: its access file. `source_token`: one of its `[[sources]]`.
pub(crate) async fn an_advertiser_sees_its_own_alone_and_the_access_file_may_change_at_any_time(
    trial: &Trial,
    file: &Path,
    operator_key: &str,
    source_token: &str,
) {
    let stranger = ClusterClient::new(trial.cluster.client.urls.clone()).unwrap();
    let operator = trial.cluster.client.clone();
    until_refused(&stranger, "/v1/cluster", "401").await;

    // Both advertisers call an ad "banner", and each has a campaign.
    let (acme_id, acme_key) = create(file, &["acme", "--role=advertiser", "--advertiser=acme"]).await;
    let (_, six_key) = create(file, &["six", "--role=advertiser", "--advertiser=6"]).await;
    let (acme, six) = (stranger.with_key(&acme_key).unwrap(), stranger.with_key(&six_key).unwrap());
    let money = |micros: i64| json!({"amount_micros": micros, "currency": "EUR"});
    for (campaign, advertiser) in [(7, "acme"), (8, "6")] {
        let terms = json!({
            "campaign_id": campaign, "advertiser_id": advertiser, "cost_per_click": money(10), "budget": money(1_000_000),
        });
        operator.post("/v1/campaigns", &terms).await.unwrap();
    }
    let minute_s = SystemClock.now_ms() / 60_000 * 60 - 60;
    let click = |(number, campaign): (u64, u64)| json!({"event_id": number.to_string(), "timestamp": minute_s, "campaign_id": campaign, "ad_id": "banner"});
    let clicks: Vec<Value> = (0..8).map(|number| click((number, if number < 3 { 7 } else { 8 }))).collect();
    // The access file does not cover capture.
    stranger.with_key(source_token).unwrap().post("/v1/clicks", &json!(clicks)).await.unwrap();
    let count = format!("/v1/ads/banner/aggregated_count?from={minute_s}&to={}", minute_s + 60);
    for (client, clicks) in [(&acme, 3), (&six, 5), (&operator, 8)] {
        until_answers(client, &count, |answer| answer["click_count"] == clicks).await;
        let first = json!([{"ad_id": "banner", "count": clicks}]);
        until_answers(client, "/ads/popular_ads?window_size=15&top_n=1", |answer| *answer == first).await;
    }
    until_answers(&acme, "/v1/campaigns/7/budget", |budget| budget["spent"]["amount_micros"] == 30).await;
    until_refused(&acme, "/v1/campaigns/8/budget", "404").await;
    until_refused(&acme, &format!("{count}&filter_ip=10.0.0.0/8"), "403").await;
    until_refused(&acme, "/v1/cluster", "403").await;
    let all = format!("/v1/reports?all_campaigns=true&from={minute_s}&to={}", minute_s + 60);
    until_refused(&acme, &all, "403").await;
    let ranked = |ids: &str| {
        let subject = format!("campaign_ids={ids}&filter_ad=banner&granularity=total&dimensions=campaign&sort=clicks");
        all.replace("all_campaigns=true", &subject)
    };
    until_refused(&acme, &ranked("7,8"), "404").await;
    until_answers(&acme, &ranked("7"), |report| report["rows"][0]["average_price"] == money(10)).await;
    until_answers(&operator, &ranked("7,8"), |report| report["rows"][0]["campaign"] == "8").await;
    until_answers(&operator, &all, |report| report["rows"][0]["spend"] == money(80)).await;
    until_refused(&acme, "/v1/ads/top_k?approximate=true", "403").await;
    let publishers = |subject: &str| format!("/v1/reports/publishers?from=2026-01-01&to=2026-02-01&{subject}");
    for (subject, status) in [("campaign_id=8", "404"), ("advertiser_id=6", "403"), ("all_campaigns=true", "403")] {
        until_refused(&acme, &publishers(subject), status).await;
    }
    until_answers(&acme, &publishers("campaign_id=7"), |report| report["items"] == json!([])).await;
    check_orders(trial, operator_key, [&acme, &six]).await;

    issue_and_read(trial.folder(), &operator, &trial.services.postgres.url()).await;
    let numbers = |list: &Value| list["items"].as_array().map_or(0, Vec::len);
    for (client, invoices) in [(&acme, 1), (&six, 0)] {
        until_answers(client, "/v1/invoices", |list| numbers(list) == invoices).await;
    }
    for path in ["/v1/invoices/CT-000001", "/v1/invoices/CT-000001/lines", "/v1/invoices/CT-000001.pdf"] {
        assert!(acme.get_form(path).await.unwrap().status().is_success(), "{path}");
        assert_eq!(six.get_form(path).await.unwrap().status(), 404, "{path}");
    }
    check_payments(&operator, &acme).await;
    check_signing_out(trial, operator_key).await;

    // The command line sends the key that it is given.
    let url = format!("--url={}", trial.cluster.nodes[0].url);
    let status = ["cluster", &url, "status"];
    assert!(run(&status, &[]).await.unwrap_err().to_string().contains("401"));
    assert!(run(&status, &[("CLICKTALLY_TOKEN", operator_key)]).await.unwrap()["groups"].is_array());

    check_the_record(trial, &six).await;

    run(&["access", &format!("--file={}", file.display()), "revoke", &acme_id], &[]).await.unwrap();
    until_refused(&acme, "/v1/campaigns", "401").await;

    // A damaged file changes nothing: keys are accepted and refused as before.
    let sound = std::fs::read_to_string(file).unwrap();
    std::fs::write(file, "keys = 7").unwrap();
    until_answers(&operator, "/readyz", |health| health["halted"][0]["part"] == "access file").await;
    until_refused(&acme, "/v1/campaigns", "401").await;
    until_answers(&six, "/v1/campaigns", |list| numbers(list) == 1).await;
    std::fs::write(file, sound).unwrap();
    until_answers(&operator, "/readyz", |health| health["status"] == "ready").await;
}
