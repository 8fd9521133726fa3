//! `GET /v1/ads/{ad_id}/aggregated_count`: how often an ad was clicked in `[from, to)`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use clicktally_database::reports::{Breakdown, ReportCounts, ReportQuestion, Users};
use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::chosen_clicks::count_chosen;
use super::filter::{filter_of, written_filter};
use super::finality::{
    Counted, Finality, Source, complete_to_ms, least_final, only_complete, require_final, require_no_gap, with_gaps,
    within_regions,
};
use super::minute_range::parse_range;
use super::planned_rows::{campaigns_of, plan_of, planned_rows, source_of, subject_of};
use crate::access::principal::Tenant;
use crate::problem::Problem;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

#[derive(Debug, Serialize, ToSchema)]
pub struct AggregatedCount {
    /// As it was asked for.
    pub ad_id: String,
    /// Inclusive.
    pub from: String,
    /// Exclusive.
    pub to: String,
    pub click_count: u64,
    /// Distinct `user_id`s of the counted clicks; clicks without one are left out. This is an estimate with a
    /// standard error of 1.6 %: two thirds of answers are closer, 95 % are within 3.3 %. Up to a few dozen users it
    /// is nearly exact. It never exceeds `click_count`. Null if the archive answers, or if some rows were written by
    /// an earlier version.
    pub unique_users: Option<u64>,
    /// The sum of `cost_per_click` over the clicks that name one above zero. It is informative: invoices use the
    /// campaign's terms. Null if no click names one, if the archive answers, or if the campaigns' terms are
    /// unknown or differ in currency.
    pub cost: Option<Cost>,
    /// Which clicks the answer covers, such as `country:US,device_type:mobile`. Null: all of the ad.
    pub filter: Option<String>,
    /// Every click that arrived before this is counted, unless it was late beyond the horizon.
    pub as_of: String,
    #[serde(flatten)]
    pub finality: Finality,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Cost {
    pub sum: MoneyBody,
    /// How many clicks the sum covers.
    pub click_count: u64,
    /// Rounded down to millionths.
    pub average_cost_per_click: MoneyBody,
}

/// Count the clicks of an ad
///
/// Returns the number of clicks whose event time is in `[from, to)`, or in the last `last_minutes` full minutes.
/// `state` reports whether the count can still change. With `complete=only`, a range that is not final returns 409.
#[utoipa::path(
    get, path = "/v1/ads/{ad_id}/aggregated_count", tag = "queries",
    params(
        ("ad_id" = String, Path),
        ("from" = Option<String>, Query, description = "a day such as 2026-12-01, in UTC, or a time at a full minute; inclusive"),
        ("to" = Option<String>, Query, description = "exclusive"),
        ("last_minutes" = Option<u32>, Query, description = "instead of from and to: this many full minutes before the current one"),
        ("filter_country" = Option<String>, Query, description = "ISO 3166-1, such as US; also: other, none"),
        ("filter_region" = Option<String>, Query, description = "ISO 3166-2, such as US-CA; or CA together with filter_country"),
        ("filter_device" = Option<String>, Query, description = "mobile, tablet, desktop, tv, console, wearable"),
        ("filter_user_agent" = Option<String>, Query, description = "the same as filter_device, or a browser such as Firefox. A browser takes seconds: the clicks are read one by one"),
        ("filter_ip" = Option<String>, Query, description = "an address or a network such as 203.0.113.0/24. Takes seconds, too"),
        ("filter_ad_format" = Option<String>, Query, description = "such as banner, video or native"),
        ("filter_id" = Option<String>, Query, description = "the same in one parameter: country:US,device:mobile. It also takes an operating system, such as os:Android, which is as slow as a browser"),
        ("complete" = Option<String>, Query, description = "only: refuse instead of answering before the range is final"),
    ),
    responses(
        (status = 200, body = AggregatedCount),
        (status = 400, body = Problem),
        (status = 409, description = "The range is not final yet, and only a complete answer was asked for", body = Problem),
        (status = 410, description = "The range has minutes that are no longer kept", body = Problem),
        (status = 503, description = "Too many reads are in flight; or the range includes older minutes, and PostgreSQL cannot be reached or does not have them yet", body = Problem),
    )
)]
pub async fn aggregated_count(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(ad_id): PathText,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<AggregatedCount>, Problem> {
    let ad = text_id("ad_id", &ad_id).map_err(Problem::invalid)?;
    let now_ms = state.clock.now_ms();
    let filter = filter_of(&parameters).map_err(|error| Problem::invalid(error.to_string()))?;
    let range = parse_range(&parameters, now_ms)?;
    let only_complete = only_complete(&parameters).map_err(Problem::invalid)?;
    state.require_own_id(&ad)?;
    let plan = plan_of(&state, range);
    let views = plan.views();
    let mut least_final = least_final(views, range);
    if only_complete {
        require_final(least_final, views, range)?;
    }
    let (counts, source, rows_read, as_of_ms) = if let Some(rule) = filter.rule() {
        let found = count_chosen(&state, tenant, Some(ad.id), range, rule).await?;
        let clicks = found.clicks.get(&ad.id).copied().unwrap_or(0);
        (ReportCounts { clicks, users: Users::Unknown, ..ReportCounts::default() }, Source::Archive, 0, found.as_of_ms)
    } else {
        let asked = ReportQuestion {
            subject: subject_of(tenant.0.map(|advertiser| campaigns_of(&state, advertiser)), Some(ad.id)),
            filter: filter.dimensions,
            breakdown: Breakdown::default(),
            bounds: vec![range.from, range.to],
            after: None,
            rows_max: 1,
        };
        let mut page = planned_rows(&state, &plan, asked, None).await?;
        if only_complete {
            require_no_gap(&page.gaps, range)?;
        }
        least_final = with_gaps(least_final, &page.gaps, range);
        let counts = page.rows.pop().map(|(_, counts)| counts).unwrap_or_default();
        (counts, source_of(range, &page.batch_days), page.rows_read, complete_to_ms(views))
    };
    let counted = Counted { state: least_final, revision: counts.revision, source, rows_read };
    Ok(Json(AggregatedCount {
        ad_id: ad.written(),
        from: format_time(range.from.start_ms()),
        to: format_time(range.to.start_ms()),
        click_count: counts.clicks,
        unique_users: counts.shown_users(),
        cost: currency_of(&state, &counts.paying).and_then(|currency| cost_of(counts.costs, currency)),
        filter: written_filter(filter),
        as_of: format_time(within_regions(as_of_ms, views)),
        finality: Finality::of(views, range, counted, state.clock.now_ms().saturating_sub(now_ms)),
    }))
}

/// The currency of the campaigns, if all of them have terms and share one.
pub fn currency_of(state: &ApiState, campaigns: &BTreeSet<CampaignId>) -> Option<Currency> {
    let mut currencies = campaigns.iter().map(|&campaign| {
        let group = state.group_of(campaign)?;
        group.read(|group| group.campaign(campaign).map(|campaign| campaign.terms.currency))
    });
    let first = currencies.next()??;
    currencies.all(|currency| currency == Some(first)).then_some(first)
}

fn cost_of(costs: CostSum, currency: Currency) -> Option<Cost> {
    let money = |amount_micros| MoneyBody::from(Money { amount_micros, currency });
    Some(Cost {
        sum: money(costs.sum_micros),
        click_count: costs.count,
        average_cost_per_click: money(costs.average_micros()?),
    })
}
