//! A billed day whose rows by ad are only in the archive, and a click that changes it.

use serde_json::json;

use super::calendar::{self, FIRST_DAY, INVOICE_DAY, MONTH, SECOND_DAY};
use super::installation::{Journey, has_large_days};
use super::model::Clicker::Person;
use super::reports;
use super::senders::{clicks, post};

async fn until_cold(journey: &Journey) {
    journey
        .until_true(&format!("NOT EXISTS (SELECT FROM reports.ad_minute WHERE minute < '{SECOND_DAY}T00:00Z')"))
        .await;
}

pub(super) async fn the_first_day_turns_cold(journey: &mut Journey) {
    calendar::advance_to(INVOICE_DAY).await;
    reports::until_summed_before(journey, INVOICE_DAY).await;
    until_cold(journey).await;
    reports::assert_as_modelled(journey).await;
}

pub(super) async fn a_late_click_arrives(journey: &mut Journey) {
    let preview = format!("/v1/billing/preview?period={MONTH}");
    let before = journey.get(&preview).await;
    assert_eq!(before["open_days"], json!([SECOND_DAY]));
    let [warning] = &before["warnings"].as_array().unwrap()[..] else { panic!("{before}") };
    assert!(warning.as_str().unwrap().starts_with("nobody is billed for 3 clicks"), "{warning}");

    let mut late = clicks(Person, 50..51, "autumn", "coat");
    late[0].time = format!("{FIRST_DAY}T23:59:59Z");
    post(journey, &late).await;
    let is_noted = if has_large_days() {
        "EXISTS (SELECT FROM reports.day_file WHERE kind = 'late_click')"
    } else {
        "EXISTS (SELECT FROM reports.late_click)"
    };
    journey.until_true(is_noted).await;

    let after = journey.get_when(&preview, |preview| preview["open_days"] != before["open_days"]).await;
    assert_eq!(after["open_days"], json!([FIRST_DAY, SECOND_DAY]), "{after}");
}

pub(super) async fn the_cold_day_has_its_late_click(journey: &mut Journey) {
    until_cold(journey).await;
    reports::assert_as_modelled(journey).await;
    let reconciliation = journey.get(&format!("/v1/reconciliation?day={FIRST_DAY}")).await;
    let mut differences = reconciliation["differences"].as_array().unwrap().iter();
    assert!(differences.any(|found| found["cause"] == "late" && found["clicks"] == 1), "{reconciliation}");
}
