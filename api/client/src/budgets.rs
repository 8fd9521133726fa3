//! Keeps fresh answers for the campaigns that the program asks about.

use std::collections::HashMap;
use std::time::Duration;

use clicktally_budget::compact::CAMPAIGNS_MAX as CAMPAIGNS_PER_REQUEST;
use clicktally_budget::{BudgetDecision, KeptAnswer};
use clicktally_proto::identity::id_text::id_of;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::nodes::{Nodes, draw_permille};
use super::report::{ReportKind, Reporter};

/// An answer lasts a second. So after a request that runs into its deadline, another node can still answer in time.
const REFRESH: Duration = Duration::from_millis(400);
const DEADLINE: Duration = Duration::from_millis(500);
const CAMPAIGNS_MAX: usize = 10_000;
/// While one request cannot name all campaigns, the unknown ones and those idle for so long are forgotten.
const IDLE: Duration = Duration::from_secs(600);

/// Times are counted from the start of the client.
struct Campaign {
    asked_at: Duration,
    answer: Option<KeptAnswer>,
    is_unknown: bool,
}

#[derive(Default)]
struct Followed {
    campaigns: HashMap<String, Campaign>,
    /// The ids of the campaigns that no check has named yet.
    new: Vec<String>,
    is_closed: bool,
}

#[derive(Clone)]
pub(super) struct Budgets {
    followed: watch::Sender<Followed>,
    begun: Instant,
    reporter: Reporter,
}

impl Budgets {
    pub(super) fn start(nodes: Nodes, reporter: Reporter) -> Budgets {
        let budgets = Budgets { followed: watch::Sender::default(), begun: Instant::now(), reporter };
        tokio::spawn(budgets.clone().run(nodes));
        budgets
    }

    pub(super) fn may_serve(&self, id: &str) -> bool {
        let answer = self.follow(id).ok().flatten();
        answer.is_some_and(|answer| draw_permille() < answer.unreached_at(self.begun.elapsed()).serve_permille().into())
    }

    pub(super) async fn prepare(&self, ids: &[&str], wait: Duration) -> bool {
        let faults = ids.iter().filter(|id| self.follow(id).is_err()).count();
        let is_ready = |followed: &Followed| {
            ids.iter().filter_map(|id| followed.campaigns.get(*id)).all(|campaign| campaign.answer.is_some())
        };
        timeout(wait, self.followed.subscribe().wait_for(is_ready)).await.is_ok() && faults == 0
    }

    pub(super) fn close(&self) {
        self.followed.send_modify(|followed| followed.is_closed = true);
    }

    /// The last answer about a campaign, which is followed from now on. A fault is reported.
    fn follow(&self, id: &str) -> Result<Option<KeptAnswer>, ()> {
        let (asked_at, mut outcome) = (self.begun.elapsed(), Ok(None));
        self.followed.send_if_modified(|followed| {
            if followed.is_closed {
                outcome = Err("the client is closed".to_owned());
            } else if let Some(campaign) = followed.campaigns.get_mut(id) {
                (campaign.asked_at, outcome) = (asked_at, Ok(campaign.answer));
            } else if let Err(fault) = id_of(id) {
                outcome = Err(format!("a campaign id {fault}"));
            } else if followed.campaigns.len() >= CAMPAIGNS_MAX {
                outcome = Err(format!("{id:?} is not served: a client follows at most {CAMPAIGNS_MAX} campaigns"));
            } else {
                followed.campaigns.insert(id.to_owned(), Campaign { asked_at, answer: None, is_unknown: false });
                followed.new.push(id.to_owned());
                return true;
            }
            false
        });
        outcome.map_err(|fault| self.reporter.tell(ReportKind::Refused, fault, None))
    }

    async fn run(self, mut nodes: Nodes) {
        let (mut changes, mut refresh_at) = (self.followed.subscribe(), Instant::now());
        loop {
            sleep_until(nodes.ready_at()).await;
            drop(
                timeout_at(refresh_at, changes.wait_for(|followed| followed.is_closed || !followed.new.is_empty()))
                    .await,
            );
            if self.followed.borrow().is_closed {
                return;
            }
            let (mut ids, now) = (Vec::new(), Instant::now());
            self.followed.send_modify(|followed| {
                ids = std::mem::take(&mut followed.new);
                if now >= refresh_at {
                    let are_few = followed.campaigns.len() <= CAMPAIGNS_PER_REQUEST;
                    followed.campaigns.retain(|_, campaign| {
                        are_few || (!campaign.is_unknown && now - self.begun < campaign.asked_at + IDLE)
                    });
                    (ids, refresh_at) = (followed.campaigns.keys().cloned().collect(), now + REFRESH);
                }
            });
            for ids in ids.chunks(CAMPAIGNS_PER_REQUEST) {
                if !self.ask(&mut nodes, ids).await {
                    break;
                }
            }
        }
    }

    async fn ask(&self, nodes: &mut Nodes, ids: &[String]) -> bool {
        let asked_at = self.begun.elapsed();
        let answer = nodes.post("/v1/budget/check", json!({ "campaign_ids": ids }).to_string(), DEADLINE, None).await;
        let results = answer.list("results");
        if answer.status != 200 || results.len() != ids.len() {
            if let Some(cause) = nodes.note_failure(&answer, REFRESH) {
                let detail = format!("no ads are served once the last answers end: {cause}");
                self.reporter.tell(ReportKind::Delayed, detail, None);
            }
            return false;
        }
        nodes.note_success();
        let mut unknown = Vec::new();
        self.followed.send_modify(|followed| {
            for (id, result) in ids.iter().zip(results) {
                let Some(campaign) = followed.campaigns.get_mut(id) else { continue };
                let is_first = campaign.answer.replace(kept(result, asked_at)).is_none();
                campaign.is_unknown = result["reason"] == "unknown_campaign";
                unknown.extend((is_first && campaign.is_unknown).then_some(id));
            }
        });
        for id in unknown {
            let detail = format!("the campaign {id:?} does not exist, or the key does not list it");
            self.reporter.tell(ReportKind::Warned, detail, None);
        }
        // A node that allows nothing may be cut off from the others.
        if results.iter().all(|result| result["decision"] == "pause") {
            nodes.turn();
        }
        true
    }
}

fn kept(result: &Value, asked_at: Duration) -> KeptAnswer {
    let number = |field: &str| result[field].as_u64().unwrap_or(0);
    let permille = match result["decision"].as_str() {
        Some("serve") => 1_000,
        Some("throttle") => u32::try_from(number("serve_permille")).unwrap_or(0),
        _ => 0,
    };
    let [valid_for, grace] = ["valid_for_ms", "grace_ms"].map(|field| Duration::from_millis(number(field)));
    KeptAnswer { decision: BudgetDecision::of_permille(permille), asked_at, valid_for, grace }
}
