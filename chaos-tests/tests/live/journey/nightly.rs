//! The nightly run.

use clicktally_chaos::executor::Executor;
use clicktally_chaos::sick_executors::SickExecutors;
use serde_json::{Value, json};

use super::calendar::{self, END, FIRST_DAY};
use super::installation::{Journey, has_large_days};
use super::reports;

pub(super) async fn executors_bill_the_finished_days(journey: &mut Journey) {
    bill(journey, &["night"], &[], has_large_days()).await;
}

pub(super) async fn sick_executors_cost_only_their_tasks(journey: &mut Journey) {
    let sick = SickExecutors::start(&journey.trial.cluster).await.unwrap();
    let settings = [("CLICKTALLY_BILLING__EXECUTORS", &*sick.beside(&journey.executors))];
    let night = bill(journey, &["night"], &settings, has_large_days()).await;
    let named = night["sick_executors"].as_array().unwrap();
    let is_named = |(address, fault): &(String, &str)| {
        named.iter().any(|one| one["address"] == **address && one["fault"].as_str().unwrap().contains(fault))
    };
    // The run may end before its call to the frozen one does.
    assert!(sick.all[..4].iter().all(is_named), "{named:?}");
    assert_eq!(named.len(), sick.all.iter().filter(|one| is_named(one)).count(), "{named:?}");
}

pub(super) async fn deferred_clicks_are_billed_on_demand(journey: &mut Journey) {
    if has_large_days() {
        reports::assert_as_modelled(journey).await;
        let path = format!("/v1/reports?advertiser_id=acme&from={FIRST_DAY}&to={END}");
        let report = journey.get(&path).await;
        assert_eq!(report["late_click_days"], json!([FIRST_DAY]), "{report}");
        let table = reqwest::get(format!("{}{path}&format=csv", journey.trial.cluster.nodes[0].url)).await.unwrap();
        assert_eq!(table.headers()["late-click-days"], FIRST_DAY);
        bill(journey, &["night", "--late-clicks"], &[], false).await;
    }
}

pub(super) async fn bill(
    journey: &mut Journey,
    command: &[&str],
    settings: &[(&str, &str)],
    defers_late_clicks: bool,
) -> Value {
    let tasks_before = journey.executors.each_ref().map(Executor::tasks_run);
    let printed = journey.trial.cluster.run_verb("billing", &[command, &["--output=json"]].concat(), settings).await;
    let night: Value = serde_json::from_str(&printed.unwrap()).unwrap();

    let days = journey.model.run_night(&calendar::today(), defers_late_clicks);
    let expected = days.iter().map(|(day, clicks)| json!([day, clicks, true]));
    let billed =
        night["days"].as_array().unwrap().iter().map(|day| json!([day["day"], day["clicks"], day["is_final"]]));
    assert_eq!(Value::from_iter(billed), Value::from_iter(expected));
    assert_eq!(journey.select("SELECT sum(unexplained) FROM billing.reconciled_day").await, 0);
    for (executor, before) in journey.executors.iter().zip(tasks_before) {
        assert!(executor.tasks_run() > before, "the executor at {} has run no task", executor.address);
    }
    for day in days.keys() {
        journey.until_true(&format!("'{day}' IN (SELECT day FROM reports.billed_day)")).await;
    }
    night
}

pub(super) async fn reports_show_what_was_billed(journey: &mut Journey) {
    let has_sums_by_ad = journey.select("SELECT EXISTS (SELECT FROM reports.ad_day)").await;
    assert_eq!(has_sums_by_ad, !has_large_days());
    reports::assert_as_modelled(journey).await;
}
