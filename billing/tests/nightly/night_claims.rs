//! A night closes the books of every day that is over, and names what keeps a day open.

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::nights::{Nightly, run_night};
use clicktally_database::billing::{
    NightState, NightlyDay, begin_night, end_night, newest_billed_night, newest_done_night, newest_nights, open_attempt,
};
use clicktally_fraud::settings::Mode;
use clicktally_proof::SigningKey;
use clicktally_proto::clock::SystemClock;

use crate::billing_claims::{count, set_terms, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::environment::{Environment, World, partitioner};
use crate::fraud_claims::{VerdictLog, reviewer};
use crate::stream::stream_counts;

pub(crate) fn nightly(key: Option<SigningKey>) -> Nightly {
    let (groups, reviewer) = (partitioner().groups(), reviewer(Mode::Enforce));
    Nightly { groups, lateness_ms: 0, key, retain_final_ms: 0, restates_reports: true, reviewer, deferral: None }
}

/// Each day with the reason for which it is open.
pub(crate) async fn bill(world: &World) -> Vec<(Day, Option<String>)> {
    let nightly = nightly(SigningKey::of_seed("clicktally.example", &[7; 32]));
    let options = BatchOptions::default();
    let days = run_night(&world.database, &world.store, &nightly, &options, &SystemClock).await.unwrap();
    assert!(days.iter().all(|day| day.is_final == day.reason.is_none()), "{days:?}");
    days.into_iter().map(|day| (day.day, day.reason)).collect()
}

pub(crate) async fn a_night_closes_what_is_over_and_names_what_stays_open(environment: &Environment) {
    let world = environment.world().await;
    let verdicts = VerdictLog::start(&world).await;
    let tomorrow_ms = NOON_MS + 24 * HOUR_MS;
    let [first, second] = [NOON_MS, tomorrow_ms].map(|at_ms| Day::of(at_ms).unwrap());
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    produce(&world, &valid_clicks(20, NOON_MS));
    produce(&world, &valid_clicks(30, tomorrow_ms));
    world.archive_all().await;

    // The stream has counted neither.
    let open = bill(&world).await;
    assert_eq!(open.iter().map(|(day, _)| *day).collect::<Vec<_>>(), [first, second]);
    assert!(
        open.iter().all(|(_, reason)| reason.as_ref().is_some_and(|reason| reason.contains("--override"))),
        "{open:?}"
    );

    stream_counts(&world, NOON_MS).await;
    let [(_, None), (_, Some(_))] = &bill(&world).await[..] else { panic!("one day holds up another one") };
    assert_eq!(count(&world, "SELECT count(*) FROM billing.proven_run").await, 1);
    stream_counts(&world, tomorrow_ms).await;
    assert_eq!(bill(&world).await, [(second, None)], "a final day is not run again");
    assert_eq!(bill(&world).await, [], "nothing is left");
    produce(&world, &valid_clicks(1, NOON_MS + HOUR_MS));
    world.archive_all().await;
    assert_eq!(bill(&world).await.len(), 1, "a late click opens its day");
    verdicts.stop().await;
}

pub(crate) async fn a_night_that_broke_off_is_begun_again(environment: &Environment) {
    let world = environment.world().await;
    let database = &world.database;
    let newest = async || newest_nights(database, 1).await.unwrap().remove(0);
    begin_night(database, NOON_MS, 1, NOON_MS + 1).await.unwrap();
    assert_eq!(
        (newest().await.state(), newest_done_night(database, NOON_MS).await.unwrap()),
        (NightState::Running, None)
    );
    end_night(database, NOON_MS, &[], Some("the disk is full".to_owned()), NOON_MS + 2).await.unwrap();
    assert_eq!(
        (newest().await.state(), newest_done_night(database, NOON_MS).await.unwrap()),
        (NightState::Failed, None)
    );
    begin_night(database, NOON_MS, 2, NOON_MS + 3).await.unwrap();
    assert_eq!(newest_billed_night(database).await.unwrap(), None);

    // A day that stays open fails the night, but does not hold attribution back.
    let day = |at_ms, reason: Option<&str>| NightlyDay {
        day: Day::of(at_ms).unwrap(),
        clicks: 1,
        is_final: reason.is_none(),
        reason: reason.map(str::to_owned),
    };
    let (billed, earlier_ms) = (day(NOON_MS, None), NOON_MS - 24 * HOUR_MS);
    end_night(database, NOON_MS, &[day(earlier_ms, Some("it pages")), billed.clone()], None, NOON_MS + 4)
        .await
        .unwrap();
    let night = newest().await;
    assert_eq!(night.state(), NightState::Failed);
    assert_eq!(open_attempt(database, NOON_MS).await.unwrap(), Some((NOON_MS + 4, 2)));
    assert!(night.error.unwrap().ends_with("stays open: it pages"));
    assert_eq!(newest_billed_night(database).await.unwrap(), Some(NOON_MS));
    assert_eq!(newest_done_night(database, NOON_MS).await.unwrap(), None);

    begin_night(database, NOON_MS, 2, NOON_MS + 5).await.unwrap();
    end_night(database, NOON_MS, &[day(earlier_ms, None)], None, NOON_MS + 6).await.unwrap();
    let night = newest().await;
    assert_eq!((night.state(), night.attempts, night.node, night.error), (NightState::Done, 3, 2, None));
    assert_eq!(night.days, [day(earlier_ms, None), billed]);
    assert_eq!(newest_done_night(database, NOON_MS).await.unwrap(), Some(NOON_MS));
}
