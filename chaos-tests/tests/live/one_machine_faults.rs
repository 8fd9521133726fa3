//! What a year does to an installation on one machine: each stored part meets each fault, and the clock jumps.
//!
//! Every cell ends in the invoice and the bill that the installation has without a fault. The test knows no remedy of its
//! own: it does what the messages name.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_chaos::faketime;
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::turn;
use clicktally_embedded::{kafka_jars, port};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::text::time::format_time;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use crate::programs::printed;
use crate::up;

/// A part, and a file of it that a fault of single files meets. That is the largest whose path ends so.
const PARTS: [(&str, &str); 10] = [
    ("data/postgres", "global/pg_control"),
    ("data/kafka", "raw_clicks-"),
    ("data/node-1", ".raftlog"),
    ("data/archive", ".parquet"),
    ("data/access.toml", ""),
    ("data/link-keys.toml", ""),
    ("data/invoices.key", ""),
    ("data/production-defaults.toml", ""),
    ("data/layout.toml", ""),
    ("backups", ".parquet"),
];
const FAULTS: [&str; 6] = ["missing", "empty", "cut", "flipped", "foreign owner", "older copy"];
const NOBODY: &str = "65534";
const REMEDIES_MAX: usize = 4;
const PRICE_MICROS: u64 = 1_000_000;

struct Machine {
    folder: PathBuf,
    port: u16,
    environment: Vec<(&'static str, String)>,
    up: Option<Child>,
    sent: u64,
}

async fn shell(script: &str, folder: &Path) {
    printed(Command::new("sh").args(["-ec", script]).current_dir(folder)).await;
}

fn files_in(path: &Path) -> Vec<PathBuf> {
    let inner =
        path.read_dir().map(|entries| Vec::from_iter(entries.flat_map(|entry| files_in(&entry.unwrap().path()))));
    inner.unwrap_or_else(|_| vec![path.to_owned()])
}

fn day(days_ago: u64) -> String {
    format_time(SystemClock.now_ms() - days_ago * DAY_MS)[..10].to_owned()
}

impl Machine {
    fn new(folder: PathBuf) -> Machine {
        std::fs::create_dir_all(&folder).unwrap();
        Machine { folder, port: port::choose_free().unwrap(), environment: Vec::new(), up: None, sent: 0 }
    }

    /// Under root it runs as another user, as the unit does. That user may read the binary and Kafka's jars.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("setpriv");
        if geteuid().is_root() {
            command.args(["--reuid", NOBODY, "--regid", NOBODY, "--clear-groups"]);
            command.args(["--inh-caps", "+dac_read_search", "--ambient-caps", "+dac_read_search"]);
        }
        // libfaketime must not load before the user changes: it would share a semaphore that only root may open.
        command.arg("env").args(self.environment.iter().map(|(name, value)| format!("{name}={value}")));
        command.arg(binary_beside_this_program().unwrap()).args(line.split(' ')).current_dir(&self.folder);
        command.env("CLICKTALLY_URL", self.url()).env("CLICKTALLY_LOG", "warn").env("TMPDIR", &self.folder);
        command.kill_on_drop(true);
        command
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn up_command(&self, more: &str) -> Command {
        let (url, port) = (self.url(), self.port);
        self.command(&format!("up --production --data-dir=data --settings=up.toml --backup-to=backups --public-url={url} --http-port={port} {more}"))
    }

    /// Exit code 2 is a success with warnings.
    async fn run(&self, line: &str) -> anyhow::Result<Value> {
        let access = if line.starts_with("cluster") || line.starts_with("backup") {
            " --token-file=data/operator.key"
        } else {
            ""
        };
        let config = if line.starts_with("cluster") { "" } else { " --config=data/node-1.toml" };
        let output = self.command(&format!("--output=json {line}{config}{access}")).output().await?;
        ensure!(matches!(output.status.code(), Some(0 | 2)), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::Deserializer::from_slice(&output.stdout)
            .into_iter()
            .next()
            .and_then(Result::ok)
            .unwrap_or_default())
    }

    fn operator(&self) -> anyhow::Result<ClusterClient> {
        ClusterClient::new(vec![self.url()])?
            .with_key(std::fs::read_to_string(self.folder.join("data/operator.key"))?.trim())
    }

    async fn own_all(&self) {
        if geteuid().is_root() {
            shell(&format!("chown -R {NOBODY}:{NOBODY} ."), &self.folder).await;
        }
    }

    fn start(&mut self) {
        let log = std::fs::File::create(self.folder.join("up.log")).unwrap();
        self.up = Some(self.up_command("--print-env").stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    async fn stop(&mut self) {
        let Some(mut up) = self.up.take() else { return };
        up.id().map(|pid| kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM)).transpose().unwrap();
        tokio::time::timeout(HANG_MAX, up.wait()).await.expect("it does not stop").unwrap();
    }

    async fn post(&mut self, clicks: u64) -> anyhow::Result<()> {
        let click = |number| json!({ "event_id": format!("click-{number}"), "ad_id": "shoes", "timestamp": SystemClock.now_ms() / 1_000 });
        self.operator()?.post("/v1/clicks", &Value::from_iter((self.sent..self.sent + clicks).map(click))).await?;
        self.sent += clicks;
        Ok(())
    }

    /// The campaign serves, every click is charged, and PostgreSQL answers.
    async fn works(&self) -> anyhow::Result<()> {
        let status = self.operator()?.get("/v1/campaigns/spring/budget").await?;
        let is_charged = status["spent"]["amount_micros"].as_u64() >= Some(self.sent * PRICE_MICROS);
        ensure!(status["decision"] == "serve" && is_charged, "{status}");
        self.operator()?.get("/v1/invoices").await.map(drop)
    }

    async fn until_it_works(&self) {
        eventually("the installation works", HANG_MAX, async || self.works().await)
            .await
            .with_context(|| self.log())
            .unwrap();
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("up.log")).unwrap()
    }

    /// A campaign that has run since last month, and has an invoice for that.
    async fn open_shop(&mut self) -> String {
        let settings = "fraud.mode = 'off'\nnightly.schedule = ''\narchive.flush_ms = 500\n\
            invoices = { seller_name = 'Example Ads', seller_country = 'US' }";
        std::fs::write(self.folder.join("up.toml"), settings).unwrap();
        let past = day(40);
        let future = &format_time(SystemClock.now_ms() + 30 * DAY_MS)[..10];
        let history = format!("timestamp,ad_id,campaign_id,event_id\n{past}T10:00:00Z,shoes,past,old");
        std::fs::write(self.folder.join("history.csv"), history).unwrap();
        // The other user cannot fill this user's cache.
        kafka_jars::ensure_in_background().await.unwrap();
        self.own_all().await;
        self.start();
        let usd = |micros: u64| json!({ "amount_micros": micros, "currency": "USD" });
        let create = async || {
            let operator = self.operator()?;
            operator.put("/v1/advertisers/acme", &json!({ "name": "Acme", "address": { "street": "1 Main St", "city": "Salem", "postal_code": "97301", "country": "US" } })).await?;
            let terms = json!({ "advertiser_id": "acme", "cost_per_click": usd(PRICE_MICROS), "budget": usd(1_000 * PRICE_MICROS),
                "effective_from": format!("{past}T00:00:00Z"), "delivery": { "time_zone": "UTC", "begins_at": "at_once", "ends_at": format!("{future}T00:00"), "hours": "always",
                    "daily_budget": "none", "pacing": "as_soon_as_possible" } });
            for campaign in ["past", "spring"] {
                operator.put(&format!("/v1/campaigns/{campaign}"), &terms).await?;
            }
            operator.put("/v1/ads/shoes", &json!({ "campaign_id": "spring" })).await?;
            operator.post("/v1/ads/shoes/tracker", &json!({ "to": "https://shop.example" })).await
        };
        let tracker = eventually("the shop is open", HANG_MAX, create).await.with_context(|| self.log()).unwrap();
        self.until_it_works().await;
        for line in
            ["import history.csv --format=csv", "billing night", &format!("billing issue --period={}", &past[..7])]
        {
            self.run(line).await.unwrap();
        }
        self.post(16).await.unwrap();
        self.until_it_works().await;
        let back_up = async || self.run("backup --with-archive --to=backups").await;
        eventually("a backup is taken", HANG_MAX, back_up).await.unwrap();
        tracker["url"].as_str().unwrap().strip_prefix(&self.url()).unwrap().to_owned()
    }

    /// The invoices, and what the days of this test are billed. A test may run across midnight.
    async fn books(&self) -> anyhow::Result<(Value, u64)> {
        let mut billed_micros = 0;
        for day in [day(1), day(0)] {
            let run = self.run(&format!("billing run --day={day}")).await?;
            billed_micros += run["billed"][0]["amount_micros"].as_u64().unwrap_or(0);
        }
        Ok((self.operator()?.get("/v1/invoices").await?["items"].take(), billed_micros))
    }

    async fn damage(&self, (part, file): (&str, &str), fault: &str, older: &Path) {
        let files = files_in(&self.folder.join(part)).into_iter();
        let files =
            files.filter(|path| path.to_string_lossy().contains(file) && !path.to_string_lossy().contains("index"));
        let files = files.filter(|path| file != ".parquet" || path.to_string_lossy().contains("/raw/"));
        let file = files.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
        let mut content = std::fs::read(&file).unwrap();
        // PostgreSQL pads its file with zeros.
        let middle = content.iter().rposition(|byte| *byte != 0).unwrap() / 2;
        let script = match fault {
            "missing" => format!("rm -r {part}"),
            "empty" => format!("if [ -d {part} ]; then find {part} -mindepth 1 -delete; else truncate -s0 {part}; fi"),
            "cut" => format!("truncate -s{middle} '{}'", file.display()),
            "foreign owner" => format!("[ $(id -u) != 0 ] || chown -R 901 {part}"),
            "older copy" => format!("rm -r {part} && cp -a '{}/{part}' {part}", older.display()),
            _ => {
                content[middle] ^= 1;
                return std::fs::write(file, content).unwrap();
            }
        };
        shell(&script, &self.folder).await;
    }

    async fn follow(&mut self, tracker: &str) {
        let browser =
            reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let request = browser.get(format!("{}{tracker}&event_id=visit-{}", self.url(), self.sent));
        let answer =
            request.header("user-agent", "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0").send();
        assert_eq!(answer.await.unwrap().status(), 302, "{}", self.log());
        self.sent += 1;
    }

    /// What the log, `/readyz` and a run of the bill say, once one of them names a remedy. `None`: all is well.
    async fn complaint(&self, expected: &Value) -> anyhow::Result<Option<String>> {
        let readiness = async {
            reqwest::Client::builder().no_proxy().build()?.get(self.url() + "/readyz").send().await?.text().await
        };
        let mut said = self.log() + &readiness.await.unwrap_or_default();
        let checked = async {
            self.works().await?;
            let books = self.books().await?;
            ensure!(books == (expected.clone(), self.sent * PRICE_MICROS), "{books:?}");
            // A restore and a hand-made backup within one second would have one name.
            tokio::time::sleep(Duration::from_secs(1)).await;
            let backup = self.run("backup --with-archive --to=backups").await?;
            self.run(&format!("restore --check --from={}", backup["backup"].as_str().unwrap_or_default())).await
        };
        let remedies =
            ["chown -R", "--restore-from", "delete it", "cluster resume", "--read-all", "If this is a new one"];
        let has_remedy = |said: &str| remedies.iter().any(|remedy| said.contains(remedy));
        if !has_remedy(&said) {
            let Err(error) = checked.await else { return Ok(None) };
            said += &format!("{error:#}");
        }
        ensure!(has_remedy(&said), "{said}");
        Ok(Some(said))
    }

    /// A backup clears the last one's failure, and a start begins a new `up.log`.
    async fn back_up_and_restart(&mut self) {
        // Two backups within one second would have one name.
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.run("backup --with-archive --to=backups").await.unwrap();
        self.stop().await;
        self.start();
    }

    async fn obey(&mut self, said: &str, (part, _): (&str, &str), tracker: &str) {
        if said.contains("cluster resume") {
            // These clicks take the offsets of the lost ones.
            self.post(16).await.unwrap();
            self.run("cluster resume --by=ann --reason=power-cut").await.unwrap();
            return tokio::time::sleep(Duration::from_secs(12)).await;
        }
        if said.contains("--read-all") {
            let Err(error) = self.run("backup --with-archive --read-all --to=backups").await else { return };
            // The file is newer than its copy, so only Kafka has its clicks.
            let error = error.to_string();
            let file = error.split("such as ").nth(1).and_then(|rest| rest.split_once(": run")).expect(&error).0;
            self.run(&format!("archive repair --damaged={file}")).await.unwrap();
            return self.back_up_and_restart().await;
        }
        if said.contains("If this is a new one") {
            shell("rm data/node-1/backup-location", &self.folder).await;
            return self.back_up_and_restart().await;
        }
        if said.contains("chown -R") && part == "backups" {
            self.own_all().await;
            return self.back_up_and_restart().await;
        }
        // The spool is in the node's folder.
        let can_spool = !(part == "data/node-1" && said.contains("chown -R"));
        let is_running = self.up.as_mut().unwrap().try_wait().unwrap().is_none();
        if part == "data/access.toml" || is_running && !part.ends_with(".toml") && can_spool {
            self.follow(tracker).await;
        }
        self.stop().await;
        if said.contains("chown -R") {
            self.own_all().await;
        } else if said.contains("delete it") {
            shell(&format!("rm {part}"), &self.folder).await;
        } else {
            if said.contains(&format!("{part} away")) || said.contains("move it away") {
                shell(&format!("[ ! -e {part} ] || mv {part} {part}.damaged"), &self.folder).await;
            }
            let restored = self.up_command("--restore-from=backups").output().await.unwrap();
            assert!(matches!(restored.status.code(), Some(0 | 2)), "{}", String::from_utf8_lossy(&restored.stderr));
        }
        self.start();
    }
}

/// Runs the cells for which `is_chosen` holds, by their number.
async fn run_cells(is_chosen: impl Fn(usize) -> bool) {
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let mut machine = Machine::new(folder.path().join("machine"));
    let tracker = machine.open_shop().await;
    machine.stop().await;
    shell("cp -a machine older", folder.path()).await;
    machine.start();
    machine.until_it_works().await;
    machine.post(16).await.unwrap();
    machine.until_it_works().await;
    let (sent, (invoices, billed_micros)) = (machine.sent, machine.books().await.unwrap());
    assert_eq!((invoices.as_array().map(Vec::len), billed_micros), (Some(1), 32 * PRICE_MICROS));
    machine.stop().await;
    shell("mv machine sound", folder.path()).await;

    let cells = PARTS.into_iter().flat_map(|part| FAULTS.map(|fault| (part, fault)));
    for (_, (part, fault)) in cells.enumerate().filter(|(number, _)| is_chosen(*number)) {
        let cell = format!("{}, {fault}", part.0);
        shell("rm -rf machine && cp -a sound machine", folder.path()).await;
        machine.sent = sent;
        let is_running = fault == "missing" && ["data/postgres", "backups"].contains(&part.0);
        if is_running {
            machine.start();
            machine.until_it_works().await;
        }
        machine.damage(part, fault, &folder.path().join("older")).await;
        if !is_running {
            machine.start();
        }
        for remedies in 0.. {
            let complaint = eventually(&cell, HANG_MAX, async || machine.complaint(&invoices).await).await.unwrap();
            let Some(said) = complaint else { break };
            assert!(remedies < REMEDIES_MAX, "{cell}: {said}");
            machine.obey(&said, part, &tracker).await;
        }
        machine.post(4).await.context(cell.clone()).unwrap();
        assert_eq!(machine.books().await.unwrap(), (invoices.clone(), machine.sent * PRICE_MICROS), "{cell}");
        machine.stop().await;
    }
}

#[tokio::test]
async fn a_database_that_is_lost_while_it_runs_ends_in_the_same_books() {
    run_cells(|number| number == 0).await;
}

#[tokio::test]
#[ignore = "long"]
async fn every_fault_of_the_database_and_of_kafka_ends_in_the_same_books() {
    run_cells(|number| number < 12).await;
}

#[tokio::test]
#[ignore = "long"]
async fn every_fault_of_the_raft_log_and_of_the_archive_ends_in_the_same_books() {
    run_cells(|number| (12..24).contains(&number)).await;
}

#[tokio::test]
#[ignore = "long"]
async fn every_fault_of_a_key_ends_in_the_same_books() {
    run_cells(|number| (24..42).contains(&number)).await;
}

#[tokio::test]
#[ignore = "long"]
async fn every_fault_of_the_settings_and_of_the_backups_ends_in_the_same_books() {
    run_cells(|number| number >= 42).await;
}

#[tokio::test]
async fn a_clock_that_was_years_ahead_has_deleted_nothing_and_is_forgotten() {
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let mut machine = Machine::new(folder.path().join("machine"));
    machine.open_shop().await;
    let invoices = machine.books().await.unwrap().0;
    machine.stop().await;

    let library = faketime::environment().expect(faketime::MISSING);
    machine.environment = library.into_iter().map(|(name, value)| (name, value.to_string())).collect();
    machine.environment.extend([
        ("FAKETIME", "+4y".to_owned()),
        ("NO_FAKE_STAT", "1".to_owned()),
        ("FAKETIME_FORCE_MONOTONIC_FIX", "0".to_owned()),
    ]);
    machine.start();
    let has_jumped = async || {
        machine.run("billing night").await?;
        let readiness = machine.operator()?.get("/readyz").await?.to_string();
        ensure!(readiness.contains("confirm-clock"), "{readiness}");
        Ok(())
    };
    eventually("the night has run, and the jump is reported", HANG_MAX, has_jumped).await.unwrap();
    machine.stop().await;

    machine.environment.clear();
    machine.start();
    machine.until_it_works().await;
    let is_forgotten = async || {
        let readiness = machine.operator()?.get("/readyz").await?;
        let campaign = machine.operator()?.get("/v1/campaigns/spring").await?;
        ensure!(
            readiness["status"] == "ready"
                && campaign["effective_from"].as_str() < Some(&format_time(SystemClock.now_ms())),
            "{readiness} {campaign}"
        );
        Ok(())
    };
    eventually("the end of the flight is in the future again", HANG_MAX, is_forgotten).await.unwrap();
    machine.post(4).await.unwrap();
    machine.until_it_works().await;
    assert_eq!(machine.run("archive verify").await.unwrap()["faults"], json!([]));
    assert_eq!(machine.books().await.unwrap(), (invoices, 20 * PRICE_MICROS));
    machine.stop().await;
}
