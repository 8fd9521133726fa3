//! Reports of one node of three over a month of rows, while clicks arrive, beside DuckDB on the same rows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_agent::load::run as run_load;
use clicktally_database::Database;
use clicktally_database::catalog::{NewTerms, add_terms};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Currency;
use comfy_table::Table;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::process::Command;

use super::budget::set_campaigns;
use super::load::{Questions, ask};
use super::measure::{CostOptions, as_in_production};
use super::month::{CAMPAIGNS, PRICE_MICROS, SMALL_CAMPAIGNS, earlier, fill, month_before};
use super::report::Cost;
use crate::cluster::{Cluster, binary_beside_this_program};
use crate::eventually::{HANG_MAX, eventually};
use crate::report_file::write_json;
use crate::services::Services;
use crate::steady_load::steady_load;
use crate::window_rows::DAY_MINUTES;

/// Asks DuckDB. The path is from the root of the repository.
const PEERS: &str = "bench/serve-peers";
/// The load is ended before.
const LOAD_SECONDS_MAX: u64 = 3_600;

/// One kind of question.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Served {
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// The first answer after PostgreSQL has started with none of its files in memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold_ms: Option<f64>,
    pub rows_read: u64,
    /// The rows of an answer, and their clicks. Both engines must agree on them.
    pub rows: usize,
    pub clicks: u64,
}

struct Kind {
    name: &'static str,
    /// Asked in turn. Their answers have the same size.
    paths: Vec<String>,
    per_second: u32,
}

fn kinds(month: &Range<Minute>) -> [Kind; 6] {
    let path = |from: Minute, more: String| {
        format!("/v1/reports?from={}&to={}&{more}", from.start_ms() / 1_000, month.end.start_ms() / 1_000)
    };
    let of_each = |from, more: &str| CAMPAIGNS.map(|id| path(from, format!("campaign_id={id}&{more}"))).collect();
    let cube = path(month.start, "all_campaigns=true&granularity=day&dimensions=country,device_type".to_owned());
    let filtered = of_each(Minute(month.end.0 - DAY_MINUTES), "granularity=minute&filter_id=country:US,device:mobile");
    // What the page's overview asks. Days of Berlin are summed from hours.
    let overview = |name, more: &str| {
        let (from_s, to_s) = (earlier(month).start.start_ms() / 1_000, month.start.start_ms() / 1_000);
        let path = format!("/v1/reports?advertiser_id=1&time_zone=Europe/Berlin&from={from_s}&to={to_s}&{more}");
        Kind { name, paths: vec![path], per_second: 1 }
    };
    [
        Kind { name: "campaign_30_days", paths: of_each(month.start, "granularity=hour"), per_second: 20 },
        Kind { name: "whole_cube", paths: vec![cube], per_second: 10 },
        Kind { name: "filtered_range", paths: filtered, per_second: 20 },
        overview("overview_totals", "granularity=total"),
        overview("overview_chart", "granularity=day"),
        overview("overview_campaigns", "granularity=total&dimensions=campaign&sort=clicks"),
    ]
}

pub async fn serve_costs(options: &CostOptions) -> anyhow::Result<BTreeMap<String, Served>> {
    let dir = tempfile::Builder::new().prefix("clicktally-serve-").tempdir()?;
    let (month, file) = (month_before(Minute::of(SystemClock.now_ms())), dir.path().join("month.csv"));
    let mut services = Services::serving(dir.path()).await?;
    let database = Database::connect_and_migrate(&services.postgres.url()).await?;
    let campaigns = CAMPAIGNS.start..SMALL_CAMPAIGNS.end;
    add_terms(&database, None, &campaigns.clone().map(terms_of).collect::<Vec<_>>()).await?;
    fill(&database, &month, &file).await?;
    drop(database);
    let mut cluster = Cluster::prepare(dir.path(), &binary_beside_this_program()?, &services, as_in_production())?;
    cluster.start().await?;
    set_campaigns(&cluster, campaigns).await?;

    let load = tokio::spawn(run_load(steady_load(&services, options.rate.into(), LOAD_SECONDS_MAX, 1)?));
    let mut served = BTreeMap::new();
    let report = options.report.join("serve.json");
    for kind in kinds(&month) {
        let cold = first_answer(&mut services, &cluster, &kind.paths[0], month.end).await;
        let cold = cold.with_context(|| format!("asking {} after a restart of PostgreSQL", kind.name))?;
        let measured = measure(&cluster, &kind, options.seconds, cold);
        served.insert(kind.name.to_owned(), measured.with_context(|| format!("asking {}", kind.name))?);
        // A later failure must not lose these figures.
        write_json(&report, &served)?;
    }
    for (name, of_peer) in ask_peers(&file).await? {
        let ours = served.get(&name).with_context(|| format!("{PEERS} answers another question, {name}"))?;
        ensure!((ours.rows, ours.clicks) == (of_peer.rows, of_peer.clicks), "{name}: {ours:?}, and DuckDB {of_peer:?}");
        served.insert(format!("duckdb_{name}"), of_peer);
    }
    ensure!(!load.is_finished(), "the load has ended early: {:?}", load.await);
    load.abort();

    cluster.stop().await?;
    services.postgres.stop().await?;
    services.kafka.stop().await?;
    write_json(&report, &served)?;
    Ok(served)
}

/// Roll-ups find the currency of a campaign in PostgreSQL, and the month is rolled up before the cluster starts.
fn terms_of(campaign_id: u64) -> NewTerms<'static> {
    NewTerms {
        campaign_id,
        revision: 1,
        advertiser_id: 1,
        campaign_text: "",
        advertiser_text: "",
        name: "",
        currency: Currency::USD,
        cost_per_click_micros: PRICE_MICROS,
        budget_micros: 0,
        tolerance_micros: 0,
        effective_from_ms: 0,
        delivery: None,
        is_stopped: false,
    }
}

/// An answer from the disk, and how long it took. `end`: a minute that PostgreSQL answers for, and that has no rows.
async fn first_answer(
    services: &mut Services,
    cluster: &Cluster,
    path: &str,
    end: Minute,
) -> anyhow::Result<(Value, Duration)> {
    services.postgres.stop().await?;
    let forget = ["-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";"];
    let forgotten =
        Command::new("find").arg(services.postgres.cluster_dir().join("base")).args(forget).status().await?;
    ensure!(forgotten.success(), "the files of PostgreSQL stay in memory");
    services.postgres.restart().await?;
    let node = &cluster.nodes.first().context("there is no node")?.url;
    let empty = format!("/v1/reports?ad_id=1&from={}&to={}", end.start_ms() / 1_000, end.start_ms() / 1_000 + 60);
    eventually("the node has a connection", HANG_MAX, async || cluster.client.get_from(node, &empty).await).await?;
    // The cluster's client would give up before a cold report has ended.
    let patient = reqwest::Client::builder().no_proxy().timeout(HANG_MAX).build()?;
    let asked_at = SystemClock.monotonic();
    let response = patient.get(format!("{node}{path}")).send().await?;
    ensure!(response.status().is_success(), "{}", response.text().await?);
    let answer = response.json().await?;
    Ok((answer, SystemClock.monotonic() - asked_at))
}

fn measure(cluster: &Cluster, kind: &Kind, seconds: u32, (answer, cold): (Value, Duration)) -> anyhow::Result<Served> {
    let address = cluster.nodes.first().context("there is no node")?.url.trim_start_matches("http://").parse()?;
    let texts = kind.paths.iter().map(|path| format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").into_bytes());
    let questions = Questions { connections: 4, ..Questions::by_http(address, 1, texts.collect()) };
    let round = || ask(&questions, (kind.per_second * seconds) as usize, Some(kind.per_second));
    // The first round is not measured. It fills the caches, and Kafka compiles its code meanwhile.
    round()?;
    let times = round()?;
    let Cost { p50_us, p99_us, .. } =
        Cost::of(kind.name, times, 1, Duration::from_secs(seconds.into()), Duration::ZERO);
    let rows = answer["rows"].as_array().context("the report has no rows")?;
    ensure!(answer["next"].is_null() && rows.iter().all(|row| row["spend"].is_object()), "{} is not whole", kind.name);
    Ok(Served {
        p50_ms: p50_us as f64 / 1e3,
        p99_ms: p99_us as f64 / 1e3,
        cold_ms: Some(cold.as_secs_f64() * 1e3),
        rows_read: answer["statistics"]["rows_read"].as_u64().context("the report has no statistics")?,
        rows: rows.len(),
        clicks: rows.iter().filter_map(|row| row["clicks"].as_u64()).sum(),
    })
}

async fn ask_peers(file: &Path) -> anyhow::Result<BTreeMap<String, Served>> {
    let output = Command::new(PEERS).arg(file).output().await.with_context(|| format!("cannot run {PEERS}"))?;
    ensure!(output.status.success(), "{PEERS}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

pub fn serve_table(served: &BTreeMap<String, Served>) -> Table {
    let mut table = Table::new();
    table.set_header(["question", "p50, ms", "p99", "cold", "rows read", "rows answered"]);
    for (name, served) in served {
        let times = [Some(served.p50_ms), Some(served.p99_ms), served.cold_ms];
        let [p50, p99, cold] = times.map(|ms| ms.map(|ms| format!("{ms:.1}")).unwrap_or_default());
        table.add_row([name.clone(), p50, p99, cold, served.rows_read.to_string(), served.rows.to_string()]);
    }
    table
}
