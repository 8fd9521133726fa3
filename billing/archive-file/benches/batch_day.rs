//! `make bench-batch`: makes the archive of a day, counts its clicks as the nightly run does, and says what that cost.
//! `bench/batch-peers` asks other engines the same about the same files. `make bench-erase` erases users from them.

#![allow(clippy::unwrap_used, clippy::print_stdout)] // A measurement that fails has no figure to give.

use std::collections::HashMap;
use std::fs;
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Parser;
use clicktally_archive_file::records::{Outputs, Records, minute_of};
use clicktally_archive_file::scan::{
    CLICKS, CellSums, ClickPacker, ScannedCell, batches_to_pack, day_number, each_click_id, put_copy,
};
use clicktally_archive_file::{CopyRules, RawRecord, Verdicts, Whose, encode, erase, merge};
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use foldhash::fast::FixedState;
use rand::distr::Distribution;
use rand::distr::weighted::WeightedIndex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use ring::digest;

const HOUR_MS: u64 = 3_600_000;
/// 2026-11-28, UTC.
const DAY_START_MS: UnixMillis = 1_795_824_000_000;
const SHARDS: u16 = 16;
const CAMPAIGNS: u64 = 10_000;
const ADS: u64 = 100_000;
const AGENTS: u64 = 300;
/// Ticks of /proc/self/stat, each a hundredth of a second on Linux.
const TICK: Duration = Duration::from_millis(10);

#[derive(Parser)]
struct Arguments {
    /// Where the day's archive is made, unless it is there already.
    #[arg(long)]
    folder: PathBuf,
    #[arg(long, default_value_t = 20_000_000)]
    clicks: u64,
    /// Erases so many users instead of counting.
    #[arg(long)]
    erase: Option<u64>,
    /// Cargo adds this to every bench.
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    let arguments = Arguments::parse();
    let archive = arguments.folder.join(arguments.clicks.to_string());
    if !archive.join("terms.csv").exists() {
        make(&archive, arguments.clicks);
        // The memory that this took would hide that of the counting. So the program begins again.
        let error = Command::new(std::env::current_exe().unwrap()).args(std::env::args_os().skip(1)).exec();
        panic!("cannot begin again: {error}");
    }
    println!("archive: {}", archive.display());
    if let Some(users) = arguments.erase {
        return compare_erasure(&archive, users);
    }
    let mut tally = Tally::default();
    let (began, cpu) = (SystemClock.monotonic(), cpu_time());
    let mut hashing = Duration::ZERO;
    for shard in 0..SHARDS {
        tally.add_shard(&archive, shard, &mut hashing);
    }
    let (took, cpu) = (SystemClock.monotonic() - began, cpu_time() - cpu - hashing);
    let per_million = |time: Duration| time.as_secs_f64() / (tally.rows as f64 / 1e6);
    println!(
        "clicktally: {:.3} CPU-s/M, and {:.3} to compare the files with their hashes; {:.1} s; at most {} MiB",
        per_million(cpu),
        per_million(hashing),
        took.as_secs_f64(),
        peak_mib()
    );
    println!(
        "totals: rows={} clicks={} invalid={} duplicates={} spend_micros={} cells={}",
        tally.rows, tally.clicks, tally.invalid, tally.duplicates, tally.spend_micros, tally.cells
    );
}

/// Erases users in one batch, and rewrites the same files as compaction does. Neither result is stored.
fn compare_erasure(archive: &Path, users: u64) {
    let began = cpu_time();
    let subjects: Vec<Subject> = (0..users).map(|user| Subject::user(&format!("{user:016x}")).unwrap()).collect();
    let whose = Whose::Subjects(Arc::new(Subjects::of(&subjects)));
    let empty = Bytes::from(encode(ShardId(0), &[], Partitioner::new(1)).unwrap().content);
    let (mut erasing, mut rewriting, mut files, mut clicks) = (cpu_time() - began, Duration::ZERO, 0, 0);
    for (shard, hour) in (0..SHARDS).flat_map(|shard| (0..24).map(move |hour| (shard, hour))) {
        let content = Bytes::from(fs::read(file_of(archive, shard, hour)).unwrap());
        let began = cpu_time();
        let erased = erase(&content, &whose).unwrap();
        erasing += cpu_time() - began;
        let Some(erased) = erased else { continue };
        (files, clicks) = (files + 1, clicks + erased.clicks);
        let began = cpu_time();
        assert_eq!(merge(&[content, empty.clone()]).unwrap().len(), 1);
        rewriting += cpu_time() - began;
    }
    let (erasing, rewriting) = (erasing.as_secs_f64(), rewriting.as_secs_f64());
    println!(
        "{users} users, {clicks} clicks, {files} files: {erasing:.1} CPU-s, {:.2} times one rewrite ({rewriting:.1} CPU-s); \
         at most {} MiB",
        erasing / rewriting,
        peak_mib()
    );
}

#[derive(Default)]
struct Tally {
    rows: u64,
    clicks: u64,
    invalid: u64,
    duplicates: u64,
    spend_micros: u64,
    cells: u64,
}

impl Tally {
    /// What the stages `pack`, `count` and `merge` do, with their records in memory.
    fn add_shard(&mut self, archive: &Path, shard: u16, hashing: &mut Duration) {
        let mut terms_of = Terms::default();
        terms().for_each(|(campaign, revision, span)| terms_of.entry(campaign).or_default().push((span, revision)));
        let mut packer = ClickPacker::new(CopyRules { max_ahead_ms: 300_000, ..CopyRules::default() });
        let (mut packed, mut copies, mut sums) = (Outputs::default(), Records::default(), CellSums::default());
        for hour in 0..24 {
            let content = Bytes::from(fs::read(file_of(archive, shard, hour)).unwrap());
            let cpu = cpu_time();
            std::hint::black_box(digest::digest(&digest::SHA256, &content));
            *hashing += cpu_time() - cpu;
            batches_to_pack(content).unwrap().for_each(|rows| packer.add(&rows.unwrap(), 0, &mut packed).unwrap());
        }
        self.rows += packer.aside.rows_read;
        each_click_id(packed.of((CLICKS, day_number(DAY_START_MS))), &Verdicts::default(), &mut |of_id| {
            of_id.iter().for_each(|copy| put_copy(copy, false, &mut copies));
        });
        let revision = |cell: &mut ScannedCell, time_ms, _| {
            cell.terms_revision = revision_of(&terms_of, cell.campaign_id, time_ms);
        };
        let mut sorted = copies.sorted();
        while let Some((key, copy)) = sorted.key().zip(sorted.next()) {
            sums.add(ScannedCell::take_with(copy, minute_of(key, Minute::of(DAY_START_MS)), &revision).0);
        }
        for cell in sums.drain_sorted() {
            self.cells += 1;
            self.clicks += cell.clicks;
            self.invalid += cell.invalid_clicks;
            self.duplicates += cell.duplicates;
            self.spend_micros += cell.clicks * price_micros(cell.campaign_id, cell.terms_revision);
        }
    }
}

/// When the terms of each campaign begin and end, by revision. They change at noon.
fn terms() -> impl Iterator<Item = (u64, i64, Range<UnixMillis>)> {
    let noon = DAY_START_MS + 12 * HOUR_MS;
    (1..=CAMPAIGNS).flat_map(move |campaign| [(campaign, 1, 0..noon), (campaign, 2, noon..u64::MAX >> 1)])
}

type Terms = HashMap<u64, Vec<(Range<UnixMillis>, i64)>, FixedState>;

fn revision_of(terms: &Terms, campaign: u64, event_time_ms: UnixMillis) -> i64 {
    let found = terms[&campaign].iter().find(|(span, _)| span.contains(&event_time_ms));
    found.map_or(0, |(_, revision)| *revision)
}

fn price_micros(campaign: u64, revision: i64) -> u64 {
    100_000 + campaign % 100 * 1_000 + revision.unsigned_abs()
}

fn file_of(archive: &Path, shard: u16, hour: u64) -> PathBuf {
    archive.join(format!("{shard:02}-{hour:02}.parquet"))
}

fn make(archive: &Path, clicks: u64) {
    fs::create_dir_all(archive).unwrap();
    let mut random = ChaCha8Rng::seed_from_u64(20_261_128);
    // The nth ad has one nth of the clicks of the first.
    let popularity = WeightedIndex::new((1..=ADS).map(|rank| 1.0 / rank as f64)).unwrap();
    let mut offsets = [0_u64; SHARDS as usize];
    for hour in 0..24 {
        let mut shards: Vec<Vec<RawRecord>> = (0..SHARDS).map(|_| Vec::new()).collect();
        let of_hour = clicks / 24;
        for number in 0..of_hour {
            let event_time_ms = DAY_START_MS + hour * HOUR_MS + number * HOUR_MS / of_hour;
            let click = click(&mut random, &popularity, event_time_ms, hour * of_hour + number);
            let shard = usize::from(Partitioner::new(1).shard(click.campaign_id, click.id()).0);
            // Three of a hundred come twice.
            for _ in 0..if random.random_ratio(3, 100) { 2 } else { 1 } {
                let (offset, arrival_ms) = (offsets[shard], event_time_ms + 500);
                let value = encode_record(std::slice::from_ref(&click));
                shards[shard].push(RawRecord { offset, arrival_ms, value });
                offsets[shard] += 1;
            }
        }
        std::thread::scope(|threads| {
            for half in shards.chunks(SHARDS as usize / 2).enumerate() {
                threads.spawn(move || {
                    for (shard, records) in (half.0 as u16 * SHARDS / 2..).zip(half.1) {
                        let file = encode(ShardId(shard), records, Partitioner::new(1)).unwrap();
                        fs::write(file_of(archive, shard, hour), file.content).unwrap();
                    }
                });
            }
        });
    }
    let rows = terms().map(|(campaign, revision, span)| {
        format!("{campaign},{revision},{},{},{}\n", span.start, span.end, price_micros(campaign, revision))
    });
    let terms: String =
        std::iter::once("campaign_id,revision,from_ms,to_ms,price_micros\n".to_owned()).chain(rows).collect();
    fs::write(archive.join("terms.csv"), terms).unwrap();
}

fn click(random: &mut ChaCha8Rng, popularity: &WeightedIndex<f64>, event_time_ms: UnixMillis, number: u64) -> Click {
    let ad_id = popularity.sample(random) as u64 + 1;
    let campaign_id = ad_id % CAMPAIGNS + 1;
    let event_id = format!("{:016x}-{number:010}", random.random::<u64>());
    let agent = random.random_range(0..AGENTS);
    // Two of a hundred agents say that they are robots.
    let kind = if agent.is_multiple_of(50) { "ExampleBot" } else { "Chrome" };
    Click {
        click_id: ClickId::foreign("bench", campaign_id, &event_id).0,
        campaign_id,
        ad_id,
        event_time_ms,
        ingest_time_ms: event_time_ms + 400,
        event_id,
        source: "bench".to_owned(),
        user_id: format!("{:016x}", random.random_range(0..5_000_000_u64)),
        ip_address: format!("10.{}.{}.{}", random.random::<u8>(), random.random::<u8>(), random.random::<u8>()),
        user_agent: format!(
            "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) {kind}/{agent}.0 Safari/537.36"
        ),
        device_type: ["mobile", "desktop", "tablet", "tv"][random.random_range(0..4)].to_owned(),
        country: ["US", "DE", "FR", "JP", "BR", "IN"][random.random_range(0..6)].to_owned(),
        region: String::new(),
        ad_format: ["banner", "video", "native", "search", "push"][random.random_range(0..5)].to_owned(),
        cost_per_click_micros: 0,
        ..Click::default()
    }
}

/// What this process has used, user and system.
fn cpu_time() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat[stat.rfind(')').unwrap() + 2..].split(' ').collect();
    let ticks = |field: usize| fields[field].parse::<u32>().unwrap();
    (ticks(11) + ticks(12)) * TICK
}

/// The most that this process has had in memory.
fn peak_mib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB")).unwrap();
    kib.trim().parse::<u64>().unwrap() >> 10
}
