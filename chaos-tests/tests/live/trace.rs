//! `clicktally trace` follows a click from the log to its invoice line, and names why another is not billed.

use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use serde_json::{Value, json};

use crate::credits::{judge, money};

const DAY_S: u64 = 86_400;
/// The nodes must accept anonymous clicks of the day before yesterday.
pub(crate) const OLD_CLICKS: (&str, &str) = ("CLICKTALLY_CAPTURE__ANONYMOUS_AGE_MAX_S", "259200");

/// Issues the cluster's first invoice.
pub(crate) async fn a_click_is_traced_from_its_arrival_to_its_invoice_line(trial: &Trial) {
    let cluster = &trial.cluster;
    let post = async |path: &str, body: Value| -> Value {
        trial.until("accepted", async || cluster.client.post(path, &body).await).await.unwrap()
    };
    let address =
        json!({ "street": "", "city": "Wien", "postal_code": "1010", "country": "AT", "vat_id": "ATU12345678" });
    post("/v1/advertisers", json!({ "advertiser_id": "tracer", "name": "Acme", "address": address })).await;
    let (price, budget) = (money(500_000), money(1_000_000));
    for id in ["traced", "disputed"] {
        let terms = json!({ "campaign_id": id, "advertiser_id": "tracer", "cost_per_click": price, "budget": budget });
        post("/v1/campaigns", terms).await;
    }
    // Only a day that is over can be invoiced. Just after midnight, yesterday has clicks of other checks.
    let time_s = (SystemClock.now_ms() / 1_000 / DAY_S - 1) * DAY_S - 1;
    let day = &format_time(time_s * 1_000)[..10];
    let mut sent = Vec::new();
    for event_id in ["billed", "billed", "judged", "credited", "free"] {
        let click = json!([{ "event_id": event_id, "timestamp": time_s, "campaign_id": "traced", "ad_id": 9 }]);
        sent.push(post("/v1/clicks", click).await["results"][0].take());
    }
    judge(trial, &sent[2..3], time_s, "sivt").await;
    let click = json!([{ "event_id": "disputed", "timestamp": time_s, "campaign_id": "disputed", "ad_id": 9 }]);
    let disputed = post("/v1/clicks", click).await["results"][0].take();

    let traced = async |arguments: &[&str]| {
        let printed = cluster.run_verb("trace", &[arguments, &["--output=json"]].concat(), &[]).await.unwrap();
        let mut trace: Value = serde_json::from_str(&printed).unwrap();
        assert_eq!(trace["warnings"], json!([]));
        trace["clicks"][0].take()
    };
    let event = async |event_id: &str| traced(&["--source=anonymous", "--event-id", event_id]).await;
    let id = sent[0]["click_id"].as_str().unwrap();
    let fresh = traced(&[id]).await;
    assert_eq!([&fresh["copies"][0]["role"], &fresh["copies"][1]["role"]], ["first", "duplicate"], "{fresh}");
    assert_eq!(event("judged").await["verdicts"][0]["is_in_force"], true);

    let finalise = async || {
        cluster.bill("run", day, &[]).await.unwrap();
        cluster.bill("finalize", day, &["--override", "--by=operator", "--reason=all clicks were sent"]).await.unwrap();
    };
    finalise().await;
    let seller = [
        ("CLICKTALLY_INVOICES__SELLER_NAME", "Clicks & Co"),
        ("CLICKTALLY_INVOICES__SELLER_COUNTRY", "DE"),
        ("CLICKTALLY_INVOICES__SELLER_VAT_ID", "DE123456789"),
        ("CLICKTALLY_INVOICES__VAT_BASIS_POINTS", "1900"),
    ];
    // The day is final with this click. The issue is refused until the stream has reported all clicks of the day.
    judge(trial, &[disputed], time_s, "sivt").await;
    let period = format!("{day}..{day}");
    let issue = async || cluster.run_verb("billing", &["issue", "--period", &period], &seller).await;
    trial.until("the invoice is issued", issue).await.unwrap();
    let invoice = cluster.client.get("/v1/invoices/CT-000001").await.unwrap();
    let lines = invoice["lines"].as_array().unwrap();
    assert!(lines.iter().all(|line| line["campaign_id"] == "traced"), "an invalid click is billed: {invoice}");
    let billed = event("billed").await;
    assert_eq!(billed["copies"][0]["offset"], fresh["copies"][0]["offset"]);
    assert!(billed["copies"][0]["archive_file"].is_string(), "{billed}");
    assert_eq!(billed["billing"]["lines"][0]["invoice_line"], "CT-000001/1", "{billed}");
    assert_eq!(event("judged").await["billing"]["outcome"], "invalid");
    assert_eq!(event("free").await["billing"]["outcome"], "given_away");

    judge(trial, &sent[3..4], time_s, "givt").await;
    finalise().await;
    let credited = traced(&["--source=anonymous", "--event-id=credited", "--campaign=traced"]).await;
    let lines = &credited["billing"]["lines"];
    assert_eq!([&lines[0]["is_charge"], &lines[1]["is_charge"]], [true, false], "{credited}");
    let text = cluster.run_verb("trace", &[id], &[]).await.unwrap();
    assert!(text.contains("invoice line CT-000001/1") && !text.contains("credited"), "{text}");

    // It is late unless it came before the first watermark of its shard.
    let is_decided = async || {
        let stream = traced(&[id, "--no-billing"]).await["stream"].take();
        anyhow::ensure!(stream["outcome"] == "counted" || stream["outcome"] == "late", "{stream}");
        Ok(())
    };
    trial.until("the stream has counted the click, or found it late", is_decided).await.unwrap();

    let unknown = cluster.run_verb("trace", &["--source=other", "--event-id=billed"], &[]).await.unwrap_err();
    assert!(unknown.to_string().contains("no such click is stored"), "{unknown}");
}
