//! `GET /v1/reports`: clicks, users and spend of a campaign, an ad, an advertiser or all campaigns over time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use clicktally_database::reports::{ReportCounts, ReportKey, ReportPage, ReportQuestion, ReportSubject, report_page};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;

use super::answer::{Report, ReportRow, RowContext};
use super::breakdown::names;
use super::cursor::cursor_of;
use super::held_minutes::HeldMinutes;
use super::question::{Question, ROWS_DEFAULT, ROWS_MAX, Subject};
use super::table_forms::TableForm;
use crate::access::principal::Tenant;
use crate::catalogue::campaign_view::unknown;
use crate::history_error::{HistoryError, configured, counts_unavailable, within};
use crate::problem::{Problem, ProblemKind};
use crate::queries::aggregated_count::currency_of;
use crate::queries::filter::written_filter;
use crate::queries::finality::{Counted, Finality, Source, require_final};
use crate::queries::group_view::GroupView;
use crate::queries::minute_range::MinuteRange;
use crate::queries::minute_source::EpochDay;
use crate::queries::written_minutes::until_written;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

/// A report may read years. One that takes longer is given up.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);

/// Get a report
///
/// Returns clicks, invalid clicks, unique users and spend by minute, hour or day, grouped by the requested dimensions.
/// The response is JSON, or a table with `Accept: text/csv` or `Accept: application/vnd.apache.parquet`.
#[utoipa::path(
    get, path = "/v1/reports", tag = "reports",
    params(
        ("campaign_id" = Option<String>, Query, description = "whose clicks; give this, ad_id, advertiser_id or all_campaigns"),
        ("ad_id" = Option<String>, Query),
        ("advertiser_id" = Option<String>, Query, description = "all its current campaigns"),
        ("all_campaigns" = Option<bool>, Query, description = "true: those of every advertiser; not for the role advertiser"),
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
        ("cursor" = Option<String>, Query, description = "next of the previous page"),
    ),
    responses(
        (status = 200, content((Report = "application/json"), (String = "text/csv"), (String = "application/vnd.apache.parquet"))),
        (status = 400, body = Problem),
        (status = 409, description = "The range is not final yet, and only a complete answer was asked for; or a table would have more rows than limit", body = Problem),
        (status = 410, description = "The range needs minutes or sums that are no longer kept", body = Problem),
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
        let detail = "CSV and Parquet have no cursor, and the report has more rows than limit: ask for a shorter \
            range or a coarser granularity, or for JSON";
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
    if question.only_complete {
        require_final(range_state, &concerned, question.range)?;
    }
    let asked = ReportQuestion {
        subject,
        filter: question.filter.dimensions,
        breakdown: question.breakdown,
        bounds: question.bounds.clone(),
        after: question.after.clone(),
        rows_max: question.rows_max,
    };
    let written = written_rows(state, &asked, &held).await.map_err(counts_unavailable)?;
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
        let period = period_of(&question, &key);
        let context = RowContext {
            breakdown: question.breakdown,
            state: held.state(campaigns.as_deref(), period),
            source: source_of(period, &page.batch_days),
            currency: if counts.paying.is_empty() { own_currency } else { currency_of(state, &counts.paying) },
            campaign: text(question.breakdown.by_campaign, &counts.campaign_text, key.campaign_id),
            ad: text(question.breakdown.by_ad, &counts.ad_text, key.ad_id),
        };
        rows.push(ReportRow::of(key, &counts, context));
    }
    let asked_now =
        MinuteRange { from: question.bounds.first().copied().unwrap_or(question.range.from), ..question.range };
    let counted = Counted {
        state: range_state,
        revision: rows.iter().map(|row| row.revision).max().unwrap_or(0),
        source: source_of(asked_now, &page.batch_days),
        rows_read: page.rows_read,
    };
    Ok(Report {
        from: format_time(question.range.from.start_ms()),
        to: format_time(question.range.to.start_ms()),
        granularity: question.granularity.name(),
        time_zone: question.zone.name(),
        dimensions: names(question.breakdown),
        filter: written_filter(question.filter),
        next,
        rows,
        finality: Finality::of(&concerned, question.range, counted, state.clock.now_ms().saturating_sub(started_ms)),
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
        Subject::Advertiser(_) | Subject::Ad(_) | Subject::AllCampaigns => {
            let detail = "ask for one of your campaigns, or for your advertiser_id; dimensions=ad shows each ad";
            Err(Problem::new(ProblemKind::Forbidden, detail))
        }
    }
}

/// The subject, and its campaigns. `None`: any campaign may be concerned.
fn subject_of(state: &ApiState, subject: &Subject) -> Result<(ReportSubject, Option<Vec<CampaignId>>), Problem> {
    let own = |id: &TextId| state.require_own_id(id).map(|()| id.id);
    let campaigns = match subject {
        Subject::AllCampaigns => return Ok((ReportSubject::AllCampaigns, None)),
        Subject::Ad(ad) => return Ok((ReportSubject::Ad(own(ad)?), None)),
        Subject::Campaign(campaign) => vec![own(campaign)?],
        Subject::Advertiser(advertiser) => campaigns_of(state, own(advertiser)?),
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
    within(state.query_deadline, until_written(database, &last_written, held.views())).await?;
    within(DEADLINE.max(state.query_deadline), report_page(database, asked, held)).await
}

/// Adds what the replicas hold. A full page of PostgreSQL has all rows up to its last one, so cutting the result to the
/// same length leaves none out.
fn merged(written: ReportPage, asked: &ReportQuestion, held: &HeldMinutes) -> ReportPage {
    let mut rows: BTreeMap<ReportKey, ReportCounts> = written.rows.into_iter().collect();
    for (key, counts) in held.rows(asked) {
        if asked.after.as_ref().is_none_or(|after| key > *after) {
            rows.entry(key).or_default().merge(counts);
        }
    }
    let mut rows: Vec<(ReportKey, ReportCounts)> = rows.into_iter().filter(|(_, counts)| counts.has_clicks()).collect();
    let has_more = written.has_more || rows.len() > asked.rows_max;
    rows.truncate(asked.rows_max);
    ReportPage { rows, has_more, ..written }
}

fn period_of(question: &Question, key: &ReportKey) -> MinuteRange {
    let after = question.bounds.partition_point(|bound| *bound <= key.begins);
    MinuteRange { from: key.begins, to: question.bounds.get(after).copied().unwrap_or(question.range.to) }
}

/// `batch_days`: the first minute of each.
fn source_of(period: MinuteRange, batch_days: &BTreeSet<Minute>) -> Source {
    let (first, last) = (EpochDay::of(period.from), EpochDay::of(Minute(period.to.0.saturating_sub(1))));
    let of_batch = batch_days.range(first.start()..period.to).count();
    Source::of(of_batch > 0, of_batch < (first.0..=last.0).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_of_the_batch_if_all_of_its_days_are() {
        let batch_days = BTreeSet::from([Minute(1_440), Minute(2_880)]);
        let source = |from, to| source_of(MinuteRange { from: Minute(from), to: Minute(to) }, &batch_days);
        assert_eq!([source(1_440, 4_320), source(1_500, 1_501)], [Source::Batch; 2]);
        assert_eq!([source(1_439, 1_441), source(4_319, 4_321)], [Source::Mixed; 2]);
        assert_eq!([source(0, 1_440), source(4_320, 9_000)], [Source::Stream; 2]);
    }
}
