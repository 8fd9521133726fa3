//! The invoice of the month, its proofs and its payment.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use serde_json::{Value, json};
use tokio::process::Command;

use super::calendar::{INVOICE_DAY, MONTH};
use super::installation::{Journey, has_large_days};
use super::model::Invoice;
use crate::credits::money;
use crate::programs::printed;

/// The advertiser that pays in advance has the smaller id, and so the first number.
const INVOICE: &str = "/v1/invoices/CT-000002";
/// A proof counts each day and revision of its line again, and the node shows no progress meanwhile.
const PROOF_WAIT_MAX: Duration = HANG_MAX.saturating_mul(4);

fn campaign_and_price(line: &Value) -> (&str, i64) {
    (line["campaign_id"].as_str().unwrap(), line["price"]["amount_micros"].as_i64().unwrap())
}

pub(super) async fn the_month_is_invoiced(journey: &mut Journey) {
    let issue = async || {
        let answer = journey.trial.cluster.client.post("/v1/billing/issue", &json!({ "period": MONTH })).await?;
        anyhow::ensure!(answer["is_done"] == true, "{answer}");
        Ok(answer)
    };
    let answer = journey.trial.until("finance has issued the month", issue).await.unwrap();
    assert_eq!((answer["issued"].as_array().unwrap().len(), &answer["warnings"]), (2, &json!([])), "{answer}");
    // The second time must issue nothing.
    journey.trial.cluster.billing(&["issue", "--period", MONTH]).await.unwrap();
    assert_eq!(journey.select("SELECT count(*) FROM billing.issued_invoice").await, 2);

    let invoice = journey.get(INVOICE).await;
    let Invoice { lines, net_micros, tax_micros } = journey.model.invoice(MONTH);
    let mut issued = Vec::from_iter(invoice["lines"].as_array().unwrap().iter().map(|line| {
        let numbers = ["billable", "general_invalid", "sophisticated_invalid", "amount"].map(|field| &line[field]);
        (campaign_and_price(line), json!(numbers))
    }));
    issued.sort_by_key(|(key, _)| *key);
    let expected = lines.into_iter().map(|(key, line)| {
        (key, json!([line.clicks.len(), line.general_invalid, line.sophisticated_invalid, money(line.amount_micros)]))
    });
    assert_eq!(issued, Vec::from_iter(expected));
    let totals = ["net", "tax", "payable", "open"].map(|field| invoice[field].clone());
    assert_eq!(totals, [net_micros, tax_micros, net_micros + tax_micros, net_micros + tax_micros].map(money));
}

async fn download(journey: &Journey, path: &str, name: &str) -> PathBuf {
    let url = format!("{}{path}", journey.trial.cluster.nodes[0].url);
    let fetch = async || {
        let answer = reqwest::get(&url).await?;
        anyhow::ensure!(answer.status().is_success(), "{}", answer.text().await?);
        Ok(answer.bytes().await?)
    };
    let file = journey.trial.folder().join(name);
    let content = eventually(path, PROOF_WAIT_MAX, fetch).await;
    std::fs::write(&file, content.map_err(|error| journey.trial.cluster.with_log_tails(error)).unwrap()).unwrap();
    file
}

/// The id and the ad of each click of a proof. A later revision of a day lists all its clicks again.
fn proven_clicks(proof: &Value) -> BTreeSet<(String, String)> {
    let leaves = proof["days"].as_array().unwrap().iter().flat_map(|day| day["clicks"].as_array().unwrap());
    let fields = leaves.map(|leaf| Vec::from_iter(leaf.as_str().unwrap().split('\t')));
    fields.map(|fields| (fields[5].to_owned(), fields[7].to_owned())).collect()
}

/// The advertiser downloads the verifier and the proofs, and checks them with the key that the seller first published.
/// A proof takes minutes in a debug build. So only the long journey proves each line, and the other those of the campaign
/// whose budget gives clicks away.
pub(super) async fn its_lines_are_proven(journey: &mut Journey) {
    let verifier = download(journey, "/v1/verify_invoice.py", "verify_invoice.py").await;
    let invoice = journey.get(INVOICE).await;
    let numbers = BTreeMap::from_iter(invoice["lines"].as_array().unwrap().iter().map(campaign_and_price).zip(1..));
    let mut lines = journey.model.invoice(MONTH).lines;
    lines.retain(|(campaign, _), line| line.amount_micros > 0 && (*campaign == "tight" || has_large_days()));
    assert!(!lines.is_empty());
    for (key, line) in lines {
        let proof = download(journey, &format!("{INVOICE}/lines/{}/proof", numbers[&key]), "proof.json").await;
        let verified = printed(Command::new("python3").args([&verifier, &proof]).arg(&journey.public_key)).await;
        let amount = format!("{}.{:06}", line.amount_micros / 1_000_000, line.amount_micros % 1_000_000);
        assert_eq!(verified.trim(), format!("{} clicks of campaign {} cost {amount} USD.", line.clicks.len(), key.0));
        assert_eq!(proven_clicks(&serde_json::from_slice(&std::fs::read(proof).unwrap()).unwrap()), line.clicks);
    }
}

pub(super) async fn the_invoice_is_paid(journey: &mut Journey) {
    let Invoice { net_micros, tax_micros, .. } = journey.model.invoice(MONTH);
    let paid_micros = net_micros + tax_micros;
    let payment = json!({ "amount": money(paid_micros), "paid_on": INVOICE_DAY, "reference": "transfer 77" });
    let path = format!("{INVOICE}/payments");
    // The repeat must record nothing.
    for _ in 0..2 {
        let pay = async || journey.trial.cluster.client.post_with_key(&path, &payment, Some("transfer-77")).await;
        journey.trial.until("the payment is recorded", pay).await.unwrap();
    }
    let invoice = journey.get(INVOICE).await;
    assert_eq!((&invoice["state"], &invoice["open"]), (&json!("paid"), &money(0)), "{invoice}");

    let balances = "SELECT jsonb_object_agg(account, micros)
        FROM (SELECT account, sum(amount_micros) AS micros FROM billing.ledger_entry
            WHERE catalog.written(advertiser_id) = 'acme' GROUP BY 1) sums WHERE micros <> 0";
    let expected = json!({ "bank": paid_micros, "click_revenue": -net_micros, "tax_payable": -tax_micros });
    assert_eq!(journey.select(balances).await, expected);
}
