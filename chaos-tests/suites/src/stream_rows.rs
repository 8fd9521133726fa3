//! The rows that the stream has counted, read where a user finds them.
//!
//! A cluster that publishes blocks writes a minute to PostgreSQL only when it is final. So the minutes that PostgreSQL
//! has in full are read with SQL, which checks the blocks, and the recent ones from `GET /v1/reports`.
//! The route's `clicks` follow live verdicts, so the stream's count is its `net_clicks`.

use std::ops::RangeInclusive;

use anyhow::Context;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::WINDOW_MS;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::text::time::parse_time;
use serde_json::Value;

use crate::cluster_client::ClusterClient;
use crate::database::{AdMinute, Database, ShownCosts};
use crate::eventually::{HANG_MAX, eventually};
use crate::oracle::Counts;

/// No setting keeps a window open for this long, or accepts a click that is dated this far ahead.
const RECENT_MINUTES_MAX: u64 = 6 * 60;
const LABELS: [&str; 4] = ["device_type", "country", "region", "ad_format"];
/// A busy debug build answers a page of this size well within the deadline of a request.
const PAGE_ROWS: u32 = 3_000;

/// Where the rows of minutes that are not final yet are read.
#[derive(Debug, Clone)]
pub enum RecentRows {
    /// The cluster publishes every revision, so PostgreSQL must have them too.
    Table,
    Route,
    /// Others use the cluster too, so only these campaigns are asked for.
    RouteForCampaigns(RangeInclusive<u64>),
}

pub struct StreamRows<'a> {
    pub client: &'a ClusterClient,
    pub database: &'a Database,
    pub recent: RecentRows,
}

impl StreamRows<'_> {
    /// One row for each minute, ad, campaign and combination of labels. Each read is repeated until it succeeds, and
    /// has a deadline of its own, because the number of pages follows the size of the load.
    pub async fn all(&self) -> anyhow::Result<Vec<AdMinute>> {
        let first_recent =
            eventually("the final minutes are known", HANG_MAX, async || self.first_recent_minute().await).await?;
        let mut rows = eventually("the table is read", HANG_MAX, async || self.database.ad_minutes().await).await?;
        let Some(first_recent) = first_recent else { return Ok(rows) };
        rows.retain(|row| row.minute.unsigned_abs() < first_recent);
        let by_minute = format!("granularity=minute&dimensions=campaign,ad,{}", LABELS.join(","));
        let first = self.report_path(first_recent, &by_minute);
        let mut next = Some(first.clone());
        while let Some(path) = next {
            let page = eventually("a page of rows is read", HANG_MAX, async || self.client.get(&path).await).await?;
            for row in rows_of(&page)? {
                rows.push(row_of(row).with_context(|| format!("this is not a row of a report: {row}"))?);
            }
            next = page["next"].as_str().map(|cursor| format!("{first}&cursor={cursor}"));
        }
        Ok(rows)
    }

    /// The valid clicks of all rows. It is cheap enough to be polled.
    pub async fn clicks(&self) -> anyhow::Result<u64> {
        let Some(first_recent) = self.first_recent_minute().await? else {
            return self.database.clicks_before(None).await;
        };
        let totals = self.client.get(&self.report_path(first_recent, "granularity=total")).await?;
        let recent: u64 = rows_of(&totals)?.iter().filter_map(|row| row["net_clicks"].as_u64()).sum();
        Ok(self.database.clicks_before(Some(first_recent)).await? + recent)
    }

    /// PostgreSQL has the final rows of all groups before this minute.
    pub async fn complete_before(&self) -> anyhow::Result<u64> {
        self.database.complete_before(self.client.cluster().await?.groups.len()).await
    }

    /// The first minute that the route is asked for. `None` if PostgreSQL answers for all minutes.
    async fn first_recent_minute(&self) -> anyhow::Result<Option<u64>> {
        if matches!(self.recent, RecentRows::Table) {
            return Ok(None);
        }
        Ok(Some(self.complete_before().await?.max(SystemClock.now_ms() / WINDOW_MS - RECENT_MINUTES_MAX)))
    }

    /// The first page of a report from this minute on.
    fn report_path(&self, from: u64, parameters: &str) -> String {
        let subject = match self.recent.clone() {
            RecentRows::RouteForCampaigns(ids) => {
                format!("campaign_ids={}", Vec::from_iter(ids.map(|id| id.to_string())).join(","))
            }
            RecentRows::Table | RecentRows::Route => "all_campaigns=true".to_owned(),
        };
        let to = SystemClock.now_ms() / WINDOW_MS + RECENT_MINUTES_MAX;
        format!("/v1/reports?{subject}&from={}&to={}&limit={PAGE_ROWS}&{parameters}", from * 60, to * 60)
    }
}

fn rows_of(page: &Value) -> anyhow::Result<&Vec<Value>> {
    page["rows"].as_array().context("the report has no rows")
}

/// Sums the valid clicks by ad and minute. Rows without a valid click are left out, as in a recount.
pub fn counts_of(rows: &[AdMinute]) -> Counts {
    let mut counts = Counts::new();
    for row in rows.iter().filter(|row| row.clicks > 0) {
        *counts.entry((row.ad_id.unsigned_abs(), row.minute.unsigned_abs())).or_default() += row.clicks.unsigned_abs();
    }
    counts
}

fn row_of(row: &Value) -> Option<AdMinute> {
    let id = |field: &str| i64::try_from(id_of(row[field].as_str()?).ok()?).ok();
    let label = |field: &str| row[field].as_str().filter(|label| *label != "none").unwrap_or_default();
    let average_cost_micros = row["average_cost_per_click"]["amount_micros"].as_i64();
    Some(AdMinute {
        minute: i64::try_from(parse_time(row["start"].as_str()?)? / WINDOW_MS).ok()?,
        ad_id: id("ad")?,
        campaign_id: id("campaign")?,
        clicks: row["net_clicks"].as_i64()?,
        invalid_clicks: row["general_invalid_clicks"].as_i64()?,
        revision: row["revision"].as_i64()?,
        state: row["state"].as_str()?.to_owned(),
        unique_users: row["unique_users"].as_i64(),
        shown_costs: if row["spend"].is_null() {
            ShownCosts::Nothing
        } else {
            ShownCosts::Average(average_cost_micros)
        },
        labels: LABELS.map(label).join("/"),
        ..AdMinute::default()
    })
}
