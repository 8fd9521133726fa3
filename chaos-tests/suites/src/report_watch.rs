//! The reports of a run: an advertiser asks one node after the other for the hours of its busiest ad.
//!
//! A node may refuse, and may be behind. But no answer has more clicks than were sent, none has fewer than an answer
//! of the same or an earlier revision, and the last one is exact.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::parse_time;
use serde_json::Value;

use crate::click_audit::{ClickAudit, Found};
use crate::cluster_client::ClusterClient;
use crate::eventually::while_it_progresses;
use crate::oracle::Counts;
use crate::workload::Workload;

const ASK_EVERY: Duration = Duration::from_millis(500);
const HOUR_S: u64 = 3_600;
/// Longer than any run.
const HOURS: u64 = 48;

/// In this order, the clicks of one hour never fall.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub hour: u64,
    pub revision: u64,
    pub clicks: u64,
}

#[derive(Debug, Default)]
pub struct ReadReports {
    answers: u64,
    rows: BTreeSet<Row>,
}

#[derive(Debug, Clone, Copy)]
pub struct Question {
    ad_id: u64,
    from_s: u64,
}

impl Question {
    /// Its range begins before the oldest event time of a run that starts now.
    pub fn about(ad_id: u64) -> Question {
        Question { ad_id, from_s: (SystemClock.now_ms() / 1_000 / HOUR_S - 1) * HOUR_S }
    }

    pub fn start(self, client: ClusterClient) -> Workload<ReadReports> {
        let mut urls = client.urls.clone();
        Workload::repeat(ASK_EVERY, async move |read: &mut ReadReports| {
            urls.rotate_left(1);
            if let Ok(rows) = self.ask(&client.through(urls.clone())).await {
                read.answers += 1;
                read.rows.extend(rows);
            }
        })
    }

    async fn ask(self, client: &ClusterClient) -> anyhow::Result<Vec<Row>> {
        let (Question { ad_id, from_s }, to_s) = (self, self.from_s + HOURS * HOUR_S);
        let report = client.get(&format!("/v1/reports?ad_id={ad_id}&from={from_s}&to={to_s}&granularity=hour")).await?;
        let row = |row: &Value| {
            let hour = parse_time(row["start"].as_str()?)? / 1_000 / HOUR_S;
            Some(Row { hour, revision: row["revision"].as_u64()?, clicks: row["net_clicks"].as_u64()? })
        };
        let rows = report["rows"].as_array().and_then(|rows| rows.iter().map(row).collect());
        rows.with_context(|| format!("this is no report: {report}"))
    }

    /// For a cluster at rest, before its days are billed.
    pub async fn check(self, read: &ReadReports, audit: &ClickAudit, sent: &Counts) -> Found {
        let mut expected: BTreeMap<u64, u64> = BTreeMap::new();
        for ((_, minute), clicks) in sent.range((self.ad_id, 0)..=(self.ad_id, u64::MAX)) {
            *expected.entry(minute / 60).or_default() += clicks;
        }
        let mut details = contradictions(&read.rows, &expected);
        let is_exact = while_it_progresses("the report is exact", audit.patience, async || {
            let rows = self.ask(&audit.client).await?;
            let found: BTreeMap<u64, u64> =
                rows.iter().filter(|row| row.clicks > 0).map(|row| (row.hour, row.clicks)).collect();
            anyhow::ensure!(found == expected, "it has {found:?} clicks by hour, and {expected:?} were sent");
            Ok(())
        });
        details.extend(is_exact.await.err().map(|error| format!("{error:#}")));
        (format!("{} reports with {} different rows", read.answers, read.rows.len()), details)
    }
}

/// `expected` has the clicks that were sent in each hour.
pub fn contradictions(rows: &BTreeSet<Row>, expected: &BTreeMap<u64, u64>) -> Vec<String> {
    let too_many = rows.iter().filter(|row| row.clicks > expected.get(&row.hour).copied().unwrap_or(0));
    let pairs = rows.iter().zip(rows.iter().skip(1)).filter(|(row, next)| row.hour == next.hour);
    let torn = pairs.filter(|(row, next)| next.clicks < row.clicks || next.revision == row.revision);
    let too_many = too_many.map(|row| format!("{row:?} has more clicks than were sent"));
    too_many.chain(torn.map(|(row, next)| format!("{row:?} and {next:?} cannot both be right"))).collect()
}
