//! A month's books become an invoice by the command line, and the invoice is served in every form.

use std::path::Path;

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_proto::identity::id_text::id_of;
use serde_json::json;
use sqlx::{Connection, PgConnection};

/// A final document over three clicks of the campaign `spring` of `acme`. Their prices sum to fractions of a cent.
const BOOKS: &str = "
    INSERT INTO catalog.id_text VALUES (:acme, 'acme'), (:spring, 'spring') ON CONFLICT DO NOTHING;
    INSERT INTO billing.batch_run (day, revision, state, manifest_sha256, files, rows_read, unique_valid_clicks, invalid_clicks,
        duplicates, conflicts, quarantined, misrouted, malformed, computed_at)
        VALUES ('2026-11-02', 1, 'draft', '', '{}', 3, 3, 0, 0, 0, 0, 0, 0, now());
    INSERT INTO billing.invoice (invoice_id, day, revision, advertiser_id, currency, kind, state, amount_micros)
        VALUES ('20261102-5-EUR-1', '2026-11-02', 1, :acme, 'EUR', 'invoice', 'draft', 999999);
    INSERT INTO billing.invoice_line (invoice_id, line, campaign_id, campaign_name, terms_revision, clicks, price_micros,
        amount_micros, unbilled_clicks, manifest_sha256)
        VALUES ('20261102-5-EUR-1', 1, :spring, 'Frühling', 1, 3, 333333, 999999, 0, '');
    INSERT INTO catalog.campaign_order VALUES (:spring, 1, 'IO-114', null);
    UPDATE billing.invoice SET state = 'final', finalized_at = now();
    UPDATE billing.batch_run SET state = 'final'";

pub(super) async fn plant_books(database_url: &str) {
    let mut postgres = PgConnection::connect(database_url).await.unwrap();
    let id = |text| id_of(text).unwrap().to_string();
    let books = BOOKS.replace(":acme", &id("acme")).replace(":spring", &id("spring"));
    sqlx::raw_sql(sqlx::AssertSqlSafe(books)).execute(&mut postgres).await.unwrap();
}

/// `data`: the folder of a local system, which has its configuration files.
pub(super) async fn issue_and_read(data: &Path, client: &ClusterClient, database_url: &str) {
    plant_books(database_url).await;
    let issue = async |is_complete: bool| {
        let mut command = tokio::process::Command::new(binary_beside_this_program().unwrap());
        command
            .args(["--output=json", "billing", "issue", "--period=2026-11", "--config"])
            .arg(data.join("node-1.toml"));
        let seller = [("NAME", "Clicks & Co"), ("COUNTRY", "DE"), ("POSTAL_CODE", "10119"), ("VAT_ID", "DE123456789")];
        command.envs(seller.map(|(key, value)| (format!("CLICKTALLY_INVOICES__SELLER_{key}"), value)));
        command.env("CLICKTALLY_INVOICES__SELLER_IBAN", "DE89 3704 0044 0532 0130 00");
        let output = command.env("CLICKTALLY_INVOICES__VAT_BASIS_POINTS", "1900").output().await.unwrap();
        assert_eq!(output.status.success(), is_complete, "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()
    };
    assert_eq!(
        issue(false).await["left_out"][0]["reason"],
        "no address is known: set it with PUT /v1/advertisers/acme"
    );
    let preview = client.get("/v1/billing/preview?period=2026-11").await.unwrap()["items"][0].take();
    assert_eq!((&preview["advertiser_id"], &preview["net"]["amount_micros"]), (&json!("acme"), &json!(999_999)));
    assert!(preview["obstacle"].is_string(), "{preview}");
    let address =
        json!({ "street": "", "city": "Wien", "postal_code": "1010", "country": "AT", "vat_id": "ATU12345678" });
    client
        .post("/v1/advertisers", &json!({ "advertiser_id": "acme", "name": "Acme", "address": address }))
        .await
        .unwrap();
    assert_eq!(issue(true).await["issued"][0]["number"], "CT-000001");
    assert_eq!(issue(true).await["issued"], json!([]), "a repeat issues nothing");

    let invoice = client.get("/v1/invoices/CT-000001").await.unwrap();
    // Within the Union the buyer pays the tax.
    assert_eq!([&invoice["payable"]["amount_micros"], &invoice["tax"]["amount_micros"]], [1_000_000, 0]);
    assert_eq!(invoice["seller"]["postal_code"], "10119");
    let how_to_pay = json!({
        "account_name": "Clicks & Co", "iban": "DE89370400440532013000", "bic": null, "reference": "CT-000001", "terms": null,
    });
    assert_eq!(invoice["how_to_pay"], how_to_pay);
    assert_eq!((&invoice["lines"][0]["campaign"], &invoice["lines"][0]["billable"]), (&json!("Frühling"), &json!(3)));
    assert_eq!(invoice["lines"][0]["campaign_id"], "spring");
    assert_eq!(invoice["lines"][0]["insertion_order"], "IO-114");
    assert_eq!(invoice["evidence"], json!({ "methodology": "7", "merkle_root": null, "checkpoint": null, "log": [] }));
    let list = client.get("/v1/invoices?advertiser_id=acme").await.unwrap();
    assert_eq!((&list["items"][0]["number"], &list["next_cursor"]), (&json!("CT-000001"), &json!(null)));
    for (ending, beginning) in
        [("pdf", "%PDF-"), ("xml", "<?xml"), ("csv", "invoice,"), ("focus.csv", "AvailabilityZone,")]
    {
        let response = client.get_form(&format!("/v1/invoices/CT-000001.{ending}")).await.unwrap();
        assert!(response.status().is_success(), "{ending}: {}", response.status());
        assert!(response.bytes().await.unwrap().starts_with(beginning.as_bytes()), "{ending}");
    }
    assert!(client.get("/v1/invoices/CT-000002").await.is_err());
    pay_in_part_and_undo(data, client, invoice["issued_on"].as_str().unwrap()).await;
}

async fn pay_in_part_and_undo(data: &Path, client: &ClusterClient, on: &str) {
    let billing = async |line: &str| {
        let mut command = tokio::process::Command::new(binary_beside_this_program().unwrap());
        command.arg("billing").args(line.split(' ')).arg("--config").arg(data.join("node-1.toml"));
        let output = command.output().await.unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let open = async || client.get("/v1/invoices/CT-000001").await.unwrap()["open"]["amount_micros"].take();
    billing(&format!("pay CT-000001 --amount 0.40 --on {on} --reference TR-1 --by ann")).await;
    assert_eq!(open().await, 600_000);
    assert!(billing("invoices --open --advertiser acme").await.contains("0.60 EUR"));
    billing("undo-payment CT-000001 --reason returned --by ann").await;
    assert_eq!(open().await, 1_000_000);
    assert!(billing("payments CT-000001").await.contains("-0.40 EUR"));
}
