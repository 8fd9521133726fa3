//! A trace, the list of invalid clicks and the review for fraud read the archive as the bill does.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::{Reader, count_matches, erase};
use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::trace::{CopyRole, Lineage, TraceTarget, Tracer};
use clicktally_billing_fraud::{Reviewer, list_page};
use clicktally_database::catalog::keep_texts;
use clicktally_fraud::lists::{ActorKey, Lists};
use clicktally_fraud::settings::Mode;
use clicktally_ports::invalid_clicks::{ListPage, ListQuery, Unlisted};
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::batch_rows::restated_rows;
use crate::billing_claims::{count, run_day};
use crate::clicks::{HANG_MAX, HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, eventually, partitioner};
use crate::fraud_claims::{rescore, reviewer};
use crate::verdict_claims::Judges;

const IDS: u64 = 40;
const USER: &str = "ann";

fn click_id(number: u64) -> u64 {
    (1 << 63) | (number * 0x1_0001)
}

fn campaigns() -> [(u64, &'static str); 3] {
    [(1, ""), (id_of("spring").unwrap(), "spring"), (id_of("twin").unwrap(), "twin")]
}

fn day() -> Day {
    Day::of(NOON_MS).unwrap()
}

/// Few ids, so that copies repeat and collide. Each copy has an ad of its own, so the bill tells what became of it.
async fn archive_copies(world: &World, seed: u64) -> Vec<Click> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    keep_texts(&world.database, &[(id_of("twin").unwrap().cast_signed(), "its elder".to_owned())]).await.unwrap();
    let (mut clicks, mut records) = (Vec::new(), Vec::new());
    for ad_id in 1..=5 * IDS {
        let (campaign_id, campaign_text) = *campaigns().choose(&mut rng).unwrap();
        let of_day_ms = NOON_MS + ad_id * 60_000;
        let click = Click {
            click_id: click_id(rng.random_range(1..=IDS)),
            event_id: ["a", "a", "b"].choose(&mut rng).unwrap().to_string(),
            campaign_id,
            campaign_text: campaign_text.to_owned(),
            ad_id,
            event_time_ms: *[of_day_ms, of_day_ms, of_day_ms, of_day_ms - 24 * HOUR_MS, 1 << 42]
                .choose(&mut rng)
                .unwrap(),
            user_agent: if rng.random_bool(0.3) { "SomeSpider" } else { "" }.to_owned(),
            user_id: USER.to_owned(),
            ..Click::default()
        };
        let home = partitioner().shard(campaign_id, click.id());
        records.push(record(ShardId((home.0 + u16::from(rng.random_bool(0.1))) % 16), vec![click.clone()]));
        clicks.push(click);
    }
    for records in records.chunks(records.len() / 2) {
        produce(world, records);
        world.archive_all().await;
    }
    let classes = [&TrafficClass::ALL[..], &TrafficClass::OBSERVED[..]].concat();
    let verdict = |_| {
        let id = ClickId(click_id(rng.random_range(1..=IDS)));
        let home = u32::from(partitioner().shard(1, id).0);
        Verdict {
            click_id: id.0,
            event_time_ms: NOON_MS,
            traffic: (*classes.choose(&mut rng).unwrap()).into(),
            tier: (*VerdictTier::ALL.choose(&mut rng).unwrap()).into(),
            decided_at_ms: rng.random_range(1..3),
            campaign_id: *[0, 1, campaigns()[1].0].choose(&mut rng).unwrap(),
            shard: *[None, Some(home), Some(home + 1)].choose(&mut rng).unwrap(),
            ..Verdict::default()
        }
    };
    Judges::of(world).await.send(world, &Vec::from_iter((0..2 * IDS).map(verdict))).await;
    clicks
}

async fn trace(world: &World, target: TraceTarget) -> Vec<Lineage> {
    let (database, store, options) = (&world.database, &world.store, &BatchOptions::default());
    let tracer = Tracer { database, store, options, now_ms: NOON_MS, has_billing: false };
    tracer.trace(None, &target, Day::of(NOON_MS - 24 * HOUR_MS).unwrap()..=day()).await.unwrap().clicks
}

pub(crate) async fn list(world: &World, campaign_id: u64, hours: u64, rows_max: u64) -> Result<ListPage, Unlisted> {
    let (from, to_ms) = ((NOON_MS, 0), NOON_MS + hours * HOUR_MS);
    let query =
        ListQuery { campaign_id, from, to_ms, max_ahead_ms: BatchOptions::default().max_ahead_ms, items_max: 999 };
    list_page(&Reader::open(&world.database, &world.store).await.unwrap(), GroupId(0), query, rows_max).await.unwrap()
}

pub(crate) async fn trace_list_and_review_agree_with_the_bill_on_every_click(environment: &Environment) {
    compare_with_the_bill(environment, &[1]).await;
}

pub(crate) async fn trace_list_and_review_agree_with_the_bill_for_more_seeds(environment: &Environment) {
    compare_with_the_bill(environment, &[2, 3]).await;
}

async fn compare_with_the_bill(environment: &Environment, seeds: &[u64]) {
    for &seed in seeds {
        let world = environment.world().await;
        let clicks = archive_copies(&world, seed).await;
        let run = run_day(&world, day()).await;
        assert!(
            [run.collisions, run.duplicates, run.quarantined, run.misrouted, run.judged_clicks].iter().all(|n| *n > 0)
        );
        let rows = restated_rows(&world, BatchOptions::default()).await;
        let is_valid: BTreeMap<u64, bool> =
            rows.iter().map(|row| (row.ad_id.parse().unwrap(), row.clicks > 0)).collect();

        let (mut traced, mut unreviewed) = (BTreeMap::new(), BTreeMap::new());
        for number in 1..=IDS {
            for click in trace(&world, TraceTarget::Click(ClickId(click_id(number)))).await {
                if click.copies.iter().any(|copy| copy.role == CopyRole::First)
                    && click.event_time.starts_with(&day().to_string())
                {
                    traced.insert(click.ad_id.parse().unwrap(), click.class == "valid");
                    if click.class == "valid"
                        && !click.verdicts.iter().any(|one| one.is_in_force && one.tier == "review")
                    {
                        *unreviewed.entry(click.campaign_id).or_insert(0) += 1;
                    }
                }
            }
        }
        assert_eq!(traced, is_valid, "seed {seed}");

        for (campaign_id, _) in campaigns() {
            let items = list(&world, campaign_id, 12, u64::MAX).await.unwrap().items;
            let listed = items.iter().filter(|item| item.mark.is_enforced).map(|item| item.event_time_ms);
            let invalid = clicks
                .iter()
                .filter(|click| click.campaign_id == campaign_id && is_valid.get(&click.ad_id) == Some(&false));
            assert_eq!(Vec::from_iter(listed), Vec::from_iter(invalid.map(|click| click.event_time_ms)), "seed {seed}");
        }

        // With its only user denied, a review takes every valid click off the bill that no person has reviewed.
        let lists = Lists { denied_actors: [ActorKey::of_user(USER)].into_iter().collect(), ..Lists::default() };
        let denying = Reviewer { lists: Ok(Arc::new(lists)), ..reviewer(Mode::Enforce) };
        let reviewed = rescore(&world, &denying, day(), true).await.unwrap();
        assert_eq!(reviewed.clicks, is_valid.len() as u64, "seed {seed}");
        let changes = reviewed.campaigns.into_iter().map(|change| (change.campaign_id, change.now_invalid));
        assert_eq!(BTreeMap::from_iter(changes), unreviewed, "seed {seed}");
    }
}

pub(crate) async fn an_erasure_deletes_no_file_under_a_trace_or_a_list(environment: &Environment) {
    let world = environment.world().await;
    archive_copies(&world, 1).await;
    let event = TraceTarget::Event { source: String::new(), event_id: "a".to_owned() };
    let read = async || {
        let (traced, listed) = tokio::join!(trace(&world, event.clone()), list(&world, campaigns()[1].0, 12, u64::MAX));
        (serde_json::to_string(&traced).unwrap(), listed.unwrap())
    };
    let before = read().await;

    // Both ask for the texts of their first clicks, and wait there with most files unread.
    let mut stall = world.pool.begin().await.unwrap();
    sqlx::query("LOCK TABLE catalog.id_text").execute(&mut *stall).await.unwrap();
    let subjects = Subjects::of(&[Subject::user(USER).unwrap()]);
    let erasing = async {
        let waiting = "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database WHERE NOT granted AND datname = current_database()";
        eventually("both wait", HANG_MAX, || async { (count(&world, waiting).await == 2).then_some(()) }).await;
        erase(&world.database, &world.store, &BatchOptions::default().reading(), &subjects).await.unwrap();
    };
    let release = async {
        while count_matches(&world.database, &world.store, &subjects, u64::MAX).await.unwrap().matched > 0 {}
        let leases = "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database
            WHERE locktype = 'advisory' AND mode = 'ShareLock' AND datname = current_database()";
        assert!(count(&world, leases).await >= 2);
        stall.rollback().await.unwrap();
    };
    let (meanwhile, (), ()) = tokio::join!(read(), erasing, release);
    assert_eq!(meanwhile, before);
}
