//! `GET /v1/restatements` and `GET /v1/ads/{ad_id}/revisions`: how counts have moved after they were first shown.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use clicktally_database::RowFilter;
use clicktally_database::reports::{DayMovement, Restatement, RestatementCause, movements, restatements_of_window};
use clicktally_proto::money::Money;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::answer::shown_value;
use super::get_report::DEADLINE;
use super::question::ROWS_MAX;
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::aggregated_count::currency_of;
use crate::queries::filter::{FILTERS, filter_of};
use crate::queries::history_error::{configured, counts_unavailable, with_files, within};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::request::range::{minute_of, up_to_a_month};
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

#[derive(Debug, Serialize, ToSchema)]
pub struct Restatements {
    /// By day, then in the order in which the causes came. A day without changes has no row.
    pub rows: Vec<RestatedDay>,
}

/// How the counts of one day changed for one cause.
#[derive(Debug, Serialize, ToSchema)]
pub struct RestatedDay {
    /// The day of the clicks, in UTC.
    pub day: String,
    #[serde(flatten)]
    pub why: Why,
    /// How often a row has changed. A row is a minute of an ad with one combination of dimensions.
    pub changes: u64,
    pub clicks_added: u64,
    pub clicks_removed: u64,
    pub invalid_clicks_added: u64,
    pub invalid_clicks_removed: u64,
    pub last_changed_at: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Why {
    /// The state that the minutes had reached: `fired` or `final`.
    pub after: &'static str,
    /// `correction`, `batch` or `recalculation`.
    pub cause: &'static str,
    /// A human-readable description of the cause.
    pub reason: &'static str,
}

impl From<RestatementCause> for Why {
    fn from(cause: RestatementCause) -> Why {
        let (after, reason) = match cause {
            RestatementCause::Correction => ("fired", "Clicks arrived after their minute, within the allowed lateness"),
            RestatementCause::Batch => {
                ("final", "The nightly batch found late clicks, verdicts, duplicates or changed prices")
            }
            RestatementCause::Recalculation => ("final", "An operator recalculated the day"),
        };
        Why { after, cause: cause.as_str(), reason }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Revisions {
    /// The oldest first. What a row showed when its window fired is `before` of its first change.
    pub changes: Vec<Change>,
}

/// One change of one row.
#[derive(Debug, Serialize, ToSchema)]
pub struct Change {
    pub campaign_id: String,
    /// `device_type`, `country`, `region` and `ad_format` have the same values as in reports.
    pub device_type: String,
    pub country: String,
    pub region: String,
    pub ad_format: String,
    /// The revision that the row got.
    pub revision: u64,
    pub changed_at: String,
    pub why: Why,
    pub before: RowCounts,
    pub after: RowCounts,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RowCounts {
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// Null if the campaign has no terms.
    pub spend: Option<MoneyBody>,
}

/// List restatements by day
///
/// Shows how much the counts of each day changed after their windows fired and after they became final, by cause.
#[utoipa::path(
    get, path = "/v1/restatements", tag = "restatements",
    params(
        ("from" = String, Query, description = "a day such as 2026-12-01, in UTC, or a time at a full minute; inclusive"),
        ("to" = String, Query, description = "exclusive; at most 31 days later"),
        ("campaign_id" = Option<String>, Query, description = "without it, all campaigns that the caller may see"),
        ("filter_id" = Option<String>, Query, description = "as for /v1/reports, and so are all other filters: country:US,device:mobile"),
    ),
    responses(
        (status = 200, body = Restatements),
        (status = 410, description = "The minutes of the range are no longer kept", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_restatements(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<Restatements>, Problem> {
    let filter = rows_of(&parameters, &["from", "to", "campaign_id"], tenant).map_err(Problem::invalid)?;
    let (from, to) = (minute_of(&parameters, "from")?, minute_of(&parameters, "to")?);
    up_to_a_month(from.start_ms()..to.start_ms())?;
    let campaign = parameters.get("campaign_id").map(|text| text_id("campaign_id", text)).transpose();
    let campaign = campaign.map_err(Problem::invalid)?;
    campaign.iter().try_for_each(|campaign| state.require_own_id(campaign))?;
    let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
    let (deadline, campaign) = (DEADLINE.max(state.query_deadline), campaign.map(|campaign| campaign.id));
    let read = |reports| async move { within(deadline, movements(&reports, filter, campaign, from..to)).await };
    let moved = with_files(&state.heavy_reads, database, true, read).await?;
    let row = |moved: DayMovement| RestatedDay {
        day: moved.day.to_string(),
        why: moved.cause.into(),
        changes: moved.changes,
        clicks_added: moved.clicks_added,
        clicks_removed: moved.clicks_removed,
        invalid_clicks_added: moved.invalid_clicks_added,
        invalid_clicks_removed: moved.invalid_clicks_removed,
        last_changed_at: format_time(moved.last_at_ms),
    };
    Ok(Json(Restatements { rows: moved.map_err(counts_unavailable)?.into_iter().map(row).collect() }))
}

/// List the revisions of an ad's minute
///
/// Returns every change to one minute of an ad since its window fired, oldest first, with the counts before and after.
#[utoipa::path(
    get, path = "/v1/ads/{ad_id}/revisions", tag = "restatements",
    params(
        ("ad_id" = String, Path),
        ("minute" = String, Query, description = "when it begins: RFC 3339 or epoch seconds"),
        ("filter_id" = Option<String>, Query, description = "as for /v1/reports, and so are all other filters: country:US,device:mobile"),
    ),
    responses(
        (status = 200, body = Revisions),
        (status = 409, description = "The minute has more than 10,000 changes", body = Problem),
        (status = 410, description = "The minute is no longer kept", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_revisions(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(ad_id): PathText,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<Revisions>, Problem> {
    let ad = text_id("ad_id", &ad_id).map_err(Problem::invalid)?;
    let filter = rows_of(&parameters, &["minute"], tenant).map_err(Problem::invalid)?;
    let minute = minute_of(&parameters, "minute")?;
    state.require_own_id(&ad)?;
    let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
    let (deadline, window) = (state.query_deadline, (ad.id, minute));
    let read =
        |reports| async move { within(deadline, restatements_of_window(&reports, filter, window, ROWS_MAX + 1)).await };
    let found = with_files(&state.heavy_reads, database, false, read).await?.map_err(counts_unavailable)?;
    if found.len() > ROWS_MAX as usize {
        let detail = format!("the minute has more than {ROWS_MAX} changes: ask for some of its rows with a filter");
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    Ok(Json(Revisions { changes: found.into_iter().map(|restated| change_of(&state, restated)).collect() }))
}

/// `others`: the parameters besides filters.
fn rows_of(parameters: &Parameters, others: &[&str], tenant: Tenant) -> Result<RowFilter, String> {
    refuse_unknown(parameters, &[others, &FILTERS].concat()).map_err(|error| error.to_string())?;
    let filter = filter_of(parameters).map_err(|error| error.to_string())?;
    if filter.rule().is_some() {
        return Err("rows cannot be filtered by IP address or user agent: remove that filter".to_owned());
    }
    Ok(RowFilter { dimensions: filter.dimensions, advertiser: tenant.0 })
}

fn change_of(state: &ApiState, restated: Restatement) -> Change {
    let Restatement { campaign_id, dimensions, revision, cause, clicks, invalid_clicks, spend_micros, at_ms } =
        restated;
    let currency = currency_of(state, &[campaign_id].into());
    let counts = |clicks, invalid_clicks, amount_micros| RowCounts {
        clicks,
        invalid_clicks,
        spend: currency.map(|currency| Money { amount_micros, currency }.into()),
    };
    let [device_type, country, region, ad_format] = dimensions.map(shown_value);
    Change {
        campaign_id: state.written(campaign_id),
        device_type,
        country,
        region,
        ad_format,
        revision,
        changed_at: format_time(at_ms),
        why: cause.into(),
        before: counts(clicks.0, invalid_clicks.0, spend_micros.0),
        after: counts(clicks.1, invalid_clicks.1, spend_micros.1),
    }
}
