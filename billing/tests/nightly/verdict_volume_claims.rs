//! A wave of fraud does not stop billing: verdicts take bounded memory, however many a day has.

use clicktally_archive_file::RankedVerdict;
use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, Counting, run};
use clicktally_billing::proofs::{prove, sample};
use clicktally_billing::recalculation::{RecalculationOptions, recalculate};
use clicktally_billing::reconcile::reconcile;
use clicktally_database::reports::Purpose;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::verdict::TrafficClass::{GeneralInvalid, SophisticatedInvalid, SuspectedGeneral, Valid};
use clicktally_proto::verdict::VerdictTier::{Nightly, Review, Scoring};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

use crate::billing_claims::{dump, finalize_day, run_day, set_terms, valid_clicks};
use crate::clicks::{NOON_MS, produce, record};
use crate::environment::{Environment, partitioner};
use crate::executor_claims::Fleet;
use crate::proof_claims::key;
use crate::stream::stream_counts;
use crate::verdict_claims::Judges;

const PRICE_MICROS: i64 = 100;
const MEMORY_BYTES: usize = 16 << 10;
/// Number of clicks in each of the ten cases.
const EACH: u64 = 100;
/// The case whose clicks capture has marked.
const MARKED: usize = 9;

/// The verdicts of a case, oldest first. The clicks of the cases 0 to 3 and 9 are invalid in the end.
fn verdicts_on(click: &Click, case: usize) -> Vec<Verdict> {
    let shard = u32::from(partitioner().shard(click.campaign_id, click.id()).0);
    let plain = |traffic: TrafficClass, tier: VerdictTier| {
        let (traffic, tier) = (traffic.into(), tier.into());
        Verdict { click_id: click.click_id, event_time_ms: NOON_MS, traffic, tier, ..Verdict::default() }
    };
    let named = |traffic, tier| Verdict { campaign_id: click.campaign_id, shard: Some(shard), ..plain(traffic, tier) };
    let verdicts = match case {
        0 => vec![named(GeneralInvalid, Scoring)],
        1 => vec![plain(GeneralInvalid, Scoring)],
        2 => vec![named(SophisticatedInvalid, Nightly), plain(Valid, Scoring)],
        3 => vec![named(GeneralInvalid, Scoring), named(SuspectedGeneral, Nightly)],
        4 => vec![plain(Valid, Review), named(SophisticatedInvalid, Nightly)],
        5 => vec![named(GeneralInvalid, Nightly), named(Valid, Nightly)],
        6 => vec![named(SuspectedGeneral, Scoring)],
        7 => vec![Verdict { campaign_id: click.campaign_id + 1, ..named(GeneralInvalid, Review) }],
        8 => vec![Verdict { shard: Some(shard ^ 1), ..named(GeneralInvalid, Review) }],
        _ => Vec::new(),
    };
    (1..).zip(verdicts).map(|(decided_at_ms, verdict)| Verdict { decided_at_ms, ..verdict }).collect()
}

pub(crate) async fn a_day_whose_verdicts_exceed_the_memory_is_billed(environment: &Environment) {
    let world = environment.world().await;
    let (database, store, day) = (&world.database, &world.store, Day::of(NOON_MS).unwrap());
    set_terms(&world, 1, 1, PRICE_MICROS, 1_000_000, 0).await;
    // Two shards, so that the verdicts of each one exceed the memory too.
    let clicks = valid_clicks(10_000, NOON_MS).into_iter().filter(|logged| logged.shard.0 < 2);
    let (mut records, mut verdicts) = (Vec::new(), Vec::new());
    for (case, mut logged) in (0..=MARKED).cycle().zip(clicks).take(usize::try_from(10 * EACH).unwrap()) {
        let click = Click { evidence: if case == MARKED { 1 << 3 } else { 0 }, ..logged.clicks.remove(0) };
        verdicts.extend(verdicts_on(&click, case));
        records.push(record(logged.shard, vec![click]));
    }
    assert!(verdicts.len() * RankedVerdict::BYTES > 3 * MEMORY_BYTES);
    produce(&world, &records);
    world.archive_all().await;
    assert_eq!(run_day(&world, day).await.unique_valid_clicks, 9 * EACH);
    stream_counts(&world, NOON_MS).await;
    Judges::of(&world).await.send(&world, &verdicts).await;

    let roomy = run_day(&world, day).await;
    assert_eq!((roomy.billed_clicks, roomy.invalid_clicks), (5 * EACH, 5 * EACH));
    assert_eq!((roomy.judged_clicks, roomy.stray_verdicts), (6 * EACH, 2 * EACH));
    let rows = dump(&world).await;
    let tight = BatchOptions { verdict_bytes_max: Some(MEMORY_BYTES), ..BatchOptions::default() };
    let mut fleet = Fleet::default();
    for _ in 0..2 {
        fleet.add(store, |service| service).await;
    }
    for (way, options) in [
        ("executors", BatchOptions { memory_bytes_max: 2 * MEMORY_BYTES, ..fleet.options() }),
        ("SQL", BatchOptions { counting: Counting::Sql, ..tight.clone() }),
        ("scan", BatchOptions { memory_bytes_max: MEMORY_BYTES, ..BatchOptions::default() }),
    ] {
        assert_eq!(run(database, store, day, &options, &SystemClock).await.unwrap(), roomy, "{way}");
        assert!(dump(&world).await == rows, "{way}");
    }

    let reconciled = reconcile(database, store, day, &tight, partitioner()).await.unwrap();
    assert_eq!((reconciled.invalid, reconciled.unexplained, reconciled.unexplained_amounts), (4 * EACH, 0, 0));
    let options = RecalculationOptions { batch: tight.clone(), workers: 1 };
    let recounted = recalculate(database, store, &[day], &options, Purpose::Show).await.unwrap();
    assert_eq!(recounted.clicks_before - recounted.clicks_after, 4 * EACH);
    finalize_day(&world, day).await.unwrap();
    assert!(prove(database, store, &tight, &key()).await.unwrap().left_out.is_empty());
    let period = format!("{day}..{day}").parse().unwrap();
    let all = sample(database, store, period, ("dice", 10_000), &BatchOptions::default()).await.unwrap();
    assert_eq!(all.clicks.iter().filter(|click| click.leaf.is_some()).count() as u64, 5 * EACH);
}
