//! Random rotations of a real file under a watcher that crashes: each line is sent, under one identity.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clicktally_foreign_logs::click_row::ClickRules;
use clicktally_foreign_logs::columns::Columns;
use clicktally_foreign_logs::conditions::Conditions;
use clicktally_foreign_logs::log_reader::{LogFormat, LogRules};
use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::prelude::*;
use serde_json::Value;

use super::batch::Batch;
use super::positions::Positions;
use super::totals::WatchTotals;
use super::watched_logs::{Watched, WatchedLogs};

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The server writes so many lines; each is written twice, because two people may click alike.
    Write(u8),
    /// The beginning of a line. The rest follows with the next step that touches the log.
    WriteHalf,
    Rename,
    CopyAndTruncate,
    /// All rotated parts.
    Compress,
    /// The watcher looks, sends and records in memory.
    Send,
    Save,
    /// The watcher is killed after its batch has arrived, and starts again.
    Crash,
}

/// A log as a web server and logrotate treat it.
struct Server {
    log: PathBuf,
    half: Option<String>,
    written: BTreeMap<u64, usize>,
    lines: u64,
}

impl Server {
    fn line(&mut self, user: u64) -> String {
        *self.written.entry(user).or_default() += 1;
        // Long enough for some logs to be longer than the head by which a part is known.
        format!(
            "{{\"timestamp\": 1790000000, \"ad_id\": 7, \"user_id\": \"{user}\", \"note\": \"{}\"}}\n",
            "x".repeat(60)
        )
    }

    fn append(&self, text: &str) {
        File::options().create(true).append(true).open(&self.log).unwrap().write_all(text.as_bytes()).unwrap();
    }

    fn finish_line(&mut self) {
        if let Some(rest) = self.half.take() {
            self.append(&rest);
        }
    }

    fn write(&mut self, lines: u8) {
        self.finish_line();
        for _ in 0..lines {
            self.lines += 1;
            let text = self.line(self.lines) + &self.line(self.lines);
            self.append(&text);
        }
    }

    fn write_half(&mut self) {
        self.finish_line();
        self.lines += 1;
        let line = self.line(self.lines);
        let (half, rest) = line.split_at(line.len() / 2);
        self.append(half);
        self.half = Some(rest.to_owned());
    }

    fn rotated(&self, number: usize, ending: &str) -> PathBuf {
        let mut name = self.log.clone().into_os_string();
        name.push(format!(".{number}{ending}"));
        name.into()
    }

    /// Makes room for a new `access.log.1`.
    fn shift(&mut self) -> PathBuf {
        self.finish_line();
        for number in (1..40).rev() {
            for ending in ["", ".gz"] {
                let _ = std::fs::rename(self.rotated(number, ending), self.rotated(number + 1, ending));
            }
        }
        self.rotated(1, "")
    }

    fn compress(&self) {
        for number in 1..41 {
            let (plain, packed) = (self.rotated(number, ""), self.rotated(number, ".gz"));
            let Ok(mut file) = File::open(&plain) else { continue };
            let mut text = Vec::new();
            file.read_to_end(&mut text).unwrap();
            let mut encoder = GzEncoder::new(File::create(packed).unwrap(), Compression::fast());
            encoder.write_all(&text).unwrap();
            encoder.finish().unwrap();
            std::fs::remove_file(plain).unwrap();
        }
    }
}

struct Watcher {
    log: PathBuf,
    logs: Option<WatchedLogs>,
    now: Duration,
    totals: WatchTotals,
    /// The identities under which each user's clicks arrived.
    arrived: BTreeMap<u64, BTreeSet<String>>,
}

impl Watcher {
    fn start(log: &Path) -> Watcher {
        let mut watcher = Watcher {
            log: log.to_owned(),
            logs: None,
            now: Duration::ZERO,
            totals: WatchTotals::default(),
            arrived: BTreeMap::new(),
        };
        watcher.restart();
        watcher
    }

    fn restart(&mut self) {
        // Frees the lock, as the end of a process does.
        self.logs = None;
        let watched = Watched {
            patterns: vec![self.log.display().to_string()],
            watcher: "web-1".to_owned(),
            rules: LogRules {
                format: LogFormat::Jsonl,
                columns: Columns::default(),
                conditions: Conditions::default(),
                clicks: ClickRules::default(),
            },
        };
        let positions = Positions::open(&self.log.with_file_name("positions")).unwrap();
        self.logs = Some(WatchedLogs::new(watched, positions));
        self.send(true);
    }

    /// Returns the rows that were there.
    fn send(&mut self, is_acknowledged: bool) -> u64 {
        self.now += Duration::from_millis(200);
        let logs = self.logs.as_mut().unwrap();
        logs.look(self.now, 0, &mut self.totals).unwrap();
        let mut batch = Batch::default();
        logs.fill(&mut batch, self.now);
        for line in batch.body().lines() {
            let click: Value = serde_json::from_str(line).unwrap();
            let text = |name: &str| click[name].as_str().unwrap().to_owned();
            self.arrived.entry(text("user_id").parse().unwrap()).or_default().insert(text("event_id"));
        }
        let (rows, clicks) = (batch.rows, batch.clicks() as u64);
        assert_eq!(rows, clicks, "no line was torn: {:?}", batch.into_aside(&[]));
        if is_acknowledged {
            logs.acknowledge(self.now, &mut self.totals);
        }
        rows
    }

    fn finish(&mut self) {
        loop {
            // A part is searched for, or given up, in less than this.
            let rows: u64 = (0..60).map(|_| self.send(true)).sum();
            if rows == 0 && self.logs.as_ref().unwrap().is_complete() {
                return;
            }
        }
    }
}

fn run(steps: &[Step]) -> (Server, Watcher) {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("access.log");
    let mut server = Server { log: log.clone(), half: None, written: BTreeMap::new(), lines: 0 };
    let mut watcher = Watcher::start(&log);
    for step in steps {
        match step {
            Step::Write(lines) => server.write(*lines),
            Step::WriteHalf => server.write_half(),
            Step::Rename => {
                let to = server.shift();
                let _ = std::fs::rename(&log, to);
            }
            Step::CopyAndTruncate => {
                let to = server.shift();
                if std::fs::copy(&log, to).is_ok() {
                    File::create(&log).unwrap();
                }
            }
            Step::Compress => server.compress(),
            Step::Send => _ = watcher.send(true),
            Step::Save => watcher.logs.as_ref().unwrap().save().unwrap(),
            Step::Crash => {
                watcher.send(false);
                watcher.restart();
            }
        }
    }
    server.finish_line();
    watcher.finish();
    (server, watcher)
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (1_u8..12).prop_map(Step::Write),
        1 => Just(Step::WriteHalf),
        2 => Just(Step::Rename),
        1 => Just(Step::CopyAndTruncate),
        1 => Just(Step::Compress),
        4 => Just(Step::Send),
        1 => Just(Step::Save),
        2 => Just(Step::Crash),
    ];
    prop::collection::vec(step, 1..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_line_is_sent_under_one_identity_whatever_becomes_of_its_file(steps in steps()) {
        let (server, watcher) = run(&steps);
        let arrived: BTreeMap<u64, usize> = watcher.arrived.iter().map(|(user, ids)| (*user, ids.len())).collect();
        prop_assert_eq!(arrived, server.written);
        prop_assert_eq!((watcher.totals.lost_parts, watcher.totals.unreadable_parts), (0, 0));
    }
}

#[test]
fn lines_that_a_truncation_took_are_missed_and_reported() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("access.log");
    let mut server = Server { log: log.clone(), half: None, written: BTreeMap::new(), lines: 0 };
    let mut watcher = Watcher::start(&log);
    server.write(3);
    watcher.send(true);
    // Seen, but not taken as a whole: the last line has no end yet.
    server.write_half();
    watcher.send(true);
    File::create(&log).unwrap();
    server.half = None;
    server.write(1);
    watcher.finish();
    assert_eq!((watcher.totals.truncated, watcher.arrived.len()), (1, 4));
    assert!(watcher.totals.advice()[0].contains("copytruncate"));
}

#[test]
fn a_part_that_disappears_while_the_watcher_is_down_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("access.log");
    let mut server = Server { log: log.clone(), half: None, written: BTreeMap::new(), lines: 0 };
    let mut watcher = Watcher::start(&log);
    server.write(3);
    watcher.send(true);
    watcher.logs = None;
    std::fs::remove_file(&log).unwrap();
    watcher.restart();
    watcher.finish();
    assert_eq!(watcher.totals.lost_parts, 1);
}
