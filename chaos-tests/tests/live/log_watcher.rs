//! The log watcher on an ad server whose log is rotated in every way, while the watcher is killed again and again.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context;
use chrono::DateTime;
use clicktally_chaos_tests::checks::{self, ct1_conservation};
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::oracle::Counts;
use clicktally_chaos_tests::sent::Sent;
use clicktally_chaos_tests::trial::Trial;
use clicktally_embedded::child;
use clicktally_proto::clock::{Clock, SystemClock};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tokio::process::{Child, Command};

const KILLS: u64 = 10;
const LINES_PER_STEP: u64 = 700;

/// Clicks are in a minute that is over, so that windows fire at once. The cluster takes them for five minutes.
const BEHIND_MS: u64 = 70_000;

/// A web server, its log, and the naive count of what it has written.
struct AdServer {
    log: PathBuf,
    expected: Counts,
    lines: u64,
    hostile: BTreeSet<String>,
}

impl AdServer {
    /// Writes clicks, each line twice, and one line in a hundred that is none. Clients differ, so that no two parts of
    /// the log begin alike: the watcher knows them by that.
    fn write(&mut self, lines: u64) {
        let mut text = Vec::new();
        for _ in 0..lines {
            self.lines += 1;
            let at_ms = SystemClock.now_ms() - BEHIND_MS;
            let time = DateTime::from_timestamp_millis(at_ms.cast_signed()).unwrap().format("%d/%b/%Y:%H:%M:%S +0000");
            let person = self.lines / 2;
            let (ad, client) = (person % 7 + 1, Ipv4Addr::from_bits(0x0a00_0000 + u32::try_from(person).unwrap()));
            if self.lines.is_multiple_of(100) {
                text.extend(self.hostile_line(&time.to_string()));
                continue;
            }
            let request = format!("GET /c?ad_id={ad}&campaign_id=3 HTTP/1.1");
            let agent = r#"Mozilla/5.0 (X11) \"quoted\""#;
            writeln!(text, r#"{client} - - [{time}] "{request}" 302 0 "-" "{agent}""#).unwrap();
            *self.expected.entry((ad, at_ms / 60_000)).or_default() += 1;
        }
        File::options().create(true).append(true).open(&self.log).unwrap().write_all(&text).unwrap();
    }

    fn hostile_line(&mut self, time: &str) -> Vec<u8> {
        let mark = format!("hostile-{}-", self.lines);
        let line = match self.lines / 100 % 4 {
            0 => format!("{mark} {}\n", "x".repeat(1 << 20)).into_bytes(),
            1 => [mark.as_bytes(), b" \xff\xfe\x00 \"\n"].concat(),
            2 => format!("{mark} - - [{time}] \"GET /c?ad_id=1\n").into_bytes(),
            _ => format!("{mark} - - [{time}] \"GET /c?ad_id=%00 HTTP/1.1\" 302 0 \"-\" \"x\"\n").into_bytes(),
        };
        self.hostile.insert(mark);
        line
    }

    fn part(&self, number: u64, ending: &str) -> PathBuf {
        self.log.with_file_name(format!("access.log.{number}{ending}"))
    }

    /// Renames, compresses, or copies and truncates, in turn.
    async fn rotate(&self, turn: u64) {
        for number in (1..=3 * KILLS).rev() {
            for ending in ["", ".gz"] {
                let _ = std::fs::rename(self.part(number, ending), self.part(number + 1, ending));
            }
        }
        let newest = self.part(1, "");
        if turn.is_multiple_of(3) {
            std::fs::copy(&self.log, newest).unwrap();
            File::create(&self.log).unwrap();
            return;
        }
        std::fs::rename(&self.log, &newest).unwrap();
        if turn % 3 == 1 {
            assert!(Command::new("gzip").arg(newest).status().await.unwrap().success());
        }
    }

    /// The marks of the lines that were set aside.
    fn set_aside(&self) -> BTreeSet<String> {
        let text = std::fs::read_to_string(self.log.with_file_name("access.log.set-aside.jsonl")).unwrap();
        let mark = |line: &str| {
            let row: Value = serde_json::from_str(line).unwrap();
            assert!(!row["reason"].as_str().unwrap().is_empty());
            row["text"].as_str().unwrap().split([' ', '\u{fffd}']).next().unwrap().to_owned()
        };
        text.lines().map(mark).collect()
    }
}

/// Every second watcher writes straight into Kafka, so each repeats lines that came by the other way.
fn start_watcher(trial: &Trial, log: &Path, number: u64, more: &[&str]) -> Child {
    let said = File::options().create(true).append(true).open(trial.folder().join("watcher.log")).unwrap();
    let door: Vec<String> = if number.is_multiple_of(2) {
        trial.cluster.client.urls.iter().map(|url| format!("--url={url}")).collect()
    } else {
        vec![format!("--into-log={}", trial.cluster.nodes[0].config().display())]
    };
    Command::new(binary_beside_this_program().unwrap())
        .args(["watch", "--output=json", "--format=combined"])
        .arg(log)
        .args(door)
        .args(more)
        .stdout(Stdio::piped())
        .stderr(said)
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Sends SIGTERM once the program listens for it: a process that has just begun would be killed.
async fn terminate(watcher: &Child) {
    let pid = watcher.id().unwrap();
    eventually("the watcher listens for SIGTERM", HANG_MAX, async || {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).context("no signals")?;
        let caught = u64::from_str_radix(caught.trim(), 16)?;
        anyhow::ensure!(caught & 1 << (Signal::SIGTERM as u32 - 1) != 0, "it does not");
        anyhow::Ok(())
    })
    .await
    .unwrap();
    kill(Pid::from_raw(i32::try_from(pid).unwrap()), Signal::SIGTERM).unwrap();
}

/// Its exit code, and what became of its lines.
async fn ended(watcher: Child) -> (Option<i32>, Value) {
    let output = tokio::time::timeout(HANG_MAX, watcher.wait_with_output()).await.expect("it does not end").unwrap();
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

async fn clicks_read(trial: &Trial) -> u64 {
    trial.view().await.unwrap().shards().values().map(|shard| shard.outcomes.read).sum()
}

async fn until_more_than(trial: &Trial, clicks: u64) {
    eventually("the watcher sends clicks", HANG_MAX, async || {
        let read = clicks_read(trial).await;
        anyhow::ensure!(read > clicks, "{read} clicks are read");
        anyhow::Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn every_line_of_a_rotated_log_is_counted_once_while_the_watcher_is_killed_ten_times() {
    let trial = Trial::start().await.unwrap();
    let folder = trial.folder().join("ad-server");
    std::fs::create_dir(&folder).unwrap();
    let log = folder.join("access.log");
    let mut server = AdServer { log: log.clone(), expected: Counts::new(), lines: 0, hostile: BTreeSet::new() };
    let mut watcher = start_watcher(&trial, &log, 0, &[]);
    for turn in 0..KILLS {
        let read = clicks_read(&trial).await;
        server.write(LINES_PER_STEP);
        until_more_than(&trial, read).await;
        server.rotate(turn).await;
        server.write(LINES_PER_STEP);
        watcher.kill().await.unwrap();
        // Two rotations that no watcher sees.
        server.rotate(turn + 1).await;
        server.write(LINES_PER_STEP);
        server.rotate(turn + 2).await;
        watcher = start_watcher(&trial, &log, turn + 1, &[]);
    }
    server.write(LINES_PER_STEP);
    terminate(&watcher).await;
    assert_eq!(ended(watcher).await.0, Some(0), "a watcher that was told to stop has succeeded");
    // One that ends by itself sends what is left.
    let (code, totals) = ended(start_watcher(&trial, &log, KILLS + 1, &["--once"])).await;
    let said = child::tail(&trial.folder().join("watcher.log"));
    assert!(matches!(code, Some(0 | 2)), "{code:?}: {said}");
    assert_eq!((&totals["lost_parts"], &totals["out_of_time"]), (&0.into(), &0.into()), "{totals}\n{said}");
    assert_eq!(server.set_aside(), server.hostile);
    trial.settle(Sent { counts: server.expected.clone(), ..Sent::default() }).await.unwrap();
    let counted = trial.stream_counts().await.unwrap();
    checks::require_none(&ct1_conservation::check(&server.expected, &counted)).unwrap();
}
