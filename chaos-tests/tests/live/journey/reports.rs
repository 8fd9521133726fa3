//! Compares the advertiser's reports with the model's.

use std::collections::BTreeSet;

use super::calendar::{END, FIRST_DAY};
use super::installation::Journey;
use super::model::Report;

pub(super) const DIFFERS: &str = "a report differs from the model";

const COUNTS: [&str; 4] = ["clicks", "general_invalid_clicks", "sophisticated_invalid_clicks", "unique_users"];
const AMOUNTS: [&str; 3] = ["spend", "billed", "given_away"];
/// Dimension and granularity, which decide the tables or files that answer a report.
const VIEWS: [(&str, &str); 5] =
    [("campaign", "day"), ("country", "day"), ("ad", "day"), ("ad", "hour"), ("ad", "minute")];

/// For reports that have settled: the first answer of each node must be right.
pub(super) async fn assert_as_modelled(journey: &Journey) {
    for node in &journey.trial.cluster.client.urls {
        for view in VIEWS {
            let compare = async || differences(journey, node, view).await;
            let found = journey.trial.until("the report is answered", compare).await.unwrap();
            assert!(found.is_empty(), "{DIFFERS}, by {view:?}: {found:#?}");
        }
    }
}

/// Waits until every node has counted all clicks that were sent, and has the scorer's verdicts on them.
pub(super) async fn until_as_modelled(journey: &Journey) {
    for node in &journey.trial.cluster.client.urls {
        let is_equal = async || {
            let found = differences(journey, node, VIEWS[0]).await?;
            anyhow::ensure!(found.is_empty(), "{DIFFERS}: {found:#?}");
            Ok(())
        };
        journey.trial.until("the clicks are counted", is_equal).await.unwrap();
    }
    assert_as_modelled(journey).await;
}

/// Waits until PostgreSQL has all final windows before this day, and their sums.
pub(super) async fn until_summed_before(journey: &Journey, day: &str) {
    journey.until_true(&format!("SELECT min(before) >= '{day}T00:00Z' FROM reports.rolled_up")).await;
}

async fn differences(
    journey: &Journey,
    node: &str,
    (dimension, granularity): (&str, &str),
) -> anyhow::Result<Vec<String>> {
    let range = format!("/v1/reports?advertiser_id=acme&from={FIRST_DAY}&to={END}&limit=1000");
    let path = format!("{range}&dimensions={dimension}&granularity={granularity}");
    let answer = journey.trial.cluster.client.get_from(node, &path).await?;
    let mut reported = Report::new();
    for row in answer["rows"].as_array().unwrap() {
        let day = &row["start"].as_str().unwrap()[..10];
        let counts = COUNTS.map(|field| (field, &row[field]));
        let amounts = AMOUNTS.map(|field| (field, &row[field]["amount_micros"]));
        for (field, number) in counts.into_iter().chain(amounts) {
            let key = (day.to_owned(), row[dimension].as_str().unwrap().to_owned(), field);
            *reported.entry(key).or_default() += number.as_i64().unwrap_or(0);
        }
    }
    let expected = journey.model.report(dimension);
    let mut keys = BTreeSet::from_iter(reported.keys().chain(expected.keys()));
    // The unique users of shorter periods do not add up to those of a day.
    keys.retain(|(_, _, field)| granularity == "day" || *field != "unique_users");
    let differing = keys.into_iter().filter_map(|key| {
        let [reported, expected] = [&reported, &expected].map(|report| report.get(key).copied().unwrap_or(0));
        let (day, value, field) = key;
        (reported != expected).then(|| format!("{day}, {value}: {field} is {reported} instead of {expected}"))
    });
    Ok(differing.collect())
}
