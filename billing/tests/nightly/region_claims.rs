//! A day waits for the clicks of every region, unless an operator overrides that on record.

use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_database::billing::{delivering_regions, note_regions};
use clicktally_proto::clock::SystemClock;
use clicktally_proto::region::{Gap, RegionProgress};

use crate::billing_claims::{
    count, finalize_by_override, finalize_day, reconcile_day, run_day, set_terms, valid_clicks,
};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::environment::{Environment, World};
use crate::finality_claims::refusal;
use crate::stream::stream_counts;

async fn note(world: &World, regions: &[RegionProgress]) {
    note_regions(&world.database, None, regions, NOON_MS + 24 * HOUR_MS).await.unwrap();
}

pub(crate) async fn a_day_is_not_finalised_while_a_region_owes_clicks(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    let later_ms = NOON_MS + 24 * HOUR_MS;
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    produce(&world, &valid_clicks(20, NOON_MS));
    world.archive_all().await;
    run_day(&world, day).await;
    stream_counts(&world, NOON_MS).await;
    assert!(!reconcile_day(&world, day).await.pages());

    let cut =
        RegionProgress { name: "us".to_owned(), is_expected: true, complete_to_ms: NOON_MS, ..Default::default() };
    note(&world, &[cut.clone(), RegionProgress { name: "stranger".to_owned(), ..Default::default() }]).await;
    assert!(refusal(finalize_day(&world, day).await).contains("region 'us' has delivered its clicks only up to"));
    note(&world, &[]).await;
    assert!(refusal(finalize_day(&world, day).await).contains("region 'us' has delivered"), "it was given up");
    let regions = delivering_regions(&world.database).await.unwrap();
    assert_eq!((regions.len(), regions[0].unlisted_at_ms), (1, Some(later_ms)));

    let mut back = [RegionProgress { complete_to_ms: later_ms, ..cut }];
    note(&world, &back).await;
    assert!(refusal(finalize_day(&world, day).await).contains("before region 'us' had delivered"));

    let options = BatchOptions { regions_complete_to: [("us".to_owned(), later_ms)].into(), ..BatchOptions::default() };
    run(&world.database, &world.store, day, &options, &SystemClock).await.unwrap();
    back[0].gaps.push(Gap { from_ms: NOON_MS, to_ms: NOON_MS + 1, noticed_ms: later_ms });
    note(&world, &back).await;
    note(&world, &back).await;
    assert!(refusal(finalize_day(&world, day).await).contains("skipped records"));
    assert_eq!(finalize_by_override(&world, day).await.overridden, ["region_gap"]);
    let recorded =
        "SELECT count(*) FROM billing.finalisation WHERE overridden = '{region_gap}' AND overridden_by = 'ann'";
    assert_eq!(count(&world, recorded).await, 1);
}
