//! Few late clicks wait for the end of their day's week, and nothing else does.

use std::time::Duration;

use clicktally_billing::Day;
use clicktally_billing::attribution::{AttributionOptions, attribute};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::deferral::Deferral;
use clicktally_billing::issue::preview;
use clicktally_billing::nights::{Nightly, close_days, run_night};
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::due_before_issue;
use clicktally_database::reports::{Breakdown, ReportQuestion, ReportSubject, report_page};
use clicktally_proto::clock::ManualClock;
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::attribution_claims::{archive, click, conversion};
use crate::billing_claims::{count, set_terms};
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, create_topic, hold, partitioner};
use crate::fraud_claims::VerdictLog;
use crate::issue_claims::rules;
use crate::night_claims::nightly;
use crate::report_claims::All;
use crate::stream::{counted_rows, write_rows};

/// Days are named by their number since that of `NOON_MS`.
fn day(number: u64) -> Day {
    Day::of(NOON_MS + number * DAY_MS).unwrap()
}

fn numbers(days: impl IntoIterator<Item = Day>) -> Vec<u64> {
    days.into_iter().map(|other| (other.start_ms() - day(0).start_ms()) / DAY_MS).collect()
}

fn night_of(today: u64) -> ManualClock {
    let clock = ManualClock::default();
    clock.advance(Duration::from_millis(day(today).start_ms() + 3 * HOUR_MS));
    clock
}

/// Archives a click of campaign 1 on each of the days, and `copies` more of it. Each call needs a `minute` of its own.
async fn send(world: &World, days: impl IntoIterator<Item = u64>, minute: u64, copies: usize) {
    let logged = |number: u64| {
        let click = click(&format!("user-{number}-{minute}"), 1, day(number).start_ms() + HOUR_MS + minute * 60_000);
        vec![record(partitioner().shard(1, click.id()), vec![click]); 1 + copies]
    };
    produce(world, &Vec::from_iter(days.into_iter().flat_map(logged)));
    world.archive_all().await;
    write_rows(world, counted_rows(world), 1, |_, _| 100).await;
}

async fn billed(world: &World, today: u64, demanded_through: Option<Day>) -> Vec<u64> {
    let deferral = Some(Deferral::new(90, None, demanded_through));
    let nightly = Nightly { deferral, restates_reports: false, ..nightly(None) };
    let days =
        run_night(&world.database, &world.store, &nightly, &BatchOptions::default(), &night_of(today)).await.unwrap();
    assert!(days.iter().all(|day| day.is_final), "{days:?}");
    numbers(days.iter().map(|billed| billed.day))
}

/// The days that an issue of these days bills first, and whether each holds it up.
async fn due(world: &World, first: u64, last: u64) -> Vec<(u64, bool)> {
    let due = due_before_issue(&world.database, day(first), day(last)).await.unwrap();
    numbers(due.iter().map(|due| due.day)).into_iter().zip(due.iter().map(|due| due.holds_up_issue)).collect()
}

async fn attributed(world: &World, today: u64) -> Vec<u64> {
    let mut session = hold(&world.database, AdvisoryLock::Attribution).await;
    let options = AttributionOptions::default();
    let days = attribute(&world.database, &mut session, &world.store, &options, None, &night_of(today)).await.unwrap();
    numbers(days.iter().map(|attributed| attributed.day))
}

async fn waiting(world: &World, subject: ReportSubject) -> Vec<u64> {
    let question = ReportQuestion {
        subject,
        filter: Default::default(),
        breakdown: Breakdown::default(),
        bounds: vec![Minute::of(day(0).start_ms()), Minute::of(day(10).start_ms())],
        after: None,
        rows_max: 1,
    };
    numbers(report_page(&world.reports(), &question, &All).await.unwrap().late_click_days)
}

pub(crate) async fn late_clicks_of_seven_days_let_a_night_bill_two(environment: &Environment) {
    let world = &environment.world().await;
    let verdicts = VerdictLog::start(world).await;
    set_terms(world, 1, 1, 100, 1_000_000, 0).await;
    let topic = format!("{}_conversions", world.topic);
    create_topic(&world.brokers, &topic).await;
    let order = |number: u64, event_id: &str| {
        let mut order = conversion(10, event_id, "user-0-8", 90);
        order.event_time_ms += number * DAY_MS;
        order
    };
    archive(world, &topic, &[order(0, "a"), order(2, "b"), order(5, "c")], 3).await;
    send(world, 0..7, 7, 0).await;
    assert_eq!(billed(world, 7, None).await, Vec::from_iter(0..7), "a first bill never waits");
    assert_eq!(attributed(world, 7).await, [5, 2, 0]);

    for (today, restated) in [(8, vec![]), (9, vec![0])] {
        send(world, today - 8..today, today, 0).await;
        assert_eq!(due(world, 0, today - 8).await, [(today - 8, true)], "no night has to see them first");
        assert_eq!(billed(world, today, None).await, [today - 8, today - 1]);
        assert_eq!(attributed(world, today).await, restated);
        assert_eq!(waiting(world, ReportSubject::Campaigns(vec![1])).await, Vec::from_iter(today - 7..today - 1));
    }
    assert!(waiting(world, ReportSubject::Campaigns(vec![4])).await.is_empty(), "another advertiser learns nothing");
    archive(world, &topic, &[order(5, "d")], 4).await;
    assert_eq!(attributed(world, 9).await, [5], "a late conversion does not wait");

    for (number, tier) in [(4, VerdictTier::Review), (5, VerdictTier::Scoring)] {
        verdicts.judge(world, &click("", 1, NOON_MS + number * DAY_MS), TrafficClass::Valid, tier).await;
    }
    send(world, [6], 10, 1_000).await;
    // An import, or the archiver of an earlier release, leaves no such rows.
    sqlx::query("DELETE FROM billing.late_file WHERE day = $1").bind(day(7).date()).execute(&world.pool).await.unwrap();
    assert_eq!(billed(world, 9, None).await, [4, 6, 7]);
    assert_eq!(attributed(world, 9).await, [5], "a person's verdict does not wait");

    let period = format!("{}..{}", day(0), day(2)).parse().unwrap();
    let not_ready =
        async || preview(&world.database, &world.store, period, &rules(), &night_of(9)).await.unwrap().not_ready;
    assert!(not_ready().await.unwrap().contains(&format!("{} must be billed first", day(2))));
    assert_eq!(due(world, 3, 3).await, [(2, true), (3, true)], "day 2 is on no invoice yet");
    let (nightly, options) = (Nightly { restates_reports: false, ..nightly(None) }, BatchOptions::default());
    close_days(&world.database, &world.store, &nightly, &options, &[day(2)], &night_of(9)).await.unwrap();
    assert_eq!(not_ready().await, None);
    assert_eq!(waiting(world, ReportSubject::AllCampaigns).await, [3, 5]);
    let billed_micros = count(world, "SELECT sum(amount_micros)::bigint FROM billing.invoice").await;
    assert_eq!(billed_micros, (7 + 8 + 8 + 1 - 4) * 100, "only the two late clicks of days 3 and 5 are left");
    assert_eq!(billed(world, 9, Some(day(3))).await, [3]);
    verdicts.stop().await;
}

pub(crate) async fn a_budget_that_a_verdict_frees_is_billed_on_the_day_that_it_had_stopped(environment: &Environment) {
    let world = &environment.world().await;
    let verdicts = VerdictLog::start(world).await;
    set_terms(world, 1, 1, 100, 200, 0).await;
    send(world, [0, 2], 7, 0).await;
    send(world, [0], 8, 0).await;
    let nightly = Nightly { restates_reports: false, ..nightly(None) };
    let night = async || {
        let options = BatchOptions::default();
        let days = run_night(&world.database, &world.store, &nightly, &options, &night_of(4)).await.unwrap();
        assert!(days.iter().all(|day| day.is_final), "{days:?}");
        let billed_micros = count(world, "SELECT sum(amount_micros)::bigint FROM billing.invoice").await;
        (numbers(days.iter().map(|billed| billed.day)), billed_micros)
    };
    assert_eq!(night().await, (vec![0, 2], 200));
    let first = click("user-0-7", 1, day(0).start_ms() + HOUR_MS + 7 * 60_000);
    verdicts.judge(world, &first, TrafficClass::GeneralInvalid, VerdictTier::Review).await;
    assert_eq!(night().await, (vec![0, 2], 200), "the click of day 2 takes the place of the invalid one");
    assert_eq!(night().await, (vec![], 200));
    verdicts.stop().await;
}
