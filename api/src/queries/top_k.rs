//! `GET /v1/ads/top_k` and its alias `popular_ads`: the ads with the most clicks in the last complete minutes. Some
//! minutes are ranked exactly, and a day within a bound (docs/decisions/071-top-ads-of-a-day.md).

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use clicktally_database::reports::sums::top_ads::{ListedAds, listed_ads, texts_of_ads};
use clicktally_database::reports::{Breakdown, ReportPage, ReportQuestion, WrittenMinutes};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::AdId;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::chosen_clicks::count_chosen;
use super::filter::{ClickFilter, FILTERS, filter_of, written_filter};
use super::finality::{Counted, Finality, Source, complete_to_ms, least_final, with_gaps, within_regions};
use super::minute_range::MinuteRange;
use super::plan::Plan;
use super::planned_rows::{campaigns_of, plan_of, source_of, subject_of, written_rows};
use super::ranking::{add, rank};
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, counts_unavailable, within};
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::{ParameterError, Parameters, refuse_unknown, whole_number};

/// Replicas keep windows for at least the allowed lateness.
pub const WINDOW_MINUTES_MAX: u32 = 15;
const APPROXIMATE_MINUTES_MAX: u32 = 24 * 60;
/// A minute that has no list yet is ranked while the question waits.
const LISTS_DEADLINE: Duration = Duration::from_secs(30);
pub const K_MAX: u32 = 1_000;
const K_DEFAULT: u32 = 100;

#[derive(Debug, Serialize, ToSchema)]
pub struct TopAds {
    pub window_minutes: u32,
    /// Inclusive. The window ends at the lowest watermark of all groups.
    pub from: String,
    /// Exclusive.
    pub to: String,
    pub k: u32,
    /// As it was asked for.
    pub approximate: bool,
    /// An ad has at least its `click_count`, and at most this many clicks more. One that is not shown has at most this
    /// many more than the last one. 0: the answer is exact.
    pub error_bound: u64,
    /// Which clicks are counted, such as `country:US,device_type:mobile`. Null: all.
    pub filter: Option<String>,
    pub ads: Vec<RankedAd>,
    pub as_of: String,
    #[serde(flatten)]
    pub finality: Finality,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct RankedAd {
    /// From 1.
    pub rank: usize,
    pub ad_id: String,
    pub click_count: u64,
}

/// List the most clicked ads
///
/// Ranks ads by their clicks in the latest complete minutes. Windows of up to 15 minutes are exact. With
/// `approximate=true` the window can be up to 1,440 minutes, and `error_bound` gives the maximum error.
#[utoipa::path(
    get, path = "/v1/ads/top_k", tag = "queries",
    params(
        ("window_minutes" = Option<u32>, Query, description = "1 to 15, default 1"),
        ("k" = Option<u32>, Query, description = "1 to 1,000, default 100"),
        ("approximate" = Option<bool>, Query, description = "true: the window may have up to 1,440 minutes, and no filter"),
        ("filter_id" = Option<String>, Query, description = "as for aggregated_count, and so are all other filters: country:US,device:mobile"),
    ),
    responses(
        (status = 200, body = TopAds),
        (status = 400, body = Problem),
        (status = 503, description = "Too many reads are in flight; or a minute of the window has left memory, and PostgreSQL cannot be reached or does not have it yet", body = Problem),
    )
)]
pub async fn top_k(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<TopAds>, Problem> {
    answer(state, tenant, &parameters, ["window_minutes", "k"]).await
}

/// List the most clicked ads (alias)
///
/// The same as `GET /v1/ads/top_k`, with `window_size` for `window_minutes` and `top_n` for `k`.
#[utoipa::path(
    get, path = "/v1/ads/popular_ads", tag = "queries",
    params(
        ("window_size" = Option<u32>, Query, description = "minutes, 1 to 15, default 1"),
        ("top_n" = Option<u32>, Query, description = "1 to 1,000, default 100"),
        ("approximate" = Option<bool>, Query, description = "true: the window may have up to 1,440 minutes, and no filter"),
        ("filter_id" = Option<String>, Query, description = "as for aggregated_count, and so are all other filters: country:US,device:mobile"),
    ),
    responses(
        (status = 200, body = TopAds),
        (status = 400, body = Problem),
        (status = 503, description = "Too many reads are in flight; or a minute of the window has left memory, and PostgreSQL cannot be reached or does not have it yet", body = Problem),
    )
)]
pub async fn popular_ads(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<TopAds>, Problem> {
    answer(state, tenant, &parameters, ["window_size", "top_n"]).await
}

/// `names`: those of the parameters for the minutes and for the number of ads.
async fn answer(
    state: Arc<ApiState>,
    tenant: Tenant,
    parameters: &Parameters,
    names: [&'static str; 2],
) -> Result<Json<TopAds>, Problem> {
    let started_ms = state.clock.now_ms();
    let question = TopKQuery::of(parameters, names).map_err(Problem::invalid)?;
    if question.is_approximate && tenant.0.is_some() {
        let detail = "approximate answers rank the ads of all advertisers: ask /v1/reports with dimensions=ad";
        return Err(Problem::new(ProblemKind::Forbidden, detail));
    }
    let lowest = state.groups.iter().map(|group| group.read(|state| state.watermark_ms())).min().unwrap_or(0);
    let to = Minute::of(lowest);
    let range = MinuteRange { from: Minute(to.0.saturating_sub(question.window_minutes)), to };
    let plan = plan_of(&state, range);
    let views = plan.views();
    let ranking = match question.filter.rule() {
        Some(rule) => {
            let found = count_chosen(&state, tenant, None, range, rule).await?;
            let ads = rank(found.clicks.into_iter().collect(), question.places());
            Ranking { ads, as_of_ms: Some(found.as_of_ms), ..Ranking::default() }
        }
        None => ranked_from_counts(&state, tenant, &question, &plan).await?,
    };
    let Ranking { ads, mut texts, error_bound, rows_read, batch_days, gaps, as_of_ms } = ranking;
    let ads = (1..).zip(ads).map(|(rank, (ad_id, click_count))| RankedAd {
        rank,
        ad_id: texts.remove(&ad_id).unwrap_or_else(|| state.written(ad_id)),
        click_count,
    });
    let windows = views.iter().flat_map(|view| view.windows.values());
    let marked_at = views.iter().flat_map(|view| view.marks.values()).map(|marked| marked.changed_at);
    let counted = Counted {
        state: with_gaps(least_final(views, range), &gaps, range),
        revision: windows.filter_map(|window| window.newest_revision()).chain(marked_at).max().unwrap_or(0),
        source: if as_of_ms.is_some() { Source::Archive } else { source_of(range, &batch_days) },
        rows_read,
    };
    Ok(Json(TopAds {
        window_minutes: question.window_minutes,
        from: format_time(range.from.start_ms()),
        to: format_time(range.to.start_ms()),
        k: question.k,
        approximate: question.is_approximate,
        error_bound,
        filter: written_filter(question.filter),
        as_of: format_time(within_regions(as_of_ms.unwrap_or_else(|| complete_to_ms(views)), views)),
        ads: ads.collect(),
        finality: Finality::of(views, range, counted, state.clock.now_ms().saturating_sub(started_ms)),
    }))
}

#[derive(Debug)]
struct TopKQuery {
    window_minutes: u32,
    k: u32,
    is_approximate: bool,
    filter: ClickFilter,
}

impl TopKQuery {
    fn of(parameters: &Parameters, [window, k]: [&'static str; 2]) -> Result<TopKQuery, String> {
        let text = |error: ParameterError| error.to_string();
        refuse_unknown(parameters, &[&[window, k, "approximate"][..], &FILTERS].concat()).map_err(text)?;
        let is_approximate = parameters.get("approximate").map_or(Ok(false), |value| value.parse());
        let is_approximate = is_approximate.map_err(|_| "approximate must be true or false")?;
        let filter = filter_of(parameters).map_err(|error| error.to_string())?;
        if is_approximate && filter != ClickFilter::default() {
            return Err(format!(
                "an approximate answer has no filters: ask for an exact one of up to {WINDOW_MINUTES_MAX} minutes"
            ));
        }
        let minutes_max = if is_approximate { APPROXIMATE_MINUTES_MAX } else { WINDOW_MINUTES_MAX };
        let window_minutes = whole_number(parameters, window, 1, minutes_max)
            .map_err(|error| format!("{error}; with approximate=true it may be up to {APPROXIMATE_MINUTES_MAX}"))?;
        Ok(TopKQuery {
            window_minutes,
            k: whole_number(parameters, k, K_DEFAULT, K_MAX).map_err(text)?,
            is_approximate,
            filter,
        })
    }

    fn places(&self) -> usize {
        usize::try_from(self.k).unwrap_or(usize::MAX)
    }
}

#[derive(Debug, Default)]
struct Ranking {
    /// Most clicks first.
    ads: Vec<(AdId, u64)>,
    /// Replicas forget the text of an ad together with its last window.
    texts: HashMap<AdId, String>,
    error_bound: u64,
    rows_read: u64,
    /// The first minute of each day whose rows the batch has restated.
    batch_days: BTreeSet<Minute>,
    gaps: Vec<Range<Minute>>,
    /// Set if the clicks themselves were read.
    as_of_ms: Option<UnixMillis>,
}

/// The question is a report by ad. If it is approximate, the minutes that no replica answers for come from the list of
/// each minute's top ads instead.
async fn ranked_from_counts(
    state: &ApiState,
    tenant: Tenant,
    question: &TopKQuery,
    plan: &Arc<Plan>,
) -> Result<Ranking, Problem> {
    let range = plan.range();
    let listed_before = if question.is_approximate { plan.shared_before() } else { range.from };
    let asked = ReportQuestion {
        subject: subject_of(tenant.0.map(|advertiser| campaigns_of(state, advertiser)), None),
        filter: question.filter.dimensions,
        breakdown: Breakdown { by_ad: true, ..Breakdown::default() },
        bounds: vec![listed_before, range.to],
        after: None,
        rows_max: usize::MAX,
    };
    let ReportPage { rows, rows_read, batch_days, billed_before, gaps, .. } =
        written_rows(state, plan, &asked, None).await?;
    let database = || configured(state.postgres.as_ref()).map_err(counts_unavailable);
    let by_list: Vec<Minute> = (range.from.0..listed_before.0).map(Minute).collect();
    let mut listed = ListedAds::default();
    if !by_list.is_empty() {
        let lists = listed_ads(database()?, &by_list);
        let _turn = state.heavy_reads.long_query_turn().await?;
        listed = within(LISTS_DEADLINE.max(state.query_deadline), lists).await.map_err(counts_unavailable)?;
    }
    let ListedAds { ads: listed, left_out_clicks: error_bound } = listed;
    let (plan, places) = (Arc::clone(plan), question.places());
    // Only clicks are summed: whole rows of a million ads would take too long.
    let count_and_rank = move || {
        let mut clicks = HashMap::new();
        plan.each_cell(&asked, billed_before, |_, id, cell| add(&mut clicks, id.ad_id, cell.clicks()));
        plan.each_mark(&asked, billed_before, |_, id, mark| {
            clicks.entry(id.ad_id).and_modify(|sum: &mut u64| *sum = sum.saturating_sub(mark.clicks));
        });
        rows.iter().for_each(|(key, counts)| add(&mut clicks, key.ad_id, counts.clicks));
        listed.iter().for_each(|(ad_id, (more, _))| add(&mut clicks, *ad_id, *more));
        let ads = rank(clicks, places);
        let in_lists: Vec<(AdId, Minute)> =
            ads.iter().filter_map(|(ad_id, _)| Some((*ad_id, listed.get(ad_id)?.1))).collect();
        let named = rows.into_iter().filter(|(_, counts)| !counts.ad_text.is_empty());
        let texts: HashMap<AdId, String> = named.map(|(key, counts)| (key.ad_id, counts.ad_text)).collect();
        (ads, texts, in_lists)
    };
    let (ads, mut texts, in_lists) = state.heavy_reads.run(count_and_rank).await?;
    if !in_lists.is_empty() {
        let named = texts_of_ads(database()?, &in_lists);
        texts.extend(within(state.query_deadline, named).await.map_err(counts_unavailable)?);
    }
    Ok(Ranking {
        ads,
        texts,
        error_bound,
        rows_read: rows_read + by_list.len() as u64,
        batch_days,
        gaps,
        as_of_ms: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(query: &str) -> Result<TopKQuery, String> {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        TopKQuery::of(
            &pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            ["window_minutes", "k"],
        )
    }

    #[test]
    fn only_an_approximate_answer_covers_a_day_and_it_has_no_filters() {
        assert_eq!(asked("approximate=true&window_minutes=1440").unwrap().window_minutes, 1_440);
        for (query, expected) in [
            ("window_minutes=16", "approximate=true"),
            ("approximate=true&window_minutes=1441", "from 1 to 1440"),
            ("approximate=yes", "true or false"),
            ("approximate=true&filter_country=US", "no filters"),
        ] {
            assert!(asked(query).unwrap_err().contains(expected), "{query}");
        }
    }
}
