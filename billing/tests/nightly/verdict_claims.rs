//! Verdicts decide which clicks are billed, also when the day is final. A click that comes again is billed once,
//! whatever day it claims.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::{ArchiveOptions, Archiver, verify_archive};
use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, BatchSummary, Counting, run};
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::followed_links::{FollowedLink, followed_among, note_followed};
use clicktally_database::billing::{archived_days, days_to_bill, statement};
use clicktally_kafka::KafkaConnection;
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use prost::Message;

use crate::billing_claims::{count, finalize_day, reconcile_day, run_day, set_terms, valid_clicks};
use crate::clicks::{HOUR_MS, Logged, NOON_MS, produce, produce_to, record};
use crate::environment::{Environment, World, create_topic, hold, partitioner};
use crate::stream::{counted_rows, stream_counts, write_rows};

const PRICE_MICROS: i64 = 100;
const PARTITIONS: u64 = 4;

/// The topic of verdicts, and how many records each of its partitions has.
pub(crate) struct Judges {
    topic: String,
    ends: BTreeMap<ShardId, u64>,
}

impl Judges {
    pub(crate) async fn of(world: &World) -> Judges {
        let topic = format!("{}_verdicts", world.topic);
        create_topic(&world.brokers, &topic).await;
        Judges { topic, ends: BTreeMap::new() }
    }

    /// Sends verdicts on clicks of noon, and archives them.
    pub(crate) async fn judge(&mut self, world: &World, verdicts: &[(u64, TrafficClass, VerdictTier)]) {
        self.judge_dated(world, &verdicts.iter().map(|verdict| (NOON_MS, *verdict)).collect::<Vec<_>>()).await;
    }

    /// Sends verdicts, each with the event time of its click.
    pub(crate) async fn judge_dated(&mut self, world: &World, verdicts: &[(u64, (u64, TrafficClass, VerdictTier))]) {
        let verdicts = (self.ends.values().sum::<u64>() + 1..).zip(verdicts);
        let verdicts = verdicts.map(|(decided_at_ms, &(event_time_ms, (click_id, traffic, tier)))| {
            let (traffic, tier) = (traffic.into(), tier.into());
            Verdict { click_id, event_time_ms, traffic, tier, decided_at_ms, ..Verdict::default() }
        });
        self.send(world, &verdicts.collect::<Vec<_>>()).await;
    }

    /// Sends whole verdicts, and archives them.
    pub(crate) async fn send(&mut self, world: &World, verdicts: &[Verdict]) {
        let mut records: Vec<(i32, Vec<u8>)> = Vec::new();
        for verdict in verdicts {
            let partition = u16::try_from(verdict.click_id % PARTITIONS).unwrap();
            records.push((i32::from(partition), verdict.encode_to_vec()));
            *self.ends.entry(ShardId(partition)).or_default() += 1;
        }
        produce_to(world, &self.topic, records.iter().map(|(partition, value)| (*partition, value.as_slice())));
        let log = KafkaConnection::plaintext(&world.brokers);
        let options = ArchiveOptions { topic: self.topic.clone(), ..ArchiveOptions::of_verdicts(log, partitioner()) };
        let session = hold(&world.database, AdvisoryLock::VerdictArchiver).await;
        let (store, metrics) = (world.store.clone(), world.metrics.without_backlog());
        let mut archiver =
            Archiver::start(options, session, &world.database, store, Arc::new(SystemClock), metrics).await.unwrap();
        archiver.archive_until(&self.ends).await.unwrap();
    }
}

fn clicks_of(records: &[Logged]) -> Vec<Click> {
    records.iter().flat_map(|record| record.clicks.clone()).collect()
}

/// Valid clicks. Counting by SQL takes a query for each shard that has one.
fn clicks_in_two_shards(count: usize, event_time_ms: u64) -> Vec<Logged> {
    valid_clicks(1_000, event_time_ms).into_iter().filter(|logged| logged.shard.0 < 2).take(count).collect()
}

/// Runs the day with both counting engines, which must agree.
pub(crate) async fn run_both_ways(world: &World, day: Day) -> BatchSummary {
    let by_sql = BatchOptions { counting: Counting::Sql, ..BatchOptions::default() };
    let by_sql = run(&world.database, &world.store, day, &by_sql, &SystemClock).await.unwrap();
    let scanned = run_day(world, day).await;
    assert_eq!(scanned, by_sql);
    scanned
}

async fn newest_memo(world: &World, day: Day) -> (String, i64) {
    let mut documents = statement(&world.database, day).await.unwrap().documents;
    documents.sort_by_key(|document| document.revision);
    let newest = documents.pop().unwrap();
    (newest.kind, newest.amount_micros)
}

pub(crate) async fn a_verdict_changes_the_bill_and_is_taken_back(environment: &Environment) {
    use TrafficClass::{GeneralInvalid, SophisticatedInvalid, Valid};
    use VerdictTier::{Review, Scoring};
    let world = environment.world().await;
    let (day, today) = (Day::of(NOON_MS).unwrap(), Day::of(NOON_MS + 48 * HOUR_MS).unwrap());
    set_terms(&world, 1, 1, PRICE_MICROS, 1_000_000, 0).await;
    let mut records = clicks_in_two_shards(21, NOON_MS);
    let robot = Click { evidence: EVIDENCE_AUTOMATED, ..records.pop().unwrap().clicks.remove(0) };
    records.push(record(partitioner().shard(robot.campaign_id, robot.id()), vec![robot.clone()]));
    produce(&world, &records);
    world.archive_all().await;
    assert_eq!(run_both_ways(&world, day).await.unique_valid_clicks, 20);
    stream_counts(&world, NOON_MS).await;
    reconcile_day(&world, day).await;
    finalize_day(&world, day).await.unwrap();
    assert_eq!(days_to_bill(&world.database, today).await.unwrap(), []);

    // Five clicks were none of people, and the robot was one. One verdict is about no click.
    let ids: Vec<u64> = clicks_of(&records).iter().map(|click| click.click_id).collect();
    let mut judges = Judges::of(&world).await;
    let found = [(ids[0], GeneralInvalid), (ids[1], GeneralInvalid), (ids[2], SophisticatedInvalid)];
    let found = found.into_iter().chain([(ids[3], SophisticatedInvalid), (ids[4], SophisticatedInvalid)]);
    let found = found.chain([(robot.click_id, Valid), (77, GeneralInvalid)]);
    judges.judge(&world, &found.map(|(click_id, traffic)| (click_id, traffic, Review)).collect::<Vec<_>>()).await;
    assert_eq!(days_to_bill(&world.database, today).await.unwrap(), [day], "the night bills the day again");
    let judged = run_both_ways(&world, day).await;
    assert_eq!((judged.unique_valid_clicks, judged.invalid_clicks, judged.revision), (16, 5, 2));
    assert_eq!((judged.judged_clicks, judged.stray_verdicts), (6, 1));
    assert_eq!(newest_memo(&world, day).await, ("credit_memo".to_owned(), -4 * PRICE_MICROS));
    let sophisticated = "SELECT sum(sophisticated_clicks)::bigint FROM billing.batch_campaign_day";
    assert_eq!(count(&world, sophisticated).await, 3);

    // The stream knows nothing of it, and that is the cause of every difference.
    let reconciled = reconcile_day(&world, day).await;
    assert!(reconciled.invalid >= 4 && reconciled.unexplained == 0, "{reconciled:?}");
    assert_eq!((reconciled.unexplained_amounts, reconciled.pages()), (0, false));
    finalize_day(&world, day).await.unwrap();

    // One is taken back. A late score does not overrule the review of another.
    judges.judge(&world, &[(ids[2], Valid, Review), (ids[3], Valid, Scoring)]).await;
    assert_eq!(run_both_ways(&world, day).await.unique_valid_clicks, 17);
    assert_eq!(newest_memo(&world, day).await, ("debit_memo".to_owned(), PRICE_MICROS));
    let archive = verify_archive(&world.database, &world.store).await.unwrap();
    assert!(archive.faults.is_empty() && archive.orphans.is_empty(), "{archive:?}");

    // A verdict that names a day without clicks is reported by a run of all days.
    judges.judge_dated(&world, &[(today.start_ms(), (78, GeneralInvalid, Review))]).await;
    assert_eq!(archived_days(&world.database).await.unwrap(), [day, today]);
    assert_eq!(run_day(&world, today).await.stray_verdicts, 1);
}

pub(crate) async fn a_followed_link_is_remembered_until_it_has_expired(environment: &Environment) {
    const DAY_S: u64 = 86_400;
    let world = environment.world().await;
    let link = |key: u8, until_day: u64| FollowedLink { key: [key; 32], until_s: until_day * DAY_S };
    let note =
        async |links: &[FollowedLink], day: u64| note_followed(&world.database, links, day * DAY_S).await.unwrap();
    let is_known =
        async |key: u8| followed_among(&world.database, &[link(key, 0), link(9, 0)]).await.unwrap() == [[key; 32]];
    let (short, signed_again, other, new) = (1, 2, 3, 4);
    note(&[link(short, 30), link(signed_again, 30)], 0).await;
    note(&[link(signed_again, 90), link(signed_again, 20)], 0).await;
    note(&[link(signed_again, 10), link(other, 99)], 29).await;
    assert!(is_known(short).await && !is_known(new).await);
    note(&[link(other, 99)], 40).await;
    assert!(!is_known(short).await && is_known(signed_again).await);
}

pub(crate) async fn a_click_that_comes_again_as_one_of_another_day_is_billed_once(environment: &Environment) {
    let world = environment.world().await;
    set_terms(&world, 1, 1, PRICE_MICROS, 1_000_000, 0).await;
    let later_ms = NOON_MS + 72 * HOUR_MS;
    let [first, later] = [NOON_MS, later_ms].map(|at_ms| Day::of(at_ms).unwrap());
    let records = clicks_in_two_shards(12, NOON_MS);
    produce(&world, &records);
    world.archive_all().await;
    let again = clicks_of(&records[..5]).into_iter().map(|click| Click { event_time_ms: later_ms, ..click });
    let again = again.map(|click| record(partitioner().shard(click.campaign_id, click.id()), vec![click]));
    produce(&world, &again.chain(clicks_in_two_shards(7, later_ms)).collect::<Vec<_>>());
    world.archive_all().await;

    assert_eq!(run_both_ways(&world, first).await.unique_valid_clicks, 12);
    let summary = run_both_ways(&world, later).await;
    assert_eq!((summary.unique_valid_clicks, summary.duplicates, summary.conflicts), (7, 5, 5));
    // The stream may have counted them again. Then the difference has its cause.
    let mut rows = counted_rows(&world);
    rows.values_mut().for_each(|tally| tally.clicks += tally.copies);
    write_rows(&world, rows, 1, |_, _| PRICE_MICROS).await;
    let reconciled = reconcile_day(&world, later).await;
    assert_eq!((reconciled.duplicate, reconciled.unexplained), (5, 0));
}
