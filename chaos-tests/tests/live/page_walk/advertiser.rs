//! An advertiser uses its page, on a month that is imported, billed, signed and invoiced beside that of a rival. Then
//! an operator, the advertiser and finance manage a campaign and a payment on the same cluster, and the advertiser signs in
//! by a link. Last, a new customer pays in advance.

use std::fmt::Write;

use chrono::{DateTime, Datelike, Months};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::json;
use tokio::process::Command;

use super::walk;
use crate::access::create;
use crate::programs::printed;
use crate::signed_links::link;

/// Advertiser, campaign, name, and how often it has each click of [`CLICKS`] on each of two days. A click costs 0.80 EUR.
const CAMPAIGNS: [(&str, &str, &str, usize); 3] = [
    ("acme", "spring", "<b>Frühling</b>", 2),
    ("acme", "autumn", "Autumn", 1),
    ("rival", "rival-1", "Rival's sale", 4),
];
const CLICKS: [&str; 4] = ["DE,BY,mobile", "DE,BY,desktop", "DE,BY,desktop", "FR,,mobile"];
const SELLER: [(&str, &str); 5] = [
    ("CLICKTALLY_INVOICES__SELLER_NAME", "Example Ads"),
    ("CLICKTALLY_INVOICES__SELLER_COUNTRY", "DE"),
    ("CLICKTALLY_INVOICES__SELLER_VAT_ID", "DE123456789"),
    ("CLICKTALLY_INVOICES__SELLER_IBAN", "DE89370400440532013000"),
    ("CLICKTALLY_INVOICES__VAT_BASIS_POINTS", "1900"),
];

/// Creates the campaigns from the start of `month`, and returns the log of their clicks.
async fn set_up(operator: &ClusterClient, month: &str) -> String {
    let money = |amount_micros: i64| json!({"amount_micros": amount_micros, "currency": "EUR"});
    let address = json!({"street": "Hauptstrasse 1", "city": "Berlin", "postal_code": "10115", "country": "DE"});
    let mut log = "event_id,timestamp,campaign_id,ad_id,country,region,device_type,user_id\n".to_owned();
    for (advertiser, campaign, name, times) in CAMPAIGNS {
        let buyer = json!({"name": advertiser, "address": address});
        operator.put(&format!("/v1/advertisers/{advertiser}"), &buyer).await.unwrap();
        let terms = json!({
            "advertiser_id": advertiser, "name": name, "cost_per_click": money(800_000), "budget": money(100_000_000),
            "effective_from": format!("{month}-01T00:00:00Z"),
        });
        operator.put(&format!("/v1/campaigns/{campaign}"), &terms).await.unwrap();
        for day in [10, 11] {
            for (minute, click) in CLICKS.repeat(times).into_iter().enumerate() {
                let time = format!("{month}-{day}T12:{minute:02}:00Z");
                let user = match (campaign, day, minute) {
                    ("spring", 10, 0) | ("autumn", 11, 0) | ("rival-1", 11, 5) => "user-1",
                    ("spring", 11, 1) => "user-2",
                    _ => "",
                };
                writeln!(log, "{campaign}-{day}-{minute},{time},{campaign},{campaign}-ad,{click},{user}").unwrap();
            }
        }
    }
    log
}

/// Takes the log to signed invoices, by the commands of the manual.
async fn invoice(trial: &Trial, month: &str, log: &str, key_file: &str) {
    let environment = [&SELLER[..], &[("CLICKTALLY_INVOICES__KEY_FILE", key_file)]].concat();
    let run =
        async |verb: &str, arguments: &[&str]| trial.cluster.run_verb(verb, arguments, &environment).await.unwrap();
    let file = trial.folder().join("month.csv");
    std::fs::write(&file, log).unwrap();
    run("import", &[file.to_str().unwrap(), "--format=csv"]).await;
    for step in ["run", "reconcile", "finalize"] {
        run("billing", &[step, "--day=all"]).await;
    }
    let (from, to) = (format!("--from={month}-10"), format!("--to={month}-11"));
    run("recalc", &[&from, &to, "--by=ops", "--reason=history"]).await;
    run("billing", &["issue", "--period", month]).await;
}

/// The third user has not clicked.
async fn attribute(trial: &Trial, month: &str) {
    let orders = [("user-1", 96), ("user-2", 32), ("user-3", 30)].map(|(user, euros)| {
        json!({
            "event_id": user, "timestamp": format!("{month}-11T18:00:00Z"), "advertiser_id": "acme", "user_id": user,
            "value": {"amount_micros": euros * 1_000_000, "currency": "EUR"},
            "goal": if user == "user-2" { "renewal" } else { "purchase" },
        })
    });
    trial.cluster.client.post("/v1/conversions", &json!(orders)).await.unwrap();
    let mut command = Command::new(trial.cluster.binary().unwrap());
    printed(command.args(["attribution", "run", "--config"]).arg(trial.cluster.nodes[0].config())).await;
}

#[tokio::test]
#[ignore = "long"]
async fn an_advertiser_analyses_last_month_pauses_a_campaign_and_checks_its_invoice_alone() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let (file, key_file) = (trial.folder().join("access.toml"), trial.folder().join("invoices.key"));
    let key_file = key_file.to_str().unwrap();
    let (_, operator_key) = create(&file, &["ops", "--role=operator"]).await;
    let (_, finance_key) = create(&file, &["books", "--role=finance"]).await;
    let (_, acme_key) = create(&file, &["Acme marketing", "--role=advertiser", "--advertiser=acme"]).await;
    let (_, rival_key) = create(&file, &["rival", "--role=advertiser", "--advertiser=rival"]).await;
    trial.cluster.billing(&["make-key", key_file, "--name=ads.example/invoices"]).await.unwrap();
    let link_keys = trial.folder().join("link-keys.toml").display().to_string();
    link(&link_keys, &["add-key"]).await;
    let url = trial.cluster.nodes[0].url.clone();
    let environment = [
        super::PATIENT,
        ("CLICKTALLY_NODE__PUBLIC_URL", url.as_str()),
        ("CLICKTALLY_ACCESS__FILE", file.to_str().unwrap()),
        ("CLICKTALLY_INVOICES__KEY_FILE", key_file),
        ("CLICKTALLY_CAPTURE__LINK_KEYS", link_keys.as_str()),
    ];
    trial.cluster.start_nodes(&[&environment[..], &SELLER].concat()).await.unwrap();
    let [acme, rival, operator] =
        [&acme_key, &rival_key, &operator_key].map(|key| trial.cluster.client.with_key(key).unwrap());
    trial.cluster.client = operator.clone();
    trial.cluster.wait_ready().await.unwrap();

    let today = DateTime::from_timestamp_millis(SystemClock.now_ms().cast_signed()).unwrap().date_naive();
    let last_month = today - Months::new(1);
    let month = format!("{}-{:02}", last_month.year(), last_month.month());
    invoice(&trial, &month, &set_up(&operator, &month).await, key_file).await;
    attribute(&trial, &month).await;
    for path in ["/v1/attribution", "/v1/attribution/paths"] {
        let path = format!("{path}?advertiser_id=acme&from={month}-01&to={month}-28");
        assert_eq!(rival.get_form(&path).await.unwrap().status(), 404, "{path}");
    }
    rival.put("/v1/advertisers/acme/attribution", &json!({"window_days": 1})).await.unwrap_err();

    let invoices = acme.get("/v1/invoices").await.unwrap();
    let number = invoices["items"][0]["number"].as_str().unwrap();
    for (client, line) in [(&rival, 1), (&acme, 0), (&acme, 3)] {
        let answer = client.get_form(&format!("/v1/invoices/{number}/lines/{line}/proof")).await.unwrap();
        assert_eq!(answer.status(), 404, "line {line}");
    }
    // A new cluster sums its days up some seconds after its start, and the page reads a past month only once.
    let report = format!("/v1/reports?advertiser_id=acme&from={month}-01&to={month}-28&granularity=total");
    let has_amounts = async || {
        let report = acme.get(&report).await?;
        anyhow::ensure!(report["rows"][0]["billed_in_full"] == true, "{report}");
        Ok(())
    };
    trial.until("reports have the billed amounts", has_amounts).await.unwrap();
    walk("advertiser.py", &[&url, &acme_key, number]).await;
    assert_eq!(operator.get("/v1/campaigns/autumn").await.unwrap()["state"], "paused");
    walk("manage.py", &[&url, &operator_key, &acme_key, &rival_key, &finance_key, number]).await;
    walk("access.py", &[&url, &operator_key, &finance_key]).await;
    walk("customer.py", &[&url, &operator_key, &finance_key, &rival_key]).await;
}
