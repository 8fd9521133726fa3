//! Whatever the catalogue and the settings accept gives an invoice that obeys the official rules of EN 16931.

use std::collections::BTreeMap;
use std::path::Path;

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_proto::identity::id_text::id_of;
use serde_json::{Value, json};
use sqlx::PgPool;
use tokio::process::Command;

use crate::up::{folder, start, stop};

/// The least that issues invoices, and every key. Each issues one month.
const SELLERS: [(&str, &[(&str, &str)]); 2] = [
    ("2025-10", &[("SELLER_NAME", "Ads"), ("SELLER_COUNTRY", "US")]),
    (
        "2025-11",
        &[
            ("SELLER_NAME", "Clicks & Co"),
            ("SELLER_COUNTRY", "DE"),
            ("SELLER_VAT_ID", "de 123 456 789"),
            ("VAT_BASIS_POINTS", "1900"),
            ("SELLER_IBAN", "DE89 3704 0044 0532 0130 00"),
            ("SELLER_BIC", "COBADEFFXXX"),
            ("PAYMENT_TEXT", "Net <30> days"),
        ],
    ),
];

fn advertiser(country: &str, vat_id: Option<&str>, tax: Value) -> Value {
    let address = json!({ "street": "", "city": " ", "postal_code": "", "country": country, "vat_id": vat_id });
    json!({ "name": "<Acme> \u{ffff}", "address": address, "tax": tax, "buyer_reference": "PO 7" })
}

fn campaign(advertiser: &str, name: Option<&str>, currency: &str) -> Value {
    let money = |micros: i64| json!({ "amount_micros": micros, "currency": currency });
    json!({ "advertiser_id": advertiser, "name": name, "cost_per_click": money(33_333_333), "budget": money(1 << 40) })
}

/// Each advertiser, and the code and rate of the tax that the German seller charges it.
fn buyers() -> Vec<(&'static str, Value, &'static str)> {
    let chosen = |category: &str, rate: Option<u32>| json!({ "category": category, "rate_basis_points": rate });
    vec![
        ("home", advertiser("DE", Some("DE987654321"), Value::Null), "S 19.00"),
        ("blank", advertiser("FR", Some(" "), Value::Null), "S 19.00"),
        ("monaco", advertiser("MC", None, Value::Null), "S 19.00"),
        ("greece", advertiser("GR", Some("EL 123456789"), Value::Null), "AE 0.00"),
        ("london", advertiser("GB", Some("GB123456789"), Value::Null), "O"),
        ("kosovo", advertiser("1A", None, Value::Null), "O"),
        ("swiss", advertiser("CH", Some("CHE-123.456.789"), chosen("standard", Some(810))), "S 8.10"),
        ("least", advertiser("DE", None, chosen("standard", Some(50))), "S 0.50"),
        ("zero", advertiser("DE", None, chosen("standard", Some(0))), "Z 0.00"),
        ("reverse", advertiser("NO", Some("NO123456789MVA"), chosen("reverse_charge", None)), "AE 0.00"),
        ("exempt", advertiser("DE", None, chosen("exempt", None)), "E 0.00"),
        ("export", advertiser("US", None, chosen("export", None)), "G 0.00"),
        ("outside", advertiser("ES", None, chosen("out_of_scope", None)), "O"),
    ]
}

async fn wrong_codes_are_refused(client: &ClusterClient) {
    for (path, body, named) in [
        ("advertisers", advertiser("EL", None, Value::Null), "address.country"),
        ("advertisers", advertiser("FR", Some("n/a"), Value::Null), "address.vat_id"),
        ("advertisers", advertiser("FR", None, json!({ "category": "none" })), "tax.category"),
        ("advertisers", advertiser("FR", None, json!({ "category": "standard" })), "tax.rate_basis_points"),
        ("campaigns", campaign("home", None, "UDS"), "UDS"),
    ] {
        let refusal = client.put(&format!("/v1/{path}/wrong"), &body).await.unwrap_err().to_string();
        assert!(refusal.contains("400") && refusal.contains(named), "{refusal}");
    }
}

async fn a_setting_stays_until_it_is_removed(client: &ClusterClient) {
    let put = async |body: Value| client.put("/v1/advertisers/kept", &body).await.unwrap();
    let first = put(advertiser("DE", None, json!({ "category": "exempt" }))).await;
    put(first).await;
    let renamed = put(json!({ "name": "Kept" })).await;
    assert_eq!([&renamed["tax"]["category"], &renamed["buyer_reference"]], ["exempt", "PO 7"]);
    put(json!({ "name": "Kept", "tax": null, "buyer_reference": null })).await;
    let removed = client.get("/v1/advertisers/kept").await.unwrap();
    assert!(removed["tax"].is_null() && removed["buyer_reference"].is_null(), "{removed}");
}

/// A final day with three clicks of each campaign, at the terms that the catalogue answered.
async fn finalise(pool: &PgPool, day: &str, campaigns: &[Value]) {
    let mut rows = campaigns.to_vec();
    for row in &mut rows {
        row["id"] = id_of(row["campaign_id"].as_str().unwrap()).unwrap().into();
    }
    let rows = Value::from(rows).to_string();
    let terms = "WITH terms AS (
        SELECT $1::date AS day, $1::text || id AS invoice_id, id, name, cost_per_click->>'currency' AS currency,
            (cost_per_click->>'amount_micros')::bigint AS price
        FROM jsonb_to_recordset($2::jsonb) AS sent (id bigint, name text, cost_per_click jsonb))";
    for statement in [
        "INSERT INTO billing.batch_run (day, revision, state, manifest_sha256, files, rows_read, unique_valid_clicks,
            invalid_clicks, duplicates, conflicts, quarantined, misrouted, malformed, computed_at)
         SELECT day, 1, 'draft', '', '{}', 3 * count(*), 3 * count(*), 0, 0, 0, 0, 0, 0, now() FROM terms GROUP BY day",
        "INSERT INTO billing.invoice (invoice_id, day, revision, advertiser_id, currency, kind, state, amount_micros)
         SELECT invoice_id, day, 1, id, currency, 'invoice', 'draft', 3 * price FROM terms",
        "INSERT INTO billing.invoice_line (invoice_id, line, campaign_id, campaign_name, terms_revision, clicks,
            price_micros, amount_micros, unbilled_clicks, manifest_sha256)
         SELECT invoice_id, 1, id, name, 1, 3, price, 3 * price, 0, '' FROM terms",
        "UPDATE billing.invoice SET state = 'final', finalized_at = now() WHERE day = $1::date",
        "UPDATE billing.batch_run SET state = 'final' WHERE day = $1::date",
    ] {
        let statement = sqlx::AssertSqlSafe(format!("{terms} {statement}"));
        sqlx::query(statement).bind(day).bind(&rows).execute(pool).await.unwrap();
    }
}

async fn issue(data: &Path, month: &str, settings: &[(&str, &str)]) -> Value {
    let mut command = Command::new(binary_beside_this_program().unwrap());
    command.args(["--output=json", "billing", "issue", "--period", month, "--config"]).arg(data.join("node-1.toml"));
    command.envs(settings.iter().map(|(key, value)| (format!("CLICKTALLY_INVOICES__{key}"), value)));
    let output = command.output().await.unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

#[tokio::test]
async fn whatever_the_catalogue_and_the_settings_accept_gives_a_valid_invoice() {
    let (folder, documents) = (folder(), tempfile::tempdir().unwrap());
    let (data, log) = (folder.path().join("data"), folder.path().join("up.log"));
    let (up, environment) = start(&data, &log, &["--nodes=1"]).await;
    let client = ClusterClient::new(vec![environment["CLICKTALLY_URL"].clone()]).unwrap();
    let pool = PgPool::connect(&environment["DATABASE_URL"]).await.unwrap();

    let names = [None, Some(" "), Some("春 & \u{fffe}")].into_iter().cycle();
    let currencies = ["EUR", "JPY", "KWD", "XPF"].into_iter().cycle();
    let mut campaigns = Vec::new();
    for ((id, body, _), (name, currency)) in buyers().into_iter().zip(names.zip(currencies)) {
        client.put(&format!("/v1/advertisers/{id}"), &body).await.unwrap();
        campaigns.push(client.put(&format!("/v1/campaigns/{id}"), &campaign(id, name, currency)).await.unwrap());
    }
    wrong_codes_are_refused(&client).await;
    a_setting_stays_until_it_is_removed(&client).await;

    // Each advertiser's newest document, and how many each seller left out.
    let (mut newest, mut left_out) = (BTreeMap::new(), Vec::new());
    for (month, settings) in SELLERS {
        finalise(&pool, &format!("{month}-02"), &campaigns).await;
        let run = issue(&data, month, settings).await;
        left_out.push(run["left_out"].as_array().unwrap().len());
        for row in run["issued"].as_array().unwrap() {
            let file = format!("{}.xml", row["number"].as_str().unwrap());
            let xml = client.get_form(&format!("/v1/invoices/{file}")).await.unwrap().text().await.unwrap();
            std::fs::write(documents.path().join(file), &xml).unwrap();
            newest.insert(row["advertiser_id"].as_str().unwrap().to_owned(), xml);
        }
    }
    pool.close().await;
    stop(up).await;
    assert_eq!(left_out, [6, 0], "six chosen categories need the seller's VAT id");

    let tax = regex::Regex::new(r"<cac:TaxCategory>\s*<cbc:ID>(\w+)</cbc:ID>\s*(?:<cbc:Percent>([\d.]+))?").unwrap();
    for (id, _, expected) in buyers() {
        let (xml, mut found) = (&newest[id], String::new());
        tax.captures(xml).unwrap().expand("$1 $2", &mut found);
        assert_eq!(found.trim(), expected, "{id}");
        for text in [">DE89370400440532013000<", ">COBADEFFXXX<", ">Net &lt;30&gt; days<", "BuyerReference>PO 7<"] {
            assert!(xml.contains(text), "{text} in {xml}");
        }
    }
    let mut validate = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../billing/tests/billing/forms/validate"));
    let report = validate.arg(env!("CARGO_TARGET_TMPDIR")).arg(documents.path()).output().await.unwrap();
    assert!(String::from_utf8_lossy(&report.stdout).contains("20 documents, 0 refused"), "{report:?}");
}
