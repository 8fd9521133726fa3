//! `GET /v1/anomalies`: the episodes of spikes and drops. An advertiser gets only those of its own campaigns.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use clicktally_database::DatabaseError;
use clicktally_database::anomalies::Series;
use clicktally_database::anomalies::episodes::{StoredEpisode, checked_before_s};
use clicktally_database::anomalies::listing::{EpisodeQuestion, history_s, list_episodes};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::page::{Limit, cut_page, read_cursor};
use crate::request::query::QueryParameters;
use crate::request::range::{LATEST_MS, non_empty, time_of};
use crate::state::ApiState;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

const DAY_S: i64 = 86_400;
const LATEST_S: i64 = (LATEST_MS / 1_000).cast_signed();

#[derive(Debug, Serialize, ToSchema)]
pub struct AnomalyPage {
    /// Newest first.
    pub items: Vec<Anomaly>,
    /// The `cursor` of the next page; null on the last one.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
    /// Clicks before this time have been checked. Null before the first check.
    pub checked_until: Option<String>,
    /// Only with `campaign_id`. `none`: less than a day of history, so nothing is found. `partial`: less than three
    /// days, so only spikes are found. Otherwise `complete`.
    pub baseline: Option<&'static str>,
}

/// An episode. The webhook gets the same object.
#[derive(Debug, Serialize, ToSchema)]
pub struct Anomaly {
    pub id: String,
    /// `campaign`, `source` or `cluster`.
    pub scope: &'static str,
    pub campaign_id: Option<String>,
    pub source: Option<String>,
    /// `spike` or `drop`.
    pub kind: &'static str,
    /// `warning`, or `critical` for five times the normal volume, or a fifth of it.
    pub severity: &'static str,
    /// Whether it began as a warning, and has become critical. The webhook then gets it again.
    pub escalated: bool,
    /// `open`, or `ended` after six quiet hours.
    pub state: &'static str,
    pub start: String,
    /// The end of the last anomalous interval so far.
    pub end: String,
    pub raised_at: String,
    /// `expected`, `observed` and `z` are of so many seconds from `start`.
    pub span_s: u32,
    /// Valid and invalid clicks.
    pub expected: u64,
    pub observed: u64,
    pub z: f64,
    /// Null for a source, and if no single value has half of the difference.
    pub explanation: Option<AnomalyExplanation>,
    /// The same in words.
    pub summary: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AnomalyExplanation {
    /// `country`, `device_type` or `ad`.
    pub dimension: String,
    pub value: String,
    /// Its part of the extra or missing clicks, from 0.5 to 1.
    pub share: f64,
    /// Its part of the clicks in the hour before.
    pub usual_share: f64,
}

impl From<StoredEpisode> for Anomaly {
    fn from(StoredEpisode { id, series, name, episode, explanation, raised_s, is_open }: StoredEpisode) -> Anomaly {
        let (scope, kind, start) = (series.scope(), episode.kind.as_str(), time_text(episode.start_s));
        let (expected, observed, minutes) = (episode.expected.round() as u64, episode.observed, episode.span_s / 60);
        let whose = if series == Series::Cluster { "The cluster".to_owned() } else { format!("The {scope} {name}") };
        let cause = explanation.as_ref().map_or_else(String::new, |found| {
            let (dimension, share, usual) =
                (found.dimension.replace('_', " "), found.share * 100.0, found.usual_share * 100.0);
            format!(
                " The {dimension} {} has {share:.0}% of the difference, and {usual:.0}% of the clicks before.",
                found.value
            )
        });
        let escalated = episode.has_escalated();
        let since = if escalated { " It has since become critical." } else { "" };
        Anomaly {
            escalated,
            summary: format!(
                "{whose} has a {kind}: {observed} clicks in the {minutes} minutes from {start}, where {expected} were expected.{cause}{since}"
            ),
            id,
            scope,
            campaign_id: matches!(series, Series::Campaign(_)).then(|| name.clone()),
            source: matches!(series, Series::Source(_)).then_some(name),
            kind,
            severity: episode.severity.as_str(),
            state: if is_open { "open" } else { "ended" },
            start,
            end: time_text(episode.last_s),
            raised_at: time_text(raised_s),
            span_s: episode.span_s,
            expected,
            observed,
            z: rounded(episode.z),
            explanation: explanation.map(|found| AnomalyExplanation {
                share: rounded(found.share),
                usual_share: rounded(found.usual_share),
                dimension: found.dimension,
                value: found.value,
            }),
        }
    }
}

fn time_text(time_s: i64) -> String {
    format_time(time_s.unsigned_abs() * 1_000)
}

fn rounded(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}

/// List anomalies
///
/// Returns the episodes of spikes and drops that overlap a range, with the expected and the observed clicks, and what
/// explains most of the difference. Advertisers get those of their own campaigns.
#[utoipa::path(
    get, path = "/v1/anomalies", tag = "anomalies",
    params(
        ("campaign_id" = Option<String>, Query, description = "only those of one campaign"),
        ("advertiser_id" = Option<String>, Query, description = "only those of one advertiser's campaigns"),
        ("source" = Option<String>, Query, description = "only those of one source"),
        ("scope" = Option<String>, Query, description = "campaign, source or cluster"),
        ("from" = Option<String>, Query, description = "a day such as 2026-12-01, in UTC, or a time; inclusive"),
        ("to" = Option<String>, Query, description = "exclusive"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
    ),
    responses(
        (status = 200, body = AnomalyPage),
        (status = 404, description = "The advertiser has no such campaign", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_anomalies(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<AnomalyPage>, Problem> {
    let mut question = question_of(&parameters).map_err(Problem::invalid)?;
    if question.campaign_id.is_some_and(|campaign| !state.shows(tenant, campaign)) {
        return Err(Problem::new(ProblemKind::NotFound, "there is no such campaign: GET /v1/campaigns lists yours"));
    }
    let is_foreign = question.advertiser_id.is_some_and(|advertiser| !tenant.sees(advertiser));
    let items_max = question.items_max as usize;
    question.advertiser_id = tenant.0.or(question.advertiser_id);
    // One more shows whether there is a next page.
    question.items_max = if is_foreign { 0 } else { question.items_max + 1 };
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let read = async {
        let history = match question.campaign_id {
            Some(campaign) => Some(history_s(database, campaign).await?),
            None => None,
        };
        Ok::<_, DatabaseError>((checked_before_s(database).await?, list_episodes(database, &question).await?, history))
    };
    let (checked_s, mut found, history) = within(state.query_deadline, read).await.map_err(unavailable)?;
    let next = cut_page(&mut found, items_max, |last| format!("{}.{}", last.episode.start_s, last.id));
    Ok(Json(AnomalyPage {
        next_cursor: next.clone(),
        next,
        items: found.into_iter().map(Anomaly::from).collect(),
        checked_until: checked_s.map(time_text),
        baseline: history.map(|age_s| match age_s / DAY_S {
            ..1 => "none",
            1..3 => "partial",
            3.. => "complete",
        }),
    }))
}

fn question_of(parameters: &Parameters) -> Result<EpisodeQuestion, String> {
    let known = ["campaign_id", "advertiser_id", "source", "scope", "from", "to", "limit", "cursor"];
    refuse_unknown(parameters, &known).map_err(|error| error.to_string())?;
    let bound_s = |name: &'static str, absent: i64| match parameters.get(name) {
        Some(_) => {
            time_of(parameters, name).map(|time_ms| (time_ms / 1_000).cast_signed()).map_err(|error| error.to_string())
        }
        None => Ok(absent),
    };
    let span_s = non_empty(bound_s("from", 0)?..bound_s("to", LATEST_S)?).map_err(|error| error.to_string())?;
    let (scope, source) = (parameters.get("scope").cloned(), parameters.get("source").cloned());
    if scope.as_deref().is_some_and(|scope| !Series::SCOPES.contains(&scope)) {
        return Err("scope must be campaign, source or cluster".to_owned());
    }
    if source.as_deref().is_some_and(|source| source.contains('\0')) {
        return Err("source must not contain a NUL character".to_owned());
    }
    let id = |name: &'static str| parameters.get(name).map(|text| text_id(name, text).map(|id| id.id)).transpose();
    Ok(EpisodeQuestion {
        span_s,
        scope,
        source,
        campaign_id: id("campaign_id")?,
        advertiser_id: id("advertiser_id")?,
        after: read_cursor(parameters, parse_cursor).map_err(|error| error.to_string())?,
        items_max: Limit::STANDARD.of(parameters).map_err(|error| error.to_string())?,
    })
}

fn parse_cursor(text: &str) -> Option<(i64, String)> {
    let (start_s, id) = text.split_once('.').filter(|_| !text.contains('\0'))?;
    Some((start_s.parse().ok().filter(|start_s| (0..LATEST_S).contains(start_s))?, id.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_parameter_is_named() {
        let wrong =
            [("from", "noon"), ("scope", "ad"), ("source", "a\0"), ("cursor", "-1.a"), ("limit", "0"), ("kind", "x")];
        for (name, value) in wrong {
            let error = question_of(&[(name.to_owned(), value.to_owned())].into_iter().collect()).unwrap_err();
            assert!(error.contains(name), "{error}");
        }
        assert_eq!(question_of(&Parameters::default()).unwrap().span_s, 0..LATEST_S);
    }
}
