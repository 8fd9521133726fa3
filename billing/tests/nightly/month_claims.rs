//! A month is billed as PostgreSQL says in one query, whatever comes late and in whatever order its days are run.

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::repricing::{OtherTerms, reprice};
use clicktally_database::catalog::{NewTerms, add_terms};
use clicktally_proto::click::record::Click;
use clicktally_proto::delivery::{Delivery, LocalTime, Pacing};
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Currency;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::billing_claims::{finalize_by_override, run_day};
use crate::clicks::{HOUR_MS, NOON_MS, produce, random_click, record};
use crate::environment::{Environment, World, partitioner};
use crate::verdict_claims::Judges;

const DAYS: u64 = 30;
const CLICKS: usize = 6_000;
const PRICE_MICROS: i64 = 100_000;
/// Pays for 400 clicks of the month.
const CAPPED: u64 = 4;
/// Pays for 20 clicks of each day in New York, whose clocks change in the month.
const CAPPED_DAILY: u64 = 5;

/// What is billed of a campaign: (campaign, terms, day, clicks, micros). Where a budget was spent, it depends on the
/// order of the runs which day has the clicks. So such a campaign has one row.
type Billed = (i64, i64, Option<chrono::NaiveDate>, i64, i64);

/// The rules of the bill in the words of another engine. $1 and $2 are the campaigns that reach their budgets.
const ORACLE: &str = "
    WITH first AS (SELECT DISTINCT ON (click_id) * FROM raw_click ORDER BY click_id, produced),
    priced AS (
        SELECT campaign_id, revision, cost_per_click_micros AS price,
            (clicked_at AT TIME ZONE 'UTC')::date AS day, (clicked_at AT TIME ZONE 'America/New_York')::date AS local_day
        FROM first JOIN LATERAL (
            SELECT revision, cost_per_click_micros FROM catalog.campaign_terms
            WHERE campaign_id = first.campaign_id AND effective_from <= clicked_at ORDER BY revision DESC LIMIT 1) terms ON true
        WHERE coalesce(
            (SELECT is_valid FROM raw_verdict WHERE click_id = first.click_id ORDER BY tier DESC, produced DESC LIMIT 1),
            evidence = 0 AND user_agent !~* 'bot|crawler|spider')),
    counted AS (
        SELECT campaign_id, revision, day, count(*) AS clicks, price FROM priced
        WHERE campaign_id NOT IN ($1, $2) GROUP BY campaign_id, revision, day, price
        UNION ALL
        SELECT campaign_id, revision, NULL, least(count(*), 400), price FROM priced
        WHERE campaign_id = $1 GROUP BY campaign_id, revision, price
        UNION ALL
        SELECT campaign_id, revision, NULL, sum(clicks), price FROM (
            SELECT campaign_id, revision, price, least(count(*), 20) AS clicks FROM priced
            WHERE campaign_id = $2 GROUP BY campaign_id, revision, price, local_day) days
        GROUP BY campaign_id, revision, price)
    SELECT campaign_id, revision, day, clicks::bigint, (clicks * price)::bigint FROM counted ORDER BY 1, 2, 3";

const BOOKS: &str = "
    SELECT campaign_id, terms_revision, CASE WHEN campaign_id IN ($1, $2) THEN NULL ELSE day END AS billed_day,
        sum(clicks)::bigint, sum(line.amount_micros)::bigint
    FROM billing.invoice JOIN billing.invoice_line line USING (invoice_id)
    GROUP BY campaign_id, terms_revision, billed_day HAVING sum(clicks) > 0 ORDER BY 1, 2, 3";

async fn set_terms(world: &World) {
    let begin_ms = NOON_MS - 12 * HOUR_MS;
    let terms = |campaign_id, revision, price: i64, effective_from_ms| NewTerms {
        campaign_id,
        revision,
        advertiser_id: 10,
        campaign_text: "",
        advertiser_text: "",
        name: "spring",
        currency: Currency::USD,
        cost_per_click_micros: price,
        budget_micros: i64::MAX / 4,
        tolerance_micros: 0,
        effective_from_ms,
        delivery: None,
        is_stopped: false,
    };
    // 2024-03-10T07:00:00Z: from then on New York is four hours behind.
    let summer = Minute::of(1_710_054_000_000);
    let new_york = LocalTime::new("America/New_York".to_owned(), vec![(Minute(0), -300), (summer, -240)]).unwrap();
    let delivery =
        Delivery { daily_budget_micros: Some(20 * PRICE_MICROS), pacing: Pacing::Even, ..Delivery::always(new_york) };
    let agreed = [
        terms(1, 1, PRICE_MICROS, begin_ms),
        terms(2, 1, PRICE_MICROS, begin_ms),
        terms(2, 2, 3 * PRICE_MICROS, begin_ms + 7 * 24 * HOUR_MS + 1),
        terms(2, 3, 2 * PRICE_MICROS, begin_ms + 19 * 24 * HOUR_MS + 7 * HOUR_MS),
        NewTerms { currency: Currency::try_from("EUR".to_owned()).unwrap(), ..terms(3, 1, PRICE_MICROS, begin_ms) },
        NewTerms { budget_micros: 400 * PRICE_MICROS, ..terms(CAPPED, 1, PRICE_MICROS, begin_ms) },
        NewTerms { delivery: Some(&delivery), ..terms(CAPPED_DAILY, 1, PRICE_MICROS, begin_ms) },
        terms(6, 1, 0, begin_ms),
    ];
    assert_eq!(add_terms(&world.database, None, &agreed).await.unwrap(), []);
}

/// Clicks in about the order of their time, and with them copies, some of which claim another time.
fn clicks(rng: &mut ChaCha8Rng, count: usize) -> Vec<Click> {
    let mut clicks = Vec::new();
    while clicks.len() < count {
        let event_time_ms = NOON_MS - 12 * HOUR_MS + rng.random_range(0..DAYS * 24 * HOUR_MS);
        let click = Click { event_time_ms, ..random_click(rng) };
        // Each run asks each shard, so one is enough.
        if partitioner().shard(click.campaign_id, click.id()).salt() == 0 {
            clicks.push(click);
        }
    }
    clicks.sort_by_key(|click| click.event_time_ms);
    for place in (0..clicks.len()).rev() {
        let copy = clicks[place].clone();
        match rng.random_range(0..20) {
            0 => clicks.insert(place, copy),
            1 => {
                let event_time_ms = copy.event_time_ms + rng.random_range(0..HOUR_MS / 2);
                clicks.insert(place + 1, Click { event_time_ms, ..copy });
            }
            _ => {}
        }
    }
    clicks
}

async fn produce_and_tell(world: &World, clicks: &[Click]) {
    let records: Vec<_> = clicks
        .iter()
        .map(|click| record(partitioner().shard(click.campaign_id, click.id()), vec![click.clone()]))
        .collect();
    produce(world, &records);
    let column = |value: fn(&Click) -> u64| clicks.iter().map(|click| value(click).cast_signed()).collect::<Vec<i64>>();
    sqlx::query(
        "INSERT INTO raw_click (click_id, campaign_id, evidence, clicked_at, user_agent)
         SELECT click_id, campaign_id, evidence, to_timestamp(time_ms / 1000.0), user_agent
         FROM unnest($1::bigint[], $2::bigint[], $3::bigint[], $4::bigint[], $5::text[]) WITH ORDINALITY
            AS new (click_id, campaign_id, evidence, time_ms, user_agent, place) ORDER BY place",
    )
    .bind(column(|click| click.click_id))
    .bind(column(|click| click.campaign_id))
    .bind(column(|click| click.evidence.into()))
    .bind(column(|click| click.event_time_ms))
    .bind(clicks.iter().map(|click| click.user_agent.clone()).collect::<Vec<String>>())
    .execute(&world.pool)
    .await
    .unwrap();
}

/// Judges half of them. So later rounds reverse earlier ones.
async fn judge_and_tell(world: &World, judges: &mut Judges, rng: &mut ChaCha8Rng, suspects: &[Click]) {
    let mut verdicts = Vec::new();
    for click in suspects.sample(rng, suspects.len() / 2) {
        let (traffic, tier) = (*TrafficClass::ALL.choose(rng).unwrap(), *VerdictTier::ALL.choose(rng).unwrap());
        verdicts.push((click.event_time_ms, (click.click_id, traffic, tier)));
        sqlx::query("INSERT INTO raw_verdict (click_id, is_valid, tier) VALUES ($1, $2, $3)")
            .bind(click.click_id.cast_signed())
            .bind(traffic == TrafficClass::Valid)
            .bind(i32::from(tier != VerdictTier::Scoring) + i32::from(tier == VerdictTier::Review))
            .execute(&world.pool)
            .await
            .unwrap();
    }
    judges.judge_dated(world, &verdicts).await;
}

async fn billed(world: &World, sql: &'static str) -> Vec<Billed> {
    let query = sqlx::query_as(sql).bind(CAPPED.cast_signed()).bind(CAPPED_DAILY.cast_signed());
    query.fetch_all(&world.pool).await.unwrap()
}

pub(crate) async fn a_month_is_billed_as_another_engine_says(environment: &Environment) {
    let world = environment.world().await;
    let tables = "CREATE TABLE raw_click (produced bigserial, click_id bigint, campaign_id bigint, evidence bigint,
        clicked_at timestamptz, user_agent text);
        CREATE TABLE raw_verdict (produced bigserial, click_id bigint, is_valid boolean, tier integer);
        CREATE INDEX ON raw_verdict (click_id)";
    sqlx::raw_sql(tables).execute(&world.pool).await.unwrap();
    set_terms(&world).await;
    let mut rng = ChaCha8Rng::seed_from_u64(30);
    let mut days: Vec<Day> = (0..DAYS).map(|day| Day::of(NOON_MS + day * 24 * HOUR_MS).unwrap()).collect();
    // After the first round all of it comes days late. With 34 late rounds, a thousand days are run again.
    let late_rounds = std::env::var("CLICKTALLY_LATE_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    let (mut judges, mut suspects) = (Judges::of(&world).await, Vec::new());
    for count in std::iter::once(CLICKS).chain(std::iter::repeat_n(CLICKS / 10, late_rounds)) {
        let clicks = clicks(&mut rng, count);
        produce_and_tell(&world, &clicks).await;
        // Money that a verdict frees goes to a day that is run after it. So the oracle could not tell a capped sum.
        let is_uncapped = |click: &Click| ![CAPPED, CAPPED_DAILY].contains(&click.campaign_id);
        suspects.extend(clicks.into_iter().step_by(20).filter(is_uncapped));
        judge_and_tell(&world, &mut judges, &mut rng, &suspects).await;
        world.archive_all().await;
        days.shuffle(&mut rng);
        for day in &days {
            run_day(&world, *day).await;
            finalize_by_override(&world, *day).await;
        }
        let (expected, found) = (billed(&world, ORACLE).await, billed(&world, BOOKS).await);
        assert!(expected.len() > 3 * 30, "{} rows", expected.len());
        let other = expected.iter().zip(&found).find(|(expected, found)| expected != found);
        assert_eq!((other, expected.len()), (None, found.len()));
    }
    simulate(&world).await;
}

async fn simulate(world: &World) {
    let other = |campaign_id: u64, cost_per_click_micros, budget_micros| OtherTerms {
        campaign_id: campaign_id.to_string(),
        cost_per_click_micros,
        budget_micros,
    };
    // The second budget pays for twice the clicks.
    let terms = [other(1, None, None), other(CAPPED, None, Some(800 * PRICE_MICROS)), other(CAPPED_DAILY, None, None)];
    let month = "2024-03-01..2024-03-30".parse().unwrap();
    let options = BatchOptions::default();
    let work = Box::pin(options.open(&world.database, &world.store));
    let [plain, more, daily] = &reprice(&world.database, work, month, &terms).await.unwrap()[..] else {
        panic!("three campaigns")
    };
    for same in [plain, daily] {
        assert_eq!((same.billed_clicks, same.difference.as_str()), (same.would_bill_clicks, "0.000000 USD"));
    }
    assert!(daily.billed_clicks < daily.clicks);
    assert_eq!((more.billed_clicks, more.would_bill_clicks), (400, 800));
}
