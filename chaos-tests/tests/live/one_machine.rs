//! `clicktally up --production`: keys and links, parts that die, a full disk, and a move to another machine.
//!
//! deploy/one-machine/test follows the manual's page with the package, systemd, nginx and a browser.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::turn;
use clicktally_kafka::connection::Login;
use clicktally_kafka::{KafkaConnection, TopicAdmin};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::Partitioner;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use crate::access::{create, run};
use crate::programs::{PROJECT, printed};
use crate::small_disk::SmallDisk;
use crate::up;

const PUBLIC_URL: &str = "https://clicks.example.invalid";
const PRICE_MICROS: u64 = 500_000;

struct Machine {
    up: Child,
    data: PathBuf,
    printed: BTreeMap<String, String>,
    operator: ClusterClient,
}

/// The backups are beside the data folder.
fn options(data: &Path) -> Vec<String> {
    let backups = data.with_file_name("backups");
    vec!["--production".into(), format!("--public-url={PUBLIC_URL}"), format!("--backup-to={}", backups.display())]
}

fn up_once(data: &Path, option: &str) -> Command {
    let mut command = Command::new(binary_beside_this_program().unwrap());
    command.args(["up", option, "--data-dir"]).arg(data).args(options(data)).kill_on_drop(true);
    command
}

async fn refusal_of(data: &Path) -> String {
    let output = tokio::time::timeout(HANG_MAX, up_once(data, "--http-port=0").output()).await.unwrap().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

fn kill_hard(pid: &str) {
    kill(Pid::from_raw(pid.parse().unwrap()), Signal::SIGKILL).unwrap();
}

impl Machine {
    async fn start(data: &Path) -> Machine {
        let options = options(data);
        let options = Vec::from_iter(options.iter().map(String::as_str));
        let (up, printed) = up::start(data, &data.with_extension("log"), &options).await;
        let operator = ClusterClient::new(vec![printed["CLICKTALLY_URL"].clone()]).unwrap();
        Machine {
            up,
            data: data.to_owned(),
            operator: operator.with_key(&printed["CLICKTALLY_TOKEN"]).unwrap(),
            printed,
        }
    }

    /// As a browser sends it through the proxy. `target` is a path, or a public URL.
    fn request(&self, method: Method, target: &str) -> RequestBuilder {
        let browser = Client::builder().no_proxy().redirect(Policy::none()).build().unwrap();
        let url = format!("{}{}", self.printed["CLICKTALLY_URL"], target.trim_start_matches(PUBLIC_URL));
        let agent = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
        browser.request(method, url).header("user-agent", agent).header("x-clicktally-page", "1")
    }

    /// Returns the cookie.
    async fn sign_in(&self, link: &str) -> Option<String> {
        let secret = link.strip_prefix(&format!("{PUBLIC_URL}/#sign-in=")).unwrap();
        let request = self.request(Method::POST, "/v1/session/link").json(&json!({ "secret": secret }));
        let answer = request.send().await.unwrap();
        assert!([200, 401].contains(&answer.status().as_u16()), "{}", answer.text().await.unwrap());
        Some(answer.headers().get("set-cookie")?.to_str().unwrap().split(';').next().unwrap().to_owned())
    }

    async fn session(&self, header: &str, value: &str) -> Value {
        self.request(Method::GET, "/v1/session").header(header, value).send().await.unwrap().json().await.unwrap()
    }

    async fn link_for_acme(&self, valid_for_s: u32) -> String {
        let body = json!({ "valid_for_s": valid_for_s });
        let link = self.operator.post("/v1/advertisers/acme/sign_in_links", &body).await.unwrap();
        link["url"].as_str().unwrap().to_owned()
    }

    /// Returns the tracker of its ad.
    async fn create_campaign(&self) -> String {
        let usd = |micros: u64| json!({ "amount_micros": micros, "currency": "USD" });
        let terms = json!({ "advertiser_id": "acme", "cost_per_click": usd(PRICE_MICROS), "budget": usd(100_000_000) });
        self.operator.put("/v1/campaigns/spring", &terms).await.unwrap();
        self.operator.put("/v1/ads/shoes", &json!({ "campaign_id": "spring" })).await.unwrap();
        let tracker = self.operator.post("/v1/ads/shoes/tracker", &json!({ "to": "https://shop.example" })).await;
        let tracker = tracker.unwrap()["url"].as_str().unwrap().to_owned();
        assert!(tracker.starts_with(PUBLIC_URL), "{tracker}");
        tracker
    }

    async fn follow(&self, tracker: &str, visitor: u8) {
        let request = || self.request(Method::GET, &format!("{tracker}&event_id=v{visitor}"));
        let redirected = async || {
            let status = request().header("x-forwarded-for", format!("198.18.{visitor}.1")).send().await?.status();
            anyhow::ensure!(status == StatusCode::FOUND, "{status}");
            Ok(())
        };
        eventually("the visitor is redirected", HANG_MAX, redirected).await.unwrap();
    }

    async fn post_click(&self) -> reqwest::Result<reqwest::Response> {
        let key = std::fs::read_to_string(self.data.join("ad-server.key")).unwrap();
        let click = json!({ "event_id": "posted", "ad_id": "shoes", "timestamp": SystemClock.now_ms() / 1_000 });
        self.request(Method::POST, "/v1/clicks").bearer_auth(key.trim()).json(&click).send().await
    }

    /// The budget is in the node, and the list of advertisers in PostgreSQL.
    async fn until_serving_with(&self, clicks: u64) {
        let serves = async || {
            let status = self.operator.get("/v1/campaigns/spring/budget").await?;
            let is_right = status["decision"] == "serve" && status["spent"]["amount_micros"] == clicks * PRICE_MICROS;
            anyhow::ensure!(is_right, "{status}");
            self.operator.get("/v1/advertisers").await
        };
        eventually("the clicks are charged, and the campaign is served", HANG_MAX, serves).await.unwrap();
    }

    /// The process ids of Kafka, PostgreSQL and the node.
    fn parts(&self) -> Vec<String> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.up.id().unwrap())).unwrap();
        let children = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("children")).ok());
        let parts = Vec::from_iter(children.collect::<String>().split_whitespace().map(str::to_owned));
        assert_eq!(parts.len(), 3);
        parts
    }
}

/// The budget pays for two clicks.
async fn the_example_ad_server_runs_with_its_key(machine: &Machine) {
    let usd = |micros: u64| json!({ "amount_micros": micros, "currency": "USD" });
    let terms =
        json!({ "advertiser_id": "acme", "cost_per_click": usd(PRICE_MICROS), "budget": usd(2 * PRICE_MICROS) });
    machine.operator.put("/v1/campaigns/example", &terms).await.unwrap();
    let key = std::fs::read_to_string(machine.data.join("ad-server.key")).unwrap();
    let has_spent = async || {
        let mut example = Command::new("python3");
        example.args([
            "-B",
            &format!("{PROJECT}/docs/guides/ad_server.py"),
            &machine.printed["CLICKTALLY_URL"],
            "example",
        ]);
        printed(example.env("CLICKTALLY_TOKEN", &key)).await;
        let status = machine.operator.get("/v1/campaigns/example/budget").await?;
        anyhow::ensure!(status["spent"]["amount_micros"] != 0, "{status}");
        Ok(())
    };
    eventually("the example's clicks are charged", HANG_MAX, has_spent).await.unwrap();
}

async fn every_port_of_kafka_asks_for_the_password(machine: &Machine) {
    let [broker, user, password] =
        ["", "_USER", "_PASSWORD"].map(|name| machine.printed[&format!("CLICKTALLY_KAFKA{name}")].as_str());
    let has_topics = async |kafka| TopicAdmin::new(kafka, Partitioner::new(1), None).settings().await.is_ok();
    let with = |password| KafkaConnection::local(broker, Login::plain(user, password));
    assert!(has_topics(with(password)).await);
    assert!(!has_topics(with("wrong")).await);
    let controller = std::fs::read_to_string(machine.data.join("kafka/controller-port")).unwrap();
    for address in [broker, &format!("127.0.0.1:{}", controller.trim())] {
        assert!(!has_topics(KafkaConnection::plaintext(address)).await, "{address}");
    }
}

async fn only_a_fresh_link_signs_in_and_ending_the_access_ends_links_sessions_and_keys(machine: &Machine) {
    let of_operator = machine.sign_in(&machine.printed["CLICKTALLY_SIGN_IN_URL"]).await.unwrap();
    assert_eq!(machine.session("cookie", &of_operator).await["role"], "operator");
    let (_, key) = create(&machine.data.join("access.toml"), &["Acme", "--role=advertiser", "--advertiser=acme"]).await;
    let bearer = format!("Bearer {key}");
    let has_key = async || {
        anyhow::ensure!(machine.session("authorization", &bearer).await["role"] == "advertiser");
        Ok(())
    };
    eventually("the node has read the key", HANG_MAX, has_key).await.unwrap();

    let (expired, link, open) =
        (machine.link_for_acme(1).await, machine.link_for_acme(3_600).await, machine.link_for_acme(3_600).await);
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    assert_eq!(machine.request(Method::GET, &link).send().await.unwrap().status(), 200, "a scanner's fetch");
    for refused in [&expired, &link[..link.len() - 1], &format!("{link}0")] {
        assert_eq!(machine.sign_in(refused).await, None);
    }
    let cookie = machine.sign_in(&link).await.unwrap();
    assert_eq!(machine.session("cookie", &cookie).await["advertiser_id"], "acme");
    assert_eq!(machine.sign_in(&link).await, None);

    let end = machine.request(Method::DELETE, "/v1/advertisers/acme/access").header("cookie", &of_operator);
    assert_eq!(end.send().await.unwrap().status(), 204);
    assert_eq!(machine.sign_in(&open).await, None);
    for (header, value) in [("cookie", &cookie), ("authorization", &bearer)] {
        assert_eq!(machine.session(header, value).await["role"], Value::Null);
    }
    assert!(machine.sign_in(&machine.link_for_acme(3_600).await).await.is_some());
}

#[tokio::test]
async fn one_machine_needs_keys_outlives_its_parts_and_moves_with_every_click() {
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let (old, new) = (folder.path().join("old"), folder.path().join("new"));
    let machine = Machine::start(&old).await;
    assert!(refusal_of(&old).await.contains("in use by another"));
    for (method, path) in [(Method::POST, "/v1/clicks"), (Method::GET, "/v1/campaigns"), (Method::GET, "/metrics")] {
        assert_eq!(machine.request(method, path).send().await.unwrap().status(), 401, "{path}");
    }
    every_port_of_kafka_asks_for_the_password(&machine).await;
    let tracker = machine.create_campaign().await;
    only_a_fresh_link_signs_in_and_ending_the_access_ends_links_sessions_and_keys(&machine).await;
    the_example_ad_server_runs_with_its_key(&machine).await;
    let has_backup = async || {
        let backups = std::fs::read_dir(folder.path().join("backups"))?.flatten();
        anyhow::ensure!(backups.into_iter().any(|backup| backup.path().join("SHA256SUMS").exists()));
        Ok(())
    };
    eventually("the first backup is taken", HANG_MAX, has_backup).await.unwrap();
    for private in ["old/node-1.toml", "old/kafka/server.properties", "old/archive", "backups/archive/archive-id"] {
        assert_eq!(folder.path().join(private).metadata().unwrap().mode() & 0o007, 0, "{private}");
    }

    let config = format!("--config={}", old.join("node-1.toml").display());
    let in_copy =
        || std::fs::read_dir(folder.path().join("backups/archive/privacy/requests")).map_or(0, Iterator::count);
    assert_eq!(in_copy(), 0);
    run(&["privacy", "opt-out", "--user-id=ann", &config], &[]).await.unwrap();
    let is_copied = async || (in_copy() > 0).then_some(()).ok_or_else(|| anyhow::anyhow!("it is not"));
    eventually("an opt-out is among the backups before the next one", HANG_MAX, is_copied).await.unwrap();

    machine.follow(&tracker, 1).await;
    machine.parts().iter().for_each(|pid| kill_hard(pid));
    machine.follow(&tracker, 2).await;
    machine.until_serving_with(2).await;

    // This click is only in the spool when everything is killed.
    let parts = machine.parts();
    let is_java = |pid: &&String| std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap().trim() == "java";
    kill(Pid::from_raw(parts.iter().find(is_java).unwrap().parse().unwrap()), Signal::SIGSTOP).unwrap();
    machine.follow(&tracker, 3).await;
    let Machine { mut up, operator, .. } = machine;
    parts.iter().for_each(|pid| kill_hard(pid));
    up.kill().await.unwrap();

    let receipt = printed(&mut up_once(&old, "--hand-over")).await;
    assert_eq!(printed(&mut up_once(&old, "--hand-over")).await, receipt, "a repeat takes no further backup");
    assert!(refusal_of(&old).await.contains("has been handed over"));
    assert!(refusal_of(&new).await.contains("--restore-from"));
    printed(&mut up_once(&new, &format!("--restore-from={}", folder.path().join("backups").display()))).await;
    let mut machine = Machine::start(&new).await;
    machine.operator = operator.through(machine.operator.urls.clone());
    machine.until_serving_with(3).await;
    machine.follow(&tracker, 4).await;
    machine.until_serving_with(4).await;
    up::stop(machine.up).await;
}

#[tokio::test]
#[ignore = "needs the right to mount a tmpfs"]
async fn one_machine_with_a_full_disk_refuses_clicks_with_the_reason_and_resumes_by_itself_needing_tmpfs() {
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let data = folder.path().join("data");
    std::fs::create_dir(&data).unwrap();
    let _disk = SmallDisk::mount(&data, "1400m");
    let machine = Machine::start(&data).await;
    let tracker = machine.create_campaign().await;
    machine.follow(&tracker, 1).await;
    machine.until_serving_with(1).await;

    // It takes every byte at once, so that the parts meet a disk without any room.
    let free = nix::sys::statvfs::statvfs(&data).unwrap();
    let (ballast, mut bytes) = (data.join("ballast"), (free.blocks_available() * free.fragment_size()).cast_signed());
    while nix::fcntl::posix_fallocate(std::fs::File::create(&ballast).unwrap(), 0, bytes).is_err() {
        bytes -= 1 << 16;
    }
    let is_paused = async || {
        let status = machine.operator.get("/v1/campaigns/spring/budget").await?;
        let readiness = machine.request(Method::GET, "/readyz").send().await?.text().await?;
        anyhow::ensure!(status["decision"] == "pause" && readiness.contains("disk is full"), "{status} {readiness}");
        let answer = machine.post_click().await?;
        let (status, said) = (answer.status(), answer.text().await?);
        anyhow::ensure!(status == 503 && said.contains("disk is full"), "{status} {said}");
        Ok(())
    };
    eventually("clicks are refused, and the campaign pauses", HANG_MAX, is_paused).await.unwrap();
    machine.follow(&tracker, 2).await;

    std::fs::remove_file(ballast).unwrap();
    let is_taken = async || anyhow::Ok(machine.post_click().await?.error_for_status()?);
    eventually("the click is taken", HANG_MAX, is_taken).await.unwrap();
    machine.until_serving_with(2).await;
    up::stop(machine.up).await;
}
