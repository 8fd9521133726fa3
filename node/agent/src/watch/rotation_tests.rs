//! Real files that are rotated, copied, replaced and edited under a watcher that stops and crashes: each line is sent
//! under one identity, or the watcher reports that it may not be.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use clicktally_proto::clock::{Clock, SystemClock};
use flate2::write::GzEncoder;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::batch::Batch;
use super::head::Head;
use super::options::WatchOptions;
use super::positions::Positions;
use super::totals::WatchTotals;
use super::watched_logs::{Watched, WatchedLogs};

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    options: WatchOptions,
}

/// The names that rotations give. `#` is the number of the rotation.
const SCHEMES: [&str; 5] =
    ["access.log.#", "access.log-2026-12-22.#", "access-2026-12-22-#.log", "access-#.log", "old/access.log.#"];
/// Under these, a file is read only if the watcher has seen it before.
const SCHEMES_BY_CONTENT: usize = 3;

/// A web server with its log, and the watcher of it.
struct World {
    folder: TempDir,
    log: PathBuf,
    /// With a header that is longer than a kilobyte. Otherwise JSON lines.
    is_csv: bool,
    /// The rest of a line whose first half was written.
    half: Option<String>,
    /// How often each user has clicked.
    written: BTreeMap<u64, usize>,
    rotated: Vec<PathBuf>,
    /// `None` while the watcher is stopped.
    logs: Option<WatchedLogs>,
    now: Duration,
    totals: WatchTotals,
    /// The identities under which each user's clicks arrived.
    arrived: BTreeMap<u64, BTreeSet<String>>,
    /// With repeats.
    sent: usize,
    /// Rows that the test expects to be set aside, and that have not come yet.
    expected_aside: usize,
}

impl World {
    fn new(is_csv: bool) -> World {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("old")).unwrap();
        World {
            log: folder.path().join("access.log"),
            folder,
            is_csv,
            half: None,
            written: BTreeMap::new(),
            rotated: Vec::new(),
            logs: None,
            now: Duration::ZERO,
            totals: WatchTotals::default(),
            arrived: BTreeMap::new(),
            sent: 0,
            expected_aside: 0,
        }
    }

    /// The watcher has read so many users' double clicks.
    fn with_read(users: u64) -> World {
        let mut world = World::new(false);
        world.write(users);
        world.catch_up();
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The clicks of a new user, all alike.
    fn clicks(&mut self, times: usize) -> String {
        let user = self.written.len() as u64;
        self.written.insert(user, times);
        let line = if self.is_csv {
            format!("1790000000,7,{user}{}\n", ",".repeat(80))
        } else {
            format!("{}\n", json!({"timestamp": 1_790_000_000, "ad_id": 7, "user_id": user.to_string()}))
        };
        line.repeat(times)
    }

    fn append(&self, text: &str) {
        let mut file = File::options().create(true).append(true).open(&self.log).unwrap();
        if self.is_csv && std::fs::read(&self.log).unwrap().iter().all(|byte| *byte == 0) {
            let others: Vec<String> = (0..80).map(|number| format!("custom_attribute_{number}")).collect();
            writeln!(file, "timestamp,ad_id,user_id,{}", others.join(",")).unwrap();
        }
        file.write_all(text.as_bytes()).unwrap();
    }

    fn finish_line(&mut self) {
        if let Some(rest) = self.half.take() {
            self.append(&rest);
        }
    }

    fn write(&mut self, users: u64) {
        self.finish_line();
        let text: String = (0..users).map(|_| self.clicks(2)).collect();
        self.append(&text);
    }

    fn write_half(&mut self) {
        self.finish_line();
        let line = self.clicks(1);
        let (half, rest) = line.split_at(12);
        self.append(half);
        self.half = Some(rest.to_owned());
    }

    /// The name for the next rotation. Like logrotate, the first scheme renames all earlier ones.
    fn next_rotated(&mut self, scheme: usize) -> PathBuf {
        let name = |number: usize| self.path(&SCHEMES[scheme].replace('#', &number.to_string()));
        let mut rotated = self.rotated.clone();
        let count = rotated.len();
        if scheme == 0 {
            for (path, number) in rotated.iter_mut().zip((2..=count + 1).rev()) {
                let ending = if is_compressed(path) { path.extension().unwrap() } else { "".as_ref() };
                let to = name(number).with_added_extension(ending);
                std::fs::rename(&*path, &to).unwrap();
                *path = to;
            }
        }
        let next = name(if scheme == 0 { 1 } else { count + 1 });
        rotated.push(next.clone());
        self.rotated = rotated;
        next
    }

    fn compress(&mut self, is_zstd: bool) {
        for path in self.rotated.iter_mut().filter(|path| !is_compressed(path)) {
            let text = std::fs::read(&*path).unwrap();
            let to = path.with_added_extension(if is_zstd { "zst" } else { "gz" });
            if is_zstd {
                std::fs::write(&to, zstd::encode_all(&text[..], 1).unwrap()).unwrap();
            } else {
                let mut encoder = GzEncoder::new(File::create(&to).unwrap(), flate2::Compression::fast());
                encoder.write_all(&text).unwrap();
                encoder.finish().unwrap();
            }
            std::fs::remove_file(std::mem::replace(path, to)).unwrap();
        }
    }

    /// As rsync, sed and editors do: a new file is renamed over the log.
    fn replace(&self, edit: impl FnOnce(&mut Vec<String>)) {
        let text = std::fs::read_to_string(&self.log).unwrap();
        let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
        edit(&mut lines);
        std::fs::write(self.path(".new"), lines.concat()).unwrap();
        std::fs::rename(self.path(".new"), &self.log).unwrap();
    }

    /// `leaves_hole`: the server does not append, and goes on at its old offset.
    fn truncate(&self, leaves_hole: bool) {
        let size = std::fs::metadata(&self.log).unwrap().len();
        File::create(&self.log).unwrap().set_len(if leaves_hole { size } else { 0 }).unwrap();
    }

    /// One round of the watcher, which starts if it is stopped. Returns the rows that were there.
    fn send(&mut self, is_acknowledged: bool) -> u64 {
        self.now += Duration::from_millis(500);
        let positions = self.path("positions");
        let logs = self.logs.get_or_insert_with(|| {
            let format = if self.is_csv { "--format=csv" } else { "--format=jsonl" };
            let rules = Cli::parse_from(["watch", "log", "--url=unused", format]).options.log.rules(None).unwrap();
            let patterns = vec![self.log.display().to_string()];
            let watched = Watched { patterns, watcher: "web-1".to_owned(), rules, is_once: false };
            WatchedLogs::new(watched, Positions::open(&positions).unwrap())
        });
        logs.look(self.now, SystemClock.now_ms() + 1_000 * self.now.as_secs(), &mut self.totals).unwrap();
        let mut batch = Batch::default();
        logs.fill(&mut batch, self.now);
        for line in batch.body().lines() {
            let click: Value = serde_json::from_str(line).unwrap();
            let text = |name: &str| click[name].as_str().unwrap().to_owned();
            self.arrived.entry(text("user_id").parse().unwrap()).or_default().insert(text("event_id"));
        }
        self.sent += batch.clicks();
        let rows = batch.rows;
        let aside = batch.into_aside(&[]);
        assert!(aside.len() <= self.expected_aside, "{aside:?}");
        self.expected_aside -= aside.len();
        if is_acknowledged {
            logs.acknowledge(&mut self.totals);
        }
        rows
    }

    fn catch_up(&mut self) {
        while self.send(true) + self.send(true) > 0 || !self.logs.as_ref().unwrap().is_complete() {}
    }

    fn stop(&mut self) {
        if let Some(logs) = self.logs.take() {
            logs.save().unwrap();
        }
    }

    fn counted(&self) -> BTreeMap<u64, usize> {
        self.arrived.iter().map(|(user, ids)| (*user, ids.len())).collect()
    }

    /// Something that loses no line.
    fn harmless_step(&mut self, scheme: usize, random: &mut ChaCha8Rng) {
        match random.random_range(0..20) {
            0..=3 => self.write(random.random_range(1..12)),
            4 => self.write_half(),
            5..=8 => _ = self.send(true),
            9 => self.now += Duration::from_secs(61),
            10 => self.stop(),
            11 => {
                self.send(false);
                self.logs = None;
            }
            12 => self.compress(random.random_bool(0.5)),
            _ if !self.log.exists() => {}
            13 | 14 => self.replace(|_| {}),
            15 => {
                self.send(true);
                let text = std::fs::read(&self.log).unwrap();
                self.truncate(false);
                self.send(true);
                std::fs::write(&self.log, text).unwrap();
            }
            step => {
                if scheme >= SCHEMES_BY_CONTENT {
                    self.write(1);
                    self.catch_up();
                }
                self.write(random.random_range(1..3));
                let to = self.next_rotated(scheme);
                if step < 18 {
                    std::fs::rename(&self.log, to).unwrap();
                    return;
                }
                std::fs::copy(&self.log, to).unwrap();
                if random.random_bool(0.7) {
                    self.truncate(random.random_bool(0.5));
                }
            }
        }
    }

    /// Something that destroys lines, or changes them beyond recognition.
    fn harmful_step(&mut self, random: &mut ChaCha8Rng) {
        if random.random_bool(0.5) {
            self.stop();
        }
        self.write(2);
        let share: usize = random.random_range(1..10);
        match random.random_range(0..5) {
            0 => std::fs::remove_file(&self.log).unwrap(),
            1 => self.truncate(random.random_bool(0.5)),
            2 => self.replace(|lines| _ = lines.remove(1 + (lines.len() - 5) * share / 10)),
            3 => self.replace(|lines| _ = lines.drain(1..=(lines.len() - 1) * share / 10)),
            _ => {
                self.replace(|lines| lines.iter_mut().for_each(|line| *line = line.replace("1790000000", "1790000001")))
            }
        }
        self.write(1);
    }
}

fn is_compressed(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "gz" || ending == "zst")
}

fn run(seed: u64) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut world = World::new(random.random_bool(0.5));
    let scheme = random.random_range(0..SCHEMES.len());
    world.send(true);
    for _ in 0..random.random_range(1..40) {
        world.harmless_step(scheme, &mut random);
    }
    world.write(3);
    world.catch_up();
    assert_eq!(world.counted(), world.written, "seed {seed}");
    assert_eq!((world.totals.lost_parts, world.totals.unreadable_parts), (0, 0), "seed {seed}");

    world.write(3);
    world.catch_up();
    world.totals = WatchTotals::default();
    world.harmful_step(&mut random);
    world.catch_up();
    let WatchTotals { lost_parts, truncated, doubts, .. } = world.totals;
    assert!(world.counted() == world.written || lost_parts + truncated + doubts > 0, "seed {seed}: a silent loss");
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(100))]

    #[test]
    fn every_line_counts_once_or_the_loss_is_reported(seed in proptest::num::u64::ANY) {
        run(seed);
    }
}

#[test]
fn a_truncated_log_whose_copy_was_read_before_is_not_lost() {
    run(6_092_011_189_701_826_039);
}

#[test]
fn an_edited_log_is_not_taken_for_its_earlier_copy() {
    run(2_525_043_431_681_230_302);
}

#[test]
fn a_log_that_is_replaced_by_a_longer_copy_sends_only_its_new_lines() {
    let mut world = World::with_read(10);
    for is_stopped in [false, true, false] {
        if is_stopped {
            world.stop();
        }
        let more = world.clicks(5);
        world.replace(|lines| lines.push(more));
        world.catch_up();
    }
    assert_eq!((world.sent, &world.totals), (35, &WatchTotals::default()));
    assert_eq!(world.counted(), world.written);
}

#[test]
fn an_edited_log_goes_on_behind_the_last_line_that_was_read_and_that_is_a_doubt() {
    let edits: [fn(&mut Vec<String>); 3] =
        [|lines| _ = lines.remove(5), |lines| _ = lines.drain(..14), |lines| lines[3].insert(0, ' ')];
    for edit in edits {
        let mut world = World::with_read(10);
        world.replace(edit);
        world.write(2);
        world.catch_up();
        assert_eq!((world.sent, world.totals.doubts, world.totals.lost_parts), (24, 1, 0));
        assert_eq!(world.counted(), world.written);
    }
}

#[test]
fn a_rewritten_log_does_not_count_its_old_clicks_again() {
    for (is_stopped, unchanged) in [(false, 0), (true, 0), (false, 1), (true, 1)] {
        let mut world = World::new(false);
        let click_at = |world: &mut World, second: u64| {
            let line = world.clicks(1).replace("1790000000", &(1_790_000_000 + second).to_string());
            world.append(&line);
        };
        (0..20).for_each(|second| click_at(&mut world, second));
        world.catch_up();
        if is_stopped {
            world.stop();
        }
        // The newest click is deleted, because a line of its time could as well be a new one.
        world.replace(|lines| {
            lines.pop();
            lines[unchanged..].iter_mut().for_each(|line| line.insert(1, ' '));
        });
        click_at(&mut world, 19);
        click_at(&mut world, 20);
        world.expected_aside = 19;
        world.catch_up();
        assert_eq!((world.counted(), world.expected_aside), (world.written.clone(), 0), "{is_stopped} {unchanged}");
    }
}

#[test]
fn a_copy_that_lacks_the_last_lines_repeats_at_most_some_under_their_ids() {
    let mut world = World::with_read(50);
    world.write(10);
    std::fs::copy(&world.log, world.path("access.log.1")).unwrap();
    world.write(10);
    world.send(true);
    world.truncate(false);
    world.write(1);
    world.catch_up();
    assert_eq!(world.counted(), world.written);
    assert!(world.sent <= 142 + 20, "{}", world.sent);
    assert_eq!((world.totals.truncated, world.totals.lost_parts, world.totals.doubts), (1, 0, 0));
}

#[test]
fn a_line_that_is_repeated_across_a_rotation_counts_each_time() {
    let mut world = World::new(false);
    let clicks = world.clicks(3);
    world.append(&clicks);
    world.catch_up();
    std::fs::rename(&world.log, world.path("access.log.1")).unwrap();
    world.append(&clicks);
    world.catch_up();
    assert_eq!((world.counted()[&0], world.totals.doubts), (6, 1));
}

#[test]
fn the_logs_of_other_servers_are_not_read() {
    let mut world = World::with_read(1);
    for name in ["access-8443.log", "access.log.8443", "access-2.log"] {
        let clicks = world.clicks(1);
        std::fs::write(world.path(name), clicks).unwrap();
    }
    world.catch_up();
    assert_eq!((world.sent, world.totals.doubts), (2, 1), "access-2.log may be a rotation");
}

#[test]
fn history_is_not_read_under_any_name() {
    let mut world = World::new(false);
    world.write(3);
    let to = world.next_rotated(0);
    std::fs::rename(&world.log, to).unwrap();
    world.write(1);
    world.catch_up();
    world.stop();
    world.compress(false);
    world.catch_up();
    assert_eq!((world.sent, &world.totals), (2, &WatchTotals::default()));
}

#[test]
fn lines_that_a_truncation_took_are_missed_and_reported() {
    let mut world = World::with_read(3);
    // Seen, but not taken as a whole: the last line has no end yet.
    world.write_half();
    world.send(true);
    world.truncate(false);
    world.half = None;
    world.write(1);
    world.catch_up();
    assert_eq!((world.totals.truncated, world.totals.lost_parts, world.arrived.len()), (1, 1, 4));
    assert!(world.totals.advice()[0].contains("copytruncate"));
}

#[test]
fn a_part_that_disappears_is_lost_unless_it_was_rotated_and_read() {
    let mut world = World::with_read(3);
    std::fs::rename(&world.log, world.path("access.log.1")).unwrap();
    world.write(1);
    world.now += Duration::from_secs(61);
    world.catch_up();
    for (name, lost_parts) in [("access.log.1", 0), ("access.log", 1)] {
        world.stop();
        std::fs::remove_file(world.path(name)).unwrap();
        world.catch_up();
        assert_eq!(world.totals.lost_parts, lost_parts);
    }
}

#[test]
fn positions_and_event_ids_of_the_previous_release_stay_valid() {
    // What release 94ddde46 sends for line 3 of this log, in the part of this id.
    const PART: &str = "814fb61b1f7416bac514dfafb5be60bf";
    const EVENT_ID: &str = "row-f12b838a69367ba68ed27f55cb05d48b";
    let line = |user: u64| format!("{{\"timestamp\": 1790000000, \"ad_id\": 7, \"user_id\": \"{user}\"}}\n");
    let changes: [fn(&mut World); 3] = [
        |_| {},
        |world| world.replace(|_| {}),
        |world| {
            let to = world.next_rotated(0);
            std::fs::rename(&world.log, to).unwrap();
            world.compress(false);
        },
    ];
    for change in changes {
        let mut world = World::new(false);
        let read = line(1) + &line(2);
        world.append(&(read.clone() + &line(3)));
        // That release knew no such name, so it has no record of the file.
        let unlisted = world.path("access.log.9.zst");
        std::fs::write(&unlisted, zstd::encode_all(line(0).as_bytes(), 1).unwrap()).unwrap();
        File::open(unlisted).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        let part = json!({
            "log": world.log, "inode": std::fs::metadata(&world.log).unwrap().ino(), "head": Head::of(read.as_bytes()),
            "place": {"offset": read.len(), "line": 3, "is_inside_line": false}, "is_whole": false, "seen_ms": 1_000,
        });
        let positions = json!({"format": 1, "patterns": [world.log], "parts": {PART: part}});
        std::fs::write(world.path("positions"), positions.to_string()).unwrap();
        change(&mut world);
        world.catch_up();
        assert_eq!(world.arrived, BTreeMap::from([(3, BTreeSet::from([EVENT_ID.to_owned()]))]));
        assert_eq!(world.totals, WatchTotals::default());
    }
}
