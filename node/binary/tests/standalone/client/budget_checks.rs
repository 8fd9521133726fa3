//! The client beside nodes that answer, are silent, and die.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use clicktally_budget::compact::{CompactAnswer, CompactQuestion};
use clicktally_client::{BudgetClient, BudgetDecision, ClientError};
use clicktally_embedded::port;
use futures::future::join_all;
use prost::Message;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Longer than any test takes.
const LONG_MS: u32 = 3_600_000;
const HANG_MAX: Duration = Duration::from_secs(60);

struct Node {
    url: String,
    asked: Arc<AtomicUsize>,
    serving: JoinHandle<()>,
}

impl Node {
    /// Answers every campaign alike.
    async fn start(serve_permille: u32, valid_for_ms: u32, grace_ms: u32) -> Node {
        let asked = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&asked);
        let answer = move |body: Bytes| {
            let campaigns = CompactQuestion::decode(body).unwrap().campaign_ids.len();
            count.fetch_add(campaigns, Ordering::Relaxed);
            let answer = CompactAnswer {
                serve_permille: vec![serve_permille; campaigns],
                valid_for_ms: vec![valid_for_ms; campaigns],
                grace_ms: vec![grace_ms; campaigns],
                remaining_micros: vec![0; campaigns],
            };
            std::future::ready(answer.encode_to_vec())
        };
        Node::serve(Router::new().route("/v1/budget/check", post(answer)), asked).await
    }

    async fn silent() -> Node {
        let never = async || std::future::pending::<()>().await;
        Node::serve(Router::new().route("/v1/budget/check", post(never)), Arc::default()).await
    }

    async fn serve(router: Router, asked: Arc<AtomicUsize>) -> Node {
        // The kernel could give the port of a stopped node to the node of another test.
        let listener = TcpListener::bind(("127.0.0.1", port::choose_free().unwrap())).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let serving = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Node { url, asked, serving }
    }
}

/// Asks until a busy machine has answered in time.
async fn until(client: &BudgetClient, campaign: &str, expected: BudgetDecision) {
    ask_until(client, campaign, &format!("the decision is {expected:?}"), |decision| decision == expected).await;
}

/// An answer from memory awaits nothing, so the loop yields: otherwise neither the nodes nor the deadline would run.
async fn ask_until(client: &BudgetClient, campaign: &str, what: &str, is_reached: impl Fn(BudgetDecision) -> bool) {
    let asking = async {
        while !is_reached(client.check(campaign).await.unwrap()) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(HANG_MAX, asking).await.unwrap_or_else(|_| panic!("never: {what}"));
}

#[tokio::test]
async fn an_answer_serves_every_question_until_its_end() {
    let node = Node::start(1_000, LONG_MS, 0).await;
    let client = BudgetClient::new([&node.url]).unwrap();
    until(&client, "spring", BudgetDecision::Serve).await;
    let asked = node.asked.load(Ordering::Relaxed);
    let decisions = join_all((0..1_000).map(|_| client.check("spring"))).await;
    assert!(decisions.iter().all(|decision| *decision == Ok(BudgetDecision::Serve)));
    assert_eq!(node.asked.load(Ordering::Relaxed), asked);
    assert!(client.check("").await.is_err());
}

#[tokio::test]
async fn a_longer_deadline_waits_for_a_far_node() {
    let far = async || {
        tokio::time::sleep(Duration::from_millis(150)).await;
        let (serve_permille, valid_for_ms) = (vec![1_000], vec![LONG_MS]);
        CompactAnswer { serve_permille, valid_for_ms, grace_ms: vec![0], remaining_micros: vec![0] }.encode_to_vec()
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/v1/budget/check", post(far))).await });
    let client = BudgetClient::with_deadline([url], None, HANG_MAX).unwrap();
    assert_eq!(client.check("spring").await, Ok(BudgetDecision::Serve));
}

#[tokio::test]
async fn a_silent_node_is_passed_by() {
    let (silent, node) = (Node::silent().await, Node::start(1_000, LONG_MS, 0).await);
    let client = BudgetClient::new([&silent.url, &node.url]).unwrap();
    until(&client, "spring", BudgetDecision::Serve).await;
}

#[tokio::test]
async fn without_any_node_the_answer_is_pause() {
    let node = Node::start(1_000, 1, 0).await;
    let client = BudgetClient::new([&node.url]).unwrap();
    // The answers hold for a millisecond, so they may be over when they arrive.
    ask_until(&client, "spring", "the node is asked", |_| node.asked.load(Ordering::Relaxed) > 0).await;
    node.serving.abort();
    until(&client, "spring", BudgetDecision::Pause).await;
    assert_eq!(client.check("never asked").await, Ok(BudgetDecision::Pause));
    let no_nodes: [&str; 0] = [];
    assert!(matches!(BudgetClient::new(no_nodes), Err(ClientError::NoNode)));
}

#[tokio::test]
async fn without_any_node_a_tolerance_allows_a_part() {
    let node = Node::start(1_000, 1, LONG_MS).await;
    let client = BudgetClient::new([&node.url]).unwrap();
    ask_until(&client, "spring", "the node is asked", |_| node.asked.load(Ordering::Relaxed) > 0).await;
    node.serving.abort();
    until(&client, "spring", BudgetDecision::Throttle { serve_permille: 500 }).await;
}
