//! An advertiser that pays in advance: its credit, its fee, what a restore loses of them, and its invoice.

use serde_json::{Value, json};
use tokio::process::Command;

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

/// What `clicktally account` prints as its result and as warnings, or else why it fails.
async fn account(journey: &Journey, line: &str) -> anyhow::Result<(String, String)> {
    let cluster = &journey.trial.cluster;
    let mut command = Command::new(cluster.binary()?);
    let output = command.arg("account").args(line.split(' ')).args(["--url", &cluster.nodes[0].url]).output().await?;
    anyhow::ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok((String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?))
}

async fn booked(journey: &Journey, line: &str) -> Value {
    let line = format!("{line} --output=json");
    let (result, _) = journey.trial.until(&line, async || account(journey, &line).await).await.unwrap();
    serde_json::from_str(&result).unwrap()
}

async fn assert_refused(journey: &Journey, line: &str, reason: &str) {
    let is_refused = async || {
        let refusal = account(journey, line).await.expect_err(line).to_string();
        anyhow::ensure!(refusal.contains(reason), "{refusal}");
        Ok(())
    };
    journey.trial.until(line, is_refused).await.unwrap();
}

fn moved(amount: &str, reference: &str) -> String {
    let today = calendar::today();
    format!("--amount {amount} --currency USD --on {today} --reference {reference} --idempotency-key {reference}")
}

pub(super) async fn goodwill_is_paid_out_only_as_far_as_no_budget_needs_it(journey: &mut Journey) {
    booked(journey, "adjust zenith --amount -50 --currency USD --text Sorry --idempotency-key sorry").await;
    journey.trial.cluster.billing(&["issue", "--period", calendar::MONTH]).await.unwrap();
    let terms = json!({ "advertiser_id": "zenith", "cost_per_click": money(USD), "budget": money(170 * USD) });
    journey.put("/v1/campaigns/prepaid", &terms).await;
    until_credit_is(journey, 10 * USD).await;

    let on = format!("--on={}", calendar::today());
    let unchecked = journey.trial.cluster.billing(&["pay", "CT-000003", &on, "--reference=all", "--by=ann"]).await;
    assert!(unchecked.unwrap_err().to_string().contains("account refund zenith --credit-note CT-000003"));
    let payout = |amount, number| format!("refund zenith --credit-note {number} {}", moved(amount, "payout"));
    assert_refused(journey, &payout("11.90", "CT-000001"), "is not a credit note").await;
    assert_refused(journey, &payout("59.50", "CT-000003"), "credit by 40").await;
    // Refunds at the same time outdate each other's check, and the node checks them again.
    let (client, parts) = (&journey.trial.cluster.client, ["a", "b", "c"].map(|part| transfer(1_190_000, part)));
    let [a, b, c] = parts.each_ref().map(|part| client.post("/v1/invoices/CT-000003/payments", part));
    tokio::try_join!(a, b, c).unwrap();
    for _ in 0..2 {
        assert_eq!(booked(journey, &payout("8.33", "CT-000003")).await["open"], money(47_600_000));
    }
    until_credit_is(journey, 0).await;
}

pub(super) async fn an_account_without_a_limit_is_kept_from_a_shell(journey: &mut Journey) {
    let address = json!({ "street": "Hauptstraße 3", "city": "Berlin", "postal_code": "10115", "country": "DE" });
    journey.put("/v1/advertisers/nadir", &json!({ "name": "Nadir", "address": address })).await;
    let deposit = booked(journey, &format!("deposit nadir {}", moved("119", "returned"))).await;
    booked(journey, "adjust nadir --amount 10 --currency USD --text Fee --idempotency-key nadir-fee").await;
    let wrong = booked(journey, "adjust nadir --amount 7 --currency USD --text Wrong --idempotency-key wrong").await;
    booked(journey, &format!("withdraw nadir {} --reason wrong", wrong["adjustment_id"].as_str().unwrap())).await;
    assert_eq!(booked(journey, "adjustments nadir --state pending").await["items"].as_array().unwrap().len(), 1);
    assert_eq!(booked(journey, "adjustments nadir --state withdrawn").await["items"][0]["withdrawal_reason"], "wrong");
    assert_eq!(booked(journey, "statement nadir").await["balances"][0]["pending_adjustments"], money(10 * USD));
    let (_, warnings) = account(journey, "statement nadir --output csv").await.unwrap();
    assert!(warnings.contains("adjustments wait"), "{warnings}");
    booked(journey, "credit-limit nadir --amount 5 --currency EUR").await;
    let (_, warnings) = account(journey, "credit-limit nadir --amount 0 --currency USD").await.unwrap();
    assert!(warnings.contains("replaces that in EUR"), "{warnings}");
    assert_refused(journey, &format!("deposit nadir {}", moved("-1", "signed")), "must not be negative").await;
    journey.get_when("/v1/advertisers/nadir", |nadir| nadir["credit_available"] == money(90 * USD)).await;
    assert_eq!(booked(journey, "credit-limit nadir").await["credit_limit"], money(0));
    assert_eq!(booked(journey, "credit-limit nadir --remove").await["credit_limit"], Value::Null);
    assert_refused(journey, &format!("refund nadir {}", moved("119", "everything")), "only 107.10 USD").await;

    journey.trial.cluster.billing(&["issue", "--period", calendar::MONTH]).await.unwrap();
    let undone =
        booked(journey, &format!("undo nadir {} --reason bank", deposit["deposit_id"].as_str().unwrap())).await;
    assert!(undone["warnings"][0].as_str().unwrap().contains("CT-000004"), "{undone}");
    booked(journey, &format!("deposit nadir {}", moved("20", "again"))).await;
    assert_eq!(booked(journey, "use-deposits CT-000004").await["state"], "paid");

    let (table, warnings) = account(journey, "statement nadir").await.unwrap();
    assert!(table.contains("reversal") && table.contains("-8.10 USD"), "{table}");
    assert!(!warnings.contains("adjustments wait"), "{warnings}");
    let (later, _) = account(journey, "statement nadir --from 2099-01-01 --output csv").await.unwrap();
    assert!(later.lines().count() == 2 && later.contains("2099-01-01,brought_forward,,,,-8.1"), "{later}");
    assert_refused(journey, "statement nadir --from 2099-01-01 --to 2099-01-01", "to is exclusive").await;
}
