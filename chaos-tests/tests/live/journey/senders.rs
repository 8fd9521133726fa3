//! The two ways in which clicks arrive: an ad server posts them, or browsers follow a tracker. Both tell the model.

use std::ops::Range;

use reqwest::header::{LOCATION, USER_AGENT};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use serde_json::{Value, json};

use super::calendar;
use super::installation::{Journey, SENDER_TOKEN};
use super::model::{Click, Clicker};

const LANDING_PAGE: &str = "https://shop.example/?ct=";

/// One click of each of these users, now.
pub(super) fn clicks(clicker: Clicker, users: Range<u8>, campaign: &'static str, ad: &'static str) -> Vec<Click> {
    let time = calendar::now();
    let click = |user| {
        let event_id = format!("{}-{ad}-{user}", calendar::today());
        Click { event_id, time: time.clone(), campaign, ad, country: None, user, clicker }
    };
    users.map(click).collect()
}

pub(super) fn user_id(user: u8) -> String {
    format!("user-{user}")
}

pub(super) fn address(user: u8) -> String {
    format!("198.18.{user}.7")
}

pub(super) fn agent(clicker: Clicker) -> &'static str {
    match clicker {
        Clicker::Crawler => "Mozilla/5.0 (compatible; Googlebot/2.1)",
        Clicker::Person | Clicker::Bot => "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0",
    }
}

/// Posts the clicks to every node, as a sender does that gets no answer in time.
pub(super) async fn send(journey: &Journey, clicks: &[Click]) -> Vec<Value> {
    let body = Value::from_iter(clicks.iter().map(|click| {
        json!({
            "event_id": click.event_id, "timestamp": click.time, "campaign_id": click.campaign, "ad_id": click.ad,
            "country": click.country, "user_id": user_id(click.user), "ip_address": address(click.user),
            "user_agent": agent(click.clicker), "publisher": click.publisher(),
        })
    }));
    let sender = journey.trial.cluster.client.with_key(SENDER_TOKEN).unwrap();
    let mut answers = Vec::new();
    for url in &sender.urls {
        let send = async || sender.through(vec![url.clone()]).post("/v1/clicks", &body).await;
        answers.push(journey.trial.until("the clicks are accepted", send).await.unwrap());
    }
    answers
}

pub(super) async fn post(journey: &mut Journey, clicks: &[Click]) {
    for answer in send(journey, clicks).await {
        for (place, click) in clicks.iter().enumerate() {
            let click_id = answer["results"][place]["click_id"].as_str().unwrap_or_else(|| panic!("{answer}"));
            journey.model.add(click, click_id, &calendar::today());
        }
    }
}

/// Makes the tracker of an ad. Returns it without a node's address.
pub(super) async fn make_tracker(journey: &Journey, ad: &str) -> String {
    let base_url = &journey.trial.cluster.client.urls[0];
    let asked = json!({ "base_url": base_url, "to": format!("{LANDING_PAGE}{{click_id}}") });
    let tracker = journey.post(&format!("/v1/ads/{ad}/tracker"), &asked).await;
    tracker["url"].as_str().unwrap().strip_prefix(base_url).unwrap().to_owned()
}

/// Follows the tracker once for each click, on the nodes in turn.
pub(super) async fn follow(journey: &mut Journey, tracker: &str, clicks: &[Click]) {
    let browser = Client::builder().redirect(Policy::none()).build().unwrap();
    for (click, node) in clicks.iter().zip(journey.trial.cluster.client.urls.iter().cycle()) {
        let url = format!("{node}{tracker}&event_id={}&user_id={}", click.event_id, user_id(click.user));
        let url = format!("{url}&publisher={}", click.publisher().unwrap_or_default());
        let send = async || Ok(browser.get(&url).header(USER_AGENT, agent(click.clicker)).send().await?);
        let answer = journey.trial.until("the tracker answers", send).await.unwrap();
        assert_eq!(answer.status(), StatusCode::FOUND);
        let click_id = answer.headers()[LOCATION].to_str().unwrap().strip_prefix(LANDING_PAGE).unwrap();
        journey.model.add(click, click_id, &calendar::today());
    }
}
