//! Impressions arrive in all three ways, and reports by publisher follow the bills.

use std::collections::BTreeMap;

use clicktally_client::{Client, Impression};
use reqwest::header::USER_AGENT;
use serde_json::{Value, json};

use super::calendar::{self, END, FIRST_DAY, SECOND_DAY};
use super::installation::{Journey, LINK_KEYS, SENDER_TOKEN};
use super::model::Clicker::{Crawler, Person};
use super::model::{Publisher, Shown};
use super::senders::agent;
use crate::access::run;
use crate::signed_links::link;

const NEWS: Option<&str> = Some("news.example");
const BATCH: [Shown; 3] = [
    Shown { campaign: "autumn", ad: "coat", publisher: Some("games.example"), count: 4_000 },
    Shown { campaign: "autumn", ad: "boots", publisher: None, count: 1_500 },
    Shown { campaign: "autumn", ad: "never-clicked", publisher: Some("quiet.example"), count: 70 },
];

fn note(journey: &mut Journey, shown: Shown) {
    journey.model.impressions.push((calendar::today(), shown));
}

pub(super) async fn a_pixel_an_import_and_the_client_count_impressions(journey: &mut Journey) {
    let (urls, browser) = (journey.trial.cluster.client.urls.clone(), reqwest::Client::new());
    let keys = journey.trial.folder().join(LINK_KEYS).display().to_string();
    let pixel = link(&keys, &["make", "--impression", "--ad=shoes", "--url", &urls[0]]).await;
    for (clicker, node) in [Person; 60].into_iter().chain([Crawler; 6]).zip(urls.iter().cycle()) {
        let url = format!("{}&publisher=news.example&cb=7", pixel.replace(&urls[0], node));
        let answer = browser.get(url).header(USER_AGENT, agent(clicker)).send().await.unwrap();
        assert!(answer.bytes().await.unwrap().starts_with(b"GIF89a"));
    }
    note(journey, Shown { campaign: "spring", ad: "shoes", publisher: NEWS, count: 60 });

    let export = journey.trial.folder().join("export.csv");
    std::fs::write(&export, format!("Date;Ad ID;Campaign ID;Impressions\r\n{FIRST_DAY};scarf;tight;1.200\r\n"))
        .unwrap();
    for url in &urls[..2] {
        let import = async || run(&["impressions", "import", export.to_str().unwrap(), "--url", url], &[]).await;
        assert_eq!(journey.trial.until("the export is imported", import).await.unwrap()["impressions"], 1_200);
    }
    note(journey, Shown { campaign: "tight", ad: "scarf", publisher: None, count: 1_200 });

    let client = Client::new(&urls, Some(SENDER_TOKEN)).unwrap();
    let shown = Impression { campaign_id: Some("spring"), ad_id: "hat", publisher: NEWS };
    assert!((0..3_000).all(|_| client.impressions(shown, 1)));
    assert!(client.close().await, "the client has sent its counts");
    note(journey, Shown { campaign: "spring", ad: "hat", publisher: NEWS, count: 3_000 });
    reports_have_all_impressions(journey).await;

    let total = format!("/v1/reports?advertiser_id=acme&from={FIRST_DAY}&to={END}&granularity=total");
    let row = journey.get(&total).await["rows"][0].take();
    assert_eq!(row["impressions"], 4_260);
    assert!(row["ctr_coverage"].as_f64().unwrap() < 1.0, "autumn has reported none: {row}");
    for unknown in [format!("{total}&filter_country=DE"), total.replace("=total", "=minute")] {
        assert_eq!(journey.get(&unknown).await["rows"][0]["impressions"], Value::Null, "{unknown}");
    }
}

/// The day of a batch is also its id.
async fn post_batch(journey: &Journey, node: &str, day: &str, shown: &[Shown]) -> anyhow::Result<Value> {
    let items = Value::from_iter(shown.iter().map(|Shown { campaign, ad, publisher, count }| {
        json!({ "campaign_id": campaign, "ad_id": ad, "publisher": publisher, "count": count, "timestamp": format!("{day}T03:00:00Z") })
    }));
    let sender = journey.trial.cluster.client.with_key(SENDER_TOKEN)?.through(vec![node.to_owned()]);
    sender.post("/v1/impressions", &json!({ "batch_id": day, "items": items })).await
}

/// The next step kills every node, or loses every disk.
pub(super) async fn a_batch_is_accepted(journey: &mut Journey) {
    let send = async || post_batch(journey, &journey.trial.cluster.client.urls[0], &calendar::today(), &BATCH).await;
    journey.trial.until("the batch is accepted", send).await.unwrap();
    BATCH.into_iter().for_each(|shown| note(journey, shown));
}

pub(super) async fn the_batch_is_repeated_on_every_node(journey: &mut Journey) {
    let (day, _) = journey.model.impressions.last().unwrap();
    for node in &journey.trial.cluster.client.urls {
        let repeat = async || post_batch(journey, node, day, &BATCH).await;
        assert_eq!(journey.trial.until("the batch is repeated", repeat).await.unwrap()["duplicate"], true);
        let refusal = post_batch(journey, node, day, &BATCH[1..]).await.unwrap_err().to_string();
        assert!(refusal.contains("409"), "{refusal}");
        let further = Shown { campaign: "spring", ad: "new", publisher: None, count: 1 };
        let answer = post_batch(journey, node, day, &[&BATCH[..], &[further]].concat()).await.unwrap();
        assert_eq!((&answer["duplicate"], &answer["errors"][0]["index"]), (&json!(true), &json!(BATCH.len())));
    }
    reports_have_all_impressions(journey).await;
}

pub(super) async fn those_of_the_cold_day_are_the_same(journey: &mut Journey) {
    let warm = format!("SELECT FROM reports.impression_sum WHERE level = 'ad_hour' AND begins < '{SECOND_DAY}T00:00Z'");
    journey.until_true(&format!("NOT EXISTS ({warm})")).await;
    reports_have_all_impressions(journey).await;
    publishers_have_what_was_billed(journey).await;
}

/// The rate divides the share of the clicks that it says. JSON may not give back the last bit of a fraction.
fn has_fitting_rate(row: &Value) -> bool {
    let [ctr, impressions, coverage, clicks] =
        ["ctr", "impressions", "ctr_coverage", "clicks"].map(|field| row[field].as_f64().unwrap_or(f64::NAN));
    (ctr * impressions - coverage * clicks).abs() < 1e-6
}

pub(super) async fn reports_have_all_impressions(journey: &mut Journey) {
    for dimension in ["campaign", "ad"] {
        let (clicks, mut impressions) = (journey.model.report(dimension), BTreeMap::<(String, String), i64>::new());
        for (day, shown) in &journey.model.impressions {
            let value = if dimension == "ad" { shown.ad } else { shown.campaign };
            *impressions.entry((day.clone(), value.to_owned())).or_default() += shown.count;
        }
        let expected = Vec::from_iter(impressions.into_iter().map(|((day, value), count)| {
            let valid = clicks.get(&(day.clone(), value.clone(), "clicks")).copied().unwrap_or(0);
            (day, value, Some(count), Some(valid))
        }));
        let is_as_modelled = |report: &Value| {
            let rows = report["rows"].as_array().unwrap().iter().filter(|row| !row["impressions"].is_null());
            let mut found = Vec::from_iter(rows.map(|row| {
                let [start, value] = ["start", dimension].map(|field| row[field].as_str().unwrap());
                (
                    start[..10].to_owned(),
                    value.to_owned(),
                    row["impressions"].as_i64(),
                    row["clicks"].as_i64().filter(|_| has_fitting_rate(row)),
                )
            }));
            found.sort();
            found == expected
        };
        let path =
            format!("/v1/reports?advertiser_id=acme&from={FIRST_DAY}&to={END}&granularity=day&dimensions={dimension}");
        journey.get_when(&path, is_as_modelled).await;
    }
}

pub(super) async fn publishers_have_what_was_billed(journey: &mut Journey) {
    let expected = journey.model.publishers();
    let billed_micros: i64 =
        journey.model.report("campaign").iter().filter(|(key, _)| key.2 == "billed").map(|(_, micros)| micros).sum();
    let is_as_modelled = |report: &Value| {
        let items = report["items"].as_array().unwrap();
        let micros = |item: &Value| item["billed"]["amount_micros"].as_i64().unwrap();
        let is_right = |item: &Value| {
            let [clicks, invalid_clicks, impressions] =
                ["clicks", "invalid_clicks", "impressions"].map(|field| item[field].as_i64().unwrap_or(0));
            let mut modelled = expected.iter().filter(|(name, _)| **name == item["publisher"].as_str());
            let reported = Publisher { clicks, invalid_clicks, impressions, billed_micros: micros(item) };
            modelled.any(|(_, row)| *row == reported)
        };
        items.len() == expected.len()
            && items.iter().all(is_right)
            && items.iter().map(micros).sum::<i64>() == billed_micros
    };
    for subject in ["advertiser_id=acme", "all_campaigns=true"] {
        journey.get_when(&format!("/v1/reports/publishers?{subject}&from={FIRST_DAY}&to={END}"), is_as_modelled).await;
    }
}
