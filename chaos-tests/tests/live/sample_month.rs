//! `clicktally up --sample`: reports, their CSV, the SQL views and the invoices of its month have the same amounts.

use std::collections::BTreeMap;

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::turn;
use serde_json::Value;
use tokio::process::Command;

use crate::up;

/// Micros by campaign.
type Amounts = BTreeMap<String, i64>;

struct Advertiser {
    id: &'static str,
    url: String,
    key: String,
}

fn micros(money: &Value) -> i64 {
    money["amount_micros"].as_i64().unwrap_or_else(|| panic!("no amount: {money}"))
}

/// Sums a field of money, in the rows of a report or the lines of an invoice.
fn amounts(rows: &Value, field: &str) -> Amounts {
    let mut sums = Amounts::new();
    for row in rows.as_array().unwrap() {
        let campaign = row.get("campaign_id").unwrap_or(&row["campaign"]);
        *sums.entry(campaign.as_str().unwrap().to_owned()).or_default() += micros(&row[field]);
    }
    sums
}

/// The same of a report's CSV. No value of the sample has a comma.
fn amounts_of_csv(text: &str, column: &str) -> Amounts {
    let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split(',').collect()).collect();
    let place = |name: &str| rows[0].iter().position(|found| *found == name).unwrap();
    let mut sums = Amounts::new();
    for row in rows[1..].iter().filter(|row| !row[place(column)].is_empty()) {
        *sums.entry(row[place("campaign")].to_owned()).or_default() += row[place(column)].parse::<i64>().unwrap();
    }
    sums
}

impl Advertiser {
    fn of(id: &'static str, printed: &BTreeMap<String, String>) -> Advertiser {
        let key = printed[&format!("SAMPLE_KEY_{}", id.to_uppercase().replace('-', "_"))].clone();
        Advertiser { id, url: printed["CLICKTALLY_URL"].clone(), key }
    }

    async fn text(&self, path: &str) -> String {
        let (client, url) = (reqwest::Client::new(), format!("{}{path}", self.url));
        let (status, text) = eventually(path, HANG_MAX, async || {
            let response = client.get(&url).bearer_auth(&self.key).send().await?;
            let (status, text) = (response.status(), response.text().await?);
            anyhow::ensure!(status != 503, "{text}");
            anyhow::Ok((status, text))
        })
        .await
        .unwrap();
        assert!(status.is_success(), "{path}: {text}");
        text
    }

    async fn get(&self, path: &str) -> Value {
        serde_json::from_str(&self.text(path).await).unwrap()
    }

    /// The other invoice has the days before last month.
    async fn last_invoice(&self) -> Value {
        let listed = self.get("/v1/invoices").await;
        let invoices = listed["items"].as_array().unwrap();
        assert_eq!(invoices.len(), 2, "{listed}");
        let last = invoices.iter().max_by_key(|invoice| invoice["to"].as_str()).unwrap();
        self.get(&format!("/v1/invoices/{}", last["number"].as_str().unwrap())).await
    }

    /// The report of an invoice's days, by campaign.
    fn report_of(&self, invoice: &Value) -> String {
        let end = invoice["to"].as_str().unwrap().parse::<chrono::NaiveDate>().unwrap().succ_opt().unwrap();
        let from = invoice["from"].as_str().unwrap();
        format!("/v1/reports?advertiser_id={}&from={from}&to={end}&limit=10000&dimensions=campaign", self.id)
    }

    /// Returns the month's report.
    async fn require_same_amounts(&self, pool: &sqlx::PgPool) -> Value {
        let invoice = self.last_invoice().await;
        assert!(invoice["evidence"]["merkle_root"].is_string(), "{invoice}");
        let (billed, report) = (amounts(&invoice["lines"], "amount"), self.report_of(&invoice));
        assert_eq!(billed.values().sum::<i64>(), micros(&invoice["net"]));
        let rows = eventually("reports have the billed amounts", HANG_MAX, async || {
            let rows = self.get(&format!("{report}&granularity=total")).await["rows"].take();
            anyhow::ensure!(rows.as_array().unwrap().iter().all(|row| row["billed_in_full"] == true), "{rows}");
            anyhow::Ok(rows)
        })
        .await
        .unwrap();
        let given_away = amounts(&rows, "given_away");
        assert_eq!(amounts(&rows, "billed"), billed);
        for (campaign, spend) in amounts(&rows, "spend") {
            assert_eq!(spend, billed[&campaign] + given_away[&campaign], "{campaign}");
        }
        assert!(rows.as_array().unwrap().iter().all(|row| row["ctr"].as_f64().is_some_and(|ctr| ctr < 0.05)), "{rows}");
        let by_publisher = report.replace("reports?", "reports/publishers?").replace("&dimensions=campaign", "");
        let publishers = self.get(&format!("{by_publisher}&complete=only")).await["items"].take();
        let sum = |rows: &Value, of: fn(&Value) -> i64| rows.as_array().unwrap().iter().map(of).sum::<i64>();
        let figures: [fn(&Value) -> i64; 2] =
            [|row| micros(&row["billed"]), |row| row["impressions"].as_i64().unwrap()];
        assert_eq!(figures.map(|of| sum(&publishers, of)), figures.map(|of| sum(&rows, of)));
        for shape in ["&granularity=day", ",country,device_type&granularity=week", "&granularity=hour"] {
            let csv = self.text(&format!("{report}{shape}&format=csv")).await;
            assert_eq!(amounts_of_csv(&csv, "billed_micros"), billed, "{shape}");
            assert_eq!(amounts_of_csv(&csv, "given_away_micros"), given_away, "{shape}");
        }
        let (from, to) = (invoice["from"].as_str().unwrap(), invoice["to"].as_str().unwrap());
        for (view, day, column, expected) in [
            ("bi_campaign_days", "day", "billed", &billed),
            ("bi_campaign_days", "day", "given_away", &given_away),
            ("bi_ad_days", "day", "billed", &billed),
            ("bi_ad_hours", "day", "billed", &billed),
            ("bi_invoice_lines", "first_day", "amount", &billed),
        ] {
            let sql = format!(
                "SELECT campaign_id::text, (sum({column}) * 1000000)::bigint FROM reports.{view}
                 WHERE advertiser_id = $1 AND {day} BETWEEN $2::date AND $3::date GROUP BY 1"
            );
            let query = sqlx::query_as::<_, (String, i64)>(sqlx::AssertSqlSafe(sql)).bind(self.id).bind(from).bind(to);
            let found: Amounts = query.fetch_all(pool).await.unwrap().into_iter().collect();
            assert_eq!(&found, expected, "{column} of {view}");
        }
        rows
    }

    async fn until_live_clicks(&self) {
        eventually("live clicks are counted", HANG_MAX, async || {
            let campaign = self.get("/v1/campaigns/city-bikes").await;
            anyhow::ensure!(campaign["stream_clicks"].as_u64().unwrap() > 0, "{campaign}");
            anyhow::Ok(())
        })
        .await
        .unwrap();
    }
}

#[tokio::test]
#[ignore = "long"]
async fn on_the_sample_month_reports_csv_views_and_invoices_have_the_same_amounts() {
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let (data, log) = (folder.path().join("data"), folder.path().join("up.log"));
    let start = async || {
        let mut program = Command::new(binary_beside_this_program().unwrap());
        program.env_remove("CLICKTALLY_LOG");
        up::start_program(program, &data, &log, &["--sample"]).await
    };
    let (system, printed) = start().await;
    let pool = sqlx::PgPool::connect(&printed["DATABASE_URL"]).await.unwrap();
    for id in ["placeholder-coffee", "specimen-books"] {
        let advertiser = Advertiser::of(id, &printed);
        advertiser.require_same_amounts(&pool).await;
        assert_eq!(advertiser.last_invoice().await["state"], "paid");
    }
    let bikes = Advertiser::of("example-bikes", &printed);
    let rows = bikes.require_same_amounts(&pool).await;
    assert_eq!(amounts(&rows, "billed")["clearance"], 400_000_000, "it is billed up to its budget");
    assert!(amounts(&rows, "given_away")["clearance"] > 0);
    let attacked = rows.as_array().unwrap().iter().find(|row| row["campaign"] == "city-bikes").unwrap();
    assert!(attacked["sophisticated_invalid_clicks"].as_u64().unwrap() > 0, "the review finds fraud: {attacked}");
    assert_eq!(bikes.get("/v1/campaigns/helmets").await["state"], "paused");
    let invoice = bikes.last_invoice().await;
    let by_place = format!("{},region,ad_format&granularity=total", bikes.report_of(&invoice));
    let places = bikes.get(&by_place).await["rows"].take();
    assert!(places.as_array().unwrap().iter().any(|row| row["region"] == "BY" && row["ad_format"] == "video"));
    bikes.until_live_clicks().await;
    pool.close().await;
    up::stop(system).await;

    let (system, again) = start().await;
    assert_eq!(again, printed, "the keys stay");
    assert_eq!((bikes.last_invoice().await, bikes.get(&by_place).await["rows"].take()), (invoice, places));
    assert_eq!(std::fs::read_to_string(&log).unwrap().matches("importing the history").count(), 1);
    up::stop(system).await;
}
