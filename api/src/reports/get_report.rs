//! `GET /v1/reports`: clicks, users and spend of a campaign, an ad or an advertiser over time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use clicktally_database::reports::{ReportCounts, ReportKey, ReportPage, ReportQuestion, ReportSubject, report_page};
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;

use super::answer::{Report, ReportRow, ReportStatistics, RowContext};
use super::breakdown::names;
use super::cursor::cursor_of;
use super::held_minutes::HeldMinutes;
use super::question::{Question, ROWS_DEFAULT, ROWS_MAX, Subject};
use super::table_forms::TableForm;
use crate::access::principal::Tenant;
use crate::catalogue::campaign_view::unknown;
use crate::history_error::{HistoryError, configured, in_time, within};
use crate::problem::{Problem, ProblemKind};
use crate::queries::aggregated_count::{Source, currency_of, greatest_staleness_ms, unavailable};
use crate::queries::filter::written_filter;
use crate::queries::group_view::GroupView;
use crate::queries::minute_range::MinuteRange;
use crate::queries::written_minutes::until_written;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

/// A report may read years. One that takes longer is given up.
const DEADLINE: Duration = Duration::from_secs(30);

/// Clicks, invalid clicks, users and spend over time, by the dimensions that are asked for. The answer is JSON, or a
/// table with `Accept: text/csv` or `Accept: application/vnd.apache.parquet`.
#[utoipa::path(
    get, path = "/v1/reports", tag = "reports",
    params(
        ("campaign_id" = Option<String>, Query, description = "whose clicks; give this, ad_id or advertiser_id"),
        ("ad_id" = Option<String>, Query),
        ("advertiser_id" = Option<String>, Query, description = "all its campaigns of today"),
        ("from" = String, Query, description = "a day such as 2026-12-01, which begins in time_zone, or a time at a full minute; inclusive"),
        ("to" = String, Query, description = "exclusive"),
        ("granularity" = Option<String>, Query, description = "minute, hour or day; default hour"),
        ("dimensions" = Option<String>, Query, description = "joined by commas: campaign, ad, device_type, country, region, ad_format"),
        ("time_zone" = Option<String>, Query, description = "where hours and days begin, such as Europe/Berlin; default UTC"),
        ("filter_country" = Option<String>, Query, description = "as for /v1/ads/{ad_id}/aggregated_count"),
        ("filter_region" = Option<String>, Query),
        ("filter_device" = Option<String>, Query),
        ("filter_ad_format" = Option<String>, Query),
        ("filter_id" = Option<String>, Query, description = "the same in one parameter: country:US,device:mobile"),
        ("complete" = Option<String>, Query, description = "only: refuse instead of answering before the range is final"),
        ("limit" = Option<u32>, Query, description = "1 to 10,000 rows, default 1,000; a table is never cut, so its default is 10,000"),
        ("cursor" = Option<String>, Query, description = "next of the answer before"),
    ),
    responses(
        (status = 200, content((Report = "application/json"), (String = "text/csv"), (String = "application/vnd.apache.parquet"))),
        (status = 400, body = Problem),
        (status = 409, description = "The range is not final yet, and only a complete answer was asked for; or a table would have more rows than limit", body = Problem),
        (status = 503, description = "Too many reads are in flight; or the range includes older minutes, and PostgreSQL cannot be reached or does not have them yet", body = Problem),
    )
)]
pub async fn get_report(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    headers: HeaderMap,
    QueryParameters(parameters): QueryParameters,
) -> Result<Response, Problem> {
    let accepted = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let form = accepted.and_then(TableForm::accepted);
    let question = Question::of(&parameters, if form.is_some() { ROWS_MAX } else { ROWS_DEFAULT });
    let question = question.map_err(Problem::invalid)?;
    require_own(&state, tenant, &question.subject)?;
    let report = report(&state, question).await?;
    let Some(form) = form else { return Ok(Json(report).into_response()) };
    if report.next.is_some() {
        let detail = "a table has no place for a cursor, and the report has more rows than limit: ask for a shorter range or \
                      a coarser granularity, or for JSON";
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let table = form.write(&report).map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?;
    Ok(([(header::CONTENT_TYPE, form.content_type())], table).into_response())
}

async fn report(state: &ApiState, question: Question) -> Result<Report, Problem> {
    let started_ms = state.clock.now_ms();
    let (subject, campaigns) = subject_of(state, &question.subject)?;
    let views: Vec<GroupView> = state.groups.iter().map(|group| GroupView::of(group, question.range)).collect();
    let held = HeldMinutes::of(state.partitioner, views, question.range);
    let concerned: Vec<GroupView> = held.of_campaigns(campaigns.as_deref()).cloned().collect();
    let range_state = held.state(campaigns.as_deref(), question.range);
    let rules = concerned.iter().map(|view| view.rules);
    let lateness_ms = rules.map(|rules| rules.out_of_orderness_ms.saturating_add(rules.allowed_lateness_ms)).max();
    let final_at = format_time(question.range.to.start_ms().saturating_add(lateness_ms.unwrap_or(0)));
    if question.only_complete && range_state != WindowState::Final {
        let detail = format!("the range is {} and final at {final_at} at the earliest", range_state.as_str());
        return Err(Problem::new(ProblemKind::NotFinal, detail));
    }
    let asked = ReportQuestion {
        subject,
        filter: question.filter.dimensions,
        breakdown: question.breakdown,
        bounds: question.bounds.clone(),
        after: question.after.clone(),
        rows_max: question.rows_max,
    };
    let written = written_rows(state, &asked, &held).await.map_err(unavailable)?;
    let rows_read = written.rows_read;
    let (page, held) = state.heavy_reads.run(move || (merged(written, &asked, &held), held)).await?;

    let own_currency = campaigns.as_ref().and_then(|ids| currency_of(state, &ids.iter().copied().collect()));
    let next = page.rows.last().filter(|_| page.has_more).map(|(key, _)| cursor_of(key));
    let mut rows = Vec::with_capacity(page.rows.len());
    for (key, counts) in page.rows {
        let text = |is_asked: bool, known: &str, id: u64| match (is_asked, known) {
            (false, _) => String::new(),
            (true, "") => state.written(id),
            (true, known) => known.to_owned(),
        };
        let context = RowContext {
            breakdown: question.breakdown,
            state: held.state(campaigns.as_deref(), period_of(&question, &key)),
            currency: if counts.paying.is_empty() { own_currency } else { currency_of(state, &counts.paying) },
            campaign: text(question.breakdown.by_campaign, &counts.campaign_text, key.campaign_id),
            ad: text(question.breakdown.by_ad, &counts.ad_text, key.ad_id),
        };
        rows.push(ReportRow::of(key, &counts, context));
    }
    Ok(Report {
        from: format_time(question.range.from.start_ms()),
        to: format_time(question.range.to.start_ms()),
        granularity: question.granularity.name(),
        time_zone: question.zone.name(),
        dimensions: names(question.breakdown),
        filter: written_filter(question.filter),
        next,
        state: range_state.as_str(),
        revision: rows.iter().map(|row| row.revision).max().unwrap_or(0),
        rows,
        watermark: format_time(concerned.iter().map(|view| view.watermark_ms).min().unwrap_or(0)),
        staleness_ms: greatest_staleness_ms(&concerned),
        final_at,
        source: Source::Stream,
        statistics: ReportStatistics { elapsed_ms: state.clock.now_ms().saturating_sub(started_ms), rows_read },
    })
}

/// What belongs to others looks as if it did not exist. Advertisers may use the same text for an ad, so one of them
/// asks for its ads by campaign.
fn require_own(state: &ApiState, tenant: Tenant, subject: &Subject) -> Result<(), Problem> {
    match subject {
        _ if tenant.0.is_none() => Ok(()),
        Subject::Campaign(id) if state.shows(tenant, id.id) => Ok(()),
        Subject::Campaign(id) => Err(unknown(&id.written())),
        Subject::Advertiser(id) if tenant.sees(id.id) => Ok(()),
        Subject::Advertiser(_) | Subject::Ad(_) => {
            let detail = "ask for one of your campaigns, or for your advertiser_id; dimensions=ad shows each ad";
            Err(Problem::new(ProblemKind::Forbidden, detail))
        }
    }
}

/// The subject, and its campaigns. `None`: any campaign may be concerned.
fn subject_of(state: &ApiState, subject: &Subject) -> Result<(ReportSubject, Option<Vec<CampaignId>>), Problem> {
    let (Subject::Campaign(id) | Subject::Ad(id) | Subject::Advertiser(id)) = subject;
    state.require_own_id(id)?;
    let campaigns = match subject {
        Subject::Ad(ad) => return Ok((ReportSubject::Ad(ad.id), None)),
        Subject::Campaign(campaign) => vec![campaign.id],
        Subject::Advertiser(advertiser) => campaigns_of(state, advertiser.id),
    };
    let known = (!campaigns.is_empty()).then(|| campaigns.clone());
    Ok((ReportSubject::Campaigns(campaigns), known))
}

fn campaigns_of(state: &ApiState, advertiser_id: u64) -> Vec<CampaignId> {
    let of_group = |group: &Arc<Group>| -> Vec<CampaignId> {
        group.read(|group| {
            let own = group.campaigns().iter().filter(|(_, campaign)| campaign.terms.advertiser_id == advertiser_id);
            own.map(|(id, _)| *id).collect()
        })
    };
    state.groups.iter().flat_map(of_group).collect()
}

/// What PostgreSQL has of the question. It is not asked if the replicas hold the whole range.
async fn written_rows(
    state: &ApiState,
    asked: &ReportQuestion,
    held: &HeldMinutes,
) -> Result<ReportPage, HistoryError> {
    let last_written = held.last_written();
    if last_written.is_empty() {
        return Ok(ReportPage::default());
    }
    let database = configured(state.postgres.as_ref())?;
    in_time(until_written(database, &last_written, held.views())).await?;
    within(DEADLINE, report_page(database, asked, held)).await
}

/// Adds what the replicas hold. A full page of PostgreSQL has all rows up to its last one, so cutting the result to the
/// same length leaves none out.
fn merged(written: ReportPage, asked: &ReportQuestion, held: &HeldMinutes) -> ReportPage {
    let mut rows: BTreeMap<ReportKey, ReportCounts> = written.rows.into_iter().collect();
    for (key, counts) in held.rows(&asked.subject, asked.filter, asked.breakdown, &asked.bounds) {
        if asked.after.as_ref().is_none_or(|after| key > *after) {
            rows.entry(key).or_default().merge(counts);
        }
    }
    let mut rows: Vec<(ReportKey, ReportCounts)> = rows.into_iter().filter(|(_, counts)| counts.has_clicks()).collect();
    let has_more = written.has_more || rows.len() > asked.rows_max;
    rows.truncate(asked.rows_max);
    ReportPage { rows, has_more, rows_read: written.rows_read }
}

fn period_of(question: &Question, key: &ReportKey) -> MinuteRange {
    let after = question.bounds.partition_point(|bound| *bound <= key.begins);
    MinuteRange { from: key.begins, to: question.bounds.get(after).copied().unwrap_or(question.range.to) }
}
