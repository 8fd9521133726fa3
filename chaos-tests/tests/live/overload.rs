//! Clicks arrive at twice the rate that the cluster has just sustained. It sheds requests, counts every click that it
//! acknowledged and none that it shed, and then takes the rest.
//!
//! `clicktally load` waits for its answers, so it cannot exceed what the cluster takes. This load keeps its own pace.
//! The clicks of a request have an ad of their own, so the counts show what became of each request.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use clicktally_api::access::capture_slots::CAPTURES_IN_FLIGHT_MAX;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually_by_progress};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use futures::StreamExt;
use futures::future::join_all;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use crate::credits::money;

const CLICKS_PER_REQUEST: u64 = 100;
const WARM_UP_REQUESTS: u64 = 500;
const MEASURED_REQUESTS: u64 = 2_500;
/// Requests in flight at one node. With the first number it has no reason to shed any.
const POLITE_IN_FLIGHT: usize = CAPTURES_IN_FLIGHT_MAX / 2;
const OVERLOAD_IN_FLIGHT: usize = CAPTURES_IN_FLIGHT_MAX * 4;
/// How often the rate may double before the cluster must shed.
const DOUBLINGS_MAX: u32 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Acknowledged,
    Shed,
    /// Kafka was too slow, so the clicks may be stored or not.
    Unclear,
}

/// By the ad of the request.
type Answers = BTreeMap<u64, Answer>;

struct Sender {
    client: reqwest::Client,
    urls: Vec<String>,
    /// In a minute that is over, so that windows fire at once.
    event_time_s: u64,
}

impl Sender {
    async fn post(&self, url: &str, ad: u64) -> Answer {
        let time_s = self.event_time_s;
        let shared = format!(r#""timestamp":{time_s},"campaign_id":1,"ad_id":{ad},"country":"US""#);
        let click = |number| format!("{{\"event_id\":\"{ad}/{number}\",\"user_id\":\"{ad}-{number}\",{shared}}}\n");
        let body: String = (0..CLICKS_PER_REQUEST).map(click).collect();
        let request = self.client.post(format!("{url}/v1/clicks")).header(CONTENT_TYPE, "application/x-ndjson");
        // A node may answer and close the connection before the body is written.
        let Ok(response) = request.body(body).send().await else { return Answer::Unclear };
        let (status, names_pause) = (response.status(), response.headers().contains_key(RETRY_AFTER));
        let Ok(text) = response.text().await else { return Answer::Unclear };
        if status == StatusCode::ACCEPTED {
            return Answer::Acknowledged;
        }
        assert!(status == StatusCode::SERVICE_UNAVAILABLE && names_pause, "{status}: {text}");
        if text.contains("/problems/overloaded") { Answer::Shed } else { Answer::Unclear }
    }

    /// Sends one request for each ad, to the nodes in turn. A request is due `spacing` after the one before it.
    async fn send(&self, ads: &[u64], spacing: Duration, in_flight: usize) -> Answers {
        let began = Instant::now();
        let to_nodes = self.urls.iter().enumerate().map(|(node, url)| {
            let own = (0_u32..).zip(ads).skip(node).step_by(self.urls.len());
            let requests = own.map(move |(place, &ad)| async move {
                sleep_until(began + spacing * place).await;
                (ad, self.post(url, ad).await)
            });
            futures::stream::iter(requests).buffer_unordered(in_flight).collect::<Vec<_>>()
        });
        join_all(to_nodes).await.into_iter().flatten().collect()
    }
}

fn next_ads(answers: &Answers, requests: u64) -> Vec<u64> {
    let last = answers.keys().next_back().copied().unwrap_or(0);
    (last + 1..=last + requests).collect()
}

fn ads_with(answers: &Answers, is_wanted: impl Fn(Answer) -> bool) -> Vec<u64> {
    answers.iter().filter(|(_, answer)| is_wanted(**answer)).map(|(ad, _)| *ad).collect()
}

fn clicks_per_s(requests: usize, time: Duration) -> f64 {
    (requests as u64 * CLICKS_PER_REQUEST) as f64 / time.as_secs_f64()
}

/// Waits until the reports have every acknowledged click. They must never have a click twice, or one that was shed.
async fn until_counted(trial: &Trial, answers: &Answers) {
    let acknowledged = ads_with(answers, |answer| answer == Answer::Acknowledged);
    let counted = eventually_by_progress("every acknowledged click is in the reports", async || {
        let counts = trial.stream_counts().await?;
        let by_ad: BTreeMap<u64, u64> = counts.into_iter().map(|((ad, _), clicks)| (ad, clicks)).collect();
        for (ad, clicks) in &by_ad {
            assert!(*clicks <= CLICKS_PER_REQUEST && answers[ad] != Answer::Shed, "{clicks} of {:?}", answers[ad]);
        }
        let missing: u64 = acknowledged.iter().map(|ad| CLICKS_PER_REQUEST - by_ad.get(ad).unwrap_or(&0)).sum();
        ensure!(missing == 0, "{missing} clicks are missing");
        Ok(())
    });
    counted.await.map_err(|error| trial.cluster.with_log_tails(error)).unwrap();
}

/// Sends as fast as the nodes answer, and repeats what they do not acknowledge.
async fn deliver(trial: &Trial, sender: &Sender, mut ads: Vec<u64>, answers: &mut Answers) {
    let delivered = eventually_by_progress("every request is acknowledged", async || {
        let round = sender.send(&ads, Duration::ZERO, POLITE_IN_FLIGHT).await;
        ads = ads_with(&round, |answer| answer != Answer::Acknowledged);
        answers.extend(round);
        ensure!(ads.is_empty(), "{} requests are not", ads.len());
        Ok(())
    });
    delivered.await.map_err(|error| trial.cluster.with_log_tails(error)).unwrap();
}

/// Waits until every node answers a budget check with `serve`. It does not while counting lags.
async fn until_served(trial: &Trial) {
    let served = trial.until("every node serves the campaign", async || {
        for url in &trial.cluster.client.urls {
            let budget = trial.cluster.client.get_from(url, "/v1/campaigns/1/budget").await?;
            ensure!(budget["decision"] == "serve", "{budget}");
        }
        Ok(())
    });
    served.await.unwrap();
}

async fn start_with_campaign() -> Trial {
    // No click is too old, however slow the machine is.
    let options = ClusterOptions { allowed_lateness_ms: 3_600_000, checkpoint_interval_ms: None, ..Default::default() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.cluster.start_nodes(&[("CLICKTALLY_CAPTURE__ANONYMOUS_AGE_MAX_S", "3600")]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let terms =
        json!({ "campaign_id": 1, "advertiser_id": 1, "cost_per_click": money(1), "budget": money(1_000_000_000) });
    trial
        .until("the campaign is there", async || trial.cluster.client.post("/v1/campaigns", &terms).await)
        .await
        .unwrap();
    until_served(&trial).await;
    trial
}

#[tokio::test]
#[ignore = "long"]
#[allow(clippy::print_stdout)] // The rates are measured, and never asserted.
async fn twice_the_sustained_rate_is_shed_in_part_and_no_acknowledged_click_is_lost() {
    let trial = start_with_campaign().await;
    let sender = Sender {
        client: reqwest::Client::builder().timeout(HANG_MAX).build().unwrap(),
        urls: trial.cluster.client.urls.clone(),
        event_time_s: SystemClock.now_ms() / 1_000 - 150,
    };
    let mut answers = Answers::new();
    deliver(&trial, &sender, next_ads(&answers, WARM_UP_REQUESTS), &mut answers).await;

    let began = Instant::now();
    deliver(&trial, &sender, next_ads(&answers, MEASURED_REQUESTS), &mut answers).await;
    let mut spacing = began.elapsed() / u32::try_from(MEASURED_REQUESTS).unwrap();
    until_counted(&trial, &answers).await;
    println!("sustained: {:.0} clicks/s, all counted after {:.1?}", clicks_per_s(1, spacing), began.elapsed());

    // The machine may have become faster meanwhile. Then nothing is shed, and the rate doubles again.
    for doubling in 1.. {
        assert!(doubling <= DOUBLINGS_MAX, "no request was shed at {:.0} clicks/s", clicks_per_s(1, spacing));
        spacing /= 2;
        let began = Instant::now();
        let round = sender.send(&next_ads(&answers, 2 * MEASURED_REQUESTS), spacing, OVERLOAD_IN_FLIGHT).await;
        let [acknowledged, shed, unclear] = [Answer::Acknowledged, Answer::Shed, Answer::Unclear]
            .map(|wanted| ads_with(&round, |answer| answer == wanted).len());
        let (due, time) = (clicks_per_s(1, spacing), began.elapsed());
        println!(
            "due: {due:.0} clicks/s; sent: {:.0}; acknowledged: {:.0}; of {} requests {shed} shed, {unclear} unclear",
            clicks_per_s(round.len(), time),
            clicks_per_s(acknowledged, time),
            round.len(),
        );
        assert!(acknowledged > 0, "the cluster took nothing");
        answers.extend(round);
        until_counted(&trial, &answers).await;
        println!("counted {:.1?} after the last answer", began.elapsed() - time);
        if shed > 0 {
            break;
        }
    }

    deliver(&trial, &sender, ads_with(&answers, |answer| answer != Answer::Acknowledged), &mut answers).await;
    until_counted(&trial, &answers).await;
    until_served(&trial).await;
    trial.check_archive().await.unwrap();
}
