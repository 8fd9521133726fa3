//! `make bench-fraud`: what scoring a click costs beside counting it, how long a score takes, and the memory of a scorer.
//!
//! Both sides start from the same raw records in memory, on one thread. Neither pays for Kafka or for replication.
//! Every click has a new user, which is the worst case: the model scores each subject once a minute.
#![expect(clippy::print_stdout, clippy::disallowed_methods, reason = "a benchmark reads the clock and prints")]

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clicktally_fraud::evaluation::{TRAINING_DAYS, labelled_rows};
use clicktally_fraud::judges::Judges;
use clicktally_fraud::model::Model;
use clicktally_fraud::scorer::{SLICE_CLICKS_MAX, Scorer};
use clicktally_fraud::sighting::{SLICES, Sighting};
use clicktally_fraud::traffic::{self, GeneratedClick};
use clicktally_proto::checkpoint::Epoch;
use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::each_click;
use clicktally_proto::click_log::LogRecord;
use clicktally_proto::event_time::{EventTimeRules, WINDOW_MS};
use clicktally_proto::identity::ids::{ClickId, SNOWFLAKE_EPOCH_MS};
use clicktally_proto::identity::shard_key::{Partitioner, SALTS, ShardId, salt};
use clicktally_state::shards::ShardEntry;
use clicktally_stream::shard::shard_state::{ShardState, ShardTerms};

const START_MS: u64 = SNOWFLAKE_EPOCH_MS + 1_000 * WINDOW_MS;
const CLICKS_PER_RECORD: usize = 100;
const CLICKS_PER_SECOND: u64 = 10_000;
const SECONDS: u64 = 300;

/// The raw records of one second, each with its shard.
fn records(day: &[GeneratedClick], second: u64, rate: u64) -> Vec<(u16, Vec<u8>)> {
    let mut shards = vec![Vec::new(); SALTS.into()];
    for number in second * rate..(second + 1) * rate {
        let (like, time_ms) = (&day[number as usize % day.len()], START_MS + number * 1_000 / rate);
        let id = ClickId::minted(time_ms, 1, (number % (rate / 1_000)) as u16);
        shards[usize::from(salt(id))].push(Click {
            click_id: id.0,
            campaign_id: like.campaign_id,
            ad_id: like.ad_id,
            event_time_ms: time_ms,
            ingest_time_ms: time_ms,
            user_id: format!("user-{number}"),
            ip_address: like.ip_address.clone(),
            user_agent: like.user_agent.clone(),
            country: like.country.to_owned(),
            ..Click::default()
        });
    }
    let mut records = Vec::new();
    for (shard, clicks) in (0..).zip(&shards) {
        records.extend(clicks.chunks(CLICKS_PER_RECORD).map(|clicks| (shard, encode_record(clicks))));
    }
    records
}

/// The time that `work` takes for all seconds. It gets the end of each second, and its records.
fn replay(seconds: u64, rate: u64, mut work: impl FnMut(u64, &[(u16, Vec<u8>)])) -> Duration {
    let day = traffic::day(1, 0);
    let timed = |second| {
        let (records, start) = (records(&day, second, rate), Instant::now());
        work(START_MS + (second + 1) * 1_000, &records);
        start.elapsed()
    };
    (0..seconds).map(timed).sum()
}

/// Decodes, deduplicates, counts, and cuts a checkpoint each second.
fn count() -> Duration {
    let restore = |shard| {
        let (partitioner, event_time) = (Partitioner::new(1), EventTimeRules::default());
        let terms = ShardTerms { shard: ShardId(shard), epoch: Epoch(1), partitioner, event_time };
        ShardState::restore(terms, &ShardEntry::default(), &[]).expect("an empty state")
    };
    let (mut shards, mut partials): (Vec<_>, _) = ((0..SALTS).map(restore).collect(), 0);
    let time = replay(SECONDS, CLICKS_PER_SECOND, |arrival_ms, records| {
        for (shard, value) in records {
            let shard = &mut shards[usize::from(*shard)];
            shard.take(LogRecord { offset: shard.position(), arrival_ms, value });
        }
        for cut in shards.iter_mut().filter_map(ShardState::cut) {
            assert!(cut.out_records.is_empty(), "no click is misrouted, late or quarantined");
            partials += cut.partials;
        }
    });
    assert!(partials > 0);
    time
}

/// Decodes, and judges each second what is five seconds old. Returns the time and the most clicks held.
fn score(judges: &Judges, seconds: u64, rate: u64) -> (Duration, usize) {
    let mut scorer = Scorer::new(judges.clone(), &Vec::from_iter(0..SLICES), START_MS, SLICE_CLICKS_MAX);
    let (mut judged, mut held) = (0, 0);
    let time = replay(seconds, rate, |now_ms, records| {
        for (_, record) in records {
            each_click(record, |click| scorer.see(&sighting(click))).expect("a valid record");
        }
        held = held.max(scorer.clicks_held());
        judged += scorer.advance(now_ms - 5_000).clicks;
    });
    let start = Instant::now();
    judged += scorer.advance(START_MS + seconds * 1_000 + WINDOW_MS).clicks;
    assert_eq!(judged, seconds * rate, "every click is judged");
    (time + start.elapsed(), held)
}

fn sighting<'a>(click: &BorrowedClick<'a>) -> Sighting<'a> {
    Sighting {
        click_id: click.click_id,
        event_time_ms: click.event_time_ms,
        ingest_time_ms: click.ingest_time_ms,
        campaign_id: click.campaign.resolve().0,
        ad_id: click.ad.resolve().0,
        user_id: click.user_id,
        ip_address: click.ip_address,
        user_agent: click.user_agent,
        country: click.country,
        ..Sighting::default()
    }
}

fn main() {
    let (rows, labels) = labelled_rows(1, TRAINING_DAYS, &[]);
    let model = Arc::new(Model::train(&rows, &labels).expect("both labels occur"));
    let time_one = |row| {
        let start = Instant::now();
        black_box(model.risk(black_box(row)));
        start.elapsed()
    };
    let mut times: Vec<Duration> = rows.iter().map(time_one).collect();
    times.sort_unstable();
    let [median, p999] = [500, 999].map(|share| times[times.len() * share / 1_000]);
    println!("one score of the model: median {median:?}, 99.9th percentile {p999:?}");

    let rules = Judges { lists: Arc::new(traffic::lists()), ..Judges::default() };
    let with_model = Judges { model: Some(model), ..rules.clone() };
    let counting = count();
    let decoding = replay(SECONDS, CLICKS_PER_SECOND, |_, records| {
        for (_, record) in records {
            each_click(record, |click| _ = black_box(click)).expect("a valid record");
        }
    });
    for (name, time) in [
        ("counting", counting),
        ("a scorer's decoding alone", decoding),
        ("scoring by rules", score(&rules, SECONDS, CLICKS_PER_SECOND).0),
        ("scoring by rules and a model", score(&with_model, SECONDS, CLICKS_PER_SECOND).0),
    ] {
        let micros = time.as_secs_f64() * 1e6 / (SECONDS * CLICKS_PER_SECOND) as f64;
        println!("{name}: {micros:.2} µs a click, {:.1} times counting", time.div_duration_f64(counting));
    }

    let (_, held) = score(&with_model, 200, 50_000);
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown").trim();
    println!("ten million subjects in 200 s: at most {held} clicks held; peak memory of the process {peak}");
}
