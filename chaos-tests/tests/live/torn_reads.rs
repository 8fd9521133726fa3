//! No report shows a part of a change, while corrections flow and every node is asked for the total.
//!
//! Each record of the log has the same number of clicks in each of some fired minutes, and a checkpoint has whole
//! records. So the minutes of a report are equal and count whole records, unless it mixes two states.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually_by_progress};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::SnowflakeMinter;
use clicktally_proto::identity::shard_key::{SALTS, salt};
use futures::future::join_all;
use parking_lot::Mutex;
use rdkafka::producer::{FutureProducer, FutureRecord};
use serde_json::Value;

/// `CLICKTALLY_CELLS` says another number. The corrections of a million flow for ten minutes.
const CELLS: u64 = 20_000;
const CORRECTIONS_PER_CELL: u64 = 5;
const MINUTES: u64 = 4;
/// The ads of a record. Each has one click in each minute.
const ADS: u64 = 250;
const RECORD_PAUSE: Duration = Duration::from_millis(120);
/// Each node has a reader that pauses so long. All three come to a hundred reads a second.
const READ_PAUSE: Duration = Duration::from_millis(30);
const CAMPAIGN: u64 = 1;
const USERS: u64 = 100_000;

struct Writer {
    producer: FutureProducer,
    minter: SnowflakeMinter,
    first: Minute,
    /// The cells of one minute.
    ads: u64,
}

impl Writer {
    /// The records go round the ads, and round the shards.
    async fn write(&mut self, number: u64) {
        let own = u16::try_from(number % u64::from(SALTS)).unwrap();
        let now_ms = SystemClock.now_ms();
        let ids = std::iter::repeat_with(|| self.minter.mint(now_ms)).filter(|id| salt(*id) == own);
        let clicks = (0..ADS * MINUTES).zip(ids).map(|(place, id)| Click {
            click_id: id.0,
            campaign_id: CAMPAIGN,
            ad_id: 1 + (number * ADS + place / MINUTES) % self.ads,
            event_time_ms: self.first.start_ms() + place % MINUTES * 60_000,
            user_id: ((number * ADS * MINUTES + place) % USERS).to_string(),
            ..Click::default()
        });
        let value = encode_record(&clicks.collect::<Vec<_>>());
        let record: FutureRecord<'_, (), _> = FutureRecord::to(RAW_CLICKS).payload(&value).partition(own.into());
        self.producer.send(record, HANG_MAX).await.unwrap();
    }
}

/// How many records a report has counted. Fails if it shows a part of one.
fn records_in(report: &Value) -> u64 {
    let rows = report["rows"].as_array().unwrap();
    let clicks: Vec<u64> = rows.iter().map(|row| row["clicks"].as_u64().unwrap()).collect();
    let records = clicks.first().map_or(0, |clicks| clicks / ADS);
    assert!(clicks.is_empty() || clicks == [records * ADS; MINUTES as usize], "a torn read: {report}");
    records
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::print_stdout)] // The rate of reads is for people, and decides nothing.
#[ignore = "long"]
async fn no_total_is_torn_or_goes_back_while_corrections_flow() {
    let cells = std::env::var("CLICKTALLY_CELLS").map_or(CELLS, |cells| cells.parse().unwrap());
    assert!(cells.is_multiple_of(ADS * MINUTES), "the cells must be those of whole records");
    let options = ClusterOptions { allowed_lateness_ms: 60 * 60_000, ..ClusterOptions::default() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.cluster.start().await.unwrap();
    let first = Minute::of(SystemClock.now_ms() - (MINUTES + 1) * 60_000);
    let from_s = first.start_ms() / 1_000;
    let path =
        format!("/v1/reports?campaign_id={CAMPAIGN}&granularity=minute&from={from_s}&to={}", from_s + MINUTES * 60);
    let client = &trial.cluster.client;
    let until_all_have = async |records: u64| {
        eventually_by_progress("every node has fired the minutes, and counted all records", async || {
            for url in &client.urls {
                let report = client.get_from(url, &path).await?;
                let (counted, state) = (records_in(&report), &report["state"]);
                ensure!(counted == records && state != "open", "{url} has {counted} of {records}, and is {state}");
            }
            Ok(())
        })
        .await
        .unwrap();
    };
    let producer = trial.services.log().probe_producer().unwrap();
    let mut writer = Writer { producer, minter: SnowflakeMinter::new(1_000), first, ads: cells / MINUTES };
    let round = cells / (ADS * MINUTES);
    let all = round * (1 + CORRECTIONS_PER_CELL);
    for number in 0..round {
        writer.write(number).await;
    }
    until_all_have(round).await;

    let (began, is_done) = (SystemClock.monotonic(), AtomicBool::new(false));
    let correct = async {
        let mut turns = tokio::time::interval(RECORD_PAUSE);
        for number in round..all {
            turns.tick().await;
            writer.write(number).await;
        }
        until_all_have(all).await;
        is_done.store(true, Ordering::Relaxed);
    };
    // The rows of each revision, as the first node gave them that had it.
    let answers: Mutex<BTreeMap<u64, String>> = Mutex::default();
    let read = async |url: &String| {
        let (mut turns, mut seen, mut reads) = (tokio::time::interval(READ_PAUSE), (0, round), 0_u32);
        while !is_done.load(Ordering::Relaxed) {
            turns.tick().await;
            // A request may time out on a busy machine.
            let report = trial.until("a node answers", async || client.get_from(url, &path).await).await.unwrap();
            let (revision, records) = (report["revision"].as_u64().unwrap(), records_in(&report));
            assert!(revision >= seen.0 && records >= seen.1, "{url} went back from {seen:?}: {report}");
            let rows = report["rows"].to_string();
            assert_eq!(*answers.lock().entry(revision).or_insert_with(|| rows.clone()), rows, "{url} at {revision}");
            (seen, reads) = ((revision, records), reads + 1);
        }
        reads
    };
    let ((), reads) = tokio::join!(correct, join_all(client.urls.iter().map(read)));
    let (reads, revisions) = (reads.iter().sum::<u32>(), answers.lock().len());
    assert!(revisions > 1, "no read has seen a correction");
    println!("{reads} reads of {revisions} revisions in {:.0?}", SystemClock.monotonic() - began);
}
