//! Tasks write nightly verdicts into the archive. Budgets get them with the bill, and the topic gets copies.

use clicktally_archive::{
    ArchiveError, NightlyVerdicts, Reader, RelinkOptions, relink, verdict_end_offsets, verify_archive,
};
use clicktally_billing::Day;
use clicktally_billing_fraud::copy_next_verdicts;
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::{ArchivedStream, log_generations};
use clicktally_fraud::settings::Mode;
use clicktally_proto::account::Amounts;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::verdict::TrafficClass::Valid;
use clicktally_proto::verdict::VerdictTier::Review;

use crate::billing_claims::{count, run_day, set_terms};
use crate::clicks::{HOUR_MS, NOON_MS};
use crate::environment::{Environment, World, hold};
use crate::fraud_claims::{VerdictLog, drip, rescore, review, reviewer};
use crate::hand_over_claims::bills_of;
use crate::reader_claims::run;

pub(crate) async fn nightly_verdicts_reach_budgets_with_the_bill_and_a_rescore_of_an_open_day_through_the_topic(
    environment: &Environment,
) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    // Windows take clicks for ten days.
    run(&world.pool, "INSERT INTO catalog.terms_export VALUES (0, now(), 0, 864000000)").await.unwrap();
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    let reader = Reader::open(&world.database, &world.store).await.unwrap();
    let copied = async || {
        while copy_next_verdicts(&reader, &verdicts.log, false).await.unwrap() {}
        verdict_end_offsets(&verdicts.log).await.unwrap().values().sum::<u64>()
    };

    let day = Day::of(NOON_MS).unwrap();
    drip(&world, 30, NOON_MS).await;
    run_day(&world, day).await;
    assert_eq!(bills_of(&world, 1).await.total.billed_micros, 3_000);
    review(&world, &reviewer(Mode::Enforce), day).await.unwrap();
    run_day(&world, day).await;
    let given_back = Amounts { given_back_micros: 3_000, given_back_clicks: 30, ..Amounts::default() };
    assert_eq!((bills_of(&world, 1).await.total, copied().await), (given_back, 0));

    let open_ms = SystemClock.now_ms() / DAY_MS * DAY_MS - 12 * HOUR_MS;
    drip(&world, 30, open_ms).await;
    rescore(&world, &reviewer(Mode::Enforce), Day::of(open_ms).unwrap(), false).await.unwrap();
    assert_eq!(copied().await, 30);
    verdicts.stop().await;
}

pub(crate) async fn nightly_verdicts_survive_a_crash_and_a_restore_and_their_copies_count_for_nothing(
    environment: &Environment,
) {
    let world = environment.world().await;
    let World { database, store, .. } = &world;
    let verdicts = VerdictLog::start(&world).await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    let clicks = drip(&world, 30, NOON_MS).await;
    let unlist =
        "SET LOCAL session_replication_role = replica; DELETE FROM billing.archive_manifest WHERE stream = 'verdicts'";
    let restore = RelinkOptions { restored_log: Some(LogId([7; 16])), ..RelinkOptions::default() };
    // The first review leaves its files as a crash does.
    review(&world, &reviewer(Mode::Observe), day).await.unwrap();
    run(&world.pool, unlist).await.unwrap();
    store.remove("verdicts/_nightly_end").await.unwrap();
    let mut compactor = hold(database, AdvisoryLock::Compactor).await;
    assert_eq!(relink(database, &mut compactor, store, restore).await.unwrap().added, 0);
    review(&world, &reviewer(Mode::Enforce), day).await.unwrap();
    // PostgreSQL loses the second review in a failover, and again in a restore.
    for options in [RelinkOptions::default(), restore] {
        run(&world.pool, unlist).await.unwrap();
        let refused = NightlyVerdicts::begin(database, store).await.err();
        assert!(matches!(refused, Some(ArchiveError::UnlistedVerdicts { .. })), "{refused:?}");
        let relinked = relink(database, &mut compactor, store, options).await.unwrap();
        let stored = store.files("verdicts/log=2147483646").await.unwrap();
        assert_eq!(relinked.added, stored.len(), "the first review's files are gone");
    }
    drop(compactor);
    assert_eq!(log_generations(database, ArchivedStream::Verdicts).await.unwrap().newest(), 0);
    assert_eq!(run_day(&world, day).await.billed_clicks, 0);

    let reader = Reader::open(database, store).await.unwrap();
    // Each round begins anew, as after a crash.
    for (publishes, records) in [(false, 0), (true, 30), (true, 60)] {
        run(&world.pool, "UPDATE billing.published_verdicts SET offset_to = 0").await.unwrap();
        while copy_next_verdicts(&reader, &verdicts.log, publishes).await.unwrap() {}
        assert_eq!(verdict_end_offsets(&verdicts.log).await.unwrap().values().sum::<u64>(), records);
    }
    verdicts.judge(&world, &clicks[0], Valid, Review).await;
    verdicts.stop().await;
    let archived = "SELECT sum(rows)::bigint FROM billing.counted_file WHERE stream = 'verdicts'";
    assert_eq!(count(&world, archived).await, 31);
    assert_eq!(run_day(&world, day).await.billed_clicks, 1);
    let verified = verify_archive(database, store).await.unwrap();
    assert!(verified.faults.is_empty() && verified.orphans.is_empty(), "{verified:?}");
}
