//! Browsers follow signed links to three nodes.

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, StatusCode, header};
use serde_json::json;

const SHOP: &str = "https://shop.example/shoes?size=42#red";

/// Runs `clicktally link`.
pub(crate) async fn link(keys: &str, arguments: &[&str]) -> String {
    let program = binary_beside_this_program().unwrap();
    let ran = tokio::process::Command::new(program).args(["link", "--keys", keys]).args(arguments).output().await;
    let ran = ran.unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8(ran.stdout).unwrap().trim().to_owned()
}

/// Returns the status, and where the browser is sent.
async fn follow(browser: &Client, method: Method, url: &str) -> (StatusCode, Option<String>) {
    let answer = browser.request(method, url).send().await.unwrap();
    let location = answer.headers().get(header::LOCATION).map(|to| to.to_str().unwrap().to_owned());
    (answer.status(), location)
}

/// `keys`: the nodes' file of link keys. It gets a second key.
pub(crate) async fn a_link_counts_once_leads_only_where_it_was_signed_to_and_outlives_its_successor(
    trial: &Trial,
    keys: &str,
) {
    let agent = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
    let browser = Client::builder().redirect(Policy::none()).user_agent(agent).build().unwrap();
    let urls = trial.cluster.client.urls.clone();
    let make = async |url: &str, event: &str, days: &str| {
        let of = ["make", "--ad", "ad_1", "--campaign", "campaign_1", "--to", SHOP, "--url", url];
        link(keys, &[&of[..], &["--event-id", event, "--days", days]].concat()).await
    };
    let there = (StatusCode::FOUND, Some(SHOP.to_owned()));

    let first = make(&urls[0], "first", "30").await;
    // The preview of a chat program comes before the person.
    let preview = browser.get(&first).header(header::USER_AGENT, "Slackbot-LinkExpanding 1.0").send().await.unwrap();
    assert_eq!(preview.status(), StatusCode::FOUND);
    // Followed again, also with the parameters of a tracker and by another node.
    for url in [&first, &format!("{first}?utm_source=a&utm_source=b"), &first.replace(&urls[0], &urls[1])] {
        assert_eq!(follow(&browser, Method::GET, url).await, there);
    }
    // Nothing of this is a click.
    assert_eq!(follow(&browser, Method::HEAD, &make(&urls[0], "head", "30").await).await, there);
    assert_eq!(follow(&browser, Method::GET, &make(&urls[0], "expired", "0").await).await, there);
    let ahead =
        browser.get(make(&urls[0], "ahead", "30").await).header("sec-purpose", "prefetch").send().await.unwrap();
    assert_eq!(ahead.status(), StatusCode::FORBIDDEN, "a browser would show what it has prefetched, and send no click");
    let forged = first.replace("/v1/click?t=2", "/v1/click?t=3");
    assert_ne!(forged, first);
    assert_eq!(follow(&browser, Method::GET, &forged).await, (StatusCode::BAD_REQUEST, None));

    // A new key signs from now on. The links of the old one still lead on.
    let before = std::fs::read_to_string(keys).unwrap();
    while std::fs::read_to_string(keys).unwrap().lines().count() < 2 {
        link(keys, &["add-key"]).await;
    }
    assert!(std::fs::read_to_string(keys).unwrap().starts_with(&before));
    let second = make(&urls[2], "second", "30").await;
    eventually("the nodes have the new key", HANG_MAX, async || {
        for url in &urls {
            let followed = follow(&browser, Method::GET, &second.replace(&urls[2], url)).await;
            anyhow::ensure!(followed == there, "{followed:?}");
        }
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    assert_eq!(follow(&browser, Method::GET, &first).await, there);

    // A third click by the ordinary way comes last, so everything before it is counted.
    let now_s = SystemClock.now_ms() / 1_000;
    let last = json!({ "ad_id": "ad_1", "campaign_id": "campaign_1", "timestamp": now_s });
    trial.cluster.client.post("/v1/clicks", &last).await.unwrap();
    eventually("three clicks are counted", HANG_MAX, async || {
        let range = format!("from={}&to={}", (now_s / 60 - 10) * 60, (now_s / 60 + 1) * 60);
        let counted = trial.cluster.client.get(&format!("/v1/ads/ad_1/aggregated_count?{range}")).await?;
        anyhow::ensure!(counted["click_count"] == 3, "{counted}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
}
