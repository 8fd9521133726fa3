//! The page with the present figures in it. Pure.
//!
//! Its scripts replace them with the view that the URL names.

use std::fmt::Write;

use super::page_files::VERSION;
use crate::live::figures::{LiveBudget, LiveFigures};
use crate::text_forms::money_body::MoneyBody;

static TEMPLATE: &str = include_str!("page/index.html");

/// A cell with the heading of its column, which narrow screens show beside it.
type TableCell<'a> = (&'a str, String);

/// Columns of numbers, which end at the same place.
const NUMBERS: [&str; 6] = ["Clicks", "At risk", "Groups led", "Shards", "Clicks per second", "Lag"];

/// Fills the places of the template, which are names in double braces. A value is never searched for further places.
/// Without figures, the places of figures stay empty.
pub fn page(figures: Option<&LiveFigures>) -> String {
    let mut page = String::with_capacity(TEMPLATE.len() * 2);
    for (index, part) in TEMPLATE.split("{{").enumerate() {
        let (place, rest) = if index == 0 { ("", part) } else { part.split_once("}}").unwrap_or(("", part)) };
        page.push_str(&match (place, figures) {
            ("files", _) => format!("/page/{}", *VERSION),
            (_, Some(figures)) => value(place, figures),
            (_, None) => String::new(),
        });
        page.push_str(rest);
    }
    page
}

fn value(place: &str, figures: &LiveFigures) -> String {
    let outcomes = &figures.outcomes;
    match place {
        "fresh" => escaped(&format!("Every click that arrived before {} is counted.", figures.complete_to)),
        "counted" => grouped(outcomes.counted),
        "outcomes" => {
            let named = [
                ("counted", outcomes.counted),
                ("duplicate", outcomes.duplicate),
                ("late", outcomes.late),
                ("invalid", outcomes.invalid),
                ("quarantined", outcomes.quarantined),
                ("misrouted", outcomes.misrouted),
            ];
            rows(named.map(|(name, clicks)| vec![("Outcome", name.to_owned()), ("Clicks", grouped(clicks))]))
        }
        "read" => grouped(outcomes.read),
        "top_ads" => {
            let ads = figures.top_ads.iter().flat_map(|top| &top.ads);
            rows(ads.map(|ad| vec![("Ad", ad.ad_id.clone()), ("Clicks", grouped(ad.click_count))]))
        }
        "budgets" => rows(figures.budgets.iter().map(budget)),
        "nodes" => rows(figures.cluster.nodes.iter().map(|node| {
            vec![
                ("Node", node.node.to_string()),
                ("State", if node.silent_ms.is_some() { "seen" } else { "no heartbeat yet" }.to_owned()),
                ("Groups led", node.groups_led.to_string()),
                ("Shards", node.shards.to_string()),
                ("Clicks per second", grouped(node.clicks_per_s)),
                ("Lag", grouped(node.lag_clicks)),
            ]
        })),
        _ => String::new(),
    }
}

fn budget(LiveBudget { name, status }: &LiveBudget) -> Vec<TableCell<'_>> {
    let name = if name.is_empty() { &status.answer.campaign_id } else { name };
    let at_risk = status.answer.at_risk.as_ref().map_or_else(|| "unknown".to_owned(), amount);
    vec![
        ("Campaign", name.clone()),
        ("Spent of budget", format!("{} of {}", amount(&status.spent), amount(&status.budget))),
        ("At risk", at_risk),
        ("Decision", status.answer.decision.to_owned()),
    ]
}

/// With two decimals, cut off. The scripts round by the currency.
fn amount(money: &MoneyBody) -> String {
    let micros = money.amount_micros.to_i64().unwrap_or(i64::MAX);
    let sign = if micros < 0 { "-" } else { "" };
    let cents = micros.unsigned_abs() / 10_000;
    format!("{sign}{}.{:02} {}", grouped(cents / 100), cents % 100, money.currency)
}

/// The first cell is the heading of its row.
fn rows<'a>(rows: impl IntoIterator<Item = Vec<TableCell<'a>>>) -> String {
    let mut text = String::new();
    for row in rows {
        text.push_str("<tr>");
        for (index, (label, cell)) in row.iter().enumerate() {
            let (open, close) = if index == 0 { ("th scope=\"row\"", "th") } else { ("td", "td") };
            let class = if NUMBERS.contains(label) { " class=\"n\"" } else { "" };
            // Writing to a string cannot fail.
            let _ = write!(text, "<{open}{class} data-label=\"{label}\">{}</{close}>", escaped(cell));
        }
        text.push_str("</tr>");
    }
    text
}

/// With a comma after each thousand.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Names of ads and campaigns come from outside.
fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&#39;"),
            _ => safe.push(character),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_are_grouped_by_thousands() {
        let written = [0, 999, 1_000, 1_234_567].map(grouped);
        assert_eq!(written, ["0", "999", "1,000", "1,234,567"]);
    }

    proptest! {
        #[test]
        fn no_text_from_outside_becomes_markup(text in "[<>&\"'{}a-z]{0,40}") {
            let row = rows([vec![("Ad", text.clone())]]);
            let cell = row.strip_prefix("<tr><th scope=\"row\" data-label=\"Ad\">").unwrap();
            let cell = cell.strip_suffix("</th></tr>").unwrap();
            prop_assert!(!cell.contains(['<', '>', '"', '\'']), "{}", cell);
            let back = cell.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&#39;", "'");
            prop_assert_eq!(back.replace("&amp;", "&"), text);
        }
    }
}
