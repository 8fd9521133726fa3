//! `GET /v1/quality`: the data quality of each source, live or by day.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use clicktally_capture::source_name::is_source_name;
use clicktally_database::quality::{
    LinkDoubt, MINUTES_KEPT_DAYS, QualityCount, is_whole_days, link_doubts, quality_counts,
};
use clicktally_proto::event_time::{DAY_MS, UnixMillis, WINDOW_MS};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::quality::doubt::Cause;
use crate::quality::ratios::{Quality, live_span};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::query::QueryParameters;
use crate::request::range::span_of;
use crate::state::ApiState;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

const SOURCES_MAX: u32 = 1_000;
const DOUBTS_MAX: u32 = 200;
const DEADLINE: Duration = Duration::from_secs(20);

#[derive(Debug, Serialize, ToSchema)]
pub struct QualityReport {
    /// The range of arrival times, widened to whole minutes.
    pub from: String,
    pub to: String,
    /// The sources that have sent something, the busiest first.
    pub items: Vec<SourceQuality>,
    /// Whether more than 1,000 sources have. Ask for the others by `source`.
    pub truncated: bool,
    /// What was wrong with the URLs of trackers, links and pixels: the 200 most frequent faults, and unknown parameters
    /// last. They are kept for 35 days. The list is empty if `source` is given.
    pub links: Vec<LinkFault>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct LinkFault {
    /// `tracker`, `link`, `impression` for the pixel of an ad, or `postback`, which is also a shop's pixel.
    pub kind: String,
    /// The ad, or the advertiser of a postback. Empty if the token was not valid.
    pub name: String,
    /// Such as `unfilled`, `invalid`, `unknown` or `refused`.
    pub cause: String,
    /// Empty if the fault concerns the whole request.
    pub parameter: String,
    /// A sentence with the remedy.
    pub detail: String,
    /// Whether these requests counted nothing.
    pub lost: bool,
    /// On the whole UTC days that the range touches.
    pub requests: u64,
    pub last_seen: String,
    /// The form of the newest value: each letter is `a`, and each digit `9`. A macro is shown as it is.
    pub example: String,
}

impl From<LinkDoubt> for LinkFault {
    fn from(LinkDoubt { kind, name, cause, parameter, requests, last_ms, example }: LinkDoubt) -> LinkFault {
        let known = Cause::named(&cause);
        let (detail, lost) = (known.map(|known| known.told(&parameter)), known.is_some_and(Cause::is_loss));
        let (detail, last_seen) = (detail.unwrap_or_default(), format_time(last_ms));
        LinkFault { kind, name, cause, parameter, detail, lost, requests, last_seen, example }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct SourceQuality {
    pub source: String,
    #[serde(flatten)]
    pub quality: Quality,
    /// The same for each day of the range that has clicks.
    pub days: Vec<DayQuality>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct DayQuality {
    /// In UTC, such as 2026-12-01.
    pub day: String,
    #[serde(flatten)]
    pub quality: Quality,
}

/// Show the data quality of each source
///
/// Returns completeness, validity, timeliness, duplicates and identity, each with its most common cause. Refused clicks count.
/// Without `from` and `to`, the range is the current minute and the five before it. A click appears within ten seconds.
/// Clicks that a producer writes to Kafka directly are not measured.
#[utoipa::path(
    get, path = "/v1/quality", tag = "capture",
    params(
        ("source" = Option<String>, Query, description = "only this source"),
        ("from" = Option<String>, Query, description = "time of arrival: a day such as 2026-12-01 in UTC, RFC 3339, or epoch seconds; inclusive"),
        ("to" = Option<String>, Query, description = "exclusive, and at most 31 days later"),
    ),
    responses(
        (status = 200, body = QualityReport),
        (status = 410, description = "The range is older than 35 days, and does not consist of whole days", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn show_quality(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<QualityReport>, Problem> {
    refuse_unknown(&parameters, &["source", "from", "to"]).map_err(|error| Problem::invalid(error.to_string()))?;
    let source = parameters.get("source").map(String::as_str);
    if source.is_some_and(|source| !is_source_name(source)) {
        return Err(Problem::invalid("source must have 1 to 64 bytes, without control characters"));
    }
    let span = asked_span(&parameters, state.clock.now_ms())?;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let reading = quality_counts(database, span.clone(), source, SOURCES_MAX + 1);
    let _turn = state.heavy_reads.long_query_turn().await?;
    let counts = within(DEADLINE.max(state.query_deadline), reading).await.map_err(unavailable)?;
    let doubts = link_doubts(database, span.clone(), if source.is_some() { 0 } else { DOUBTS_MAX });
    let doubts = within(DEADLINE.max(state.query_deadline), doubts).await.map_err(unavailable)?;
    let links = doubts.into_iter().map(LinkFault::from).collect();
    let mut sources = counts.chunk_by(|one, next| one.source == next.source);
    let items = sources.by_ref().take(SOURCES_MAX as usize).map(item_of).collect();
    let (from, to) = (format_time(span.start), format_time(span.end));
    Ok(Json(QualityReport { from, to, items, truncated: sources.next().is_some(), links }))
}

fn asked_span(parameters: &Parameters, now_ms: UnixMillis) -> Result<Range<UnixMillis>, Problem> {
    if !parameters.contains_key("from") && !parameters.contains_key("to") {
        return Ok(live_span(now_ms));
    }
    let Range { start, end } = span_of(parameters)?;
    let span = start - start % WINDOW_MS..end.next_multiple_of(WINDOW_MS);
    if !is_whole_days(&span) && span.start + u64::from(MINUTES_KEPT_DAYS) * DAY_MS < now_ms {
        let detail = format!("minutes are kept for {MINUTES_KEPT_DAYS} days: give from and to as whole days in UTC");
        return Err(Problem::new(ProblemKind::Expired, detail));
    }
    Ok(span)
}

/// `counts`: those of one source, by day; not empty.
fn item_of(counts: &[QualityCount]) -> SourceQuality {
    let days = counts.chunk_by(|one, next| one.begins_ms == next.begins_ms).map(|of_day| DayQuality {
        day: format_time(of_day[0].begins_ms).chars().take_while(|letter| *letter != 'T').collect(),
        quality: Quality::of(of_day),
    });
    SourceQuality { source: counts[0].source.clone(), quality: Quality::of(counts), days: days.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_widened_to_minutes_and_only_whole_days_outlast_them() {
        let span = |pairs: &[(&str, &str)], now_ms: UnixMillis| {
            let parameters: Parameters = pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            asked_span(&parameters, now_ms).map_err(|problem| problem.status)
        };
        let (seconds, days) = ([("from", "61"), ("to", "121")], [("from", "1970-01-01"), ("to", "1970-01-02")]);
        assert_eq!(span(&[], 601_000), Ok(300_000..660_000));
        assert_eq!(span(&seconds, DAY_MS), Ok(60_000..180_000));
        assert_eq!(span(&seconds, 36 * DAY_MS), Err(410_u16));
        assert_eq!(span(&days, 36 * DAY_MS), Ok(0..DAY_MS));
        assert_eq!(span(&days[..1], DAY_MS), Err(400_u16));
    }
}
