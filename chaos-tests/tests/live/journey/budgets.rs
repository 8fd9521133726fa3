//! Campaigns and their budgets.

use serde_json::json;

use super::installation::Journey;
use super::model::Clicker::{Crawler, Person};
use super::model::Terms;
use super::reports;
use super::senders::{clicks, post};
use crate::credits::money;

const AMPLE_MICROS: i64 = 10_000_000_000;
/// The campaigns that never reach their budgets, with their prices.
const AMPLE: [(&str, i64); 2] = [("spring", 370_000), ("autumn", 1_210_000)];
/// Pays for ten clicks.
const TIGHT: Terms = Terms { price_micros: 500_000, budget_micros: 5_000_000 };

async fn set_terms(journey: &mut Journey, campaign: &'static str, terms: Terms) {
    let body = json!({
        "advertiser_id": "acme", "cost_per_click": money(terms.price_micros), "budget": money(terms.budget_micros),
    });
    journey.put(&format!("/v1/campaigns/{campaign}"), &body).await;
    journey.model.set_terms(campaign, terms);
}

pub(super) async fn an_advertiser_gets_campaigns(journey: &mut Journey) {
    let address = json!({ "street": "Hauptstraße 1", "city": "Berlin", "postal_code": "10115", "country": "DE" });
    journey.put("/v1/advertisers/acme", &json!({ "name": "Acme AG", "address": address })).await;
    for (campaign, price_micros) in AMPLE {
        set_terms(journey, campaign, Terms { price_micros, budget_micros: AMPLE_MICROS }).await;
    }
    set_terms(journey, "tight", TIGHT).await;
    journey.put("/v1/ads/shoes", &json!({ "campaign_id": "spring" })).await;
}

pub(super) async fn a_budget_is_spent_and_raised(journey: &mut Journey) {
    let status = "/v1/campaigns/tight/budget";
    post(journey, &[clicks(Crawler, 100..105, "tight", "scarf"), clicks(Person, 0..10, "tight", "scarf")].concat())
        .await;
    let spent = money(journey.model.charged_micros("tight"));
    let stopped =
        journey.get_when(status, |status| status["spent"] == spent && status["reason"] == "budget_spent").await;
    assert_eq!(stopped["decision"], "pause", "{stopped}");

    // The ad is still on some screens. These clicks are free, and stay free after the raise.
    post(journey, &clicks(Person, 10..14, "tight", "scarf")).await;
    reports::until_as_modelled(journey).await;

    set_terms(journey, "tight", Terms { budget_micros: AMPLE_MICROS, ..TIGHT }).await;
    let raised = journey.get_when(status, |status| status["decision"] == "serve").await;
    let free = money(4 * TIGHT.price_micros);
    assert_eq!((&raised["spent"], &raised["given_away"]), (&spent, &free), "{raised}");
    post(journey, &clicks(Person, 14..20, "tight", "scarf")).await;
    reports::until_as_modelled(journey).await;
}

/// The scorer gives the price of a bot's clicks back, and a late click is charged like any other.
pub(super) async fn budgets_count_only_valid_clicks(journey: &mut Journey) {
    for (campaign, _) in AMPLE {
        let spent = money(journey.model.charged_micros(campaign));
        let path = format!("/v1/campaigns/{campaign}/budget");
        journey.get_when(&path, |status| status["spent"] == spent && status["decision"] == "serve").await;
    }
}
