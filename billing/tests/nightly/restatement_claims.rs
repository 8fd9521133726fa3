//! Reports show what was billed, and every change of a row is on record.

use std::sync::atomic::{AtomicBool, Ordering};

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::nights::run_night;
use clicktally_database::reports::RestatementCause::{Batch, Correction};
use clicktally_database::reports::tiering::make_move;
use clicktally_database::reports::{
    BatchOutcome, RestatementCause, RetentionDays, WindowBatch, days_to_restate, movements, restatements_of_window,
    write_batch,
};
use clicktally_database::{AdvisoryLock, RowFilter};
use clicktally_proto::clock::SystemClock;
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_proto::verdict::TrafficClass::{GeneralInvalid, SophisticatedInvalid, Valid};
use clicktally_proto::verdict::VerdictTier::Review;

use crate::billing_claims::{count, reconcile_day, run_day, set_terms, valid_clicks};
use crate::clicks::{HANG_MAX, NOON_MS, produce};
use crate::environment::{Environment, World, hold};
use crate::night_claims::{bill, nightly};
use crate::report_claims::{DAY, FIRST, HOUR, ask, clicks, complete_before, roll_up_all};
use crate::stream::stream_counts;
use crate::verdict_claims::Judges;

/// (Cause, clicks added, clicks removed) of the day that begins at `first`.
async fn moved(world: &World, advertiser: Option<u64>, first: u32) -> Vec<(RestatementCause, u64, u64)> {
    let filter = RowFilter { advertiser, ..RowFilter::default() };
    let moved = movements(&world.reports(), filter, None, Minute(first)..Minute(first + DAY)).await.unwrap();
    moved.into_iter().map(|moved| (moved.cause, moved.clicks_added, moved.clicks_removed)).collect()
}

/// The stream has counted 20 clicks of campaign 1 at noon. Returns their ids.
pub(crate) async fn a_counted_day(world: &World) -> Vec<u64> {
    set_terms(world, 1, 1, 100, 1_000_000, 0).await;
    let records = valid_clicks(20, NOON_MS);
    produce(world, &records);
    world.archive_all().await;
    run_day(world, Day::of(NOON_MS).unwrap()).await;
    stream_counts(world, NOON_MS).await;
    records.iter().map(|record| record.clicks[0].click_id).collect()
}

/// The files disappear after the first scan, while the run waits for its lock.
pub(crate) async fn one_scan_serves_the_bill_and_the_reports(environment: &Environment) {
    let world = environment.world().await;
    a_counted_day(&world).await;
    complete_before(&world, Minute::of(NOON_MS).0 + 2 * DAY).await;
    sqlx::query("UPDATE reports.ad_minute SET cost_count = 999").execute(&world.pool).await.unwrap();
    let (nightly, options) = (nightly(None), BatchOptions::default());
    let billing = hold(&world.database, AdvisoryLock::Billing).await;
    let remove_files = async {
        while !options.progress.stages().iter().any(|stage| stage.stage == "write bills") {
            count(&world, "SELECT 1::bigint").await;
        }
        std::fs::remove_dir_all(world.folder.path().join("raw")).unwrap();
        drop(billing);
    };
    let night = run_night(&world.database, &world.store, &nightly, &options, &SystemClock);
    let (days, ()) = tokio::time::timeout(HANG_MAX, async { tokio::join!(night, remove_files) }).await.unwrap();
    assert_eq!(days.unwrap()[0].reason, None);
    assert_eq!(days_to_restate(&world.database).await.unwrap(), []);
    assert_eq!(count(&world, "SELECT sum(clicks)::bigint FROM reports.ad_minute WHERE cost_count < 999").await, 20);
}

async fn move_old_rows_to_files(world: &World) {
    roll_up_all(&world.reports()).await;
    let days = RetentionDays { minutes: 90, sums: 1_098, in_postgres: 7, postgres_hours: 0 };
    while make_move(&world.reports(), None, days).await.unwrap() {}
    assert_eq!(count(world, "SELECT count(*) FROM reports.ad_minute").await, 0);
}

pub(crate) async fn reports_follow_the_books_and_reconciliation_still_sees_the_stream(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    let first = Minute::of(day.start_ms()).0;
    let ids = a_counted_day(&world).await;
    // (Clicks, invalid ones, sophisticated ones, spend), the same at every level.
    let shown = async || {
        let mut levels = Vec::new();
        for step in [1, HOUR, DAY] {
            let (_, counts) = ask(&world, step as usize, first, first + DAY).await.rows.remove(0);
            levels.push((counts.clicks, counts.invalid_clicks, counts.sophisticated_clicks, counts.spend_micros));
        }
        assert!(levels.iter().all(|level| *level == levels[0]), "{levels:?}");
        levels[0]
    };
    let mut judges = Judges::of(&world).await;
    let found = [(ids[0], GeneralInvalid), (ids[1], SophisticatedInvalid), (ids[2], SophisticatedInvalid)];
    judges.judge(&world, &found.map(|(click_id, traffic)| (click_id, traffic, Review))).await;
    assert_eq!(bill(&world).await, [(day, None)]);
    assert_eq!(shown().await, (20, 0, 0, 2_000), "nodes may still answer for the day");
    assert!(ask(&world, DAY as usize, first, first + DAY).await.batch_days.is_empty());

    complete_before(&world, first + 2 * DAY).await;
    roll_up_all(&world.reports()).await;
    assert_eq!(bill(&world).await, [], "the next night makes up for it");
    assert_eq!(shown().await, (17, 3, 2, 1_700));
    assert_eq!(ask(&world, DAY as usize, first, first + DAY).await.batch_days, [Minute(first)].into());
    assert_eq!(days_to_restate(&world.database).await.unwrap(), []);

    // One is taken back, and one only changes its class.
    judges.judge(&world, &[(ids[1], Valid, Review), (ids[0], SophisticatedInvalid, Review)]).await;
    assert_eq!(bill(&world).await, [(day, None)]);
    assert_eq!(shown().await, (18, 2, 2, 1_800));
    let billed = "SELECT sum(amount_micros)::bigint FROM billing.invoice WHERE state = 'final'";
    assert_eq!(count(&world, billed).await, 1_800);

    // The day grows cold, and still follows a verdict.
    complete_before(&world, first + 9 * DAY).await;
    move_old_rows_to_files(&world).await;
    assert_eq!(shown().await, (18, 2, 2, 1_800));
    judges.judge(&world, &[(ids[0], GeneralInvalid, Review)]).await;
    bill(&world).await;
    assert_eq!(shown().await, (18, 2, 1, 1_800));
    move_old_rows_to_files(&world).await;
    assert_eq!(shown().await, (18, 2, 1, 1_800));

    let found = reconcile_day(&world, day).await;
    assert_eq!((found.stream_clicks, found.batch_clicks, found.invalid), (20, 18, 2));
    assert_eq!((found.unexplained, found.unexplained_amounts), (0, 0));
    let [(Batch, added, removed)] = moved(&world, Some(10), first).await[..] else { panic!("another cause") };
    assert_eq!(removed - added, 2);
    assert_eq!(moved(&world, Some(11), first).await, [], "another advertiser sees nothing of it");
}

pub(crate) async fn fired_rows_are_written_once_whatever_comes_with_them(environment: &Environment) {
    let world = environment.world().await;
    let row = |ad_id: u64, state: WindowState, revision: u64, clicks: u64| WindowCount {
        minute: FIRST,
        ad_id,
        campaign_id: 1,
        clicks,
        revision,
        state: state.into(),
        ..WindowCount::default()
    };
    let fired = |ad_id, revision, clicks| row(ad_id, WindowState::Fired, revision, clicks);
    let mut session = hold(&world.database, AdvisoryLock::WindowWriter).await;
    // The rows, how many of them PostgreSQL refuses, and all clicks afterwards.
    for (rows, refusals, all) in [
        (vec![fired(1, 1, 1), row(2, WindowState::Final, 1, 10)], 0, 11),
        (vec![fired(1, 1, 1), fired(2, 0, 5), fired(3, 1, 100)], 0, 111),
        (vec![fired(1, 2, 2), fired(4, 1, u64::MAX), fired(5, 1, 1_000)], 1, 1_112),
        (vec![fired(6, u64::MAX, 7), fired(7, 1, 10_000)], 1, 11_112),
    ] {
        let batch = WindowBatch { windows: rows.iter().collect(), ..WindowBatch::default() };
        let outcome = write_batch(&mut session, &batch).await.unwrap();
        assert!(
            matches!(&outcome, BatchOutcome::Committed { refused, .. } if refused.len() == refusals),
            "{outcome:?}"
        );
        assert_eq!(count(&world, "SELECT sum(clicks)::bigint FROM reports.ad_minute").await, all);
    }
}

/// `CLICKTALLY_CELLS` says another number.
const CELLS: u64 = 2_000;
/// Each round corrects a tenth of the cells.
const ROUNDS: u64 = 50;

pub(crate) async fn each_correction_is_recorded_once_and_no_read_is_torn(environment: &Environment) {
    let world = environment.world().await;
    let cells = std::env::var("CLICKTALLY_CELLS").map_or(CELLS, |cells| cells.parse().unwrap());
    assert!(cells.is_multiple_of(1_000), "a hundred minutes have the same ads, and a round a tenth of them");
    let cell = |number: u64, revision: u64, clicks: u64| WindowCount {
        minute: FIRST + u32::try_from(number / (cells / 100)).unwrap(),
        ad_id: number % (cells / 100),
        campaign_id: 1,
        clicks,
        revision,
        state: if revision == 0 { WindowState::Fired } else { WindowState::Corrected }.into(),
        ..WindowCount::default()
    };
    let mut session = hold(&world.database, AdvisoryLock::WindowWriter).await;
    let mut write = async |superseded: &[WindowCount], windows: &[WindowCount]| {
        let (superseded, windows) = (superseded.iter().collect(), windows.iter().collect());
        let outcome = write_batch(&mut session, &WindowBatch { superseded, windows, ..WindowBatch::default() }).await;
        assert_eq!(outcome.unwrap(), BatchOutcome::Committed { strays: 0, refused: Vec::new() });
    };
    let fired: Vec<WindowCount> = (0..cells).map(|number| cell(number, 0, 1)).collect();
    let round = |round: u64| -> Vec<WindowCount> {
        let corrected = (0..cells).filter(|number| number % 10 == (round - 1) % 10);
        corrected.map(|number| cell(number, round, 1 + round.div_ceil(10))).collect()
    };
    // The writer is behind, and finds the first round beside the rows that it corrects.
    write(&fired, &round(1)).await;

    let is_done = AtomicBool::new(false);
    let correct = async {
        for number in 2..=ROUNDS {
            write(&[], &round(number)).await;
            // The topic may deliver anything again.
            write(&[], &round(number - 1)).await;
        }
        write(&[], &fired).await;
        is_done.store(true, Ordering::Relaxed);
    };
    let read = async {
        let mut seen = 0;
        while !is_done.load(Ordering::Relaxed) || seen < ROUNDS {
            let page = ask(&world, DAY as usize, FIRST, FIRST + DAY).await;
            let revision = page.rows[0].1.revision;
            assert!(revision >= seen, "revision {revision} after {seen}");
            assert_eq!(clicks(&page), cells + revision * cells / 10, "at revision {revision}");
            seen = revision;
        }
    };
    tokio::join!(correct, read);
    assert_eq!(moved(&world, None, FIRST).await, [(Correction, ROUNDS * cells / 10, 0)]);
    let history =
        restatements_of_window(&world.reports(), RowFilter::default(), (0, Minute(FIRST)), 100).await.unwrap();
    let history: Vec<_> = history.into_iter().map(|change| (change.revision, change.clicks)).collect();
    assert_eq!(history, [(1, (1, 2)), (11, (2, 3)), (21, (3, 4)), (31, (4, 5)), (41, (5, 6))]);
}
