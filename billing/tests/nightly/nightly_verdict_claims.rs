//! Tasks write nightly verdicts into the archive. Budgets get their sums, and the topic gets copies.

use clicktally_archive::{
    ArchiveError, NightlyVerdicts, Reader, RelinkOptions, relink, verdict_end_offsets, verify_archive,
};
use clicktally_billing::Day;
use clicktally_billing_fraud::{Reviewer, copy_next_verdicts};
use clicktally_database::AdvisoryLock;
use clicktally_database::audit::{Adoption, adopt_database};
use clicktally_database::billing::{ArchivedStream, log_generations, nightly_credit_totals};
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::NightlyCredit;
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::verdict::TrafficClass::{SophisticatedInvalid, Valid};
use clicktally_proto::verdict::VerdictTier::{Review, Scoring};

use crate::billing_claims::{count, run_day, set_terms};
use crate::clicks::{HOUR_MS, NOON_MS};
use crate::environment::{Environment, World, hold};
use crate::fraud_claims::{VerdictLog, drip, rescore, review, reviewer};
use crate::reader_claims::run;

/// The credit of the only campaign. The stream has charged 70 micros a click.
async fn credit(world: &World) -> NightlyCredit {
    let credit = nightly_credit_totals(&world.database).await.unwrap().into_values().next().unwrap_or_default();
    assert_eq!(credit.micros, credit.clicks * 70);
    credit
}

pub(crate) async fn a_budget_gets_back_what_the_stream_charged_once_whatever_verdicts_come_before_or_after(
    environment: &Environment,
) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    let today_ms = SystemClock.now_ms() / DAY_MS * DAY_MS;
    // All clicks arrive now. The stream counts those of the last ten days, at today's price.
    run(&world.pool, "INSERT INTO catalog.terms_export VALUES (0, now(), 0, 864000000)").await.unwrap();
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    set_terms(&world, 1, 2, 70, 1_000_000, today_ms).await;
    let night = async |time_ms| {
        let day = Day::of(time_ms).unwrap();
        review(&world, &reviewer(Mode::Enforce), day).await.unwrap();
        run_day(&world, day).await;
        credit(&world).await
    };

    let recent_ms = today_ms - 12 * HOUR_MS;
    let recent = drip(&world, 30, recent_ms).await;
    verdicts.judge(&world, &recent[0], SophisticatedInvalid, Scoring).await;
    verdicts.judge(&world, &recent[1], Valid, Review).await;
    let first = night(recent_ms).await;
    assert_eq!((first.clicks, first.before.start_ms()), (28, Minute::of(recent[29].event_time_ms).end_ms()));
    let again = night(recent_ms).await;
    assert!(again.clicks == 28 && again.version > first.version, "a run releases what groups held back: {again:?}");

    // The group credits the first two itself, and the third is billed after all.
    verdicts.judge(&world, &recent[2], SophisticatedInvalid, Scoring).await;
    verdicts.judge(&world, &recent[3], SophisticatedInvalid, Review).await;
    verdicts.judge(&world, &recent[4], Valid, Review).await;
    assert_eq!(night(recent_ms).await.clicks, 25);

    let thresholds = Thresholds { campaign_minutes_per_day: 0, ..Thresholds::default() };
    let lenient = Reviewer { thresholds, ..reviewer(Mode::Enforce) };
    for (is_dry_run, clicks) in [(true, 25), (false, -1)] {
        rescore(&world, &lenient, Day::of(recent_ms).unwrap(), is_dry_run).await.unwrap();
        assert_eq!(credit(&world).await.clicks, clicks, "a cleared click that the group has credited is charged again");
    }

    let old_ms = recent_ms - 5 * DAY_MS;
    let old = drip(&world, 30, old_ms).await;
    assert_eq!(night(old_ms).await.clicks, 29);
    verdicts.judge(&world, &old[0], SophisticatedInvalid, Review).await;
    assert_eq!(night(old_ms).await.clicks, 29, "no group credits so old a click");
    drip(&world, 30, NOON_MS).await;
    assert_eq!(night(NOON_MS).await.clicks, 29, "the stream has not charged late clicks");

    let adoption = Adoption { cluster: ClusterId::from_bytes(&[7; 16]).unwrap(), by: "operator", reason: "lost disks" };
    adopt_database(&world.database, adoption).await.unwrap();
    rescore(&world, &reviewer(Mode::Enforce), Day::of(recent_ms).unwrap(), false).await.unwrap();
    assert_eq!(credit(&world).await.clicks, 0, "the former cluster has charged these clicks");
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
        while copy_next_verdicts(&reader, publishes.then(|| verdicts.log.clone())).await.unwrap() {}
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
