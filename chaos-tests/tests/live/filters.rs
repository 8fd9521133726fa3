//! Random questions about random parts of the clicks, each answered by a naive recount of the log as well: from memory,
//! from the rows of the stream, from the batch, and from several of them together.

use std::collections::HashMap;
use std::ops::Range;

use clicktally_agent::load::LoadSummary;
use clicktally_capture::records::pack;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::oracle::{self, Recount, SeenClick};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::counts::window_count::LateClick;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::parse_time;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rdkafka::producer::FutureRecord;

use crate::foreign_producers::expect;
use crate::halted_parts::sql;

const QUESTIONS: usize = 1_000;
const MINUTES_PER_DAY: u64 = 24 * 60;
/// How old the copies of the rows are that the stream has counted, and those that the batch has.
const STREAM_DAYS: u64 = 2;
const BATCH_DAYS: u64 = 10;

/// Each dimension in the order of a row's labels: its filter, and the values that clicks and questions have.
const FILTERS: [(&str, &[&str]); 4] = [
    ("filter_device", &["mobile", "desktop", "tablet", "other"]),
    ("filter_country", &["US", "DE", "PT", "JP", "other"]),
    ("filter_region", &["CA", "other"]),
    ("filter_ad_format", &["banner", "other"]),
];
const ADS: u64 = 40;

/// What a question asks for. `None`: any value.
#[derive(Debug, Clone, Copy)]
struct Question {
    ad_id: u64,
    labels: [Option<&'static str>; 4],
}

impl Question {
    fn draw(random: &mut ChaCha8Rng) -> Question {
        let mut labels = FILTERS.map(|(_, of)| random.random_bool(0.5).then(|| of[random.random_range(0..of.len())]));
        // The code of a region needs a country.
        if let [_, country, Some("CA"), _] = &mut labels {
            country.get_or_insert("US");
        }
        Question { ad_id: random.random_range(1..ADS), labels }
    }

    fn parameters(self) -> String {
        let named = FILTERS.iter().zip(self.labels);
        named.filter_map(|((name, _), value)| Some(format!("&{name}={}", value?))).collect()
    }

    /// The clicks of these minutes, as the log has them.
    fn count(self, recount: &Recount, late: &HashMap<u64, LateClick>, minutes: Range<u64>) -> u64 {
        recount.clicks_where(late, |ad_id, minute, labels| {
            let is_wanted = |(found, wanted): (&str, Option<&str>)| wanted.is_none_or(|wanted| wanted == found);
            ad_id == self.ad_id && minutes.contains(&minute) && labels.split('/').zip(self.labels).all(is_wanted)
        })
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_naive_recount_agrees_on_a_thousand_random_questions() {
    let trial = Trial::start_with(ClusterOptions::soon_final()).await.unwrap();
    let mut summary = trial.load(&[&format!("--ads={ADS}")]).await.unwrap();
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let clicks: Vec<Click> = (0..2_000).map(|number| click_with_any_labels(number, &mut random)).collect();
    write_and_expect(&trial, clicks, &mut summary).await;
    trial.until_final(&summary).await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    let rows = trial.database.ad_minutes().await.unwrap();
    let minutes = || rows.iter().map(|row| row.minute.unsigned_abs());
    let (first, end) = (minutes().min().unwrap(), minutes().max().unwrap() + 1);
    // A draft run has other counts, which no answer may show.
    trial.database.copy_rows_to_batch(STREAM_DAYS).await.unwrap();
    trial.database.copy_rows_back(&[STREAM_DAYS, BATCH_DAYS].map(|days| days * MINUTES_PER_DAY)).await.unwrap();
    let [first_day, last_day] = [first, end].map(|minute| minute / MINUTES_PER_DAY - BATCH_DAYS);
    let days = format!("SELECT date '1970-01-01' + day, 1 FROM generate_series({first_day}, {last_day}) day");
    sql(&trial, format!("INSERT INTO reports.batch_day {days}")).await;
    let bootstrap = trial.services.kafka.bootstrap();
    let read = move || (Recount::of_log(&bootstrap).unwrap(), oracle::late_clicks(&bootstrap).unwrap());
    let (recount, late) = tokio::task::spawn_blocking(read).await.unwrap();

    ask_for_single_clicks(&trial, &recount, first, end).await;
    for _ in 0..20 {
        ask_for_top_ads(&trial, Question::draw(&mut random), &recount, &late).await;
    }

    let mut sources: HashMap<String, u64> = HashMap::new();
    for _ in 0..QUESTIONS {
        let question = Question::draw(&mut random);
        let days = [0, STREAM_DAYS, BATCH_DAYS];
        let mut at = || random.random_range(first..=end) - days[random.random_range(0..days.len())] * MINUTES_PER_DAY;
        let (one, other) = (at(), at());
        let (from, to) = (one.min(other), one.max(other) + 1);
        let copies = days.map(|days| {
            let shift = days * MINUTES_PER_DAY;
            question.count(&recount, &late, from + shift..to + shift)
        });
        let path = format!(
            "/v1/ads/{}/aggregated_count?from={}&to={}{}",
            question.ad_id,
            from * 60,
            to * 60,
            question.parameters()
        );
        let ask = async || trial.cluster.client.get(&path).await;
        let answer = eventually("the question is answered", HANG_MAX, ask).await.unwrap();
        assert_eq!(answer["click_count"], copies.iter().sum::<u64>(), "{path}: {answer}");
        *sources.entry(answer["source"].as_str().unwrap().to_owned()).or_default() += 1;
    }
    assert!(["stream", "batch", "mixed"].iter().all(|source| sources.contains_key(*source)), "{sources:?}");
}

/// The load names no regions and no ad formats, and no value that lacks a row of its own.
fn click_with_any_labels(number: u64, random: &mut ChaCha8Rng) -> Click {
    let Question { ad_id, labels } = Question::draw(random);
    let [device_type, country, region, ad_format] =
        labels.map(|label| label.unwrap_or_default().replace("other", "unheard of"));
    let event_id = format!("labelled-{number}");
    let (click_id, event_time_ms) = (ClickId::foreign("", 1, &event_id).0, SystemClock.now_ms() - 150_000);
    Click {
        click_id,
        campaign_id: 1,
        ad_id,
        event_time_ms,
        event_id,
        device_type,
        country,
        region,
        ad_format,
        ..Click::default()
    }
}

async fn write_and_expect(trial: &Trial, clicks: Vec<Click>, summary: &mut LoadSummary) {
    let producer = trial.services.log().probe_producer().unwrap();
    for packed in pack(clicks.clone(), Partitioner::new(1)) {
        let record =
            FutureRecord::<(), _>::to(packed.topic).partition(packed.partition.unwrap()).payload(&packed.value);
        producer.send(record, HANG_MAX).await.unwrap();
    }
    expect(summary, clicks);
}

/// The list has every ad that has such clicks, with their number.
async fn ask_for_top_ads(trial: &Trial, question: Question, recount: &Recount, late: &HashMap<u64, LateClick>) {
    let path = format!("/v1/ads/top_k?window_minutes=15&k=100{}", question.parameters());
    let ask = async || trial.cluster.client.get(&path).await;
    let answer = eventually("the top ads are named", HANG_MAX, ask).await.unwrap();
    let [from, to] = ["from", "to"].map(|end| parse_time(answer[end].as_str().unwrap()).unwrap() / 60_000);
    let all = (1..=ADS).map(|ad_id| (ad_id.to_string(), Question { ad_id, ..question }.count(recount, late, from..to)));
    let expected: HashMap<String, u64> = all.filter(|(_, clicks)| *clicks > 0).collect();
    let ads = answer["ads"].as_array().unwrap().iter();
    let found = ads.map(|ad| (ad["ad_id"].as_str().unwrap().to_owned(), ad["click_count"].as_u64().unwrap()));
    assert_eq!(found.collect::<HashMap<_, _>>(), expected, "{path}");
}

/// Filters that no count knows are answered from the clicks themselves, those of this moment included.
async fn ask_for_single_clicks(trial: &Trial, recount: &Recount, first: u64, end: u64) {
    let minutes = first..end;
    let clicks = || recount.valid_clicks().filter(|click| minutes.contains(&(click.event_time_ms / 60_000)));
    let address = &clicks().find(|click| click.ad_id == 1 && !click.ip_address.is_empty()).unwrap().ip_address;
    // A busy machine may take long to read the archive, so the client waits as long as the trial.
    let client = reqwest::Client::new();
    let ask = async |path: &str| -> serde_json::Value {
        let url = format!("{}{path}", trial.cluster.client.urls[0]);
        let answer = async || client.get(&url).send().await?.error_for_status()?.json().await;
        eventually("the clicks are read", HANG_MAX, answer).await.unwrap()
    };
    let range = format!("from={}&to={}", first * 60, end * 60);

    let answer = ask(&format!("/v1/ads/1/aggregated_count?{range}&filter_ip={address}")).await;
    let expected = clicks().filter(|click| click.ad_id == 1 && click.ip_address == *address).count();
    assert_eq!((answer["click_count"].as_u64(), answer["source"].as_str()), (Some(expected as u64), Some("archive")));

    let answer =
        ask(&format!("/v1/ads/1/aggregated_count?{range}&filter_user_agent=Firefox&filter_ip=10.0.0.0/9")).await;
    let is_low = |address: &str| {
        address.split('.').nth(1).and_then(|second| second.parse::<u8>().ok()).is_some_and(|second| second < 128)
    };
    let is_asked =
        |click: &&SeenClick| click.ad_id == 1 && click.user_agent.contains("Firefox/") && is_low(&click.ip_address);
    let expected = clicks().filter(is_asked).count();
    assert!(expected > 0);
    assert_eq!(answer["click_count"], expected, "{answer}");
}
