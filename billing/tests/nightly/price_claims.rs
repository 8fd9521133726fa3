//! Clicks with signed prices, from the archive to the proof of an invoice line.

use std::collections::BTreeSet;

use clicktally_billing::Day;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_database::reports::{Decision, Purpose};
use clicktally_proof::ProofBundle;
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::identity::id_text::TextId;

use crate::billing_claims::{
    count, finalize_by_override, finalize_day, reconcile_day, run_day, set_terms, valid_clicks,
};
use crate::clicks::{HOUR_MS, Logged, NOON_MS, produce, sign};
use crate::environment::{Environment, World};
use crate::issue_claims::{berlin, content, issue_month};
use crate::proof_claims::{audit_line, key, prove_all};
use crate::recalculation_claims::count_again;
use crate::stream::{counted_rows, write_rows};

const CENT: i64 = 10_000;

/// Each price has an hour of its own, so the clicks differ from those of other prices.
fn signed(clicks: i64, cents: i64, hour: u64) -> Vec<Logged> {
    let mut records = valid_clicks(clicks, NOON_MS + hour * HOUR_MS);
    records.iter_mut().for_each(|logged| sign(logged, cents * CENT));
    records
}

fn ids(records: &[&[Logged]]) -> BTreeSet<u64> {
    records.concat().iter().map(|logged| logged.clicks[0].click_id).collect()
}

/// Returns each line's price in cents, billable clicks, duplicates and invalid clicks.
async fn lines(world: &World, number: &str) -> Vec<(i64, u64, u64, u64)> {
    let lines = content(world, number).await.lines.into_iter();
    lines
        .map(|line| {
            (line.price_micros / CENT, line.clicks.billable, line.clicks.duplicates, line.clicks.general_invalid)
        })
        .collect()
}

/// The clicks of a line, and the amount in cents that its proof shows.
pub(crate) async fn proven(world: &World, line: &str) -> (BTreeSet<u64>, i64) {
    let audited = audit_line(world, line).await.unwrap();
    let written = audited.proof(&world.database).await.unwrap().written();
    let proven = ProofBundle::read(&written).unwrap().verify(&key().public()).unwrap();
    (audited.clicks.iter().map(|click| click.click_id.parse::<u64>().unwrap()).collect(), proven.amount_micros / CENT)
}

pub(crate) async fn clicks_are_billed_proven_and_reconciled_at_their_signed_prices(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, 50 * CENT, 400 * CENT, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();
    let (plain, too_dear, middle, cheap) =
        (valid_clicks(2, NOON_MS), signed(1, 90, 1), signed(4, 30, 2), signed(3, 10, 3));
    let mut robot = valid_clicks(1, NOON_MS + 4 * HOUR_MS);
    robot[0].clicks[0].evidence = EVIDENCE_AUTOMATED;
    sign(&mut robot[0], 20 * CENT);
    produce(&world, &[&plain, &too_dear, &middle, &cheap, &robot, &too_dear, &middle[..2]].concat());
    world.archive_all().await;
    run_day(&world, day).await;

    // The stream has charged the campaign's price for every click.
    write_rows(&world, counted_rows(&world), 7, |_, _| 50 * CENT).await;
    let wrong = reconcile_day(&world, day).await;
    assert_eq!((wrong.unexplained, wrong.amounts[0].amounts.unexplained_micros), (0, 200 * CENT));
    count_again(&world, &[day], 1, Purpose::Restate(Decision { by: "ann", reason: "the prices were ignored" })).await;
    assert_eq!(count(&world, "SELECT sum(spend_micros)::bigint FROM reports.ad_minute").await, 300 * CENT);
    assert_eq!(reconcile_day(&world, day).await.unexplained_amounts, 0);

    finalize_day(&world, day).await.unwrap();
    prove_all(&world).await;
    issue_month(&world, day).await.unwrap();
    assert_eq!(lines(&world, "T-000001").await, [(10, 3, 0, 1), (30, 4, 2, 0), (50, 3, 1, 0)]);
    assert_eq!(proven(&world, "T-000001/1").await, (ids(&[&cheap]), 30));
    assert_eq!(proven(&world, "T-000001/2").await, (ids(&[&middle]), 120));
    assert_eq!(proven(&world, "T-000001/3").await, (ids(&[&plain, &too_dear]), 150));

    // 100 cents are left. The earlier clicks come first, and one of the others still fits.
    let late = signed(3, 30, 5);
    produce(&world, &[&late[..], &signed(4, 10, 6)].concat());
    world.archive_all().await;
    run_day(&world, day).await;
    finalize_by_override(&world, day).await;
    prove_all(&world).await;
    issue_month(&world, day).await.unwrap();
    assert_eq!(lines(&world, "T-000002").await, [(10, 1, 0, 0), (30, 3, 0, 0), (0, 3, 0, 0)], "three are given away");
    assert_eq!(proven(&world, "T-000002/2").await, (ids(&[&late]), 90));
    assert_eq!(count(&world, "SELECT sum(amount_micros)::bigint FROM billing.invoice").await, 400 * CENT);
}
