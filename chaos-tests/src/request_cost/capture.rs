//! Taking clicks, beside nginx and a bare HTTP server that keep nothing.
//!
//! Node 1 only captures, node 2 does so with TLS and tokens, and node 3 counts and archives. All three are replicas.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use clicktally_api::access::signed_link::{LinkKeys, SignedLink, Tracker, secret_text};
use clicktally_api::links::tracker_url::tracker_url;
use clicktally_node::interface::read_link_keys;
use clicktally_node::server::READY_LINE;
use clicktally_program::tools::local_certificates::LocalCertificates;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_runtime::cpu_time;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use serde_json::value::to_raw_value;

use super::impressions;
use super::load::{Questions, ask, http_post};
use super::measure::{CostOptions, CpuTime, Pace, as_in_production};
use super::report::Cost;
use super::servers::{start_bare_server, start_nginx};
use crate::cluster::{Cluster, binary_beside_this_program};
use crate::eventually::{HANG_MAX, eventually};
use crate::services::Services;
use crate::token_issuer::{ISSUER_ENTRY, IssuerKey};

const LINK_KEYS: &str = "link-keys.toml";
const KEY: IssuerKey = IssuerKey(1);
/// Each request waits for its record and for Kafka. At 5,000 requests a second, these allow 50 ms.
const CONNECTIONS: usize = 256;
/// A node refuses large requests beyond its capture slots.
const BATCH_CONNECTIONS: usize = 64;

/// Where clicks go, and whose CPU time that is.
#[derive(Clone, Copy)]
struct Receiver<'a> {
    address: SocketAddr,
    path: &'static str,
    tls: Option<&'a Arc<ClientConfig>>,
    cpu: CpuTime<'a>,
    kafka: Option<CpuTime<'a>>,
}

/// `rows`: the forms to measure; all if it is empty.
pub async fn capture_costs(options: &CostOptions, rows: &[String]) -> anyhow::Result<Vec<Cost>> {
    let dir = tempfile::Builder::new().prefix("clicktally-capture-").tempdir()?;
    let (bare, nginx) = (start_bare_server(dir.path()).await?, start_nginx(dir.path()).await?);
    let mut services = Services::serving(dir.path()).await?;
    let mut cluster = Cluster::prepare(dir.path(), &binary_beside_this_program()?, &services, as_in_production())?;
    let key_file = dir.path().join(LINK_KEYS);
    std::fs::write(&key_file, format!("bench = '{}'", secret_text([1; 32])))?;
    let keys = read_link_keys(&key_file)?;
    let tls = start_nodes(&mut cluster, dir.path()).await?;

    let address = |node: usize| cluster.nodes[node].url.trim_start_matches("http://").parse::<SocketAddr>();
    let broker = services.kafka.pid();
    let kafka: CpuTime<'_> = &|| broker.and_then(cpu_time::of).context("Kafka has no CPU time in procfs");
    let plain = Receiver {
        address: address(0)?,
        path: "/v1/clicks",
        tls: None,
        cpu: &|| cluster.nodes[0].cpu_time(),
        kafka: Some(kafka),
    };
    let secure = Receiver { address: address(1)?, tls: Some(&tls), cpu: &|| cluster.nodes[1].cpu_time(), ..plain };
    let fast = Receiver { path: "/v1/clicks?ack=fast", ..plain };
    let all_nodes = Receiver { cpu: &|| cluster.cpu_time(), ..plain };
    let bare = Receiver { address: bare.address, cpu: &|| bare.cpu_time(), kafka: None, ..plain };
    let nginx = Receiver { address: nginx.address, cpu: &|| nginx.cpu_time(), kafka: None, ..plain };

    let (batches, singles) = (Pace::PerSecond(options.rate / 100), Pace::PerSecond(options.rate / 4));
    let (full_speed, clicks_made) = (Pace::FullSpeed(5 * batches.questions(options.seconds)), Cell::new(0));
    let batches_as_singles = Pace::PerSecond(options.rate.div_ceil(400));
    let posts = [
        ("ndjson100", plain, 100, batches),
        ("ndjson100_tls_jwt", secure, 100, batches),
        ("ndjson100_fast", fast, 100, batches),
        ("ndjson100_all_nodes", all_nodes, 100, batches),
        ("ndjson100_axum", bare, 100, batches),
        ("ndjson100_nginx", nginx, 100, batches),
        ("ndjson100_single_rate", plain, 100, batches_as_singles),
        ("single", plain, 1, singles),
        ("single_tls_jwt", secure, 1, singles),
        ("single_fast", fast, 1, singles),
        ("single_axum", bare, 1, singles),
        ("single_nginx", nginx, 1, singles),
        ("full_speed_axum", bare, 100, full_speed),
        ("full_speed", plain, 100, full_speed),
    ];
    let redirects = [("tracker", plain, true), ("link", plain, false), ("redirect_axum", bare, true)];
    let forms = posts.iter().map(|post| post.0).chain(redirects.iter().map(|redirect| redirect.0));
    let forms = Vec::from_iter(forms.chain(["impressions"]));
    if let Some(unknown) = rows.iter().find(|row| !forms.contains(&row.as_str())) {
        anyhow::bail!("there is no row {unknown}: choose from {}", forms.join(", "));
    }
    let is_wanted = |form: &str| rows.is_empty() || rows.iter().any(|row| row == form);

    // Kafka compiles its own code during its first seconds of work.
    ask(&questions(plain, 1, 50_000, &clicks_made), 50_000, Some(5_000))?;
    let mut costs = Vec::new();
    for (form, receiver, clicks, pace) in posts.into_iter().filter(|post| is_wanted(post.0)) {
        let questions = questions(receiver, clicks, pace.questions(options.seconds), &clicks_made);
        costs.push(options.measure_with_kafka(form, &questions, pace, receiver.cpu, receiver.kafka)?);
    }
    for (form, receiver, is_tracker) in redirects.into_iter().filter(|redirect| is_wanted(redirect.0)) {
        let questions = visits(receiver, &keys, is_tracker, singles.questions(options.seconds))?;
        costs.push(options.measure_with_kafka(form, &questions, singles, receiver.cpu, receiver.kafka)?);
    }
    if is_wanted("impressions") {
        let (pace, address) = (Pace::PerSecond(impressions::BATCHES_PER_S), plain.address);
        let batches = pace.questions(options.seconds);
        let postgres = services.postgres.pid().context("PostgreSQL has no process id")?;
        let cpu: CpuTime<'_> = &|| Ok(cluster.cpu_time()? + impressions::cpu_time_with_children(postgres)?);
        let summed = || impressions::until_summed(&services.postgres.url());
        costs.push(options.measure_until(
            "impressions",
            &impressions::batches(address, batches),
            pace,
            (cpu, None),
            &summed,
        )?);
    }
    cluster.stop().await?;
    services.postgres.stop().await?;
    services.kafka.stop().await?;
    options.write("capture.json", &costs)?;
    Ok(costs)
}

/// Returns the settings of a client of node 2.
async fn start_nodes(cluster: &mut Cluster, folder: &Path) -> anyhow::Result<Arc<ClientConfig>> {
    let (certificates, access) = (LocalCertificates::of(folder)?, folder.join("access.toml").display().to_string());
    std::fs::write(folder.join("keys.json"), KEY.key_set())?;
    std::fs::write(&access, format!("{ISSUER_ENTRY}keys_file = 'keys.json'"))?;
    let captures = ("CLICKTALLY_NODE__ROLES", "[capture]");
    let link_keys = folder.join(LINK_KEYS).display().to_string();
    let plain = [captures, ("CLICKTALLY_CAPTURE__LINK_KEYS", &link_keys)];
    let secure = [
        captures,
        ("CLICKTALLY_NODE__TLS_CERTIFICATE", &certificates.node),
        ("CLICKTALLY_NODE__TLS_KEY", &certificates.node),
        ("CLICKTALLY_ACCESS__FILE", &access),
    ];
    for (node, environment) in cluster.nodes.iter_mut().zip([&plain[..], &secure, &[]]) {
        node.start(environment).await?;
    }
    for node in &cluster.nodes {
        eventually("a node is ready", HANG_MAX, async || {
            anyhow::ensure!(node.has_logged(READY_LINE)?, "{}", node.log_tail());
            Ok(())
        })
        .await?;
    }
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&certificates.nodes_ca)?)?;
    Ok(Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()))
}

/// Every click is a new one, of about 300 bytes: 1,000 ads of 100 campaigns, and 100 agents.
fn questions(receiver: Receiver<'_>, clicks: u32, requests: u32, clicks_made: &Cell<u64>) -> Questions {
    let now_s = SystemClock.now_ms() / 1_000;
    let line = |_| {
        let number = clicks_made.replace(clicks_made.get() + 1);
        let click = json!({
            "event_id": format!("event_{number}"), "timestamp": now_s, "campaign_id": format!("campaign_{}", number % 100),
            "ad_id": format!("ad_{}", number % 1_000), "user_id": format!("user_{}", number % 50_021), "country": "US",
            "ip_address": format!("203.0.113.{}", number % 251),
            "user_agent": agent(number),
        });
        format!("{click}\n")
    };
    let bearer = format!("Bearer {}", KEY.token(json!({"role": "ad_server", "sub": "shop"})));
    let header =
        if receiver.tls.is_some() { ("Authorization", &*bearer) } else { ("Content-Type", "application/x-ndjson") };
    let texts =
        (0..requests).map(|_| http_post(receiver.path, header, (0..clicks).map(line).collect::<String>().as_bytes()));
    Questions {
        connections: if clicks == 1 { CONNECTIONS } else { BATCH_CONNECTIONS },
        tls: receiver.tls.cloned(),
        ..Questions::by_http(receiver.address, clicks, texts.collect())
    }
}

fn agent(number: u64) -> String {
    format!(
        "Mozilla/5.0 (Linux; Android 14) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/1{:02}.0.0.0 Mobile Safari/537.36",
        number % 100
    )
}

/// The same clicks from browsers, each by its ad's tracker or by a link of its own.
fn visits(receiver: Receiver<'_>, keys: &LinkKeys, is_tracker: bool, requests: u32) -> anyhow::Result<Questions> {
    let request = |number: u64| {
        let (to, user) = ("https://shop.example/shoes?ct={click_id}", format!("user_{}", number % 50_021));
        let mut click =
            json!({"campaign_id": format!("campaign_{}", number % 100), "ad_id": format!("ad_{}", number % 1_000)});
        let tracker = is_tracker.then(|| Tracker { hosts: vec!["shop.example".to_owned()], ..Tracker::default() });
        if !is_tracker {
            (click["event_id"], click["user_id"]) = (number.into(), user.as_str().into());
        }
        let link = SignedLink { to: to.to_owned(), until: u32::MAX.into(), click: to_raw_value(&click)?, tracker };
        let mut path = tracker_url("", &keys.sign(&link).context("no key")?, None, if is_tracker { to } else { "" });
        if is_tracker {
            path += &format!("&event_id=e{number}&user_id={user}&publisher=news.example&gclid=g{number}");
        }
        anyhow::Ok(
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nUser-Agent: {}\r\n\r\n", agent(number)).into_bytes(),
        )
    };
    let texts = (0..requests.into()).map(request).collect::<anyhow::Result<_>>()?;
    Ok(Questions { connections: CONNECTIONS, ..Questions::by_http(receiver.address, 1, texts) })
}
