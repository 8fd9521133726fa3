//! Scorers find a bot among honest clicks, whichever nodes they run on.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::oracle::{end_offsets, read_topic};
use clicktally_chaos_tests::trial::Trial;
use clicktally_database::Day;
use clicktally_proto::click_log::VERDICTS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::verdict::Verdict;
use rdkafka::Message;
use serde_json::{Value, json};

use crate::credits::{money, reported};
use crate::halted_parts::{sql, until_said_everywhere};

const NO_SCORER: (&str, &str) = ("CLICKTALLY_NODE__ROLES", "[capture,aggregate,serve,archive]");
const PRICE_MICROS: i64 = 2_000;
const BOT_CAMPAIGN: u64 = 7;
const CROWD_CAMPAIGN: u64 = 8;
const CLICKS: usize = 150;

/// At once: `CLICKS` clicks of one user, and one click each of as many users behind one address. Returns their day.
async fn send_wave(trial: &Trial, wave: u32) -> Day {
    let timestamp = SystemClock.now_ms() / 1_000;
    let click = |campaign: u64, number: usize, user: String| {
        json!({
            "event_id": format!("{wave}-{number}"), "campaign_id": campaign, "ad_id": campaign, "user_id": user,
            "ip_address": format!("198.18.{wave}.{campaign}"), "timestamp": timestamp,
        })
    };
    let crowd = (0..CLICKS).map(|number| click(CROWD_CAMPAIGN, number, format!("person-{wave}-{number}")));
    let bot = (0..CLICKS).map(|number| click(BOT_CAMPAIGN, number, format!("bot-{wave}")));
    let clicks = Value::Array(crowd.chain(bot).collect());
    trial
        .until("the clicks are accepted", async || trial.cluster.client.post("/v1/clicks", &clicks).await)
        .await
        .unwrap();
    Day::of(timestamp * 1_000).unwrap()
}

/// The records of the topic from these offsets on, without repeats, by click.
fn verdicts(trial: &Trial, from: &[u64]) -> anyhow::Result<BTreeMap<u64, BTreeSet<Vec<u8>>>> {
    let mut found: BTreeMap<u64, BTreeSet<Vec<u8>>> = BTreeMap::new();
    read_topic(&trial.services.kafka.bootstrap(), VERDICTS, |record| {
        let value = record.payload().unwrap();
        let verdict = Verdict::read(value)?;
        assert_eq!(verdict.campaign_id, BOT_CAMPAIGN, "{verdict:?}");
        assert!(verdict.shard.is_some() && verdict.offset.is_some() && verdict.charge.is_some(), "{verdict:?}");
        if record.offset().unsigned_abs() >= from.get(usize::try_from(record.partition())?).copied().unwrap_or(0) {
            found.entry(verdict.click_id).or_default().insert(value.to_vec());
        }
        Ok(())
    })?;
    Ok(found)
}

async fn until_metric(trial: &Trial, name: &str, labelled: &str, is_expected: impl Fn(f64) -> bool) {
    let shown = async || {
        let value = trial.metric(name, labelled).await?;
        anyhow::ensure!(is_expected(value), "it is {value}");
        Ok(())
    };
    trial.until(name, shown).await.unwrap();
}

pub(crate) async fn a_bot_gets_its_price_given_back_and_a_crowd_behind_one_address_does_not(trial: &Trial) {
    let client = &trial.cluster.client;
    let page = reqwest::get(format!("{}/metrics", client.urls[0])).await.unwrap().text().await.unwrap();
    assert!(page.contains("clicktally_fraud_rate{source=\"anonymous\"} 0"), "{page}");
    for campaign in [BOT_CAMPAIGN, CROWD_CAMPAIGN] {
        let terms = json!({
            "campaign_id": campaign, "advertiser_id": 1, "cost_per_click": money(PRICE_MICROS),
            "budget": money(1_000 * PRICE_MICROS),
        });
        trial.until("the campaign is there", async || client.post("/v1/campaigns", &terms).await).await.unwrap();
    }
    let day = send_wave(trial, 0).await;

    // No click follows, so the partitions are idle while the scorer decides. The crowd is judged no later than the bot.
    let is_given_back = async || {
        let marked = verdicts(trial, &[])?.len();
        anyhow::ensure!(marked >= CLICKS - 10, "{marked} clicks have a verdict");
        for (campaign, given_back) in [(BOT_CAMPAIGN, marked), (CROWD_CAMPAIGN, 0)] {
            let budget = client.get_from(&client.urls[0], &format!("/v1/campaigns/{campaign}/budget")).await?;
            let spent_micros = PRICE_MICROS * i64::try_from(CLICKS - given_back)?;
            anyhow::ensure!(budget["given_back_clicks"] == given_back, "{budget}");
            anyhow::ensure!(budget["spent"]["amount_micros"] == spent_micros, "{budget}");
            let feed = client.post("/v1/dsp/signals", &json!({"campaign_ids": [campaign]})).await?;
            let sum = |field: &str| ["current", "last_15m"].map(|span| feed["results"][0][span][field].as_u64());
            let sums = ["clicks", "invalid_clicks"].map(|field| sum(field).into_iter().flatten().sum::<u64>());
            anyhow::ensure!(sums == [CLICKS - given_back, given_back].map(|clicks| clicks as u64), "{feed}");
        }
        Ok(())
    };
    trial.until("the bot's clicks are given back", is_given_back).await.unwrap();
    a_rescore_gives_the_other_clicks_back_and_copies_its_verdicts_to_the_topic(trial, day).await;
}

async fn a_rescore_gives_the_other_clicks_back_and_copies_its_verdicts_to_the_topic(trial: &Trial, day: Day) {
    let denied = trial.folder().join("denied.txt");
    std::fs::write(&denied, "198.18.0.0/24\n").unwrap();
    let files = json!([denied]).to_string();
    let settings = [("CLICKTALLY_FRAUD__DENIED_ADDRESS_FILES", files.as_str())];
    trial.cluster.run_verb("fraud rescore", &["--day", &day.to_string()], &settings).await.unwrap();
    let is_given_back = async || {
        let mut copied = BTreeSet::new();
        read_topic(&trial.services.kafka.bootstrap(), VERDICTS, |record| {
            let verdict = Verdict::read(record.payload().unwrap())?;
            if verdict.campaign_id == CROWD_CAMPAIGN {
                assert!(verdict.is_copy && verdict.position().is_some(), "{verdict:?}");
                copied.insert(verdict.click_id);
            }
            Ok(())
        })?;
        anyhow::ensure!(copied.len() == CLICKS, "{} verdicts are copied", copied.len());
        for campaign in [BOT_CAMPAIGN, CROWD_CAMPAIGN] {
            let budget = trial.cluster.client.get(&format!("/v1/campaigns/{campaign}/budget")).await?;
            anyhow::ensure!(budget["given_back_clicks"] == CLICKS && budget["spent"] == money(0), "{budget}");
            let report = reported(trial, &trial.cluster.client.urls[0], campaign).await?;
            anyhow::ensure!(report == [0, i64::try_from(CLICKS)?, 0], "the report has {report:?}");
        }
        Ok(())
    };
    trial.until("all clicks are given back", is_given_back).await.unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn one_of_three_scorers_works_and_its_successor_leaves_no_gap() {
    const WAVES: u32 = 30;
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    trial.cluster.start().await.unwrap();
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let until_true = async |trial: &Trial, question: String| {
        let is_true = async || {
            let answer: Option<bool> =
                sqlx::query_scalar(sqlx::AssertSqlSafe(question.clone())).fetch_one(&pool).await?;
            anyhow::ensure!(answer == Some(true), "not yet");
            Ok(())
        };
        trial.until(&question, is_true).await.unwrap();
    };
    let now = async || sqlx::query_scalar::<_, String>("SELECT now()::text").fetch_one(&pool).await.unwrap();
    let is_alone = "SELECT count(*) = 16 FROM audit.scored_slice JOIN audit.scorer USING (node)
        WHERE node = ALL (SELECT node FROM audit.scorer WHERE seen_at > now() - interval '10 seconds')";
    until_true(&trial, is_alone.to_owned()).await;
    until_metric(&trial, "clicktally_scorer_slices", "", |slices| slices == 16.0).await;
    let working: i64 = sqlx::query_scalar("SELECT min(node) FROM audit.scored_slice").fetch_one(&pool).await.unwrap();
    let began = now().await;
    for wave in 0..WAVES {
        if wave == WAVES / 2 {
            // Its last clicks are in its memory, and not judged yet.
            trial.cluster.node(working.unsigned_abs()).unwrap().kill().await;
        }
        send_wave(&trial, wave).await;
    }
    let is_settled = format!("SELECT min(settled_at) > '{}' FROM audit.scored_slice", now().await);
    until_true(&trial, is_settled.clone()).await;
    let of_three = verdicts(&trial, &[]).unwrap();
    assert!(of_three.len() >= (CLICKS - 10) * WAVES as usize, "{} clicks have a verdict", of_three.len());

    // A cluster without a scorer stays ready, and says what it lacks.
    trial.cluster.kill().await;
    trial.cluster.start_nodes(&[NO_SCORER]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    until_said_everywhere(&trial, &["scoring"]).await;
    until_metric(&trial, "clicktally_scoring_unscored_slices", "", |slices| slices > 0.0).await;
    until_metric(&trial, "clicktally_fraud_rate", "anonymous", |rate| (0.45..=0.5).contains(&(rate / 3.0))).await;

    // One scorer judges the same clicks again.
    let from = end_offsets(&trial.services.kafka.bootstrap(), VERDICTS).unwrap();
    sql(&trial, format!("UPDATE audit.scored_slice SET settled_at = '{began}'")).await;
    let first = trial.cluster.node(1).unwrap();
    first.kill().await;
    first.start(&[]).await.unwrap();
    until_true(&trial, is_settled).await;
    assert!(verdicts(&trial, &from).unwrap() == of_three, "the takeover has changed the verdicts");
    until_said_everywhere(&trial, &[]).await;
}
