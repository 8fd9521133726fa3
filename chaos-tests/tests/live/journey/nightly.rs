//! The nightly run.

use clicktally_chaos::executor::Executor;
use serde_json::{Value, json};

use super::calendar;
use super::installation::Journey;
use super::reports;
use crate::backup::succeed;

pub(super) async fn executors_bill_the_finished_days(journey: &mut Journey) {
    let tasks_before = journey.executors.each_ref().map(Executor::tasks_run);
    let night = succeed(&journey.trial, &["billing", "night"]).await;

    let days = journey.model.run_night(&calendar::today());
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
}

pub(super) async fn reports_show_what_was_billed(journey: &mut Journey) {
    reports::assert_as_modelled(journey).await;
}
