//! Looks at the cluster once a second, from the beginning of a run to its end.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_chaos_report::Sample;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::parse_time;
use futures::future::join_all;
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::budget_watch::{Answers, SHOWN};
use crate::checks::Invariant;
use crate::checks::ct2_offset_chain::OffsetChain;
use crate::click_audit::Checked;
use crate::cluster_client::{ClusterClient, ClusterView};
use crate::traffic::Acknowledged;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A frozen node must not hide the others.
const ANSWER_DEADLINE: Duration = Duration::from_millis(800);

/// What is looked at.
pub struct Observed {
    pub client: ClusterClient,
    pub acknowledged: Acknowledged,
    /// `None` if the run watches no budget.
    pub answers: Option<Answers>,
    /// Others have had clicks counted before the run.
    pub is_shared: bool,
}

/// What was seen.
pub struct Seen {
    pub samples: Vec<Sample>,
    /// CT-2: how offsets and epochs have moved.
    pub chain: Checked,
}

pub struct Observer {
    stop: watch::Sender<bool>,
    looks: JoinHandle<Seen>,
}

impl Observer {
    pub fn start(observed: Observed) -> Observer {
        let stop = watch::Sender::new(false);
        let looks = tokio::spawn(observe(observed, stop.subscribe()));
        Observer { stop, looks }
    }

    pub async fn end(self) -> anyhow::Result<Seen> {
        self.stop.send_replace(true);
        Ok(self.looks.await?)
    }
}

async fn observe(observed: Observed, stop: watch::Receiver<bool>) -> Seen {
    let (mut samples, mut counted_before) = (Vec::new(), (!observed.is_shared).then_some(0));
    // Offsets begin anew with each adopted topic.
    let mut chains: BTreeMap<usize, OffsetChain> = BTreeMap::new();
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // The last look comes after the end, so that the samples reach to it.
        let is_last = *stop.borrow();
        let views = observed.views().await;
        for view in &views {
            chains.entry(view.groups.iter().map(|group| group.adopted_logs.len()).sum()).or_default().observe(view);
        }
        let newest = views.into_iter().max_by_key(read);
        let before = *counted_before.get_or_insert_with(|| newest.as_ref().map_or(0, counted));
        samples.push(observed.sample(newest.as_ref(), before).await);
        if is_last {
            let compared = format!("{} looks at every node", samples.len());
            let violations = chains.into_values().flat_map(OffsetChain::finish).collect();
            let chain = Checked { invariant: Invariant::OffsetChain, compared, violations };
            return Seen { samples, chain };
        }
        ticks.tick().await;
    }
}

/// Distinct valid clicks in committed checkpoints, over all shards.
fn counted(view: &ClusterView) -> u64 {
    view.shards().values().map(|shard| shard.outcomes.counted).sum()
}

/// Clicks that committed checkpoints have read, over all shards.
fn read(view: &ClusterView) -> u64 {
    view.shards().values().map(|shard| shard.outcomes.read).sum()
}

impl Observed {
    async fn views(&self) -> Vec<ClusterView> {
        let asked = self.client.urls.iter().map(|url| timeout(ANSWER_DEADLINE, self.client.cluster_as_seen_by(url)));
        join_all(asked).await.into_iter().flatten().flatten().collect()
    }

    async fn sample(&self, view: Option<&ClusterView>, counted_before: u64) -> Sample {
        let at_ms = SystemClock.now_ms();
        let shards = view.map(ClusterView::shards);
        let shards = shards.as_ref().map(|shards| shards.values());
        let watermark = shards.clone().and_then(|mut shards| {
            shards.try_fold(u64::MAX, |slowest, shard| Some(slowest.min(parse_time(&shard.watermark)?)))
        });
        let (halted_parts, spend_micros) = tokio::join!(halted_parts(&self.client), self.spend_micros());
        Sample {
            at_ms,
            clicks_sent: self.acknowledged.clicks(),
            clicks_counted: view.map(|view| counted(view).saturating_sub(counted_before)),
            lag_records: shards.and_then(|shards| shards.map(|shard| shard.lag_records).sum()),
            watermark_delay_ms: watermark.map(|watermark| at_ms.saturating_sub(watermark)),
            answers: self.answers.as_ref().map(Answers::counts).unwrap_or_default(),
            spend_micros,
            halted_parts,
        }
    }

    async fn spend_micros(&self) -> Option<i64> {
        self.answers.as_ref()?;
        let path = format!("/v1/campaigns/{SHOWN}/budget");
        let status = timeout(ANSWER_DEADLINE, self.client.get(&path)).await.ok()?.ok()?;
        status["gross_spent"]["amount_micros"].as_i64()
    }
}

/// The parts that any node reports to have halted, by name, such as `shard 3`.
pub async fn halted_parts(client: &ClusterClient) -> Vec<String> {
    let asked = client.urls.iter().map(|url| timeout(ANSWER_DEADLINE, client.get_from(url, "/readyz")));
    let answers: Vec<Value> = join_all(asked).await.into_iter().flatten().flatten().collect();
    let mut parts: Vec<String> = answers.iter().flat_map(names_of_halted).collect();
    parts.sort();
    parts.dedup();
    parts
}

pub(crate) fn names_of_halted(health: &Value) -> Vec<String> {
    let name = |part: &Value| {
        let name = part["part"].as_str()?;
        Some(part["number"].as_u64().map_or_else(|| name.to_owned(), |number| format!("{name} {number}")))
    };
    health["halted"].as_array().into_iter().flatten().filter_map(name).collect()
}
