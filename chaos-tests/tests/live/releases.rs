//! What a release stored opens whole in this build: campaigns, clicks, the archive and a bill. This build also bills
//! the reference day as the release did.

use anyhow::ensure;
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::database::Database;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::turn;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::programs::{PROJECT, printed};
use crate::up;

const CLICKS: u64 = 40;
const PRICE_MICROS: u64 = 250_000;

/// One build on the data folder.
struct System {
    program: String,
    data: std::path::PathBuf,
    up: tokio::process::Child,
    client: ClusterClient,
    database: Database,
    pool: sqlx::PgPool,
}

impl System {
    async fn start(program: &str, folder: &std::path::Path) -> System {
        let (data, mut command) = (folder.join("data"), Command::new(program));
        command.env("CLICKTALLY_ARCHIVE__FLUSH_MS", "1000");
        let (up, addresses) = up::start_program(command, &data, &folder.join("up.log"), &[]).await;
        System {
            program: program.to_owned(),
            data,
            up,
            client: ClusterClient::new(vec![addresses["CLICKTALLY_URL"].clone()]).unwrap(),
            database: Database::new(&addresses["DATABASE_URL"]).unwrap(),
            pool: sqlx::PgPool::connect(&addresses["DATABASE_URL"]).await.unwrap(),
        }
    }

    async fn post(&self, path: &str, body: &Value) {
        let is_posted = async || match self.client.post(path, body).await {
            // An attempt whose answer was lost has created it.
            Err(error) if format!("{error:#}").contains("/problems/already-exists") => Ok(()),
            answer => answer.map(drop),
        };
        eventually(path, HANG_MAX, is_posted).await.unwrap();
    }

    async fn campaign(&self) -> Value {
        eventually("the campaign is read", HANG_MAX, async || self.client.get("/v1/campaigns/7").await).await.unwrap()
    }

    /// Until the shards have read every click that was sent, and have counted so many of them.
    async fn until_counted(&self, clicks: u64, at_s: u64) {
        let minute_s = at_s / 60 * 60;
        let path = format!("/v1/ads/3/aggregated_count?from={minute_s}&to={}", minute_s + 60);
        let counted = async || {
            let count = self.client.get(&path).await?;
            ensure!(count["click_count"] == clicks, "{count}");
            Ok(())
        };
        eventually("the stream has counted the clicks", HANG_MAX, counted).await.unwrap();
    }

    async fn billing(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        let output = command.arg("billing").args(arguments).arg("--config").arg(self.data.join("node-1.toml")).output();
        let output = output.await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    /// The clicks and the amount of all lines, in drafts and in final documents.
    async fn billed(&self) -> anyhow::Result<(u64, u64)> {
        let sums = "SELECT coalesce(sum(clicks), 0)::bigint, coalesce(sum(amount_micros), 0)::bigint FROM billing.invoice_line";
        let (clicks, micros): (i64, i64) = sqlx::query_as(sums).fetch_one(&self.pool).await?;
        Ok((clicks.try_into()?, micros.try_into()?))
    }

    async fn until_billed(&self, clicks: u64) {
        let billed = async || {
            self.billing(&["run", "--day=all"]).await?;
            let billed = self.billed().await?;
            ensure!(billed == (clicks, clicks * PRICE_MICROS), "clicks and micros: {billed:?}");
            Ok(())
        };
        eventually("the clicks are billed", HANG_MAX, billed).await.unwrap();
    }
}

/// `keeps_ids`: the release derives click ids as this build does, so a repeat is recognised across the upgrade.
async fn upgrade_from(release: &str, keeps_ids: bool) {
    let released = printed(Command::new(format!("{PROJECT}/chaos-tests/releases/build")).arg(release)).await;
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let old = System::start(&released, folder.path()).await;
    let money = |micros: u64| json!({ "amount_micros": micros, "currency": "EUR" });
    let terms = json!({
        "campaign_id": 7, "advertiser_id": 5, "name": "spring", "cost_per_click": money(PRICE_MICROS),
        "budget": money(1_000_000_000),
    });
    old.post("/v1/campaigns", &terms).await;
    let campaign = old.campaign().await;
    // After the terms have begun.
    let at_s = SystemClock.now_ms() / 1_000 + 2;
    let click = |n: u64| json!({ "event_id": format!("e{n}"), "timestamp": at_s, "campaign_id": 7, "ad_id": 3 });
    old.post("/v1/clicks", &(0..CLICKS).map(click).collect()).await;
    old.until_counted(CLICKS, at_s).await;
    old.until_billed(CLICKS).await;
    up::stop(old.up).await;

    let new = System::start(binary_beside_this_program().unwrap().to_str().unwrap(), folder.path()).await;
    let opened = new.campaign().await;
    for field in ["name", "cost_per_click", "budget", "revision"] {
        assert!(!campaign[field].is_null() && opened[field] == campaign[field], "{field}: {campaign} became {opened}");
    }
    assert_eq!(new.billed().await.unwrap(), (CLICKS, CLICKS * PRICE_MICROS));
    new.until_counted(CLICKS, at_s).await;
    let first = if keeps_ids { 0 } else { CLICKS };
    new.post("/v1/clicks", &(first..CLICKS + 10).map(click).collect()).await;
    let recognised = async || {
        let repeats: u64 = new.client.cluster().await?.shards().values().map(|shard| shard.outcomes.duplicate).sum();
        ensure!(repeats >= CLICKS - first, "{repeats} repeats");
        Ok(())
    };
    eventually("the repeats are recognised", HANG_MAX, recognised).await.unwrap();
    new.until_counted(CLICKS + 10, at_s).await;
    new.until_billed(CLICKS + 10).await;
    assert_eq!(new.database.ledger_imbalances().await.unwrap(), 0);
    up::stop(new.up).await;
}

#[tokio::test]
#[ignore = "long"]
async fn what_65910b55_stored_opens_and_a_click_repeated_across_the_upgrade_counts_once() {
    upgrade_from("65910b55", true).await;
}

#[tokio::test]
#[ignore = "long"]
async fn what_b11ca86d_stored_opens_and_a_click_repeated_across_the_upgrade_counts_once() {
    upgrade_from("b11ca86d", true).await;
}

#[tokio::test]
#[ignore = "long"]
async fn what_8859a04f_stored_opens_and_a_click_repeated_across_the_upgrade_counts_once() {
    upgrade_from("8859a04f", true).await;
}

#[tokio::test]
#[ignore = "long"]
async fn what_94ddde46_stored_opens_and_a_click_repeated_across_the_upgrade_counts_once() {
    upgrade_from("94ddde46", true).await;
}

#[tokio::test]
#[ignore = "long"]
async fn what_e9eb842_stored_opens() {
    upgrade_from("e9eb842", false).await;
}

/// It needs a system of its own, because invoice numbers and the signed root cover all books of a database.
#[tokio::test]
async fn the_reference_day_has_the_bills_invoices_roots_reports_and_attribution_of_b11ca86d() {
    let _turn = turn().await.unwrap();
    let mut day = Command::new(format!("{PROJECT}/chaos-tests/releases/reference/day.py"));
    printed(day.arg("check").arg(binary_beside_this_program().unwrap())).await;
}
