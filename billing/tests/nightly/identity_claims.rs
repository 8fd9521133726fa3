//! A click id is a hash of 63 bits. What makes two records one click is their source and their event id.

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::reconcile::{conflicting_copies, differing_clicks};
use clicktally_database::billing::add_gaps;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::billing_claims::{finalize_by_override, finalize_day, insert_late, reconcile_day, set_terms, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, partitioner};
use crate::gap_claims::gap;
use crate::issue_claims::{berlin, issue_month};
use crate::price_claims::proven;
use crate::proof_claims::prove_all;
use crate::recount::Tally;
use crate::stream::{counted_rows, write_rows};
use crate::verdict_claims::{Judges, run_both_ways};

const CENT: i64 = 10_000;

pub(crate) async fn clicks_with_one_id_are_billed_explained_and_proven_each_for_itself(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, CENT, 100 * CENT, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();

    // Nothing but their names tells these apart, not even the time.
    let first = valid_clicks(1, NOON_MS).remove(0).clicks.remove(0);
    let other_event = Click { event_id: "other".to_owned(), ..first.clone() };
    let other_source = Click { source: "other".to_owned(), ..first.clone() };
    let changed_copy = Click { event_time_ms: NOON_MS + 1, ..other_event.clone() };
    let next_day = Click { event_id: "next day".to_owned(), event_time_ms: NOON_MS + 24 * HOUR_MS, ..first.clone() };
    let shard = partitioner().shard(first.campaign_id, first.id());
    let in_order = [&first, &other_event, &first, &other_source, &other_event, &changed_copy, &next_day];
    produce(&world, &in_order.map(|click| record(shard, vec![click.clone()])));
    world.archive_all().await;

    let later = run_both_ways(&world, Day::of(next_day.event_time_ms).unwrap()).await;
    assert_eq!((later.billed_clicks, later.collisions, later.duplicates), (1, 1, 0));
    let run = run_both_ways(&world, day).await;
    assert_eq!((run.billed_clicks, run.collisions, run.duplicates, run.conflicts), (3, 2, 3, 1));
    let options = BatchOptions::default();
    let conflicts = conflicting_copies(&world.database, &world.store, day, &options, 10).await.unwrap();
    assert_eq!(conflicts.iter().map(|copy| copy.offset).collect::<Vec<_>>(), [5]);

    // The stream knows only the id, so it has counted one of the three.
    let_stream_count(&world, 1).await;
    let reconciled = reconcile_day(&world, day).await;
    assert_eq!((reconciled.collision, reconciled.unexplained, reconciled.unexplained_amounts), (2, 0, 0));
    // Clicks of one time and id come in any order.
    let mut causes = causes_and_offsets(&world, day).await;
    causes.sort_unstable();
    assert_eq!(causes, [("collision", 1), ("collision", 3)]);
    assert_eq!(
        causes_and_offsets(&world, later.day).await,
        [],
        "the stream has forgotten the id, and counts this click"
    );

    finalize_day(&world, day).await.unwrap();
    finalize_by_override(&world, later.day).await;
    prove_all(&world).await;
    issue_month(&world, day).await.unwrap();
    assert_eq!(proven(&world, "T-000001/1").await, ([first.click_id].into(), 4));
}

pub(crate) async fn a_click_with_several_causes_hides_no_lost_one(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, CENT, 100 * CENT, 0).await;
    let mut judges = Judges::of(&world).await;

    // Both others collide with the first. One of them is late as well, and only a verdict makes the other one valid.
    let lost = valid_clicks(1, NOON_MS).remove(0).clicks.remove(0);
    let late = Click { event_id: "late".to_owned(), ..lost.clone() };
    let overruled = Click { event_id: "overruled".to_owned(), evidence: EVIDENCE_AUTOMATED, ..lost.clone() };
    let shard = partitioner().shard(lost.campaign_id, lost.id());
    produce(&world, &[&lost, &late, &overruled].map(|click| record(shard, vec![click.clone()])));
    world.archive_all().await;
    judges.judge(&world, &[(lost.click_id, TrafficClass::Valid, VerdictTier::Review)]).await;
    assert_eq!(run_both_ways(&world, day).await.billed_clicks, 3);

    insert_late(&world, late.click_id, shard.0, 1, late.event_time_ms).await;
    let_stream_count(&world, 0).await;
    let reconciled = reconcile_day(&world, day).await;
    assert_eq!((reconciled.late, reconciled.collision, reconciled.invalid, reconciled.unexplained), (1, 1, 0, 1));
    assert_eq!(causes_and_offsets(&world, day).await, [("late", 1), ("collision", 2)]);
}

pub(crate) async fn a_skipped_record_explains_only_a_click_that_the_stream_lacks(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, CENT, 100 * CENT, 0).await;

    let lost = valid_clicks(1, NOON_MS).remove(0).clicks.remove(0);
    let shard_of = |click: &Click| partitioner().shard(click.campaign_id, click.id());
    let shard = shard_of(&lost);
    let others = (1..).map(|click_id| Click { click_id, event_id: format!("other-{click_id}"), ..lost.clone() });
    let mut others = others.filter(|click| shard_of(click) == shard);
    let [repeated, repeated_late, alone] = [(); 3].map(|()| others.next().unwrap());
    let colliding = Click { event_id: "colliding".to_owned(), ..alone.clone() };
    let (skipped, read) = ([&repeated, &repeated_late, &alone], [&repeated, &repeated_late, &colliding, &lost]);
    let records: Vec<_> = skipped.into_iter().chain(read).map(|click| record(shard, vec![click.clone()])).collect();
    produce(&world, &records);
    world.archive_all().await;
    add_gaps(&world.database, &[gap(shard, 0, 3)]).await.unwrap();
    assert_eq!(run_both_ways(&world, day).await.billed_clicks, 5);

    insert_late(&world, repeated_late.click_id, shard.0, 4, NOON_MS).await;
    // The copy of `repeated`, and `colliding`, whose id was new to the stream.
    let_stream_count(&world, 2).await;
    let reconciled = reconcile_day(&world, day).await;
    assert_eq!((reconciled.skipped, reconciled.late, reconciled.collision, reconciled.unexplained), (2, 0, 0, 1));
    assert_eq!(causes_and_offsets(&world, day).await, [("skipped", 1), ("skipped", 2)]);
}

pub(crate) async fn a_copy_explains_a_click_too_many_only_if_the_stream_has_counted_it(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, CENT, 100 * CENT, 0).await;
    let mut judges = Judges::of(&world).await;

    let click = valid_clicks(1, NOON_MS + HOUR_MS).remove(0).clicks.remove(0);
    let at = |hours: u64| Click { event_time_ms: NOON_MS + hours * HOUR_MS, ..click.clone() };
    let other_ad = Click { ad_id: click.ad_id + 1, ..click.clone() };
    // The stream knows the first two copies. It counts the third, and so knows the fourth. One is late, one skipped.
    let in_order = [at(1), at(0), other_ad, at(2), at(2), at(3), at(4)];
    let shard = partitioner().shard(click.campaign_id, click.id());
    produce(&world, &in_order.map(|click| record(shard, vec![click])));
    world.archive_all().await;
    insert_late(&world, click.click_id, shard.0, 5, at(3).event_time_ms).await;
    add_gaps(&world.database, &[gap(shard, 6, 7)]).await.unwrap();
    assert_eq!(run_both_ways(&world, day).await.billed_clicks, 1);

    // Each of the six windows has two clicks. Only two of these twelve are right.
    let_stream_count(&world, 2).await;
    let reconciled = reconcile_day(&world, day).await;
    assert_eq!((reconciled.duplicate, reconciled.unexplained), (1, 10));
    assert_eq!(causes_and_offsets(&world, day).await, [("duplicate", 3)]);

    // A verdict changes nothing about what the stream has counted.
    judges.judge(&world, &[(click.click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review)]).await;
    run_both_ways(&world, day).await;
    assert_eq!(reconcile_day(&world, day).await.unexplained, 10);
    assert_eq!(causes_and_offsets(&world, day).await, [("invalid", 0), ("duplicate", 3)]);
}

/// Gives each window of the log a final row of the stream with `clicks` clicks, of a cent each.
async fn let_stream_count(world: &World, clicks: i64) {
    let mut rows = counted_rows(world);
    rows.values_mut().for_each(|tally| *tally = Tally { clicks, ..Tally::default() });
    write_rows(world, rows, 1, |_, _| CENT).await;
}

async fn causes_and_offsets(world: &World, day: Day) -> Vec<(&'static str, u64)> {
    let differing = differing_clicks(&world.database, &world.store, day, &BatchOptions::default(), 10).await.unwrap();
    differing.iter().map(|of| (of.cause, of.click.offset)).collect()
}
