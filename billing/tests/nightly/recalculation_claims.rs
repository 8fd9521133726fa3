//! Final days can be counted again. The mistakes of the stream are gone then, and no reader sees half of it.

use std::collections::BTreeSet;

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::recalculation::{RecalculationOptions, recalculate, require_released};
use clicktally_database::billing::{LogGap, add_gaps};
use clicktally_database::reports::{Decision, Purpose, Recalculated};
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::shard_key::ShardId;

use crate::billing_claims::{count, price_of_stream, reconcile_day, run_day, set_catalogue};
use crate::clicks::{HOUR_MS, NOON_MS, generate, produce, random_click, record};
use crate::environment::{Environment, World, partitioner};
use crate::stream::{counted_rows, write_rows};

/// An ad whose clicks have users and costs. The rows that the test writes for the stream have none.
const AD_WITH_USERS: u64 = 500;

/// Ad 3 is counted twice, ad 4 not at all, and ad 99 was never clicked.
const MISTAKES: &str =
    "UPDATE reports.ad_minute SET clicks = 2 * clicks, spend_micros = 2 * spend_micros WHERE ad_id = 3;
    DELETE FROM reports.ad_minute WHERE ad_id = 4;
    INSERT INTO reports.ad_minute SELECT minute, 99, 1, 5, 0, 500000, 7, 'final' FROM reports.ad_minute WHERE ad_id = 5
        ON CONFLICT DO NOTHING;
    UPDATE reports.ad_minute SET ad_text = 'ghost' WHERE ad_id = 99";

/// Every row with clicks, but for its revision.
async fn windows(world: &World) -> Vec<String> {
    sqlx::query_scalar(
        "SELECT (to_jsonb(t) - 'revision')::text FROM reports.ad_minute t
         WHERE ad_id <> 500 AND clicks + invalid_clicks > 0 ORDER BY 1",
    )
    .fetch_all(&world.pool)
    .await
    .unwrap()
}

pub(crate) async fn count_again(world: &World, days: &[Day], workers: usize, purpose: Purpose<'_>) -> Recalculated {
    let options = RecalculationOptions { batch: BatchOptions::default(), workers };
    recalculate(&world.database, &world.store, days, &options, purpose).await.unwrap()
}

/// (Clicks of ad 3, clicks of ad 4), until the recalculation is recorded.
async fn read_meanwhile(pool: sqlx::PgPool, recorded: i64) -> BTreeSet<(i64, i64)> {
    let mut seen = BTreeSet::new();
    loop {
        let (third, fourth, known): (i64, i64, i64) = sqlx::query_as(
            "SELECT coalesce(sum(clicks) FILTER (WHERE ad_id = 3), 0)::bigint,
                coalesce(sum(clicks) FILTER (WHERE ad_id = 4), 0)::bigint,
                (SELECT count(*) FROM reports.recalculation) FROM reports.ad_minute",
        )
        .fetch_one(&pool)
        .await
        .unwrap();
        seen.insert((third, fourth));
        if known == recorded {
            return seen;
        }
    }
}

pub(crate) async fn a_mistake_of_the_stream_is_counted_again(environment: &Environment) {
    let world = environment.world().await;
    set_catalogue(&world).await;
    produce(&world, &generate(31, 3_000));
    let mut rng = rand::SeedableRng::seed_from_u64(5);
    for number in 0..20 {
        let click = Click {
            campaign_id: 5,
            ad_id: AD_WITH_USERS,
            event_time_ms: NOON_MS,
            user_id: format!("user {}", number % 5),
            cost_per_click_micros: 250,
            evidence: 0,
            user_agent: String::new(),
            country: "PT".to_owned(),
            ..random_click(&mut rng)
        };
        produce(&world, &[record(partitioner().shard(5, click.id()), vec![click])]);
    }
    world.archive_all().await;
    let days = [NOON_MS, NOON_MS + 24 * HOUR_MS].map(|at_ms| Day::of(at_ms).unwrap());
    for day in days {
        run_day(&world, day).await;
    }
    write_rows(&world, counted_rows(&world), 7, price_of_stream).await;
    let right = windows(&world).await;
    let clicks_of = async |ad_id: i64| -> i64 {
        let sum = "SELECT coalesce(sum(clicks), 0)::bigint FROM reports.ad_minute WHERE ad_id = $1";
        sqlx::query_scalar(sum).bind(ad_id).fetch_one(&world.pool).await.unwrap()
    };
    let after = (clicks_of(3).await, clicks_of(4).await);
    assert!(after.0 > 50 && after.1 > 50, "{after:?}");

    let decision = Decision { by: "ann", reason: "ad 3 was counted twice" };
    for (recorded, workers) in [(1, 1), (2, 3), (3, 7)] {
        sqlx::raw_sql(MISTAKES).execute(&world.pool).await.unwrap();
        let wrong = windows(&world).await;
        let found = reconcile_day(&world, days[0]).await;
        assert!(found.pages() && found.unexplained > 0, "{found:?}");
        let shown = count_again(&world, &days, workers, Purpose::Show).await;
        assert_eq!(windows(&world).await, wrong, "to show the difference changes nothing");
        let reader = tokio::spawn(read_meanwhile(world.pool.clone(), recorded));
        let done = count_again(&world, &days, workers, Purpose::Restate(decision)).await;
        assert_eq!(done, shown);
        assert_eq!(windows(&world).await, right);
        let seen = reader.await.unwrap();
        assert!(seen.is_subset(&BTreeSet::from([(2 * after.0, 0), after])), "{seen:?}");
        assert!(recorded > 1 || done.ads.iter().any(|ad| ad.ad_id == "ghost"), "an ad has its text: {done:?}");
        let third = done.ads.iter().find(|ad| ad.ad_id == "3").unwrap();
        assert_eq!((third.clicks_before, third.clicks_after), (2 * after.0.cast_unsigned(), after.0.cast_unsigned()));
    }
    // What was right has its old revision.
    assert!(count(&world, "SELECT count(*) FROM reports.ad_minute WHERE revision = 7 AND ad_id IN (1, 2)").await > 100);
    assert_eq!(
        count(&world, "SELECT count(*) FROM reports.ad_minute WHERE revision <= 7 AND ad_id = 3 AND clicks > 0").await,
        0
    );
    let users = "SELECT unique_users * 1000000 + cost_sum_micros FROM reports.ad_minute WHERE ad_id = 500";
    assert_eq!(count(&world, users).await, 5_000_000 + 20 * 250);
    for day in days {
        let summary = reconcile_day(&world, day).await;
        assert!(!summary.pages() && summary.unexplained_amounts == 0, "{summary:?}");
        assert_eq!(summary.batch_clicks, summary.stream_clicks);
    }
    // A repeat finds nothing, and is not recorded.
    assert_eq!(count_again(&world, &days, 2, Purpose::Restate(decision)).await, Recalculated::default());
    assert_eq!(count(&world, "SELECT count(*) FROM reports.recalculation WHERE decided_by = 'ann'").await, 3);
    refuses_what_it_cannot_count(&world, days).await;
}

async fn refuses_what_it_cannot_count(world: &World, [day, next]: [Day; 2]) {
    let retain_ms = 600_000;
    let refusal = async || require_released(&world.database, day, 1, retain_ms).await.err().map(|e| e.to_string());
    assert!(refusal().await.unwrap().contains("nodes still answer"));
    for (minutes, is_released) in [(9, false), (10, true)] {
        sqlx::query(
            "INSERT INTO reports.complete_before VALUES (0, to_timestamp($1::bigint / 1000) + make_interval(mins => $2))
             ON CONFLICT (group_id) DO UPDATE SET minute = excluded.minute",
        )
        .bind(day.end_ms().cast_signed())
        .bind(minutes)
        .execute(&world.pool)
        .await
        .unwrap();
        assert_eq!(refusal().await.is_none(), is_released);
    }
    let options = RecalculationOptions { batch: BatchOptions::default(), workers: 1 };
    let refusal = async |day: Day| {
        recalculate(&world.database, &world.store, &[day], &options, Purpose::Show).await.unwrap_err().to_string()
    };
    assert!(refusal(Day::of(NOON_MS - 48 * HOUR_MS).unwrap()).await.contains("has no clicks of it"));
    let with_empty_day = [Day::of(NOON_MS - 24 * HOUR_MS).unwrap(), day];
    assert_eq!(count_again(world, &with_empty_day, 1, Purpose::Show).await, Recalculated::default());
    let gap = LogGap {
        log_generation: 0,
        shard: ShardId(0),
        offset_from: 0,
        offset_to: 1,
        decided_by: "eve".to_owned(),
        reason: "disk".to_owned(),
        decided_at_ms: NOON_MS,
    };
    add_gaps(&world.database, &[gap]).await.unwrap();
    assert!(refusal(next).await.contains("which eve gave up"));
}
