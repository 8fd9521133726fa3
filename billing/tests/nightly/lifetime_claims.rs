//! Every store has a bound, and the growth of each is known.

use std::collections::BTreeSet;

use clicktally_billing::Day;
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::{days_to_bill, peek_days_to_bill};
use clicktally_database::lifetimes::delete_details;
use clicktally_database::store_sizes::note_size;
use clicktally_kafka::{KafkaConnection, TopicAdmin};

use crate::billing_claims::count;
use crate::clicks::{HOUR_MS, NOON_MS};
use crate::environment::{Environment, hold, partitioner};
use crate::night_claims::bill;
use crate::report_claims::{complete_before, roll_up_all};
use crate::restatement_claims::a_counted_day;

const LIFETIMES: &str = include_str!("../../../docs/reference/lifetimes.md");
const TABLES: &str = "SELECT relnamespace::regnamespace || '.' || relname FROM pg_class
    WHERE relkind IN ('r', 'p') AND NOT relispartition
        AND relnamespace::regnamespace::text IN ('audit', 'billing', 'catalog', 'reports')";

/// The names in the first cell of each row below this heading, if its second cell has a bound.
pub(crate) fn bounded(heading: &str) -> BTreeSet<String> {
    let section = LIFETIMES.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let rows = section.lines().filter_map(|row| row.strip_prefix("| ")?.split_once(" | "));
    let names = rows.filter(|(_, bound)| bound.len() > 5).flat_map(|(names, _)| names.split('`').skip(1).step_by(2));
    names.map(str::to_owned).collect()
}

pub(crate) async fn the_reference_gives_every_table_topic_and_folder_a_bound(environment: &Environment) {
    let world = environment.world().await;
    let tables: Vec<String> = sqlx::query_scalar(TABLES).fetch_all(&world.pool).await.unwrap();
    assert_eq!(
        BTreeSet::from_iter(tables),
        bounded("Tables"),
        "give each table its bound in docs/reference/lifetimes.md"
    );
    let topics = TopicAdmin::new(KafkaConnection::plaintext(&world.brokers), partitioner(), None).names();
    assert_eq!(BTreeSet::from(topics.map(str::to_owned)), bounded("Topics"));
    a_counted_day(&world).await;
    bill(&world).await;
    for file in world.store.files("").await.unwrap() {
        let folder = file.split_inclusive('/').next().unwrap();
        assert!(bounded("Folders").contains(folder), "{folder} has no bound");
    }
}

pub(crate) async fn a_billed_day_is_not_looked_at_again_and_its_details_expire(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    a_counted_day(&world).await;
    let (next_day, markers) = (Day::of(day.end_ms()).unwrap(), "SELECT count(*) FROM billing.changed_day");
    assert_eq!(peek_days_to_bill(&world.database, next_day).await.unwrap(), [day]);
    bill(&world).await;
    assert_eq!(peek_days_to_bill(&world.database, next_day).await.unwrap(), []);
    assert!(count(&world, markers).await > 0, "a preview deletes nothing");
    assert_eq!(days_to_bill(&world.database, next_day).await.unwrap(), []);
    assert_eq!(count(&world, markers).await, 0);

    let differences = "INSERT INTO billing.reconciliation
        SELECT day, 'ad_minute', 1, ad, day, 'late', 0, 0, 5 - ad FROM billing.reconciled_day, unnest(ARRAY[1, 8]) ad";
    sqlx::query(differences).execute(&world.pool).await.unwrap();
    complete_before(&world, u32::try_from(day.end_ms() / 60_000).unwrap() + 10 * 24 * 60).await;
    roll_up_all(&world.reports()).await;
    let details = "SELECT count(*) FROM billing.reconciliation";
    let all = count(&world, details).await;
    for (kept_days, left) in [(11, all), (10, 0)] {
        let mut session = hold(&world.database, AdvisoryLock::RollUps).await;
        while delete_details(&mut session, kept_days).await.unwrap() {}
        assert_eq!(count(&world, details).await, left);
        let sums = sqlx::query_as("SELECT rows, clicks, differing_clicks FROM billing.reconciliation_sum");
        assert_eq!(sums.fetch_all(&world.pool).await.ok(), Some(vec![(2_i64, 1_i64, 7_i64)]));
    }
}

pub(crate) async fn growth_is_the_trend_of_the_last_week(environment: &Environment) {
    let world = environment.world().await;
    for hour in (0..20 * 24).step_by(6) {
        let bytes = if hour < 240 { 1_000 * hour } else { 240_000 + 10 * (hour - 240) };
        let growth = note_size(&world.database, "postgres", bytes, NOON_MS + hour * HOUR_MS).await.unwrap();
        match hour {
            0..24 => assert_eq!(growth, 0),
            24..=240 => assert_eq!(growth, 24_000),
            408.. => assert_eq!(growth, 240),
            _ => {}
        }
    }
    assert_eq!(count(&world, "SELECT count(*) FROM audit.store_size").await, 29);
}
