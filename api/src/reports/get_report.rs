//! `GET /v1/reports`: clicks, users and spend of a campaign, an ad, an advertiser or all campaigns over time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use clicktally_database::reports::{ReportKey, ReportPage, ReportQuestion};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::text::time::format_time;

use super::answer::{Report, ReportRow, RowContext};
use super::breakdown::names;
use super::cursor::cursor_of;
use super::impressions::{Unclicked, are_in_use, with_impressions};
use super::matched_clicks::MatchedClicks;
use super::question::{ROWS_DEFAULT, ROWS_MAX, ReportRequest, Subject};
use super::sort::SORTED_ROWS_MAX;
use super::table_forms::TableForm;
use crate::access::principal::Tenant;
use crate::catalogue::campaign_view::unknown;
use crate::problem::{Problem, ProblemKind};
use crate::queries::aggregated_count::currency_of;
use crate::queries::filter::written_filter;
use crate::queries::finality::{Counted, Finality, least_final, require_final, require_no_gap, with_gaps};
use crate::queries::group_view::GroupView;
use crate::queries::minute_range::MinuteRange;
use crate::queries::plan::Plan;
use crate::queries::planned_rows::{campaigns_of, plan_of, planned_rows, source_of, subject_of};
use crate::request::query::QueryParameters;
use crate::state::ApiState;

const NARROWER: &str = "ask for a shorter range, a coarser granularity or fewer dimensions, or add a filter";

/// Proxies refuse an answer with more than a few kilobytes of headers.
pub(super) const HEADER_DAYS_MAX: usize = 100;

/// A report may read years. One that takes longer is given up.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);

/// Get a report
///
/// Returns clicks, invalid clicks, unique users, spend, billed amounts, impressions and the click-through rate for each
/// period, grouped by the requested dimensions.
/// The response is JSON, or a table if `format` or `Accept` asks for CSV or Parquet.
#[utoipa::path(
    get, path = "/v1/reports", tag = "reports",
    params(
        ("campaign_id" = Option<String>, Query, description = "whose clicks; give this, campaign_ids, ad_id, advertiser_id or all_campaigns"),
        ("ad_id" = Option<String>, Query),
        ("advertiser_id" = Option<String>, Query, description = "all its current campaigns"),
        ("all_campaigns" = Option<bool>, Query, description = "true: those of every advertiser; not for the role advertiser"),
        ("from" = String, Query, description = "a day such as 2026-12-01, which begins in time_zone, or a time at a full minute, which is in time_zone unless it has an offset; inclusive"),
        ("to" = String, Query, description = "exclusive"),
        ("granularity" = Option<String>, Query, description = "minute, hour, day, week (from Monday), month or total; default hour"),
        ("dimensions" = Option<String>, Query, description = "joined by commas: campaign, ad, device_type, country, region, ad_format. region includes country"),
        ("time_zone" = Option<String>, Query, description = "where periods begin, such as Europe/Berlin; default UTC"),
        ("filter_country" = Option<String>, Query, description = "as for /v1/ads/{ad_id}/aggregated_count"),
        ("filter_region" = Option<String>, Query, description = "ISO 3166-2, such as US-CA; or CA together with filter_country"),
        ("filter_device" = Option<String>, Query),
        ("filter_ad_format" = Option<String>, Query),
        ("filter_id" = Option<String>, Query, description = "the same in one parameter: country:US,device:mobile"),
        ("complete" = Option<String>, Query, description = "only: refuse instead of answering before the range is final"),
        ("limit" = Option<u32>, Query, description = "1 to 10,000 rows, default 1,000; for a table 10,000"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page, or empty for the first. A table is paged only with this parameter, and then has the header Next-Cursor while rows follow"),
        ("campaign_ids" = Option<String>, Query, description = "up to 1,000 campaigns, joined by commas"),
        ("filter_ad" = Option<String>, Query, description = "only this ad of the campaigns"),
        ("sort" = Option<String>, Query, description = "clicks, invalid_clicks, unique_users, spend, billed or impressions: the highest first, among at most 50,000 rows"),
        ("format" = Option<String>, Query, description = "json, csv or parquet; overrides Accept"),
    ),
    responses(
        (status = 200, description = "A table names the first 100 of its late_click_days, if it has any, in the header Late-Click-Days", content((Report = "application/json"), (String = "text/csv"), (String = "application/vnd.apache.parquet"))),
        (status = 400, body = Problem),
        (status = 409, description = "The range is not final yet, and only a complete answer was asked for; or the report has too many rows for a table, or to be sorted", body = Problem),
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
    let form = TableForm::asked(&parameters, &headers)?;
    let question = ReportRequest::of(&parameters, if form.is_some() { ROWS_MAX } else { ROWS_DEFAULT });
    let question = question.map_err(Problem::invalid)?;
    require_own(&state, tenant, &question.subject)?;
    let rows_max = question.rows_max;
    let report = report(&state, question).await?;
    let Some(form) = form else { return Ok(Json(report).into_response()) };
    // A download must not be cut in silence.
    if report.next.is_some() && !parameters.contains_key("cursor") {
        let detail = format!(
            "the table would have more than {rows_max} rows: {NARROWER}; or send an empty cursor to get it page by page"
        );
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let has_impressions =
        report.rows.iter().any(|row| row.impressions.is_some()) || are_in_use(&state).await.unwrap_or(false);
    let table =
        form.write(&report, has_impressions).map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?;
    let headers = [(header::CONTENT_TYPE, form.content_type()), (header::CONTENT_DISPOSITION, form.attachment())];
    let late_days = &report.late_click_days[..report.late_click_days.len().min(HEADER_DAYS_MAX)];
    let late_days = (!late_days.is_empty()).then(|| ("late-click-days", late_days.join(", ")));
    let further = report.next.map(|next| ("next-cursor", next)).into_iter().chain(late_days);
    Ok((headers, AppendHeaders(further), table).into_response())
}

async fn report(state: &ApiState, question: ReportRequest) -> Result<Report, Problem> {
    let started_ms = state.clock.now_ms();
    let asked_campaigns = campaigns_in(state, &question.subject)?;
    let ad = if let Subject::Ad(ad) = &question.subject { Some(ad) } else { question.ad.as_ref() };
    let ad_id = ad.map(|ad| state.require_own_id(ad).map(|()| ad.id)).transpose()?;
    // The answer about an advertiser without campaigns is as final as all groups are.
    let campaigns = asked_campaigns.clone().filter(|ids| !ids.is_empty());
    let plan = plan_of(state, question.range);
    let concerned: Vec<GroupView> = plan.of_campaigns(campaigns.as_deref()).cloned().collect();
    let range_state = least_final(&concerned, question.range);
    if question.only_complete {
        require_final(range_state, &concerned, question.range)?;
    }
    let asked = ReportQuestion {
        subject: subject_of(asked_campaigns, ad_id),
        filter: question.filter.dimensions,
        breakdown: question.breakdown,
        bounds: question.bounds.clone(),
        after: question.after.clone(),
        rows_max: question.rows_max,
    };
    let minutes = asked.minutes();
    let (page, next) = page_of(state, &plan, &question, asked.clone()).await?;
    if question.only_complete {
        require_no_gap(&page.gaps, question.range)?;
    }

    let matched = MatchedClicks::of(state, &plan, &asked, question.zone, &page.rows).await?;
    let own_currency = campaigns.and_then(|ids| currency_of(state, &ids.into_iter().collect()));
    let mut rows = Vec::with_capacity(page.rows.len());
    // An import may have taken back the impressions of a row.
    for (key, counts) in page.rows.into_iter().filter(|(_, counts)| counts.has_clicks() || counts.impressions.is_some())
    {
        let text = |is_asked: bool, known: &str, id: u64| match (is_asked, known) {
            (false, _) => String::new(),
            (true, "") => state.written(id),
            (true, known) => known.to_owned(),
        };
        let period = period_of(&question, &key);
        let context = RowContext {
            breakdown: question.breakdown,
            zone: question.zone,
            state: with_gaps(least_final(&concerned, period), &page.gaps, period),
            source: source_of(period, &page.batch_days),
            currency: own_currency.or_else(|| currency_of(state, &counts.paying)),
            campaign: text(question.breakdown.by_campaign, &counts.campaign_text, key.campaign_id),
            ad: text(question.breakdown.by_ad, &counts.ad_text, key.ad_id),
            campaign_name: if question.breakdown.by_campaign { name_of(state, key.campaign_id) } else { None },
            matched_clicks: matched.of_row(&key, &counts),
        };
        rows.push(ReportRow::of(key, &counts, context));
    }
    let counted = Counted {
        state: with_gaps(range_state, &page.gaps, question.range),
        revision: rows.iter().map(|row| row.revision).max().unwrap_or(0),
        source: source_of(MinuteRange { from: minutes.start, to: minutes.end }, &page.batch_days),
        rows_read: page.rows_read,
    };
    let of_ad = question.ad.as_ref().map(|ad| format!("ad:{}", ad.written()));
    Ok(Report {
        from: format_time(question.range.from.start_ms()),
        to: format_time(question.range.to.start_ms()),
        granularity: question.granularity.name(),
        time_zone: question.zone.name(),
        dimensions: names(question.breakdown),
        filter: written_filter(question.filter).into_iter().chain(of_ad).reduce(|all, one| format!("{all},{one}")),
        next_cursor: next.clone(),
        next,
        rows,
        ctr_basis: matched.basis,
        late_click_days: page.late_click_days.iter().map(ToString::to_string).collect(),
        finality: Finality::of(&concerned, question.range, counted, state.clock.now_ms().saturating_sub(started_ms)),
    })
}

/// The rows in the order that the question asks for, and the cursor of those that follow.
async fn page_of(
    state: &ApiState,
    plan: &Arc<Plan>,
    question: &ReportRequest,
    asked: ReportQuestion,
) -> Result<(ReportPage, Option<String>), Problem> {
    let (deadline, rows_max) = (DEADLINE.max(state.query_deadline), question.rows_max);
    let ranks_clicks = question.sort.as_ref().is_some_and(|sort| !sort.is_by_impressions());
    let unclicked = if ranks_clicks { Unclicked::JoinIfAllFit } else { Unclicked::Join };
    let rows_of = |asked: ReportQuestion| async move {
        let page = planned_rows(state, plan, asked.clone(), Some(deadline)).await?;
        with_impressions(state, plan, asked, page, unclicked, deadline).await
    };
    let Some(sort) = question.sort else {
        let page = rows_of(asked).await?;
        let next = page.rows.last().filter(|_| page.has_more).map(|(key, _)| cursor_of(key));
        return Ok((page, next));
    };
    let mut page = rows_of(ReportQuestion { rows_max: SORTED_ROWS_MAX, ..asked }).await?;
    if page.has_more {
        let detail = format!("more than {SORTED_ROWS_MAX} rows would have to be sorted: {NARROWER}");
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let all = std::mem::take(&mut page.rows);
    let currencies = Vec::from_iter(
        all.iter().map(|(_, counts)| sort.is_by_amount().then(|| currency_of(state, &counts.paying)).flatten()),
    );
    let (rows, next) = state.heavy_reads.run(move || sort.page(all, currencies, rows_max)).await?;
    Ok((ReportPage { rows, ..page }, next))
}

/// What belongs to others looks as if it did not exist. Advertisers may use the same text for an ad, so one of them
/// asks for its ads by campaign.
pub(super) fn require_own(state: &ApiState, tenant: Tenant, subject: &Subject) -> Result<(), Problem> {
    match subject {
        _ if tenant.0.is_none() => Ok(()),
        Subject::Campaigns(ids) => match ids.iter().find(|id| !state.shows(tenant, id.id)) {
            Some(id) => Err(unknown(&id.written())),
            None => Ok(()),
        },
        Subject::Advertiser(id) if tenant.sees(id.id) => Ok(()),
        Subject::Advertiser(_) | Subject::Ad(_) | Subject::AllCampaigns => {
            let detail = "ask for one of your campaigns, or for your advertiser_id; in /v1/reports, dimensions=ad shows each ad, and filter_ad one";
            Err(Problem::new(ProblemKind::Forbidden, detail))
        }
    }
}

/// The campaigns of a subject, in order. `None`: any campaign may be concerned.
pub(super) fn campaigns_in(state: &ApiState, subject: &Subject) -> Result<Option<Vec<CampaignId>>, Problem> {
    let own = |id: &TextId| state.require_own_id(id).map(|()| id.id);
    match subject {
        Subject::AllCampaigns | Subject::Ad(_) => Ok(None),
        Subject::Advertiser(advertiser) => Ok(Some(campaigns_of(state, own(advertiser)?))),
        Subject::Campaigns(ids) => {
            let distinct = ids.iter().map(own).collect::<Result<BTreeSet<CampaignId>, Problem>>()?;
            Ok(Some(Vec::from_iter(distinct)))
        }
    }
}

fn name_of(state: &ApiState, campaign_id: CampaignId) -> Option<String> {
    let name = state.group_of(campaign_id)?.read(|group| Some(group.campaign(campaign_id)?.terms.name.clone()));
    name.filter(|name| !name.is_empty())
}

fn period_of(question: &ReportRequest, key: &ReportKey) -> MinuteRange {
    let after = question.bounds.partition_point(|bound| *bound <= key.begins);
    MinuteRange { from: key.begins, to: question.bounds.get(after).copied().unwrap_or(question.range.to) }
}
