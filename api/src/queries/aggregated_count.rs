//! `GET /v1/ads/{ad_id}/aggregated_count`: how often an ad was clicked in `[from, to)`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use clicktally_database::Database;
use clicktally_database::reports::newest_recalculation;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::ad_count::{AdCosts, AdCount, Asked};
use super::chosen_clicks::count_chosen;
use super::filter::{filter_of, written_filter};
use super::finality::{Counted, Finality, Source, complete_to_ms, least_final, only_complete, require_final};
use super::group_view::GroupView;
use super::history::{self, HistoryCount};
use super::minute_range::{MinuteRange, parse_range};
use super::minute_source::{EpochDay, Plan, plan};
use super::written_minutes::until_written;
use crate::access::principal::Tenant;
use crate::history_error::{HistoryError, configured, counts_unavailable, within};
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
    /// is nearly exact. Null if it is not known for the whole range: the batch answers a part, more than seven days
    /// come from PostgreSQL, or some rows were written by an earlier version.
    pub unique_users: Option<u64>,
    /// The sum of `cost_per_click` over the clicks that name one above zero. It is informative: invoices use the
    /// campaign's terms. Null if no click names one, if the batch answers a part, or if the campaigns' terms are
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
        ("from" = Option<String>, Query, description = "RFC 3339 or epoch seconds, at a full minute, inclusive"),
        ("to" = Option<String>, Query, description = "exclusive"),
        ("last_minutes" = Option<u32>, Query, description = "instead of from and to: this many full minutes before the current one"),
        ("filter_country" = Option<String>, Query, description = "ISO 3166-1, such as US; also: other, none"),
        ("filter_region" = Option<String>, Query, description = "ISO 3166-2, such as CA or US-CA. Finds a click without a region by its country"),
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
    let range = parse_range(&parameters, now_ms).map_err(|error| Problem::invalid(error.to_string()))?;
    let only_complete = only_complete(&parameters).map_err(Problem::invalid)?;
    state.require_own_id(&ad)?;
    let views: Vec<GroupView> = state.groups.iter().map(|group| GroupView::of(group, range)).collect();
    let (answer, as_of_ms) = if let Some(rule) = filter.rule() {
        let found = count_chosen(&state, tenant, Some(ad.id), range, rule).await?;
        (Answer::from_archive(found.clicks.get(&ad.id).copied().unwrap_or(0), range, views), found.as_of_ms)
    } else {
        let as_of_ms = complete_to_ms(&views);
        let asked = Asked { ad_id: ad.id, filter: filter.dimensions, tenant };
        (Answer::gather(&state, asked, range, views, now_ms).await?, as_of_ms)
    };
    let Answer { count, least_final, source, rows_read, views } = answer;
    if only_complete {
        require_final(least_final, &views, range)?;
    }
    let counted = Counted { state: least_final, revision: count.revision, source, rows_read };
    Ok(Json(AggregatedCount {
        ad_id: ad.written(),
        from: format_time(range.from.start_ms()),
        to: format_time(range.to.start_ms()),
        click_count: count.clicks,
        unique_users: count.users.as_ref().map(UserSketch::estimate),
        cost: count.costs.and_then(|costs| cost_of(&costs, currency_of(&state, &costs.campaigns)?)),
        filter: written_filter(filter),
        as_of: format_time(as_of_ms),
        finality: Finality::of(&views, range, counted, state.clock.now_ms().saturating_sub(now_ms)),
    }))
}

struct Answer {
    count: AdCount,
    least_final: WindowState,
    source: Source,
    rows_read: u64,
    views: Vec<GroupView>,
}

impl Answer {
    async fn gather(
        state: &Arc<ApiState>,
        asked: Asked,
        range: MinuteRange,
        views: Vec<GroupView>,
        now_ms: u64,
    ) -> Result<Answer, Problem> {
        let batch_days = finished_days(state, range, &views, now_ms).await.map_err(counts_unavailable)?;
        let plan = plan(range, &views, &batch_days);
        let tenant = asked.tenant;
        let source = Source::of(!plan.batch.is_empty(), !plan.state.is_empty() || plan.needs_stream_history());
        let covered = plan.state.iter().flat_map(|range| range.minutes());
        let minutes: Vec<Minute> = covered.chain(plan.lingering.iter().copied()).collect();
        let mut answer =
            Answer { count: AdCount::default(), least_final: WindowState::Final, source, rows_read: 0, views };
        if !minutes.is_empty() {
            let catalogue = Arc::clone(state);
            let read = move || answer.with_state(asked, &minutes, |campaign| catalogue.shows(tenant, campaign));
            answer = state.heavy_reads.run(read).await?;
        }
        if !plan.batch.is_empty() || plan.needs_stream_history() {
            within(state.query_deadline, answer.add_history(state, asked, &plan)).await.map_err(counts_unavailable)?;
        }
        Ok(answer)
    }

    fn from_archive(clicks: u64, range: MinuteRange, views: Vec<GroupView>) -> Answer {
        let least_final = least_final(&views, range);
        let count = AdCount { clicks, revision: 0, users: None, costs: None };
        Answer { count, least_final, source: Source::Archive, rows_read: 0, views }
    }

    /// Looks at every cell of these minutes.
    fn with_state(mut self, asked: Asked, minutes: &[Minute], shows: impl Fn(CampaignId) -> bool) -> Answer {
        for &minute in minutes {
            for view in self.views.iter().filter(|view| view.covers(minute)) {
                self.count.merge(view.count(minute, asked, &shows));
                self.least_final = self.least_final.min(view.state(minute));
            }
        }
        self
    }

    /// Begins again if final minutes were replaced in between, so that no answer has some of before and some of after.
    async fn add_history(&mut self, state: &ApiState, asked: Asked, plan: &Plan) -> Result<(), HistoryError> {
        let database = configured(state.postgres.as_ref())?;
        until_written(database, &plan.stream_history(), &self.views).await?;
        let of_state = (self.count.clone(), self.least_final);
        loop {
            let recalculation = newest_recalculation(database).await?;
            self.add_rows(state, database, asked, plan).await?;
            if newest_recalculation(database).await? == recalculation {
                return Ok(());
            }
            (self.count, self.least_final) = of_state.clone();
        }
    }

    async fn add_rows(
        &mut self,
        state: &ApiState,
        database: &Database,
        asked: Asked,
        plan: &Plan,
    ) -> Result<(), HistoryError> {
        for range in &plan.batch {
            self.add(history::batch_count(database, asked, *range).await?);
        }
        let minutes: usize = plan.history.iter().map(|range| range.minutes().count()).sum();
        for range in &plan.history {
            let mut old = history::stream_count(database, asked, *range).await?;
            if self.count.users.is_some() && minutes <= history::USER_MINUTES_MAX as usize {
                old.count.users = history::stream_users(database, asked, *range).await?;
            }
            self.add(old);
        }
        if plan.lingering.is_empty() {
            return Ok(());
        }
        for row in history::stream_rows(database, asked, &plan.lingering).await? {
            let group = usize::from(state.partitioner.group(row.campaign_id).0);
            // A minute that its own group still covers was already counted from there.
            if self.views.get(group).is_some_and(|view| view.covers(row.minute)) {
                continue;
            }
            self.add(HistoryCount { count: row.count, state: row.state, rows_read: 1 });
        }
        Ok(())
    }

    fn add(&mut self, HistoryCount { count, state, rows_read }: HistoryCount) {
        self.count.merge(count);
        self.least_final = self.least_final.min(state);
        self.rows_read += rows_read;
    }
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

fn cost_of(costs: &AdCosts, currency: Currency) -> Option<Cost> {
    let money = |amount_micros| MoneyBody::from(Money { amount_micros, currency });
    Some(Cost {
        sum: money(costs.sum.sum_micros),
        click_count: costs.sum.count,
        average_cost_per_click: money(costs.sum.average_micros()?),
    })
}

/// A batch run covers a day that is over, so a question about today never waits for PostgreSQL. If PostgreSQL cannot be
/// reached and the replicas hold every minute, they answer alone.
async fn finished_days(
    state: &ApiState,
    range: MinuteRange,
    views: &[GroupView],
    now_ms: u64,
) -> Result<BTreeSet<EpochDay>, HistoryError> {
    let Some(database) = &state.postgres else { return Ok(BTreeSet::new()) };
    if EpochDay::of(range.from).end().start_ms() > now_ms {
        return Ok(BTreeSet::new());
    }
    match within(state.query_deadline, history::batch_days(database, range)).await {
        Ok(days) => Ok(days),
        Err(_) if !plan(range, views, &BTreeSet::new()).needs_stream_history() => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}
