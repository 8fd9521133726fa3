//! How the answers of a node are shown to people.

use serde_json::{Value, json};

use super::{printed, rows};
use crate::mock_node::MockNode;

fn money(amount_micros: impl Into<Value>) -> Value {
    json!({ "amount_micros": amount_micros.into(), "currency": "USD" })
}

fn budget_status(answer: Value) -> String {
    printed("budget status spring", &MockNode::answering(answer))
}

#[test]
fn money_is_shown_in_whole_units_and_loses_nothing() {
    let answer =
        json!({ "a": money(1_500_000), "b": money(-1), "c": money("9007199254740993"), "d": money(0), "e": "serve" });
    let said = budget_status(answer);
    let shown: Vec<&str> = rows(&said).iter().map(|row| row[1]).collect();
    assert_eq!(shown, ["1.50 USD", "-0.000001 USD", "9007199254.740993 USD", "0.00 USD", "serve"]);
}

#[test]
fn a_budget_status_leads_with_the_decision_and_fits_100_columns() {
    let said = budget_status(json!({
        "campaign_id": "spring", "decision": "pause", "reason": "budget_spent", "as_of": "long ".repeat(40),
        "spent": money(2_000_000), "budget": money(3_000_000),
    }));
    assert!(said.starts_with("spring: pause (budget_spent)\n2.00 USD of 3.00 USD spent\n"), "{said}");
    assert_eq!(rows(&said)[0], ["decision", "pause"]);
    assert!(said.lines().all(|line| line.chars().count() <= 100), "{said}");
}

#[test]
fn the_pace_of_a_day_is_drawn_against_its_plan() {
    let today = json!({ "spent": money(25), "budget": money(200), "planned": money(100), "planned_by_now": money(50) });
    let said = budget_status(json!({ "today": today }));
    assert!(rows(&said).contains(&vec!["today_pace", "##########..........|...................."]), "{said}");
    assert!(rows(&said).contains(&vec!["today_budget", "0.0002 USD"]), "{said}");
    let unpaced = json!({ "spent": money(300), "budget": money(200), "planned": null, "planned_by_now": null });
    let said = budget_status(json!({ "today": unpaced }));
    assert!(rows(&said).contains(&vec!["today_pace", &("#".repeat(40) + ".")]), "{said}");
}

#[test]
fn a_table_passes_no_escape_to_the_terminal() {
    let table = budget_status(json!({ "items": [{ "agent": "\u{1b}[31mJürgen\r\u{202e}", "ids": ["\u{9b}2J"] }] }));
    assert!(table.contains("[31mJürgen") && !table.contains(['\u{1b}', '\r', '\u{202e}', '\u{9b}']), "{table:?}");
}

#[test]
fn one_series_is_drawn_and_several_are_not() {
    let report = |dimensions: Value| {
        let row =
            |clicks: u64| json!({ "start": "UTC", "local_start": "x", "clicks": clicks, "spend": null, "revision": 9 });
        let node = MockNode::answering(json!({ "dimensions": dimensions, "rows": [row(10), row(5), row(0)] }));
        printed("report --campaign spring --from 2026-11-01 --to 2026-12-01", &node)
    };
    let (whole, half) = ("#".repeat(40), "#".repeat(20));
    assert_eq!(rows(&report(json!([])))[1..], [["x", "10", "", &whole], ["x", "5", "", &half], ["x", "0", "", ""]]);
    assert_eq!(rows(&report(json!(["country"])))[1], ["x", "10", ""]);
}
