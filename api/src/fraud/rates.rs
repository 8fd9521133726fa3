//! `GET /v1/fraud/rates`: the share of marked clicks by source, campaign, publisher or reason.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use clicktally_database::fraud::{Rate, RateDimension, fraud_rates};
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::Problem;
use crate::queries::history_error::{configured, counts_unavailable, within};
use crate::request::page::Limit;
use crate::request::query::QueryParameters;
use crate::request::range::{midnight_of, up_to_a_month};
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

const LIMIT: Limit = Limit { default: 100, max: 10_000 };
const DEADLINE: Duration = Duration::from_secs(20);

#[derive(Debug, Serialize, ToSchema)]
pub struct FraudRates {
    /// All judged clicks, also those of rows beyond `limit`. By publisher: all that name one.
    pub total: FraudCounts,
    /// Those with the most marked clicks first.
    pub rows: Vec<FraudRate>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct FraudRate {
    /// The source, campaign, publisher or reason. `(other)` has the clicks of names beyond a scorer's limit.
    pub name: String,
    #[serde(flatten)]
    pub counts: FraudCounts,
}

#[derive(Debug, PartialEq, Serialize, ToSchema)]
pub struct FraudCounts {
    /// Distinct clicks that were judged. For a reason: all of them.
    pub clicks: u64,
    /// Those with a mark, enforced or observed.
    pub marked_clicks: u64,
    /// Those of the marked clicks that are off the bill.
    pub enforced_clicks: u64,
    /// `marked_clicks` divided by `clicks`. Null without clicks.
    pub rate: Option<f64>,
}

/// Show the rates of fraud
///
/// Returns the share of clicks that rules and models have marked. A day comes from the nightly run once that has
/// reviewed it, and until then from the scorers.
#[utoipa::path(
    get, path = "/v1/fraud/rates", tag = "fraud",
    params(
        ("from" = String, Query, description = "a day such as 2026-12-01, in UTC; inclusive"),
        ("to" = String, Query, description = "a day; exclusive, and at most 31 days later"),
        ("by" = Option<String>, Query, description = "source (default), campaign, publisher or reason"),
        ("limit" = Option<u32>, Query, description = "1 to 10,000, default 100"),
    ),
    responses(
        (status = 200, body = FraudRates),
        (status = 410, description = "The days are no longer kept", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn show_fraud_rates(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<FraudRates>, Problem> {
    refuse_unknown(&parameters, &["from", "to", "by", "limit"])?;
    let limit = LIMIT.of(&parameters)?;
    let span = up_to_a_month(midnight_of(&parameters, "from")?..midnight_of(&parameters, "to")?)?;
    let by = parameters.get("by").map_or("source", String::as_str);
    let by = RateDimension::ALL.into_iter().find(|known| known.as_str() == by);
    let by = by.ok_or_else(|| Problem::invalid("by must be source, campaign, publisher or reason"))?;
    let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
    let _turn = state.heavy_reads.long_query_turn().await?;
    let found = within(DEADLINE.max(state.query_deadline), fraud_rates(database, span, by, limit)).await;
    let (total, rows) = found.map_err(counts_unavailable)?;
    Ok(Json(answer_of(by, &total, rows)))
}

/// The rate of a reason is its share of all clicks, so the rates of all reasons add up to the total.
fn answer_of(by: RateDimension, total: &Rate, rows: Vec<Rate>) -> FraudRates {
    let counts = |rate: &Rate, clicks: u64| FraudCounts {
        clicks,
        marked_clicks: rate.marked_clicks,
        enforced_clicks: rate.enforced_clicks,
        rate: (clicks > 0).then(|| rate.marked_clicks as f64 / clicks as f64),
    };
    let is_by_reason = by == RateDimension::Reason;
    let rows = rows.into_iter().filter(|row| !is_by_reason || row.marked_clicks > 0).map(|row| FraudRate {
        counts: counts(&row, if is_by_reason { total.clicks } else { row.clicks }),
        name: row.value,
    });
    FraudRates { total: counts(total, total.clicks), rows: rows.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_measured_by_its_own_clicks_and_a_reason_by_all() {
        let rate = |value: &str, clicks, marked_clicks| Rate {
            value: value.to_owned(),
            clicks,
            marked_clicks,
            enforced_clicks: 0,
        };
        let rates = |by| -> Vec<Option<f64>> {
            let answer = answer_of(by, &rate("", 100, 25), vec![rate("burst", 25, 25), rate("", 75, 0)]);
            answer.rows.iter().map(|row| row.counts.rate).collect()
        };
        assert_eq!(rates(RateDimension::Source), [Some(1.0), Some(0.0)]);
        assert_eq!(rates(RateDimension::Reason), [Some(0.25)]);
        assert_eq!(answer_of(RateDimension::Source, &Rate::default(), Vec::new()).total.rate, None);
    }
}
