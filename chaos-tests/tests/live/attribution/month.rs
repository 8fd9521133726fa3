//! A month on three nodes: every credit of every day equals what PostgreSQL computes from the events that were sent.
//!
//! Two advertisers share their users, so a path that crosses advertisers shows as a difference.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::text::time::format_time;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use sqlx::postgres::PgConnectOptions;

/// The days with clicks. The last 30 have conversions.
const DAYS: u64 = 33;
/// With their windows in days, as in `month.sql`.
const ADVERTISERS: [(&str, u64); 2] = [("acme", 30), ("rival", 7)];
const ERASED: &str = "user-0";
const CLICK_COLUMNS: [&str; 5] = ["event_id", "timestamp", "campaign_id", "ad_id", "user_id"];

/// What the cluster was sent.
#[derive(Default)]
struct Month {
    start_ms: u64,
    clicks: Vec<Value>,
    conversions: Vec<Value>,
    verdicts: Vec<Value>,
    erased: Vec<&'static str>,
}

fn money(amount_micros: u64, currency: &str) -> Value {
    json!({"amount_micros": amount_micros, "currency": currency})
}

impl Month {
    fn generate(start_ms: u64) -> Month {
        let mut month = Month { start_ms, ..Month::default() };
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for (advertiser, window_days) in ADVERTISERS {
            for number in 0..900 {
                let user = format!("user-{}", random.random_range(0..150_u32));
                let time_ms = random.random_range(0..DAYS * DAY_MS);
                let named = if number % 10 == 0 { "" } else { user.as_str() };
                let click = month.click(advertiser, random.random_range(0..4_u32), named, time_ms);
                if number % 7 == 0 {
                    month.clicks.push(click.clone());
                }
                // Some of these are before the click, or after the window.
                let time_ms = (time_ms + random.random_range(0..10 * DAY_MS)).saturating_sub(DAY_MS);
                if random.random_bool(0.6) || !(3 * DAY_MS..DAYS * DAY_MS).contains(&time_ms) {
                    continue;
                }
                let by_click = user != ERASED && random.random_bool(0.3);
                let key =
                    if by_click { ("click_id", click["click_id"].as_str().unwrap()) } else { ("user_id", &*user) };
                let currency = [None, Some("EUR"), Some("EUR"), Some("JPY")][random.random_range(0..4_usize)];
                let value = currency.map(|currency| money(random.random_range(1..90_000_000_u64), currency));
                month.convert(advertiser, key, time_ms, value);
            }
            // Only the clicks of the ads 1 and 2 are in the window.
            let time_ms = 31 * DAY_MS + 5_000;
            let edge_ms = time_ms - window_days * DAY_MS;
            for (ad, click_ms) in (0..).zip([edge_ms - 1, edge_ms, time_ms, time_ms + 1]) {
                month.click(advertiser, ad, "on-the-edges", click_ms);
            }
            month.convert(advertiser, ("user_id", "on-the-edges"), time_ms, None);
            month.click(advertiser, 0, ERASED, 20 * DAY_MS);
            month.convert(advertiser, ("user_id", ERASED), 21 * DAY_MS, None);
        }
        month
    }

    /// Each campaign has two ads.
    fn click(&mut self, advertiser: &str, ad: u32, user: &str, time_ms: u64) -> Value {
        let (event, campaign) = (format!("click-{}", self.clicks.len()), format!("{advertiser}-{}", ad / 2));
        let click = json!({
            "event_id": event, "timestamp": format_time(self.start_ms + time_ms), "advertiser_id": advertiser,
            "campaign_id": campaign, "ad_id": format!("{advertiser}-ad-{ad}"), "user_id": user,
            "click_id": ClickId::foreign("anonymous", id_of(&campaign).unwrap(), &event).0.to_string(),
        });
        self.clicks.push(click.clone());
        click
    }

    /// Both advertisers use the same event ids.
    fn convert(&mut self, advertiser: &str, (field, id): (&str, &str), time_ms: u64, value: Option<Value>) {
        let number = self.conversions.iter().filter(|other| other["advertiser_id"] == advertiser).count();
        let mut conversion = json!({
            "event_id": format!("order-{number}"), "timestamp": format_time(self.start_ms + time_ms),
            "advertiser_id": advertiser,
        });
        conversion[field] = id.into();
        if let Some(value) = value {
            conversion["value"] = value;
        }
        self.conversions.push(conversion);
    }

    fn day(&self, day: u64) -> String {
        format_time(self.start_ms + day * DAY_MS)[..10].to_owned()
    }

    async fn import_clicks(&self, trial: &Trial) {
        let client = &trial.cluster.client;
        for (advertiser, window_days) in ADVERTISERS {
            let terms = json!({
                "advertiser_id": advertiser, "cost_per_click": money(500_000, "EUR"),
                "budget": money(10_000_000_000, "EUR"), "effective_from": format_time(self.start_ms),
            });
            for campaign in 0..2 {
                let path = format!("/v1/campaigns/{advertiser}-{campaign}");
                trial.until("the campaign is created", async || client.put(&path, &terms).await).await.unwrap();
            }
            let (path, window) =
                (format!("/v1/advertisers/{advertiser}/attribution"), json!({"window_days": window_days}));
            trial.until("the window is set", async || client.put(&path, &window).await).await.unwrap();
        }
        let row = |click: &Value| CLICK_COLUMNS.map(|column| click[column].as_str().unwrap()).join(",") + "\n";
        let file = trial.folder().join("clicks.csv");
        std::fs::write(&file, CLICK_COLUMNS.join(",") + "\n" + &self.clicks.iter().map(row).collect::<String>())
            .unwrap();
        command(trial, &["import", file.to_str().unwrap(), "--format=csv"]).await;
        command(trial, &["billing", "run", "--day=all"]).await;
    }

    /// By advertiser, day, model, ad and unit, as in `month.sql`.
    async fn reported(&self, trial: &Trial) -> BTreeMap<String, f64> {
        let mut amounts = BTreeMap::new();
        for ((advertiser, _), day) in (0..DAYS).flat_map(|day| ADVERTISERS.map(|advertiser| (advertiser, day))) {
            let (from, to) = (self.day(day), self.day(day + 1));
            let path =
                format!("/v1/attribution?advertiser_id={advertiser}&from={from}&to={to}&model=all&dimensions=ad");
            let report = trial.until("it reports", async || trial.cluster.client.get(&path).await).await.unwrap();
            let mut add = |name: &str, conversions_micros: f64, values: &Value| {
                amounts.insert(format!("{advertiser} {from} {name} "), conversions_micros);
                for value in values.as_array().unwrap() {
                    let key = format!("{advertiser} {from} {name} {}", value["currency"].as_str().unwrap());
                    amounts.insert(key, value["amount_micros"].as_f64().unwrap());
                }
            };
            let unattributed = &report["unattributed"];
            add("unattributed", 1e6 * unattributed["conversions"].as_f64().unwrap(), &unattributed["value"]);
            for row in report["rows"].as_array().unwrap() {
                let name = format!("{} {}", row["model"].as_str().unwrap(), row["ad_id"].as_str().unwrap());
                add(&name, row["conversions_micros"].as_f64().unwrap(), &row["value"]);
            }
        }
        amounts
    }

    /// Returns the revision of the whole month.
    async fn attribute(&self, trial: &Trial, options: &[&str]) -> u64 {
        command(trial, &[&["attribution", "run"][..], options].concat()).await;
        let path = format!("/v1/attribution?advertiser_id=acme&from={}&to={}", self.day(0), self.day(DAYS));
        let report = trial.until("it reports", async || trial.cluster.client.get(&path).await).await.unwrap();
        report["revision"].as_u64().unwrap()
    }

    #[expect(clippy::print_stdout, reason = "it shows how much was compared")]
    async fn require_agreement(&self, trial: &Trial) {
        // The planner takes the events for a few rows.
        let settings = [("jit", "off"), ("enable_nestloop", "off")];
        let options: PgConnectOptions = trial.services.postgres.url().parse().unwrap();
        let pool = sqlx::PgPool::connect_with(options.options(settings)).await.unwrap();
        let mut query = sqlx::query_as::<_, (String, f64)>(include_str!("month.sql"));
        for sent in [&self.clicks, &self.conversions, &self.verdicts] {
            query = query.bind(json!(sent).to_string());
        }
        let expected = query.bind(self.erased.clone()).fetch_all(&pool).await.unwrap();
        let (expected, reported): (BTreeMap<String, f64>, _) =
            (expected.into_iter().collect(), self.reported(trial).await);
        let mut differences = Vec::new();
        for key in expected.keys().chain(reported.keys()).collect::<BTreeSet<_>>() {
            let [expected, reported] = [&expected, &reported].map(|amounts| amounts.get(key).copied().unwrap_or(0.0));
            if (expected - reported).abs() > 1.001 {
                differences.push(format!("{key}: {reported}, and by SQL {expected}"));
            }
        }
        println!("{} clicks, {} conversions, {} amounts", self.clicks.len(), self.conversions.len(), expected.len());
        assert!(expected.len() > 2_000);
        assert!(
            differences.is_empty(),
            "{} differ: {:#?}",
            differences.len(),
            &differences[..differences.len().min(40)]
        );
    }
}

async fn command(trial: &Trial, arguments: &[&str]) {
    let mut command = tokio::process::Command::new(trial.cluster.binary().unwrap());
    command.args(arguments).arg("--config").arg(trial.cluster.nodes[0].config());
    let output = command.kill_on_drop(true).output().await.unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

async fn post(trial: &Trial, path: &str, items: &[Value]) {
    let body = json!(items);
    let answer = trial.until(path, async || trial.cluster.client.post(path, &body).await).await.unwrap();
    assert_eq!(answer["accepted"], items.len(), "{answer}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_month_of_attribution_agrees_with_sql_also_after_late_conversions_refunds_verdicts_and_an_erasure() {
    let trial = Trial::start().await.unwrap();
    let mut month = Month::generate((SystemClock.now_ms() / DAY_MS - DAYS - 1) * DAY_MS);
    month.import_clicks(&trial).await;
    post(&trial, "/v1/conversions", &month.conversions).await;
    post(&trial, "/v1/conversions", &month.conversions[..50]).await;
    let first = month.attribute(&trial, &[]).await;
    month.require_agreement(&trial).await;

    let sent = month.conversions.len();
    month.convert("acme", ("user_id", "user-1"), 5 * DAY_MS, Some(money(19_990_000, "USD")));
    for place in 0..3 {
        let mut refunded = month.conversions[place].clone();
        refunded["retracted"] = true.into();
        month.conversions.push(refunded);
    }
    post(&trial, "/v1/conversions", &month.conversions[sent..]).await;
    let day = month.day(25);
    let judged = month.clicks.iter().filter(|click| click["timestamp"].as_str().unwrap().starts_with(&day));
    let verdict = |click: &Value| {
        let (id, time) = (&click["click_id"], &click["timestamp"]);
        json!({"click_id": id, "timestamp": time, "verdict": "sivt", "judge": "review"})
    };
    month.verdicts = judged.step_by(2).map(verdict).collect();
    post(&trial, "/v1/verdicts", &month.verdicts).await;
    command(&trial, &["billing", "run", "--day", &day]).await;
    month.erased.push(ERASED);
    command(&trial, &["privacy", "erase", "--user-id", ERASED, "--force", "--wait", "--seconds-max=300"]).await;
    let restated = month.attribute(&trial, &[]).await;
    assert!(restated > first);
    month.require_agreement(&trial).await;

    assert_eq!(month.attribute(&trial, &["--day", &day]).await, restated, "the same inputs give the same result");
}
