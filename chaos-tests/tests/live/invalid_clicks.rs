//! The list of invalid clicks is the same from the log, from the archive, and from both.

use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use serde_json::{Value, json};

use crate::credits::judge;

const CAMPAIGN: &str = "listed-campaign";

/// The event id, class and reason of each item, read in pages of two.
async fn listed(trial: &Trial, time_s: u64) -> anyhow::Result<Vec<String>> {
    let first = format!("/v1/invalid_clicks?campaign_id={CAMPAIGN}&from={time_s}&to={}&limit=2", time_s + 60);
    let (mut path, mut found) = (Some(first.clone()), Vec::new());
    while let Some(asked) = path {
        let page = trial.cluster.client.get(&asked).await?;
        for item in page["items"].as_array().unwrap() {
            assert_eq!(item["enforced"], true, "{item}");
            found.push(["event_id", "class", "reason"].map(|field| item[field].as_str().unwrap()).join(" "));
        }
        path = page["next"].as_str().map(|next| format!("{first}&cursor={next}"));
    }
    found.sort();
    Ok(found)
}

async fn until_listed(trial: &Trial, time_s: u64, expected: &[&str]) {
    let is_listed = async || {
        let found = listed(trial, time_s).await?;
        anyhow::ensure!(found == expected, "{found:?} instead of {expected:?}");
        Ok(())
    };
    trial.until("the invalid clicks are listed", is_listed).await.unwrap();
}

pub(crate) async fn invalid_clicks_are_listed_once_from_log_and_archive_until_a_person_calls_them_valid(trial: &Trial) {
    let time_s = SystemClock.now_ms() / 1_000;
    let click = |event_id: &str, campaign: &str, agent: &str| {
        json!({
            "event_id": event_id, "timestamp": time_s, "campaign_id": campaign, "ad_id": 9,
            "user_id": event_id, "user_agent": agent, "country": "DE", "publisher": "news.example",
            "ip_address": "198.51.77.1",
        })
    };
    let (robot, browser) = ("Googlebot/2.1", "Mozilla/5.0 (X11; Linux x86_64)");
    let clicks = json!([
        click("a", CAMPAIGN, robot),
        click("b", CAMPAIGN, robot),
        click("c", CAMPAIGN, browser),
        click("d", CAMPAIGN, browser),
        click("e", "another-campaign", robot),
    ]);
    let send = async || trial.until("sent", async || trial.cluster.client.post("/v1/clicks", &clicks).await).await;
    let answer: Value = send().await.unwrap();
    let results = answer["results"].as_array().unwrap();
    judge(trial, &results[2..3], time_s, "sivt").await;
    let from = time_s - time_s % 60;
    let by_address = format!("/v1/ads/9/aggregated_count?from={from}&to={}&filter_ip=198.51.77.0/24", from + 60);
    let count = trial.until("counted", async || trial.cluster.client.get(&by_address).await).await.unwrap();
    assert_eq!(count["click_count"], 1, "a count from the archive has the verdict at once: {count}");
    let all = ["a givt automated", "b givt automated", "c sivt review"];
    until_listed(trial, time_s, &all).await;

    // A run has the archiver write out clicks and verdicts. What follows is in the log alone.
    let day = &format_time(time_s * 1_000)[..10];
    trial.cluster.bill("run", day, &[]).await.unwrap();
    assert_eq!(listed(trial, time_s).await.unwrap(), all);
    let file = format!("/v1/invalid_clicks?campaign_id={CAMPAIGN}&from={time_s}&to={}&format=csv", time_s + 60);
    let file = trial.cluster.client.get_form(&file).await.unwrap().text().await.unwrap();
    assert_eq!(file.matches(",9,news.example,DE,").count(), all.len(), "{file}");
    send().await.unwrap();
    judge(trial, &results[1..3], time_s, "valid").await;
    judge(trial, &results[3..4], time_s, "givt").await;
    until_listed(trial, time_s, &["a givt automated", "d givt review"]).await;
}
