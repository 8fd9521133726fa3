//! What a decoded click costs a shard: is it new, and where is it counted. `cargo bench --bench counting_loops`

use std::collections::BTreeMap;
use std::hint::black_box;

use actix::{Actor, Arbiter, Context, Handler, Message, System};
use clicktally_proto::click::record_texts::ClickTexts;
use clicktally_proto::click::view::ClickView;
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{EventTimeRules, Minute, WINDOW_MS};
use clicktally_proto::identity::id_key::IdKey;
use clicktally_proto::identity::ids::{ClickId, SNOWFLAKE_EPOCH_MS, SnowflakeMinter};
use clicktally_proto::identity::shard_key::{Place, salt};
use clicktally_stream::shard::aggregator::{Aggregators, FreshClick};
use clicktally_stream::shard::dedup::{Horizon, SeenIds};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use futures::future::join_all;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use rand_distr::{Distribution, Zipf};

const SALT: u16 = 5;
const CLICKS: usize = 100_000;
/// The clicks that one shard reads in a minute; there are ten minutes of them.
const CLICKS_PER_MINUTE: usize = 10_000;
const CLICKS_PER_RECORD: usize = 100;
const HORIZON: Horizon = Horizon {
    rules: EventTimeRules {
        out_of_orderness_ms: 5_000,
        allowed_lateness_ms: 15 * WINDOW_MS,
        retain_final_ms: 0,
        max_ahead_ms: WINDOW_MS,
    },
    watermark_ms: 0,
};

fn minute_of(number: usize) -> Minute {
    Minute((number / CLICKS_PER_MINUTE) as u32)
}

fn dedup(criterion: &mut Criterion) {
    let mut minter = SnowflakeMinter::new(3);
    let minted = (0_u64..).map(|n| minter.mint(SNOWFLAKE_EPOCH_MS + n / 3)).filter(|id| salt(*id) == SALT);
    let minted: Vec<Place> = minted.take(CLICKS).map(Place::of).collect();
    let foreign = (1..=CLICKS as u64)
        .map(|n| Place::of(ClickId(n.wrapping_mul(0x9e37_79b9_7f4a_7c15) & !15 | u64::from(SALT) | 1 << 63)));
    let foreign: Vec<Place> = foreign.collect();
    let mut group = criterion.benchmark_group("dedup");
    group.throughput(Throughput::Elements(CLICKS as u64));
    for (name, places) in [("minted ids", minted), ("foreign ids", foreign)] {
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                let mut seen = SeenIds::default();
                for (number, place) in places.iter().enumerate() {
                    black_box(seen.insert(*place, minute_of(number), &HORIZON));
                }
            });
        });
    }
    group.finish();
}

fn count(aggregators: &mut Aggregators, minute: Minute, clicks: &[ClickView]) {
    let fresh = |index| FreshClick { index, minute, is_counted: false };
    let mut fresh: Vec<FreshClick> = (0..clicks.len() as u32).map(fresh).collect();
    aggregators.count_known(clicks, &mut fresh);
    for (_, click) in fresh.iter().zip(clicks).filter(|(fresh, _)| !fresh.is_counted) {
        black_box(aggregators.count_named(minute, click, &ClickTexts::default()));
    }
}

fn aggregate(criterion: &mut Criterion) {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut group = criterion.benchmark_group("aggregate and pack");
    group.throughput(Throughput::Elements(CLICKS as u64));
    for ads in [1.0, 100_000.0] {
        let zipf = Zipf::new(ads, 1.0).expect("both numbers are in range");
        let click = |_| {
            let ad_id = zipf.sample(&mut random) as u64;
            let campaign_id = ad_id % 1_000 + 1;
            let (click_id, event_time_ms) = (ClickId(1), 0);
            ClickView {
                click_id,
                campaign: IdKey::of_number(campaign_id),
                ad: IdKey::of_number(ad_id),
                event_time_ms,
                is_invalid: false,
                user: None,
                cost_per_click_micros: 0,
                dimensions: Dimensions::NONE,
                has_token: false,
            }
        };
        let clicks: Vec<ClickView> = (0..CLICKS).map(click).collect();
        let mut aggregators = Aggregators::default();
        group.bench_function(format!("{ads} ads"), |bencher| {
            bencher.iter(|| {
                for (record, clicks) in clicks.chunks(CLICKS_PER_RECORD).enumerate() {
                    count(&mut aggregators, minute_of(record * CLICKS_PER_RECORD), clicks);
                }
                CellBlock::pack_windows(&aggregators.take_cells().0)
            });
        });
    }
    group.finish();
}

#[derive(Message)]
#[rtype(result = "u64")]
struct Add;

/// The least that an aggregator or a budget with a mailbox of its own would do.
struct Counter(u64);

impl Actor for Counter {
    type Context = Context<Counter>;
}

impl Handler<Add> for Counter {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Counter>) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// The alternatives that decisions 042 and 085 reject. Compare the first with "aggregate and pack".
fn mailboxes(criterion: &mut Criterion) {
    const ACTORS: usize = 100_000;
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let zipf = Zipf::new(ACTORS as f64, 1.0).expect("both numbers are in range");
    let targets = Vec::from_iter((0..CLICKS).map(|_| zipf.sample(&mut random) as usize - 1));
    let system = System::new();
    let mut group = criterion.benchmark_group("mailboxes");
    group.throughput(Throughput::Elements(CLICKS as u64));
    let near = system.block_on(async { Vec::from_iter((0..ACTORS).map(|_| Counter(0).start())) });
    group.bench_function("a click to the actor of its ad, on this thread", |bencher| {
        bencher.iter(|| {
            system.block_on(async {
                for record in targets.chunks(CLICKS_PER_RECORD) {
                    black_box(join_all(record.iter().map(|ad| near[*ad].send(Add))).await);
                }
            });
        });
    });
    let arbiter = system.block_on(async { Arbiter::new() });
    let far = Vec::from_iter((0..ACTORS).map(|_| Counter::start_in_arbiter(&arbiter.handle(), |_| Counter(0))));
    group.sample_size(10).bench_function("a check to the actor of its campaign, on another thread", |bencher| {
        bencher.iter(|| {
            system.block_on(async {
                for campaign in &targets {
                    black_box(far[*campaign].send(Add).await.ok());
                }
            });
        });
    });
    let desks: [Mutex<BTreeMap<usize, u64>>; 64] = std::array::from_fn(|_| Mutex::default());
    group.bench_function("a check to its campaign in a locked map", |bencher| {
        bencher.iter(|| {
            targets.iter().for_each(|campaign| *desks[campaign % 64].lock().entry(*campaign).or_default() += 1)
        });
    });
    group.finish();
}

criterion_group!(benches, dedup, aggregate, mailboxes);
criterion_main!(benches);
