//! An ad stack that was not written for us: a pasted tracker, a shop's pixel and postback, and links on leases.

use std::time::Duration;

use chrono::NaiveDate;
use clicktally_api::access::signed_link::LinkKeys;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::trial::Trial;
use clicktally_embedded::port;
use clicktally_proto::identity::id_text::id_of;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use serde_json::{Value, json};
use tokio::process::Command;

use super::walk;
use crate::access::create;
use crate::programs::{PROJECT, printed};
use crate::signed_links::link;

fn usd(cents: i64) -> Value {
    json!({"amount_micros": cents * 10_000, "currency": "USD"})
}

async fn status_of(url: &str) -> StatusCode {
    let agent = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
    let browser = Client::builder().redirect(Policy::none()).user_agent(agent).build().unwrap();
    browser.get(url).send().await.unwrap().status()
}

async fn until_spent(trial: &Trial, campaign: &str, cents: i64) {
    let has_spent = async || {
        let status = trial.cluster.client.get(&format!("/v1/campaigns/{campaign}/budget")).await?;
        anyhow::ensure!(status["spent"] == usd(cents), "{status}");
        Ok(())
    };
    trial.until("the clicks are counted", has_spent).await.unwrap();
}

#[tokio::test]
async fn a_pasted_tracker_bills_each_person_once_and_links_on_leases_stay_within_the_budget() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let (keys, access) =
        (trial.folder().join("link-keys.toml").display().to_string(), trial.folder().join("access.toml"));
    link(&keys, &["add-key"]).await;
    let (_, operator) = create(&access, &["ops", "--role=operator"]).await;
    let (_, bidder) = create(&access, &["bidder", "--role=ad_server", "--advertiser=acme", "--advertiser=lean"]).await;
    let settings = [
        super::PATIENT,
        ("CLICKTALLY_CAPTURE__LINK_KEYS", keys.as_str()),
        ("CLICKTALLY_ACCESS__FILE", access.to_str().unwrap()),
    ];
    trial.cluster.start_nodes(&settings).await.unwrap();
    let bidder = trial.cluster.client.with_key(&bidder).unwrap();
    trial.cluster.client = trial.cluster.client.with_key(&operator).unwrap();
    trial.cluster.wait_ready().await.unwrap();
    for (campaign, advertiser, budget) in
        [("spring", "acme", 10_000), ("tight", "lean", 100), ("foreign", "rival", 100)]
    {
        let terms = json!({"advertiser_id": advertiser, "cost_per_click": usd(50), "budget": usd(budget)});
        trial.cluster.client.put(&format!("/v1/campaigns/{campaign}"), &terms).await.unwrap();
    }
    one_key_lists_checks_and_reads_only_what_it_may_serve(&bidder).await;
    tokio::join!(people_click_and_buy(&trial, &keys), links_end_with_their_leases(&trial, &keys, &bidder));

    trial.check_archive().await.unwrap();
    let days = trial.database.archived_days().await.unwrap();
    for day in &days {
        trial.cluster.bill("run", day, &[]).await.unwrap();
    }
    for (campaign, micros) in [("spring", 20 * 500_000), ("tight", 1_000_000)] {
        assert_eq!(trial.database.billed_to(id_of(campaign).unwrap().cast_signed()).await.unwrap(), micros);
    }
    for day in &days {
        let mut command = Command::new(trial.cluster.binary().unwrap());
        printed(command.args(["attribution", "run", "--day", day, "--config"]).arg(trial.cluster.nodes[0].config()))
            .await;
    }
    let end = days[days.len() - 1].parse::<NaiveDate>().unwrap().succ_opt().unwrap();
    let range = format!("/v1/attribution?advertiser_id=acme&from={}&to={end}", days[0]);
    for (goal, attributed) in [
        ("&goal=purchase", json!({"conversions": 1, "value": [usd(1_999)]})),
        ("&goal=signup", json!({"conversions": 1, "value": []})),
        ("", json!({"conversions": 2, "value": [usd(1_999)]})),
    ] {
        assert_eq!(
            trial.cluster.client.get(&format!("{range}{goal}")).await.unwrap()["attributed"],
            attributed,
            "{goal}"
        );
    }
}

async fn one_key_lists_checks_and_reads_only_what_it_may_serve(bidder: &ClusterClient) {
    for path in ["/v1/campaigns", "/v1/budget/campaigns"] {
        let listed = bidder.get(path).await.unwrap()["items"].to_string();
        assert_eq!(["spring", "tight", "foreign"].map(|id| listed.contains(id)), [true, true, false], "{listed}");
    }
    for path in ["/v1/budget/check", "/v1/dsp/signals"] {
        let answer = bidder.post(path, &json!({"campaign_ids": ["foreign"]})).await.unwrap();
        assert_eq!(answer["results"][0]["reason"], "unknown_campaign", "{path}");
    }
    let refused = bidder.post("/v1/budget/leases", &json!({"campaign_id": "foreign", "amount": usd(1)})).await;
    assert!(format!("{:#}", refused.unwrap_err()).contains("does not exist"));
}

async fn people_click_and_buy(trial: &Trial, keys: &str) {
    let (url, port) = (&trial.cluster.client.urls[0], port::choose_free().unwrap().to_string());
    let to = format!("--to=http://127.0.0.1:{port}/shop?ct={{click_id}}");
    let make = ["make", "--tracker", "--campaign=spring", "--ad=shoes", "--url", url];
    let tracker = link(keys, &[&make[..], &["--for=revive", &to]].concat()).await;
    let postback = link(keys, &["postback", "--advertiser=acme", "--url", url]).await;
    walk("tracker.py", &[&tracker, &postback, &port]).await;

    let is_shown = async || {
        let links = trial.cluster.client.get("/v1/quality").await?["links"].clone();
        let shown = |fault: &Value| json!(["kind", "name", "cause", "parameter", "example"].map(|field| &fault[field]));
        let faults = Vec::from_iter(links.as_array().unwrap().iter().map(shown));
        anyhow::ensure!(faults.contains(&json!(["tracker", "shoes", "unfilled", "event_id", "{random}"])), "{links}");
        anyhow::ensure!(faults.contains(&json!(["postback", "acme", "unfilled", "click_id", "undefined"])), "{links}");
        Ok(())
    };
    trial.until("data quality shows the faults", is_shown).await.unwrap();
    let filled = tracker.replace("{random}", "checked");
    assert!(link(keys, &["check", &filled]).await.contains("shoes:checked"));

    // None of these counts: the bill has twenty clicks.
    let without_destination = link(keys, &[&make[..], &["--days=0"]].concat()).await;
    assert_eq!(status_of(&without_destination).await, StatusCode::NO_CONTENT);
    assert_eq!(status_of(&format!("{tracker}&url=https%3A%2F%2Fevil.invalid")).await, StatusCode::BAD_REQUEST);
    for revoked in [&tracker, &without_destination] {
        link(keys, &["revoke", revoked]).await;
    }
    let is_revoked = async || {
        anyhow::ensure!(status_of(&without_destination).await == StatusCode::BAD_REQUEST);
        Ok(())
    };
    trial.until("the node has read the revocations", is_revoked).await.unwrap();
    assert_eq!(status_of(&tracker).await, StatusCode::BAD_REQUEST);
    until_spent(trial, "spring", 20 * 50).await;
}

/// The recipe of docs/guides/checks.md. The budget pays for two clicks.
async fn links_end_with_their_leases(trial: &Trial, keys: &str, ad_server: &ClusterClient) {
    let show = async |life_s: u64| {
        let asked = json!({"campaign_id": "tight", "amount": usd(50), "life_s": life_s});
        let lease = ad_server.post("/v1/budget/leases", &asked).await?;
        let mut make = Command::new(trial.cluster.binary()?);
        make.args(["link", "make", "--keys", keys, "--campaign=tight", "--ad=a", "--to=https://shop.example"]);
        let made =
            make.args(["--url", &ad_server.urls[0], "--lease", lease["lease_id"].as_str().unwrap()]).output().await?;
        anyhow::ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        Ok(String::from_utf8(made.stdout)?.trim().to_owned())
    };
    let mut links = Vec::new();
    // Nobody clicks the first two impressions, so the last two are shown once their leases have ended.
    for life_s in [6, 6, 120, 120] {
        links.push(trial.until("a lease is granted", async || show(life_s).await).await.unwrap());
    }
    for link in &links {
        assert_eq!(status_of(link).await, StatusCode::FOUND);
    }
    until_spent(trial, "tight", 100).await;
    assert!(show(120).await.is_err(), "the budget is spent");
}

#[tokio::test]
#[ignore = "long"]
async fn a_tracker_stays_with_its_advertiser_and_is_free_long_after_a_pause() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let keys = trial.folder().join("link-keys.toml").display().to_string();
    link(&keys, &["add-key"]).await;
    let settings = [
        super::PATIENT,
        ("CLICKTALLY_CAPTURE__LINK_KEYS", keys.as_str()),
        ("CLICKTALLY_BILLING__FREE_AFTER_STOP_S", "1"),
    ];
    trial.cluster.start_nodes(&settings).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let mut without_replica = trial.cluster.prepare_auto_joiner(2, true).unwrap();
    let (client, url) = (&trial.cluster.client, &trial.cluster.client.urls[0]);
    for (campaign, advertiser) in [("spring", "acme"), ("summer", "acme"), ("foreign", "rival")] {
        let terms = json!({"advertiser_id": advertiser, "cost_per_click": usd(50), "budget": usd(10_000)});
        client.put(&format!("/v1/campaigns/{campaign}"), &terms).await.unwrap();
    }
    let assign = async |campaign| client.put("/v1/ads/shoes", &json!({"campaign_id": campaign})).await.unwrap();
    assign("spring").await;
    let of_page = client.post("/v1/ads/shoes/tracker", &json!({"base_url": url})).await.unwrap()["url"].clone();
    let of_shell = link(&keys, &["make", "--tracker", "--ad=shoes", "--url", url]).await;
    let click_both = async |round: &str| {
        for (name, tracker) in [("page", of_page.as_str().unwrap()), ("shell", of_shell.trim())] {
            assert_eq!(status_of(&format!("{tracker}&event_id={round}-{name}")).await, StatusCode::NO_CONTENT);
        }
    };
    assert!(assign("summer").await["warnings"].is_null());
    click_both("within").await;
    until_spent(&trial, "summer", 100).await;
    assign("spring").await;
    let make = async |more: &[&str]| link(&keys, &[&["make", "--ad=shoes", "--url", url], more].concat()).await;
    let for_one = make(&["--to=https://shop.example", "--event-id=one"]).await;
    assert!(assign("foreign").await["warnings"][0].as_str().unwrap().contains("another advertiser"));
    without_replica.start(&settings).await.unwrap();
    without_replica.until_logged("holds no replica").await.unwrap();
    let elsewhere = format!("{}&event_id=across", of_shell.trim().replace(url, &without_replica.url));
    let is_ready = async || client.through(vec![without_replica.url.clone()]).get("/readyz?scope=capture").await;
    trial.until("the capture node is ready", is_ready).await.unwrap();
    for clicked in [&elsewhere, &for_one, &make(&["--tracker"]).await] {
        assert!(!status_of(clicked.trim()).await.is_client_error());
    }
    until_spent(&trial, "spring", 100).await;
    until_spent(&trial, "foreign", 50).await;

    let secrets = toml::from_str(&std::fs::read_to_string(&keys).unwrap()).unwrap();
    let signed =
        json!({"to": "https://shop.example", "until": u32::MAX, "click": {"ad_id": "shoes", "event_id": "own"}});
    let undated = format!("{url}/v1/click?t={}", LinkKeys::new(&secrets).unwrap().sign(&signed).unwrap());
    assert_eq!(status_of(&undated).await, StatusCode::FOUND);
    let check = client.post("/v1/links/check", &json!({"url": undated})).await.unwrap();
    assert!(check["counts"] == false && check["doubts"][0].as_str().unwrap().starts_with("made_ms"), "{check}");
    let is_in_ratios = async || {
        let quality = client.get("/v1/quality").await?;
        anyhow::ensure!(quality.to_string().contains("link_undated"), "{quality}");
        Ok(())
    };
    trial.until("the lost click is in its source's ratios", is_in_ratios).await.unwrap();

    let until = async |path: &str, pointer: &str, expected: Value| {
        let is_there = async || {
            let found = client.get(&format!("/v1/campaigns/spring/{path}")).await?;
            anyhow::ensure!(found.pointer(pointer) == Some(&expected), "{found}");
            Ok(())
        };
        trial.until(pointer, is_there).await.unwrap();
    };
    client.post("/v1/campaigns/spring/pause", &json!({})).await.unwrap();
    until("history", "/items/0/is_stopped", json!(true)).await;
    // A tracker's click has the time of its whole second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    click_both("stopped").await;
    until("budget", "/given_away", usd(100)).await;
    client.post("/v1/campaigns/spring/resume", &json!({})).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    click_both("resumed").await;
    until_spent(&trial, "spring", 200).await;

    trial.check_archive().await.unwrap();
    for day in trial.database.archived_days().await.unwrap() {
        trial.cluster.bill("run", &day, &[]).await.unwrap();
    }
    for (campaign, micros) in [("spring", 2_000_000), ("summer", 1_000_000), ("foreign", 500_000)] {
        assert_eq!(
            trial.database.billed_to(id_of(campaign).unwrap().cast_signed()).await.unwrap(),
            micros,
            "{campaign}"
        );
    }
}

/// One node with a link key, and the campaign `spring`. Returns the file of keys too.
async fn start_with_links(more: &[(&str, &str)]) -> (Trial, String) {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let keys = trial.folder().join("link-keys.toml").display().to_string();
    link(&keys, &["add-key"]).await;
    let settings = [&[super::PATIENT, ("CLICKTALLY_CAPTURE__LINK_KEYS", keys.as_str())], more].concat();
    trial.cluster.start_nodes(&settings).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let terms = json!({"advertiser_id": "acme", "cost_per_click": usd(50), "budget": usd(10_000)});
    trial.cluster.client.put("/v1/campaigns/spring", &terms).await.unwrap();
    (trial, keys)
}

#[tokio::test]
async fn redirected_visitors_who_share_an_event_id_all_count_after_a_kill_beside_a_frozen_log() {
    let (mut trial, keys) = start_with_links(&[("CLICKTALLY_CAPTURE__TRUSTED_PROXIES", "1")]).await;
    let url = trial.cluster.client.urls[0].clone();
    let make = ["make", "--campaign=spring", "--ad=shoes", "--to=https://shop.example/", "--url", &url];
    let tracker = link(&keys, &[&make[..], &["--tracker"]].concat()).await + "&event_id=42";
    let single = link(&keys, &make).await;
    let browser = Client::builder().redirect(Policy::none()).build().unwrap();
    trial.services.kafka.pause();
    for (visitor, url) in [&tracker; 5].into_iter().chain([&single]).enumerate() {
        let request = browser.get(format!("{}&user_id=u{visitor}", url.trim()));
        let request = request.header("x-forwarded-for", format!("198.18.{visitor}.1"));
        let request = request.header("user-agent", format!("DailyNews/{visitor} CFNetwork/1568.100.1 Darwin/24.0.0"));
        assert_eq!(request.send().await.unwrap().status(), StatusCode::FOUND);
    }
    trial.cluster.kill().await;
    trial.services.kafka.resume();
    trial.cluster.start().await.unwrap();
    until_spent(&trial, "spring", 6 * 50).await;
}

#[tokio::test]
#[ignore = "long"]
async fn prebid_renders_a_banner_and_a_native_ad_and_each_click_is_billed_once() {
    let (trial, keys) = start_with_links(&[]).await;
    let (url, port) = (&trial.cluster.client.urls[0], port::choose_free().unwrap().to_string());
    let make = ["make", "--tracker", "--for=openrtb", "--campaign=spring", "--ad=shoes", "--url", url];
    let to = format!("--to=http://127.0.0.1:{port}/shop?ct={{click_id}}");
    let (with_destination, clicktracker) = (link(&keys, &[&make[..], &[&to]].concat()).await, link(&keys, &make).await);
    let mut install = Command::new(format!("{PROJECT}/deploy/npm-packages"));
    let modules = printed(install.args([env!("CARGO_TARGET_TMPDIR"), "prebid.js@11.36.0"])).await;
    walk("prebid.py", &[&modules, &with_destination, &clicktracker, &port]).await;
    until_spent(&trial, "spring", 2 * 50).await;
    trial.check_archive().await.unwrap();
    for day in trial.database.archived_days().await.unwrap() {
        trial.cluster.bill("run", &day, &[]).await.unwrap();
    }
    assert_eq!(trial.database.billed_to(id_of("spring").unwrap().cast_signed()).await.unwrap(), 2 * 500_000);
}
