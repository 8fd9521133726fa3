//! The amounts of publishers add up to the invoices' lines.

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::publishers::file_publishers;
use clicktally_database::reports::files::note_lost_files;
use clicktally_database::reports::impressions::{Import, import_impressions};
use clicktally_database::reports::publishers::{OTHER, PublisherReport, Recount, days_to_file, publisher_report};
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::attribution_claims::click;
use crate::billing_claims::{count, finalize_by_override, run_day, set_terms};
use crate::clicks::NOON_MS;
use crate::environment::{Environment, World};
use crate::impression_claims::{counts, send, sum_all};
use crate::stage_claims::add_clicks;
use crate::verdict_claims::Judges;

/// Not whole cents.
const PRICE: i64 = 333_333;

fn day() -> Day {
    Day::of(NOON_MS).unwrap()
}

fn click_on(publisher: &str, campaign_id: u64, number: u64) -> Click {
    let attributes =
        if publisher.is_empty() { String::new() } else { serde_json::json!({ "publisher": publisher }).to_string() };
    Click { attributes, ..click("ann", campaign_id, NOON_MS + number) }
}

async fn close_day(world: &World) {
    world.archive_all().await;
    run_day(world, day()).await;
    finalize_by_override(world, day()).await;
}

async fn file_all(world: &World) {
    assert_eq!(days_to_file(&world.database).await.unwrap(), [day()]);
    file_publishers(&world.database, &world.store, day(), Recount::IfRecent, &BatchOptions::default()).await.unwrap();
    assert_eq!(days_to_file(&world.database).await.unwrap(), []);
}

async fn report(world: &World, campaigns: Option<&[u64]>) -> PublisherReport {
    publisher_report(&world.reports(), campaigns, day()..Day::of(NOON_MS + DAY_MS).unwrap()).await.unwrap()
}

/// The publisher, its valid and invalid clicks, its micros and its impressions.
async fn rows(world: &World, campaigns: Option<&[u64]>) -> Vec<(String, [i64; 4])> {
    let report = report(world, campaigns).await;
    assert_eq!((Vec::from_iter(report.by_currency.keys()), &report.days), (vec![&"USD".to_owned()], &vec![day()]));
    let rows = report.by_currency["USD"].rows();
    rows.map(|(name, of)| (name.to_owned(), [of.clicks, of.invalid_clicks, of.billed_micros, of.impressions])).collect()
}

async fn assert_tied(world: &World, expected: &[(&str, [i64; 4])]) {
    let found = rows(world, None).await;
    assert_eq!(Vec::from_iter(found.iter().map(|(name, figures)| (name.as_str(), *figures))), expected);
    assert_eq!(rows(world, Some(&[1, 2])).await, found);
    let invoiced = count(world, "SELECT sum(amount_micros)::bigint FROM billing.invoice_line").await;
    assert_eq!(found.iter().map(|(_, figures)| figures[2]).sum::<i64>(), invoiced);
}

pub(crate) async fn publishers_sum_to_the_invoices_with_a_capped_budget_and_after_a_memo(environment: &Environment) {
    let world = environment.world().await;
    // Campaign 1 has seven clicks and pays for the first four.
    set_terms(&world, 1, 1, PRICE, 4 * PRICE, 0).await;
    set_terms(&world, 2, 1, 100, 1_000_000, 0).await;
    let publishers = ["news", "News", "NEWS", "news", "=games", "=games", ""];
    let capped = Vec::from_iter(publishers.into_iter().zip(0..).map(|(name, at)| click_on(name, 1, at * 60_000)));
    // The last one is a copy that names another publisher.
    add_clicks(&world, capped.iter().cloned().chain([click_on("news", 2, 9), click_on("thief", 1, 0)])).await;
    send(&world, "a", &[(1, 7, NOON_MS, "nEws", 400), (2, 7, NOON_MS, "quiet", 9)]).await;
    sum_all(&world).await;
    close_day(&world).await;
    assert_eq!(report(&world, None).await.missing_days, [day()]);
    file_all(&world).await;
    let quiet = ("quiet", [0, 0, 0, 9]);
    assert_tied(&world, &[("", [1, 0, 0, 0]), ("=games", [2, 0, 0, 0]), ("news", [5, 0, 1_333_432, 400]), quiet]).await;

    // Verdicts leave three valid clicks, so a memo credits one. Impressions come late.
    let invalid = |place: usize| (capped[place].click_id, TrafficClass::GeneralInvalid, VerdictTier::Review);
    Judges::of(&world).await.judge(&world, &[0, 1, 2, 3].map(invalid)).await;
    close_day(&world).await;
    send(&world, "b", &[(1, 7, NOON_MS, "news", 50)]).await;
    sum_all(&world).await;
    import_impressions(
        &world.database,
        Import { source: "gam", ..Import::default() },
        &counts(&[(1, 7, NOON_MS, "=games", 70)]),
    )
    .await
    .unwrap()
    .unwrap();
    assert_eq!(report(&world, None).await.missing_days, [day()], "the amounts before the memo are not shown");
    file_all(&world).await;
    let corrected = [("", [1, 0, 333_333, 0]), ("=games", [2, 0, 666_666, 70]), ("news", [1, 4, 100, 450]), quiet];
    assert_tied(&world, &corrected).await;

    // Lost clicks are counted again, and lost impressions are unknown.
    std::fs::remove_dir_all(world.folder.path().join("reports/sums")).unwrap();
    note_lost_files(&world.reports(), &[]).await.unwrap();
    file_all(&world).await;
    let again = report(&world, None).await;
    assert!(
        !again.has_all_impressions && again.by_currency["USD"].rows().any(|(_, figures)| figures.invalid_clicks == 4)
    );
}

pub(crate) async fn a_day_without_clicks_has_its_impressions_by_publisher(environment: &Environment) {
    let world = environment.world().await;
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    assert_eq!(report(&world, None).await.days, []);
    send(&world, "a", &[(1, 7, NOON_MS, "news", 400)]).await;
    sum_all(&world).await;
    assert!(!report(&world, None).await.has_all_impressions);
    file_all(&world).await;
    assert_eq!(rows(&world, None).await, [("news".to_owned(), [0, 0, 0, 400])]);
}

pub(crate) async fn invented_publishers_are_bounded_for_a_campaign_and_exact_for_all(environment: &Environment) {
    let world = environment.world().await;
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    let name = |number: u64| if number < 5 { "real".to_owned() } else { format!("invented-{number}") };
    add_clicks(&world, (0..1_205).map(|number| click_on(&name(number), 1, number))).await;
    close_day(&world).await;
    file_all(&world).await;
    let (own, all) = (rows(&world, Some(&[1])).await, rows(&world, None).await);
    assert_eq!((own.len(), all.len()), (1_001, 1_201));
    assert_eq!(
        [&own[0], &own[1_000]],
        [&(OTHER.to_owned(), [201, 0, 20_100, 0]), &("real".to_owned(), [5, 0, 500, 0])]
    );
}
