//! Ad servers divide a budget among themselves, while its leader dies, sleeps, or is cut off.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, bail};
use clicktally_budget::compact::{COMPACT_TYPE, CompactAnswer, CompactQuestion};
use clicktally_chaos::peer_links::{LinkQuality, PeerLinks};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_client::Client;
use clicktally_proto::identity::id_text::TextId;
use futures::future::join_all;
use prost::Message;
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::lease_history::{BUDGET_MICROS, LeaseHistory, LeaseStep};

const AD_SERVERS: usize = 100;
const REQUESTS_OF_EACH: usize = 20;
const REQUESTS: u32 = 2_000;
/// Ad servers whose answers are searched for an order that explains them.
const WATCHED: usize = 5;
const REQUESTS_OF_WATCHED: usize = 12;
/// A node that sleeps answers nothing.
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);
/// Checks of one request, and how many requests a closed lane gets: a million checks.
const CHECKS_OF_EACH: usize = 1_000;
const CLOSED_REQUESTS: u32 = 1_000;
/// How many budgets are divided, each beside another fault. `CLICKTALLY_ROUNDS` says another number.
const ROUNDS: u32 = 3;

/// An ad server that asks each node in turn until one has decided.
struct AdServer {
    http: reqwest::Client,
    urls: Vec<String>,
    /// How often it has sent its last request.
    tries: Cell<u32>,
}

impl AdServer {
    fn new(urls: &[String]) -> AdServer {
        AdServer {
            http: reqwest::Client::builder().timeout(ANSWER_DEADLINE).build().unwrap(),
            urls: urls.to_vec(),
            tries: Cell::new(0),
        }
    }

    async fn ask(&self, path: &str, key: &str, body: &Value) -> (StatusCode, Value) {
        self.tries.set(0);
        eventually("a request is decided", HANG_MAX, async || {
            let mut undecided = "no node answers".to_owned();
            for url in &self.urls {
                self.tries.update(|tries| tries + 1);
                let request = self.http.post(format!("{url}{path}")).header("Idempotency-Key", key).json(body);
                let Ok(response) = request.send().await else { continue };
                let status = response.status();
                let Ok(answer) = response.text().await else { continue };
                if status.is_success() || status == StatusCode::CONFLICT {
                    return Ok((status, serde_json::from_str(&answer).unwrap_or_default()));
                }
                undecided = format!("{status}: {answer}");
            }
            bail!("{undecided}")
        })
        .await
        .unwrap()
    }

    /// Returns the id of the lease; `None` if the budget has less left.
    async fn draw(&self, campaign: &str, micros: i64, life_s: u64, key: &str) -> Option<String> {
        let body = json!({ "campaign_id": campaign, "amount": money(micros), "life_s": life_s });
        let (status, lease) = self.ask("/v1/budget/leases", key, &body).await;
        (status == StatusCode::CREATED).then(|| lease["lease_id"].as_str().context("no lease_id").unwrap().to_owned())
    }

    /// Gives all of it back.
    async fn settle(&self, lease: &str) {
        let (path, body) = (format!("/v1/budget/leases/{lease}/settle"), json!({ "used": money(0) }));
        assert_eq!(self.ask(&path, lease, &body).await.0, StatusCode::NO_CONTENT);
    }
}

fn money(micros: i64) -> Value {
    json!({ "amount_micros": micros, "currency": "USD" })
}

async fn set_budget(trial: &Trial, campaign: &str) {
    let terms = json!({
        "campaign_id": campaign, "advertiser_id": 1, "cost_per_click": money(1), "budget": money(BUDGET_MICROS),
    });
    let set = async || trial.cluster.client.post("/v1/campaigns", &terms).await;
    eventually("the campaign is there", HANG_MAX, set).await.unwrap();
}

/// Every ad server draws one micro at a time. Returns the leases.
async fn divide(urls: &[String], campaign: &str, answered: &Semaphore) -> Vec<String> {
    let draws = (0..AD_SERVERS).map(async |number| {
        let ad_server = AdServer::new(urls);
        let mut leases = Vec::new();
        for request in 0..REQUESTS_OF_EACH {
            leases.extend(ad_server.draw(campaign, 1, 120, &format!("{campaign}-{number}-{request}")).await);
            answered.add_permits(1);
        }
        leases
    });
    join_all(draws).await.into_iter().flatten().collect()
}

/// A few ad servers draw different amounts, and give most of them back.
async fn draw_and_settle(urls: &[String], campaign: &str) -> LeaseHistory {
    let history = LeaseHistory::default();
    let watched = (0..WATCHED).map(async |number| {
        let ad_server = AdServer::new(urls);
        for request in 0..REQUESTS_OF_WATCHED {
            let micros = i64::try_from(2 + (number * 17 + request * 29) % 40).unwrap();
            let mut lease = None;
            let draw = async {
                lease = ad_server.draw(campaign, micros, 120, &format!("{campaign}-{number}-{request}")).await;
                match (&lease, ad_server.tries.get()) {
                    (Some(_), _) => LeaseStep::Drawn(micros),
                    (None, 1) => LeaseStep::Refused(micros),
                    (None, _) => LeaseStep::RefusedInDoubt(micros),
                }
            };
            history.note(number, draw).await;
            if let Some(lease) = lease.filter(|_| request % 4 != 3) {
                let settle = async {
                    ad_server.settle(&lease).await;
                    LeaseStep::GivenBack(micros)
                };
                history.note(number, settle).await;
            }
        }
    });
    join_all(watched).await;
    history
}

/// Whether a node says yes to any of many checks.
async fn serves(url: &str, campaign: &str) -> bool {
    let campaign_id = TextId::of(campaign).unwrap().id;
    let checks = CompactQuestion { campaign_ids: vec![campaign_id; CHECKS_OF_EACH] }.encode_to_vec();
    let asked = reqwest::Client::new().post(format!("{url}/v1/budget/check")).header(CONTENT_TYPE, COMPACT_TYPE);
    let answered = asked.body(checks).send().await.unwrap().error_for_status().unwrap();
    let answers = CompactAnswer::decode(answered.bytes().await.unwrap()).unwrap().serve_permille;
    assert_eq!(answers.len(), CHECKS_OF_EACH);
    answers.into_iter().any(|serve_permille| serve_permille > 0)
}

async fn the_risk_follows_from_its_inputs(trial: &Trial, campaign: &str) {
    let question = json!({ "campaign_id": campaign, "explain": true });
    let ask = async || {
        let answer = trial.cluster.client.post("/v1/budget/check", &question).await?["results"][0].take();
        anyhow::Ok((answer["risk"]["blind_ms"].as_u64().context("the node does not know its blind time")?, answer))
    };
    let (blind_ms, answer) = eventually("a check is explained", HANG_MAX, ask).await.unwrap();
    let micros = |money: &Value| money["amount_micros"].as_u64().unwrap();
    let unseen = (micros(&answer["risk"]["velocity_per_s"]) * blind_ms).div_ceil(1_000);
    assert_eq!(micros(&answer["at_risk"]), unseen + micros(&answer["risk"]["leased"]), "{answer}");
}

/// In the midst of the requests. A leader that sleeps or is cut off comes back when others have decided many of them.
/// `CLICKTALLY_PAUSE_S` says for how long it sleeps at least.
async fn disturb(trial: &mut Trial, links: &PeerLinks, round: u32, answered: &Semaphore) {
    let some = async |requests: u32| answered.acquire_many(requests).await.unwrap().forget();
    some(1 + round * 613 % (REQUESTS / 2)).await;
    let leader = trial.leader().await.unwrap();
    let node = trial.cluster.node(leader).unwrap();
    match round % 3 {
        0 => node.kill().await,
        1 => {
            node.pause();
            let pause_s = std::env::var("CLICKTALLY_PAUSE_S").map_or(0, |seconds| seconds.parse().unwrap());
            tokio::join!(some(REQUESTS / 4), tokio::time::sleep(Duration::from_secs(pause_s)));
            node.resume();
        }
        _ => {
            links.set_around(leader, LinkQuality { is_cut: true, ..LinkQuality::default() });
            some(REQUESTS / 4).await;
            links.set_around(leader, LinkQuality::default());
        }
    }
}

#[tokio::test]
async fn a_budget_is_divided_exactly_once_whatever_happens_to_its_leader() {
    let options = ClusterOptions { has_doors: true, ..ClusterOptions::default() };
    let mut trial = Trial::prepare(options).await.unwrap();
    let links = PeerLinks::open(&trial.cluster).await.unwrap();
    trial.cluster.start().await.unwrap();
    let urls = trial.cluster.client.urls.clone();
    let rounds = std::env::var("CLICKTALLY_ROUNDS").map_or(ROUNDS, |rounds| rounds.parse().unwrap());
    for round in 0..rounds {
        let (divided, watched) = (format!("viral-{round}"), format!("watched-{round}"));
        set_budget(&trial, &divided).await;
        set_budget(&trial, &watched).await;
        // Counts the answers.
        let answered = Semaphore::new(0);
        let (leases, history, ()) = tokio::join!(
            divide(&urls, &divided, &answered),
            draw_and_settle(&urls, &watched),
            disturb(&mut trial, &links, round, &answered)
        );
        let distinct: BTreeSet<&String> = leases.iter().collect();
        assert_eq!((leases.len(), distinct.len()), (100, 100), "round {round}: the budget is for a hundred leases");
        assert!(
            history.is_linearizable(),
            "round {round}: no order of the requests explains their answers: {history:?}"
        );
        // The node that answers may be the one that was cut off.
        eventually("all of the budget is leased", HANG_MAX, async || {
            let status = trial.cluster.client.get(&format!("/v1/campaigns/{divided}/budget")).await?;
            let micros = ["spent", "leased", "remaining"].map(|part| status[part]["amount_micros"].as_i64());
            anyhow::ensure!(micros == [Some(0), Some(BUDGET_MICROS), Some(0)], "round {round}: {status}");
            Ok(())
        })
        .await
        .unwrap();
        for node in trial.cluster.nodes.iter_mut().filter(|node| !node.is_running()) {
            node.start(&[]).await.unwrap();
        }
        trial.cluster.wait_ready().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "long"]
async fn the_leases_of_a_dead_ad_server_come_back_and_budgets_close_where_nothing_more_is_heard() {
    let mut trial = Trial::start().await.unwrap();
    set_budget(&trial, "quiet").await;
    let urls = trial.cluster.client.urls.clone();
    let dead = AdServer::new(&urls);
    let mut leases = BTreeSet::new();
    // More than the budget has at a time. The ad server settles none of them.
    for request in 0.. {
        leases.extend(dead.draw("quiet", 1, 1, &request.to_string()).await);
        if leases.len() > 2 * usize::try_from(BUDGET_MICROS).unwrap() {
            break;
        }
    }

    let client = Client::new(&urls, None).unwrap();
    let until = async |expected| {
        let is_reached = async || {
            anyhow::ensure!(client.may_serve("quiet") == expected, "the client does not answer {expected}");
            Ok(())
        };
        eventually("the client follows the budget", HANG_MAX, is_reached).await.unwrap();
    };
    until(true).await;
    the_risk_follows_from_its_inputs(&trial, "quiet").await;

    // The last node has no majority, and hears of no spend. Once its yes has expired, it says none again.
    let mut nodes = trial.cluster.nodes.iter_mut();
    let last = nodes.next().unwrap();
    for node in nodes {
        node.kill().await;
    }
    while serves(&last.url, "quiet").await {}
    for request in 0..CLOSED_REQUESTS {
        assert!(!serves(&last.url, "quiet").await, "request {request} after the lane was closed");
    }
    last.kill().await;
    until(false).await;
}
