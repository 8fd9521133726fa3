//! One look at everything that is shown live.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_proto::checkpoint::OutcomeCounts;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{CampaignId, NodeId};
use clicktally_proto::text::time::format_time;
use clicktally_state::catalogue::Campaign;
use serde::Serialize;
use utoipa::ToSchema;

use super::cluster_health::ClusterHealth;
use super::minute_totals::{MinuteTotal, MinuteTotals};
use super::shown_campaigns::{Spent, shown};
use crate::access::principal::Tenant;
use crate::budget::status::{BudgetStatus, budget_status};
use crate::cluster::cluster_view::{Outcomes, show_cluster};
use crate::problem::Problem;
use crate::queries::finality::greatest_staleness_ms;
use crate::queries::group_view::GroupView;
use crate::queries::top_k::{TopAds, top_k};
use crate::regions::region_status::{RegionStatus, region_statuses};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

/// How many ads and how many budgets an event has.
const ADS_SHOWN: &str = "10";
const BUDGETS_SHOWN: usize = 8;
/// The top ads are those of so many minutes that are over.
const TOP_ADS_MINUTES: &str = "5";

/// What is shown live, all of it as of one moment.
#[derive(Debug, Serialize, ToSchema)]
pub struct LiveFigures {
    /// Grows with every event of a node, and is the event's id.
    pub revision: u64,
    /// The node that answers, and its time.
    pub node: NodeId,
    pub at: String,
    /// Below this event time no more on-time clicks are expected.
    pub watermark: String,
    /// Every click that arrived before this is counted, unless it was late beyond the horizon.
    pub complete_to: String,
    /// Age of the oldest proof that a replica read here is current; null if one was never proven current.
    pub staleness_ms: Option<u64>,
    /// Over all shards, since the cluster's beginning.
    pub outcomes: Outcomes,
    /// The latest minutes, oldest first; the last one is not over.
    pub minutes: Vec<MinuteTotal>,
    /// As `GET /v1/ads/top_k` returns it, for 5 minutes. Null if it is in `missing`.
    pub top_ads: Option<TopAds>,
    /// Up to 8 campaigns: running ones beyond their budget, those with the most at risk, stopped ones beyond their
    /// budget, then those that have spent the most of their budgets.
    pub budgets: Vec<LiveBudget>,
    pub cluster: ClusterHealth,
    /// As `GET /v1/regions` lists them. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<RegionStatus>,
    /// What this event lacks, and why.
    pub missing: Vec<String>,
}

/// As `GET /v1/campaigns/{campaign_id}/budget` returns it.
#[derive(Debug, Serialize, ToSchema)]
pub struct LiveBudget {
    pub name: String,
    #[serde(flatten)]
    pub status: BudgetStatus,
}

impl LiveFigures {
    /// Takes the sums of minutes that are known already, and returns them with the new ones.
    pub async fn look(state: &Arc<ApiState>, revision: u64, totals: MinuteTotals) -> (LiveFigures, MinuteTotals) {
        let lowest = state.groups.iter().map(|group| group.read(|replica| replica.watermark_ms())).min().unwrap_or(0);
        let range = MinuteTotals::range(Minute::of(lowest));
        let views: Vec<GroupView> = state.groups.iter().map(|group| GroupView::of(group, range)).collect();
        let complete_to_ms = views.iter().map(|view| view.complete_to_ms).min().unwrap_or(0);
        let staleness_ms = greatest_staleness_ms(&views);
        let sum_up = move || {
            let mut totals = totals;
            (totals.of(&views, range), totals)
        };
        let (counted, top_ads, Json(cluster), budgets) = tokio::join!(
            state.heavy_reads.run(sum_up),
            top_k(State(Arc::clone(state)), Tenant::default(), top_ads_question()),
            show_cluster(State(Arc::clone(state))),
            budgets(state),
        );
        let mut missing = Vec::new();
        let mut miss = |part: &str, problem: Problem| missing.push(format!("{part}: {}", problem.detail));
        let top_ads = top_ads.map_err(|problem| miss("top_ads", problem)).ok().map(|Json(top_ads)| top_ads);
        let (minutes, totals) = counted.map_err(|problem| miss("minutes", problem)).unwrap_or_default();
        let budgets = budgets.map_err(|problem| miss("budgets", problem)).unwrap_or_default();
        let figures = LiveFigures {
            revision,
            node: state.node,
            at: format_time(state.clock.now_ms()),
            watermark: format_time(lowest),
            complete_to: format_time(complete_to_ms),
            staleness_ms,
            outcomes: outcomes(state).into(),
            minutes,
            top_ads,
            budgets,
            cluster: cluster.into(),
            regions: region_statuses(state),
            missing,
        };
        (figures, totals)
    }
}

fn top_ads_question() -> QueryParameters {
    let named = [("window_minutes", TOP_ADS_MINUTES), ("k", ADS_SHOWN)];
    QueryParameters(named.map(|(name, value)| (name.to_owned(), value.to_owned())).into())
}

fn outcomes(state: &ApiState) -> OutcomeCounts {
    state.groups.iter().map(|group| group.read(|replica| replica.outcomes())).sum()
}

/// A campaign that is deleted between the choice and the question is left out.
async fn budgets(state: &Arc<ApiState>) -> Result<Vec<LiveBudget>, Problem> {
    let catalogue = Arc::clone(state);
    let mut budgets = Vec::new();
    for campaign in state.heavy_reads.run(move || shown_campaigns(&catalogue)).await? {
        let name = state.group_of(campaign).and_then(|group| {
            group.read(|replica| replica.campaign(campaign).map(|campaign| campaign.terms.name.clone()))
        });
        let status =
            budget_status(State(Arc::clone(state)), Tenant::default(), PathText(state.written(campaign))).await;
        if let (Some(name), Ok(Json(status))) = (name, status) {
            budgets.push(LiveBudget { name, status });
        }
    }
    Ok(budgets)
}

/// Looks at every campaign.
fn shown_campaigns(state: &ApiState) -> Vec<CampaignId> {
    let most_at_risk = state.budget.most_at_risk(BUDGETS_SHOWN).into_iter().map(|campaign| campaign.campaign_id);
    let spent = state.groups.iter().flat_map(|group| {
        group.read(|replica| {
            let spent = |(&campaign_id, campaign): (&_, &Arc<Campaign>)| Spent {
                campaign_id,
                spent_micros: replica.spent_micros(campaign),
                budget_micros: campaign.terms.budget_micros,
            };
            replica.campaigns().iter().map(spent).collect::<Vec<_>>()
        })
    });
    shown(most_at_risk.collect(), spent.collect(), |campaign| is_running(state, campaign), BUDGETS_SHOWN)
}

/// Whether the campaign is active and has not ended.
fn is_running(state: &ApiState, campaign_id: CampaignId) -> bool {
    let now_ms = state.clock.now_ms();
    state.group_of(campaign_id).is_some_and(|group| {
        group.read(|replica| {
            let delivery =
                replica.campaign(campaign_id).and_then(|known| replica.delivery_of(campaign_id, known.revision));
            replica.campaign_state(campaign_id) == CampaignState::Active
                && delivery.is_none_or(|delivery| now_ms < delivery.ends_ms)
        })
    })
}
