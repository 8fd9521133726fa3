//! The budgets of a run: an ad server shows one campaign as long as the cluster allows, and every node is asked about
//! another campaign whose budget never ends.
//!
//! The first shows that no more is spent than the budget and its tolerance. The second shows that a node without a
//! majority says no.

use std::sync::Arc;
use std::time::Duration;

use clicktally_chaos_report::{BudgetAnswers, BudgetLimit};
use clicktally_proto::clock::{Clock, SystemClock};
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{MissedTickBehavior, interval};

use crate::allowance::{Allowance, Decision};
use crate::cluster::Cluster;
use crate::cluster_client::ClusterClient;
use crate::eventually::{HANG_MAX, eventually};
use crate::sent::Sent;
use crate::traffic::{BEHIND_S, Gate};
use crate::workload::Workload;

/// The campaign that the ad server shows, with its only ad.
pub const SHOWN: u64 = 9_000_001;
/// The campaign that every node is asked about.
pub(crate) const ENDLESS: u64 = 9_000_002;
/// All campaigns of a run are this one's.
pub const ADVERTISER: u64 = 1;
pub const PRICE_MICROS: i64 = 100_000;
/// More than any run can spend.
pub const ENDLESS_MICROS: i64 = 100_000_000 * 1_000_000;
const CLICKS_PER_S: u64 = 40;
const TICK: Duration = Duration::from_millis(100);
const CLICKS_PER_TICK: u64 = CLICKS_PER_S / 10;
/// An answer and the counts may be so old together.
const TOLERATED_S: u64 = 3;
const ASK_EVERY: Duration = Duration::from_millis(200);
/// A frozen node must not keep the others from being asked.
pub(crate) const ANSWER_DEADLINE: Duration = Duration::from_secs(1);
/// A replica that has not proven to be current for so long must say no (`BudgetRules::staleness_max`).
const STALE_AFTER: Duration = Duration::from_secs(2);

/// A node could not know what was spent: it was cut off from all others, or its clock was wrong. Monotonic times of
/// this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Isolation {
    pub node: u64,
    /// Otherwise its clock was wrong, and it had noticed that.
    pub is_cut_off: bool,
    pub from: Duration,
    pub to: Duration,
}

/// A node allowed a campaign to be shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Yes {
    pub node: u64,
    /// When it was asked, in monotonic time of this process.
    pub asked_at: Duration,
    /// The same by the wall clock, for people.
    pub asked_ms: u64,
    pub valid_for: Duration,
}

/// The answers so far.
#[derive(Debug, Clone, Default)]
pub struct Answers(Arc<Mutex<(BudgetAnswers, Vec<Yes>)>>);

impl Answers {
    pub fn counts(&self) -> BudgetAnswers {
        self.0.lock().0
    }

    pub fn total(&self) -> u64 {
        let BudgetAnswers { serve, throttle, pause, .. } = self.counts();
        serve + throttle + pause
    }

    fn add(&self, decision: Decision, yes: Option<Yes>) {
        let mut answers = self.0.lock();
        let (counts, all) = &mut *answers;
        match decision {
            Decision::Serve => counts.serve += 1,
            Decision::Throttle => counts.throttle += 1,
            Decision::Pause => counts.pause += 1,
        }
        all.extend(yes.filter(|_| decision != Decision::Pause));
    }

    /// The longest life of a positive answer.
    pub fn longest_life(&self) -> Duration {
        self.0.lock().1.iter().map(|yes| yes.valid_for).max().unwrap_or_default()
    }

    /// How long after the beginning of the isolation its node was last asked and said yes.
    pub fn last_yes(&self, isolation: &Isolation) -> Duration {
        let during = |yes: &&Yes| yes.node == isolation.node && yes.asked_at < isolation.to;
        let last = self.0.lock().1.iter().filter(during).map(|yes| yes.asked_at).max();
        last.unwrap_or_default().saturating_sub(isolation.from)
    }

    /// Positive answers by nodes that could not know what was spent.
    pub fn wrong(&self, isolations: &[Isolation]) -> Vec<Yes> {
        self.0
            .lock()
            .1
            .iter()
            .copied()
            .filter(|yes| isolations.iter().any(|isolation| is_wrong(yes, isolation)))
            .collect()
    }
}

/// Questions decide, not answers: a node cannot be blamed for the time that an answer takes.
pub fn is_wrong(yes: &Yes, isolation: &Isolation) -> bool {
    yes.node == isolation.node && yes.asked_at >= isolation.from + STALE_AFTER && yes.asked_at < isolation.to
}

/// What became of the budgets.
pub struct Shown {
    pub limit: BudgetLimit,
    pub answers: Answers,
    /// The clicks of the campaign that was shown.
    pub sent: Sent,
}

/// Where the ad server asks and clicks.
pub(crate) struct AdServer {
    pub(crate) client: ClusterClient,
    /// How far its event times are behind the wall clock.
    pub(crate) behind_s: u64,
    pub(crate) gate: Gate,
}

/// What a run asks and clicks, until it ends.
pub struct BudgetWatch {
    limit: BudgetLimit,
    pub answers: Answers,
    stop: watch::Sender<bool>,
    ad_server: JoinHandle<anyhow::Result<Sent>>,
    questions: Workload<()>,
}

impl BudgetWatch {
    /// Makes both campaigns, and begins. The first one's budget lasts for half of `length`.
    pub async fn start(cluster: &Cluster, length: Duration, gate: Gate) -> anyhow::Result<BudgetWatch> {
        let nodes = cluster.nodes.iter().map(|node| (node.id, node.url.clone())).collect();
        let ad_server = AdServer { client: cluster.client.clone(), behind_s: BEHIND_S, gate };
        BudgetWatch::start_with(&cluster.client, nodes, length / 2, ad_server).await
    }

    /// Makes both campaigns through `client`. `nodes`: the id and the URL of each node that is asked.
    pub(crate) async fn start_with(
        client: &ClusterClient,
        nodes: Vec<(u64, String)>,
        budget_lasts: Duration,
        ad_server: AdServer,
    ) -> anyhow::Result<BudgetWatch> {
        let micros = |seconds: u64| i64::try_from(seconds * CLICKS_PER_S).map(|clicks| clicks * PRICE_MICROS);
        let limit = BudgetLimit {
            currency: "USD".to_owned(),
            budget_micros: micros(budget_lasts.as_secs())?,
            tolerance_micros: micros(TOLERATED_S)?,
        };
        set_terms(client, SHOWN, limit.budget_micros, limit.tolerance_micros).await?;
        set_terms(client, ENDLESS, ENDLESS_MICROS, 0).await?;
        let (stop, answers) = (watch::Sender::new(false), Answers::default());
        let ad_server = spawn_local(show(ad_server, answers.clone(), stop.subscribe()));
        let (client, heard) = (client.clone(), answers.clone());
        let questions = Workload::repeat(ASK_EVERY, async move |()| ask_every_node(&client, &nodes, &heard).await);
        Ok(BudgetWatch { limit, answers, stop, ad_server, questions })
    }

    pub fn answers(&self) -> Answers {
        self.answers.clone()
    }

    /// Returns once all clicks of the first campaign are acknowledged.
    pub async fn end(self) -> anyhow::Result<Shown> {
        self.stop.send_replace(true);
        self.questions.end().await?;
        Ok(Shown { limit: self.limit, answers: self.answers, sent: self.ad_server.await?? })
    }
}

/// As requests write money.
pub fn dollars(micros: i64) -> Value {
    json!({ "amount_micros": micros, "currency": "USD" })
}

/// The body of a request for terms. Amounts are in micros.
pub fn terms(campaign_id: u64, price: i64, budget: i64, tolerance: i64) -> Value {
    json!({
        "campaign_id": campaign_id, "advertiser_id": ADVERTISER, "cost_per_click": dollars(price),
        "budget": dollars(budget), "tolerance": dollars(tolerance),
    })
}

/// Sets the budget of a campaign, at a price of [`PRICE_MICROS`]. The campaign may be shown from here on.
pub async fn set_terms(client: &ClusterClient, campaign_id: u64, budget: i64, tolerance: i64) -> anyhow::Result<()> {
    let terms = terms(campaign_id, PRICE_MICROS, budget, tolerance);
    // A repeated `POST` would be refused if the answer to the first one was lost.
    let path = format!("/v1/campaigns/{campaign_id}");
    eventually("the campaign is there", HANG_MAX, async || client.put(&path, &terms).await).await?;
    eventually("the campaign may be shown", HANG_MAX, async || {
        let allowance = Allowance::ask(client, campaign_id).await?;
        anyhow::ensure!(allowance.decision != Decision::Pause, "{allowance:?}");
        Ok(())
    })
    .await
}

/// Every impression is clicked.
async fn show(
    AdServer { client, behind_s, gate }: AdServer,
    answers: Answers,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<Sent> {
    let (mut sent, mut number) = (Sent::default(), 0);
    let (mut permille, mut holds_until, mut owed) = (0, Duration::ZERO, 0);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !*stop.borrow() {
        ticks.tick().await;
        let _passing = gate.read().await;
        let asked_at = SystemClock.monotonic();
        if asked_at >= holds_until {
            // Without an answer nothing is shown.
            let allowance = Allowance::ask(&client, SHOWN).await.ok();
            permille = allowance.map_or(0, |allowance| allowance.permille);
            holds_until = asked_at + allowance.map_or(Duration::ZERO, |allowance| allowance.valid_for);
            if let Some(allowance) = allowance {
                answers.add(allowance.decision, None);
            }
        }
        owed += CLICKS_PER_TICK * permille;
        let clicks: Vec<Value> = (0..owed / 1_000).map(|_| click(&mut number, behind_s, &mut sent)).collect();
        owed %= 1_000;
        if !clicks.is_empty() {
            // A repeat carries the same ids.
            eventually("clicks are acknowledged", HANG_MAX, async || client.post("/v1/clicks", &json!(clicks)).await)
                .await?;
        }
    }
    Ok(sent)
}

fn click(number: &mut u64, behind_s: u64, sent: &mut Sent) -> Value {
    *number += 1;
    let event_id = format!("shown-{number}");
    let clicked_s = SystemClock.now_ms() / 1_000 - behind_s;
    sent.add_click(SHOWN, event_id.clone(), SHOWN, clicked_s / 60);
    // The loads have no country that lacks a row of its own. Rows are told apart by their users.
    json!({
        "event_id": event_id, "timestamp": clicked_s, "campaign_id": SHOWN, "ad_id": SHOWN, "country": "Atlantis",
        "user_id": event_id,
    })
}

async fn ask_every_node(client: &ClusterClient, nodes: &[(u64, String)], answers: &Answers) {
    let questions = nodes.iter().map(async |(node, url)| {
        let client = client.through(vec![url.clone()]);
        let (asked_at, asked_ms) = (SystemClock.monotonic(), SystemClock.now_ms());
        let answer = tokio::time::timeout(ANSWER_DEADLINE, Allowance::ask(&client, ENDLESS)).await;
        if let Ok(Ok(Allowance { decision, valid_for, .. })) = answer {
            answers.add(decision, Some(Yes { node: *node, asked_at, asked_ms, valid_for }));
        }
    });
    join_all(questions).await;
}
