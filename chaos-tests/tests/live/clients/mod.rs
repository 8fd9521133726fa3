//! The clients for Python, Node.js and Rust pass the same scenarios, on a real node behind a proxy.

mod drivers;
mod proxy;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click::shared_id::holds_macro;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};

use self::drivers::{Driver, Installed, Language};
use self::proxy::{Mood, Proxy};
use crate::access::create;
use crate::credits::money;
use crate::programs::{PROJECT, printed};

const LANGUAGES: [Language; 3] = [Language::Python, Language::JavaScript, Language::Rust];

struct Bench {
    trial: Trial,
    installed: Installed,
    key: String,
}

impl Bench {
    async fn start() -> Bench {
        let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
        let file = trial.folder().join("access.toml");
        let (_, operator_key) = create(&file, &["ops", "--role=operator"]).await;
        let (_, key) = create(&file, &["ads", "--role=ad_server"]).await;
        trial.cluster.start_nodes(&[("CLICKTALLY_ACCESS__FILE", file.to_str().unwrap())]).await.unwrap();
        trial.cluster.client = trial.cluster.client.with_key(&operator_key).unwrap();
        let installed = Installed::at(trial.folder()).await;
        trial.cluster.wait_ready().await.unwrap();
        Bench { trial, installed, key }
    }

    async fn create(&self, campaign: &str, delivery: Value) {
        let terms = json!({
            "advertiser_id": "acme", "cost_per_click": money(1_000), "budget": money(1_000_000_000_000), "delivery": delivery,
        });
        let put = async || self.trial.cluster.client.put(&format!("/v1/campaigns/{campaign}"), &terms).await;
        self.trial.until("the campaign exists", put).await.unwrap();
    }

    /// Waits until the campaign's report has this figure, which must never be exceeded.
    async fn until_counted(&self, campaign: &str, figure: &str, expected: usize) {
        let hour_s = SystemClock.now_ms() / 3_600_000 * 3_600;
        let (from, to) = (hour_s - 3_600, hour_s + 7_200);
        let report = format!("/v1/reports?campaign_id={campaign}&from={from}&to={to}&granularity=total");
        let is_counted = async || {
            let counted = self.trial.cluster.client.get(&report).await?["rows"][0][figure].as_u64().unwrap_or(0);
            assert!(counted <= expected as u64, "{campaign} has {counted} {figure}, and not {expected}");
            anyhow::ensure!(counted == expected as u64, "{campaign} has {counted} of {expected} {figure}");
            Ok(())
        };
        self.trial.until("all is counted", is_counted).await.unwrap();
    }
}

/// A campaign that is newly paced is shown to few.
fn paced() -> Value {
    json!({
        "time_zone": "UTC", "begins_at": "at_once", "ends_at": "never", "hours": "always",
        "daily_budget": money(1_000_000_000), "pacing": "even",
    })
}

/// Asks a thousand times, until the number of yeses is in the range.
async fn until_served(driver: &mut Driver, campaign: &str, permille: std::ops::RangeInclusive<usize>) {
    let served = async {
        while !permille.contains(&driver.call("may_serve", json!(campaign), 1_000).await) {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(HANG_MAX, served).await.unwrap_or_else(|_| panic!("{campaign} is not served at {permille:?}"));
}

async fn requests_are_few(bench: &Bench, language: Language) {
    let (campaign, proxy) = (&format!("{language:?}-few"), Proxy::start(&bench.trial.cluster.nodes[0].url).await);
    bench.create(campaign, Value::Null).await;
    let mut driver = Driver::start(language, &bench.installed, &[&proxy.url], &bench.key, 100_000);
    until_served(&mut driver, campaign, 1_000..=1_000).await;
    let (began, before) = (SystemClock.monotonic(), proxy.requests("/v1/budget/check"));
    driver.call("may_serve", json!(campaign), 10_000).await;
    let requests = proxy.requests("/v1/budget/check") - before;
    let seconds = (SystemClock.monotonic() - began).as_secs() + 1;
    assert!(requests as u64 <= 3 * seconds, "{language:?}: {requests} checks within {seconds} s");

    let throttled = &format!("{language:?}-paced");
    bench.create(throttled, paced()).await;
    until_served(&mut driver, throttled, 1..=500).await;

    assert_eq!(driver.call("click", json!({ "ad_id": "ad", "campaign_id": campaign }), 10_000).await, 10_000);
    assert_eq!(driver.call("close", Value::Null, 1).await, 1);
    assert!(proxy.requests("/v1/clicks") <= 100, "{language:?}: {} requests", proxy.requests("/v1/clicks"));
    bench.until_counted(campaign, "gross_clicks", 10_000).await;
}

/// Each round sends more than a batch holds. The client's first node never answers, and its second URL is wrong.
async fn everything_counts_once_behind_faults(bench: &Bench, language: Language, rounds: usize) {
    const QUEUE_MAX: usize = 2_000;
    let (campaign, node) = (&format!("{language:?}-faults"), &bench.trial.cluster.nodes[0].url);
    let (dead, wrong, proxy) = (Proxy::start(node).await, Proxy::start(node).await, Proxy::start(node).await);
    wrong.seen.lock().mood = Mood::Foreign;
    (dead.seen.lock().mood, proxy.seen.lock().mood) = (Mood::CutOff, Mood::Faulty);
    bench.create(campaign, Value::Null).await;
    let mut driver =
        Driver::start(language, &bench.installed, &[&dead.url, &wrong.url, &proxy.url], &bench.key, QUEUE_MAX);
    until_served(&mut driver, campaign, 1_000..=1_000).await;

    let click = json!({ "ad_id": "ad", "campaign_id": campaign });
    let odd = [
        json!({ "event_id": "no-ad", "campaign_id": campaign }),
        json!({ "event_id": "stray", "ad_id": "ad", "campaign_id": "no-such-campaign" }),
        json!({ "event_id": "${UNFILLED}", "ad_id": "ad", "campaign_id": campaign }),
        json!({ "event_id": "huge", "ad_id": "ad", "campaign_id": campaign, "user_agent": "é".repeat(600_000) }),
    ];
    for fields in odd {
        assert_eq!(driver.call("click", fields, 1).await, 1);
    }
    let mut sent = 2;
    for _ in 0..rounds {
        let large = json!({ "ad_id": "ad", "campaign_id": campaign, "impression_token": "t".repeat(2_000) });
        sent += driver.call("click", large, 700).await;
        bench.until_counted(campaign, "gross_clicks", sent).await;
    }
    assert_eq!(sent, 2 + 700 * rounds);
    assert_eq!(driver.call("impressions", click.clone(), 5_000).await, 5_000);
    for advertiser in ["acme", ""] {
        assert_eq!(driver.call("conversion", json!({ "advertiser_id": advertiser, "user_id": "u" }), 1).await, 1);
    }

    proxy.seen.lock().mood = Mood::CutOff;
    until_served(&mut driver, campaign, 0..=0).await;
    // The last batch may still wait for its confirmation, and then has its place in the queue.
    let queued = driver.call("click", click, QUEUE_MAX + 50).await;
    assert!((QUEUE_MAX - 704..=QUEUE_MAX).contains(&queued), "{language:?}: {queued}");
    let dropped = driver.reports("dropped", "click");
    assert_eq!(dropped.len(), QUEUE_MAX + 50 - queued, "{language:?}");
    assert!(dropped[0]["item"]["event_id"].is_string(), "a dropped click can be sent later: {}", dropped[0]);

    proxy.seen.lock().mood = Mood::Faulty;
    until_served(&mut driver, campaign, 1_000..=1_000).await;
    assert_eq!(driver.call("close", Value::Null, 1).await, 1);
    bench.until_counted(campaign, "gross_clicks", sent + queued).await;
    bench.until_counted(campaign, "impressions", 5_000).await;
    let ids = |kind| {
        Vec::from_iter(
            driver
                .reports(kind, "click")
                .iter()
                .filter_map(|told| told["item"]["event_id"].as_str().map(str::to_owned)),
        )
    };
    assert_eq!(
        (ids("refused"), ids("warned")),
        (vec!["no-ad".to_owned()], Vec::from(["${UNFILLED}", "stray", "huge"].map(str::to_owned))),
        "{language:?}"
    );
    assert_eq!(driver.reports("refused", "conversion").len(), 1, "{language:?}");
    assert_eq!(proxy.seen.lock().too_early, 0, "{language:?} obeys Retry-After");
}

/// A closed client reports each click with the id that it would have sent.
async fn exactly_the_ids_that_a_node_would_discard_are_replaced(bench: &Bench, language: Language) {
    let mut driver = Driver::start(language, &bench.installed, &[&bench.trial.cluster.nodes[0].url], &bench.key, 1);
    driver.call("close", Value::Null, 1).await;
    let marks =
        [("{", "}"), ("7-${", "}x"), ("{{", "}}"), ("%%%", "%%"), ("[", "]"), ("1___", "___"), ("__", "__"), ("", "")];
    let names = ["", "id", "imp.id", "A_BC", "ABC", "A__BCDE", "sha256", "a1b2c3d4x", "abcdef-a", "12", "é", "a b"];
    let names = names.map(str::to_owned).into_iter().chain([127, 128].map(|letters| "X".repeat(letters)));
    for id in names.flat_map(|name| marks.map(|(open, close)| format!("e{open}{name}{close}"))) {
        driver.call("click", json!({ "event_id": id, "ad_id": "ad" }), 1).await;
        let sent = driver.reports("dropped", "click").pop().unwrap();
        assert_eq!(sent["item"]["event_id"] != id, holds_macro(id.as_bytes()), "{language:?}: {id}");
    }
}

/// The crate's own example is the guide's, and its test compiles it.
async fn the_programs_of_the_guide_run(bench: &Bench) {
    bench.create("spring", Value::Null).await;
    let mut own = Driver::start(Language::Rust, &bench.installed, &[&bench.trial.cluster.nodes[0].url], &bench.key, 1);
    until_served(&mut own, "spring", 1_000..=1_000).await;
    let guide = std::fs::read_to_string(format!("{PROJECT}/docs/guides/clients.md")).unwrap();
    let block = |name: &str| guide.split(&format!("```{name}\n")).nth(1).unwrap().split("```").next().unwrap();
    let of_crate = std::fs::read_to_string(format!("{PROJECT}/api/client/src/lib.rs")).unwrap();
    assert!(block("rust").lines().all(|line| of_crate.contains(line)), "the guide shows the crate's example");
    for (language, name) in [(Language::Python, "python"), (Language::JavaScript, "js")] {
        assert!(block(name).lines().count() <= 10);
        let mut program = bench.installed.program(language, "guide", block(name));
        printed(program.env("CLICKTALLY_URL", &bench.trial.cluster.nodes[0].url).env("CLICKTALLY_TOKEN", &bench.key))
            .await;
    }
    bench.until_counted("spring", "gross_clicks", 2).await;
}

/// The clients take no leases, so a program that does must find these answers itself.
async fn a_lease_tells_the_pace_and_what_is_left(bench: &Bench) {
    let (url, http) = (format!("{}/v1/budget/leases", bench.trial.cluster.nodes[0].url), reqwest::Client::new());
    let lease = async |campaign: &str, micros: i64, status: u16| {
        let draw = async || {
            let body = json!({ "campaign_id": campaign, "amount": money(micros) });
            let answer = http.post(&url).bearer_auth(&bench.key).json(&body).send().await?;
            anyhow::ensure!(answer.status() == status, "{}", answer.text().await?);
            Ok(answer.json::<Value>().await?)
        };
        bench.trial.until("the lease is decided", draw).await.unwrap()
    };
    bench.create("leased", Value::Null).await;
    assert!(lease("leased", 0, 201).await["serve_permille"].as_u64().is_none_or(|permille| permille == 1_000));
    assert_eq!(lease("leased", 2_000_000_000_000, 409).await["available"], money(999_999_999_999));
    bench.create("leased-paced", paced()).await;
    let is_paced = async || {
        let answer = lease("leased-paced", 1_000, 201).await;
        anyhow::ensure!(answer["serve_permille"].as_u64().is_some_and(|permille| permille < 1_000), "{answer}");
        Ok(())
    };
    bench.trial.until("a lease has the share of pacing", is_paced).await.unwrap();
}

async fn run_scenarios(rounds: usize) {
    let bench = &Bench::start().await;
    the_programs_of_the_guide_run(bench).await;
    a_lease_tells_the_pace_and_what_is_left(bench).await;
    for language in LANGUAGES {
        requests_are_few(bench, language).await;
        exactly_the_ids_that_a_node_would_discard_are_replaced(bench, language).await;
    }
    futures::future::join_all(LANGUAGES.map(|language| everything_counts_once_behind_faults(bench, language, rounds)))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_client_counts_once_stops_when_cut_off_and_keeps_its_bounds() {
    run_scenarios(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn each_client_counts_once_through_many_faults() {
    run_scenarios(30).await;
}
