//! An advertiser that pays in advance: its credit, its fee, what a restore loses of them, and its invoice.

use serde_json::{Value, json};

use super::calendar;
use super::installation::Journey;
use crate::credits::money;

const ADVERTISER: &str = "/v1/advertisers/zenith";
const USD: i64 = 1_000_000;

async fn record(journey: &Journey, kind: &str, body: &Value, key: &str) {
    let (client, path) = (&journey.trial.cluster.client, format!("{ADVERTISER}/{kind}"));
    journey.trial.until(&path, async || client.post_with_key(&path, body, Some(key)).await).await.unwrap();
}

fn transfer(amount_micros: i64, reference: &str) -> Value {
    json!({ "amount": money(amount_micros), "paid_on": calendar::today(), "reference": reference })
}

async fn until_credit_is(journey: &Journey, amount_micros: i64) {
    journey.get_when(ADVERTISER, |advertiser| advertiser["credit_available"] == money(amount_micros)).await;
}

/// The seller adds 19 % of tax, so 119 USD pay for 100 USD.
pub(super) async fn an_advertiser_pays_in_advance(journey: &mut Journey) {
    let address = json!({ "street": "Hauptstraße 2", "city": "Berlin", "postal_code": "10115", "country": "DE" });
    journey.put(ADVERTISER, &json!({ "name": "Zenith", "address": address, "credit_limit": money(0) })).await;
    record(journey, "deposits", &transfer(119 * USD, "first"), "deposit-1").await;
    until_credit_is(journey, 100 * USD).await;
    record(journey, "adjustments", &json!({ "text": "Set-up fee", "amount": money(10 * USD) }), "fee").await;
    let terms = json!({ "advertiser_id": "zenith", "cost_per_click": money(USD), "budget": money(60 * USD) });
    journey.put("/v1/campaigns/prepaid", &terms).await;
    until_credit_is(journey, 30 * USD).await;

    let (client, path, too_much) =
        (&journey.trial.cluster.client, format!("{ADVERTISER}/refunds"), transfer(36 * USD, "back"));
    let is_refused = async || {
        let refusal = client.post(&path, &too_much).await.expect_err("the budget needs this money").to_string();
        anyhow::ensure!(refusal.contains("only 35.70 USD"), "{refusal}");
        Ok(())
    };
    journey.trial.until("the refund is refused", is_refused).await.unwrap();
    record(journey, "refunds", &transfer(11_900_000, "back"), "refund").await;
    until_credit_is(journey, 20 * USD).await;
}

pub(super) async fn a_second_deposit_arrives(journey: &mut Journey) {
    record(journey, "deposits", &transfer(59_500_000, "second"), "deposit-2").await;
    until_credit_is(journey, 70 * USD).await;
}

/// Finance repeats all that the bank shows, and only what the backup lacks is recorded.
pub(super) async fn the_lost_deposit_is_recorded_again(journey: &mut Journey) {
    until_credit_is(journey, 20 * USD).await;
    record(journey, "adjustments", &json!({ "text": "Set-up fee", "amount": money(10 * USD) }), "fee").await;
    a_second_deposit_arrives(journey).await;
}

pub(super) async fn its_deposits_have_paid_its_invoice(journey: &mut Journey) {
    let statement = journey.get(&format!("{ADVERTISER}/statement?currency=USD")).await;
    let items = statement["items"].as_array().unwrap();
    let shown = Vec::from_iter(items.iter().map(|item| json!([item["kind"], item["balance"]["amount_micros"]])));
    let expected =
        [("deposit", -119_000_000), ("refund", -107_100_000), ("deposit", -166_600_000), ("invoice", -154_700_000)];
    assert_eq!(json!(shown), json!(expected));
    let invoice = journey.get(&format!("/v1/invoices/{}", items[3]["number"].as_str().unwrap())).await;
    assert_eq!((&invoice["state"], &invoice["prepaid"]), (&json!("paid"), &money(11_900_000)), "{invoice}");
    until_credit_is(journey, 70 * USD).await;
}
