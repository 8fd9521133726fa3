//! A day is reviewed for fraud before it is billed, and a final day changes only by a rescore.

use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::{ArchiveOptions, Archiver, RunEnd, verdict_end_offsets, wait_until_archived};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::{BillingError, Day, repricing};
use clicktally_billing_fraud::FraudError;
use clicktally_billing_fraud::{ReviewedDay, Reviewer, models, train, train_if_due};
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::{ArchivedStream, days_to_bill};
use clicktally_database::fraud::models::{Promotion, all_promotions};
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_kafka::{KafkaConnection, topic_id};
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::{OutRecord, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use prost::Message;
use rdkafka::admin::{AdminOptions, NewTopic, TopicReplication};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks};
use crate::clicks::{HANG_MAX, HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, hold, partitioner};

const PRICE_MICROS: i64 = 100;
/// Above the threshold of the slow drip.
const DRIP_CLICKS: u64 = 30;
const HONEST_CLICKS: u64 = 10;

pub(crate) fn reviewer(mode: Mode) -> Reviewer {
    Reviewer { mode, thresholds: Thresholds::default(), lists: Ok(Arc::default()) }
}

/// The topic of verdicts, with its archiver.
pub(crate) struct VerdictLog {
    pub(crate) log: KafkaConnection,
    stop: watch::Sender<bool>,
    archiving: JoinHandle<Result<RunEnd, ArchiveError>>,
}

impl VerdictLog {
    pub(crate) async fn start(world: &World) -> VerdictLog {
        let log = KafkaConnection::plaintext(&world.brokers).with_topic_prefix(&format!("{}_", world.topic));
        let (topic, admin) = (log.topic(VERDICTS), log.admin().unwrap());
        let new = NewTopic::new(&topic, VERDICT_PARTITIONS.into(), TopicReplication::Fixed(1));
        admin.create_topics([&new], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
        let session = hold(&world.database, AdvisoryLock::VerdictArchiver).await;
        let options = ArchiveOptions::of_verdicts(log.clone(), partitioner());
        let (store, metrics) = (world.store.clone(), world.metrics.without_backlog());
        let mut archiver =
            Archiver::start(options, session, &world.database, store, Arc::new(SystemClock), metrics).await.unwrap();
        let (stop, stopped) = watch::channel(false);
        VerdictLog { log, stop, archiving: tokio::spawn(async move { archiver.run(stopped).await }) }
    }

    pub(crate) async fn judge(&self, world: &World, click: &Click, traffic: TrafficClass, tier: VerdictTier) {
        let Click { click_id, event_time_ms, .. } = *click;
        let verdict =
            Verdict { click_id, event_time_ms, traffic: traffic.into(), tier: tier.into(), ..Verdict::default() };
        self.send(world, &verdict).await;
    }

    async fn send(&self, world: &World, verdict: &Verdict) {
        let (key, value) = (verdict.click_id.to_be_bytes().to_vec(), verdict.encode_to_vec());
        let producer = self.log.durable_producer().unwrap();
        producer.write(&[OutRecord { topic: VERDICTS, partition: None, key, value }]).await.unwrap();
        let (id, ends) = (topic_id(&self.log, VERDICTS).await.unwrap(), verdict_end_offsets(&self.log).await.unwrap());
        wait_until_archived(&world.database, ArchivedStream::Verdicts, id, &ends, HANG_MAX).await.unwrap();
    }

    pub(crate) async fn stop(self) {
        self.stop.send(true).unwrap();
        self.archiving.await.unwrap().unwrap();
    }
}

/// Archives clicks of one user on campaign 1, five minutes apart, and copies of the first ones.
pub(crate) async fn drip(world: &World, clicks: u64, from_ms: u64) -> Vec<Click> {
    let click = |place: u64| {
        let click = valid_clicks(1, from_ms + place * 300_000).remove(0).clicks.remove(0);
        Click { user_id: "dripper".to_owned(), ip_address: "192.0.2.7".to_owned(), ..click }
    };
    let clicks: Vec<Click> = (0..clicks).map(click).collect();
    let logged = |click: &Click| record(partitioner().shard(1, click.id()), vec![click.clone()]);
    produce(world, &clicks.iter().chain(clicks.iter().take(5)).map(logged).collect::<Vec<_>>());
    world.archive_all().await;
    clicks
}

async fn day_with_a_drip(world: &World) -> (Day, Vec<Click>) {
    set_terms(world, 1, 1, PRICE_MICROS, 1_000_000, 0).await;
    produce(world, &valid_clicks(HONEST_CLICKS.cast_signed(), NOON_MS - HOUR_MS));
    (Day::of(NOON_MS).unwrap(), drip(world, DRIP_CLICKS, NOON_MS).await)
}

pub(crate) async fn review(world: &World, reviewer: &Reviewer, day: Day) -> Result<Option<ReviewedDay>, FraudError> {
    // The ids are divided into parts.
    let options =
        BatchOptions { memory_bytes_max: 4_096, shards_at_once: 3.try_into().unwrap(), ..BatchOptions::default() };
    reviewer.before_billing(&options.open(&world.database, &world.store).await.unwrap(), day, &SystemClock).await
}

pub(crate) async fn rescore(
    world: &World,
    reviewer: &Reviewer,
    day: Day,
    is_dry_run: bool,
) -> Result<ReviewedDay, BillingError> {
    let work = BatchOptions::default().open(&world.database, &world.store).await.unwrap();
    repricing::rescore(&work, reviewer, day, is_dry_run, &SystemClock).await
}

/// Clicks that become invalid, valid and suspected, and the change in money, which only a rescore has.
fn change(reviewed: &ReviewedDay) -> (u64, u64, u64, i64) {
    let [campaign] = &reviewed.campaigns[..] else { panic!("{reviewed:?}") };
    let micros = campaign.change.map_or(0, |change| change.amount_micros);
    (campaign.now_invalid, campaign.now_valid, campaign.now_suspected, micros)
}

pub(crate) async fn a_review_writes_only_what_changes_and_never_over_a_person(environment: &Environment) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    let (day, dripped) = day_with_a_drip(&world).await;
    verdicts.judge(&world, &dripped[3], TrafficClass::Valid, VerdictTier::Review).await;
    // These verdicts name another campaign or shard, so they protect no click.
    for (click, campaign_id, shard) in [(&dripped[4], 2, None), (&dripped[5], 1, Some(999))] {
        let (traffic, tier) = (TrafficClass::Valid.into(), VerdictTier::Review.into());
        let Click { click_id, event_time_ms, .. } = *click;
        let verdict = Verdict { click_id, event_time_ms, traffic, tier, campaign_id, shard, ..Verdict::default() };
        verdicts.send(&world, &verdict).await;
    }
    let (observing, enforcing) = (reviewer(Mode::Observe), reviewer(Mode::Enforce));

    let without_lists = |reviewer: &Reviewer| Reviewer { lists: Err("line 3".to_owned()), ..reviewer.clone() };
    assert_eq!(review(&world, &without_lists(&observing), day).await.unwrap(), None);
    let refusal = review(&world, &without_lists(&enforcing), day).await.unwrap_err().to_string();
    assert!(refusal.contains("is not billed") && refusal.contains("line 3"), "{refusal}");

    let found = DRIP_CLICKS - 1;
    assert_eq!(change(&review(&world, &observing, day).await.unwrap().unwrap()), (0, 0, found, 0));
    assert_eq!(review(&world, &observing, day).await.unwrap().unwrap().verdicts, 0);
    assert_eq!(run_day(&world, day).await.billed_clicks, HONEST_CLICKS + DRIP_CLICKS);

    let enforced = review(&world, &enforcing, day).await.unwrap().unwrap();
    assert_eq!(change(&enforced), (found, 0, 0, 0));
    assert_eq!(enforced.clicks, HONEST_CLICKS + DRIP_CLICKS);
    assert_eq!(review(&world, &enforcing, day).await.unwrap().unwrap().verdicts, 0);
    assert_eq!(run_day(&world, day).await.billed_clicks, HONEST_CLICKS + 1);
    let rate = "SELECT sum(clicks)::bigint FROM reports.fraud_rate WHERE dimension = 'source' AND enforced";
    assert_eq!(count(&world, rate).await, found.cast_signed());

    let denied =
        Click { evidence: 16, user_id: "denied".to_owned(), ..valid_clicks(1, NOON_MS + 1).remove(0).clicks.remove(0) };
    produce(&world, &[record(partitioner().shard(1, denied.id()), vec![denied])]);
    world.archive_all().await;
    assert_eq!(review(&world, &enforcing, day).await.unwrap().unwrap().verdicts, 0);
    let delisted = rescore(&world, &enforcing, day, true).await.unwrap();
    assert_eq!(change(&delisted), (0, 1, 0, PRICE_MICROS), "no list denies the user any more");
    set_terms(&world, 1, 2, PRICE_MICROS, 0, NOON_MS).await;
    assert_eq!(change(&rescore(&world, &enforcing, day, true).await.unwrap()), (0, 1, 0, 0), "no budget pays for it");
    verdicts.stop().await;
}

pub(crate) async fn a_final_day_changes_only_by_a_rescore_and_its_memos_match_the_dry_run(environment: &Environment) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    let (day, _) = day_with_a_drip(&world).await;
    run_day(&world, day).await;
    finalize_by_override(&world, day).await;
    let enforcing = reviewer(Mode::Enforce);
    assert_eq!(review(&world, &enforcing, day).await.unwrap(), None);
    drip(&world, 1, NOON_MS + 6 * HOUR_MS).await;
    let late = review(&world, &enforcing, day).await.unwrap().unwrap();
    assert_eq!(change(&late), (1, 0, 0, 0), "only the late click is judged");
    assert_eq!(run_day(&world, day).await.billed_clicks, HONEST_CLICKS + DRIP_CLICKS);
    finalize_by_override(&world, day).await;

    let lenient = Thresholds { campaign_minutes_per_day: 0, ..Thresholds::default() };
    let lenient = Reviewer { thresholds: lenient, ..enforcing.clone() };
    let drip_micros = DRIP_CLICKS.cast_signed() * PRICE_MICROS;
    let (database, today) = (&world.database, Day::of(SystemClock.now_ms()).unwrap());
    for (reviewer, expected) in [
        (&enforcing, (DRIP_CLICKS, 0, 0, -drip_micros)),
        (&lenient, (0, DRIP_CLICKS + 1, 0, drip_micros + PRICE_MICROS)),
    ] {
        let rescore = |is_dry_run| rescore(&world, reviewer, day, is_dry_run);
        assert_eq!(change(&rescore(true).await.unwrap()), expected);
        assert!(days_to_bill(database, today).await.unwrap().is_empty(), "a dry run writes nothing");
        assert_eq!(change(&rescore(false).await.unwrap()), expected);
        assert_eq!(rescore(false).await.unwrap().verdicts, 0);
        assert_eq!(days_to_bill(database, today).await.unwrap(), [day]);
        run_day(&world, day).await;
        let memo = "SELECT sum(line.amount_micros)::bigint FROM billing.invoice_line line
            JOIN billing.invoice USING (invoice_id) WHERE state = 'draft'";
        assert_eq!(count(&world, memo).await, expected.3);
        finalize_by_override(&world, day).await;
    }
    verdicts.stop().await;
}

pub(crate) async fn a_rescore_does_not_bill_the_clicks_of_an_erased_fraudster(environment: &Environment) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    let ((day, _), enforcing) = (day_with_a_drip(&world).await, reviewer(Mode::Enforce));
    // Two users drain the campaign. Half of the first one's clicks are erased, and a bystander of the second one.
    let click = |user_id: &str, address: u64, time_ms| {
        let click = valid_clicks(1, time_ms).remove(0).clicks.remove(0);
        let click = Click { user_id: user_id.to_owned(), ip_address: format!("192.0.2.{address}"), ..click };
        record(partitioner().shard(1, click.id()), vec![click])
    };
    let (farm_ms, fan_ms) = (NOON_MS - 3 * HOUR_MS, NOON_MS - 2 * HOUR_MS);
    let mut records = vec![click("bystander", 7, fan_ms + 500)];
    records.extend((0..30).map(|second| click("farm", 7 + second % 2, farm_ms + second * 1_000)));
    records.extend((0..22).map(|second| click("fan", 9, fan_ms + second * 1_000)));
    produce(&world, &records);
    world.archive_all().await;
    let (database, store, reviewed) = (&world.database, &world.store, review(&world, &enforcing, day).await);
    assert_eq!(change(&reviewed.unwrap().unwrap()).0, DRIP_CLICKS + 30 + 22);
    let address = clicktally_privacy::Subjects::of(&[clicktally_privacy::Subject::address("192.0.2.7").unwrap()]);
    clicktally_archive::erase(database, store, &BatchOptions::default().reading(), &address).await.unwrap();
    let rescored = rescore(&world, &enforcing, day, true).await.unwrap();
    assert_eq!((rescored.verdicts, rescored.withheld_clicks), (0, 15));
    let thresholds = Thresholds { campaign_clicks_per_minute: 25, ..Thresholds::default() };
    let lenient = Reviewer { thresholds, ..enforcing };
    let rescored = rescore(&world, &lenient, day, true).await.unwrap();
    assert_eq!(change(&rescored), (0, 22, 0, 22 * PRICE_MICROS), "no erased click has convicted the second user");
    verdicts.stop().await;
}

pub(crate) async fn a_model_learns_from_people_alone_and_observes_until_it_is_promoted(environment: &Environment) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    let clicks = drip(&world, 2, SystemClock.now_ms() - 48 * HOUR_MS).await;
    verdicts.judge(&world, &clicks[0], TrafficClass::GeneralInvalid, VerdictTier::Review).await;
    verdicts.judge(&world, &clicks[1], TrafficClass::GeneralInvalid, VerdictTier::Nightly).await;
    verdicts.stop().await;
    let (database, store, options) = (&world.database, &world.store, BatchOptions::default());
    let reviewer = reviewer(Mode::Enforce);
    let model = train(database, store, &reviewer, &options.reading(), &SystemClock).await.unwrap();
    assert_eq!(model.reviewed_rows, 1);
    assert_eq!(train_if_due(database, store, &reviewer, &options.reading(), &SystemClock).await.unwrap(), None);

    let chosen = async || {
        let loaded = models::load(store, &models::chosen(database).await.unwrap()).await.unwrap();
        [loaded.in_force, loaded.observing].map(|model| model.map(|model| model.hash()))
    };
    let promote = |model: Option<&str>| {
        let (model, by, reason) = (model.map(str::to_owned), "ann".to_owned(), "it was observed".to_owned());
        models::promote(database, store, Promotion { model, promoted_at_ms: NOON_MS, by, reason })
    };
    assert_eq!(chosen().await, [None, Some(model.hash.clone())]);
    assert!(matches!(promote(Some("xyz")).await, Err(FraudError::UnknownModel { found: 0, .. })));
    promote(Some(&model.hash[..8])).await.unwrap();
    assert_eq!(chosen().await, [Some(model.hash.clone()), None]);
    promote(None).await.unwrap();
    store.put(&format!("fraud-models/{}.model", model.hash), b"damaged".to_vec()).await.unwrap();
    let refusal = promote(Some(&model.hash)).await.unwrap_err().to_string();
    assert!(refusal.contains(&model.hash), "{refusal}");
    assert_eq!(chosen().await, [None, None]);
    assert_eq!(all_promotions(database).await.unwrap().len(), 2);
}
