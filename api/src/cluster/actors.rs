//! `GET /v1/cluster/actors`: where an ad is counted, and where its campaign's budget is kept.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use clicktally_ports::OwnShard;
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::identity::ids::{AdId, CampaignId, NodeId};
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::hot_keys::newest_windows;
use crate::problem::{Problem, ProblemKind};
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

#[derive(Debug, Serialize, ToSchema)]
pub struct AdActors {
    pub ad_id: String,
    /// One for each salt. The id of a click decides which of them counts it.
    pub aggregators: Vec<Aggregator>,
    /// The seconds that `recent_clicks` covers.
    pub recent_s: u64,
    pub budget: BudgetActor,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Aggregator {
    pub salt: u16,
    /// The shard that hosts it, and the partition of the raw topic.
    pub shard: u16,
    /// The owner of the shard; null if it has none.
    pub node: Option<NodeId>,
    /// Grows with each new owner.
    pub epoch: u64,
    /// Valid and invalid ones, in any campaign. Only the owner knows them, so this is null on other nodes. It is also
    /// null for a shard that has just moved, or is very busy.
    pub recent_clicks: Option<u64>,
}

/// Every node that answers budget checks has an actor for the campaign, which reads that node's replica of the group.
#[derive(Debug, Serialize, ToSchema)]
pub struct BudgetActor {
    /// Null if neither the request, the catalogue nor a recent click names the ad's campaign.
    pub campaign_id: Option<String>,
    /// The Raft group that keeps the campaign's spend, and its leader.
    pub group: u16,
    pub leader: Option<NodeId>,
    /// The node that answers, whose actor this is.
    pub node: NodeId,
    /// The reason of its last decision, and since when that holds. Null if it has had no check lately.
    pub reason: Option<String>,
    pub since: Option<String>,
}

/// List the actors of an ad
///
/// Returns the 16 aggregators that count an ad, each with its shard and owner, and the budget actor of its campaign.
#[utoipa::path(
    get, path = "/v1/cluster/actors", tag = "operations",
    params(
        ("ad_id" = String, Query),
        ("campaign_id" = Option<String>, Query, description = "default: that of the ad's recent clicks, or else of the catalogue"),
    ),
    responses(
        (status = 200, body = AdActors),
        (status = 400, body = Problem),
        (status = 404, description = "The cluster has several groups, and the ad's campaign is unknown", body = Problem),
    )
)]
pub async fn show_actors(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<AdActors>, Problem> {
    refuse_unknown(&parameters, &["ad_id", "campaign_id"])?;
    let named = |field| parameters.get(field).map(|id| text_id(field, id)).transpose().map_err(Problem::invalid);
    let ad = named("ad_id")?.ok_or_else(|| Problem::invalid("ad_id is missing: name the ad"))?;
    let given = named("campaign_id")?;
    let campaign = match &given {
        Some(campaign) => Some(campaign.id),
        None => clicked_campaign(&state, ad.id).await?.or_else(|| Some(state.campaign_of_ad(ad.id)?.id)),
    };
    let only_group = (state.partitioner.groups() == 1).then_some(GroupId(0));
    let group = campaign.map(|campaign| state.partitioner.group(campaign)).or(only_group);
    let group = group.and_then(|group| state.groups.get(usize::from(group.0))).ok_or_else(|| {
        let detail =
            format!("neither the catalogue nor a recent click has the ad {}: give its campaign_id", ad.written());
        Problem::new(ProblemKind::NotFound, detail)
    })?;

    let shards = Vec::from_iter(ShardId::of_group(group.id()));
    let recent = Vec::from_iter(shards.iter().map(|shard| state.shards.recent_cells(*shard, state.clock.monotonic())));
    let count = move || Vec::from_iter(recent.iter().map(|blocks| clicks_in(blocks.as_deref()?, ad.id)));
    let recent = state.heavy_reads.run(count).await?;
    let aggregator = |(shard, recent_clicks): (ShardId, Option<u64>)| {
        let (node, epoch) =
            group.read(|state| state.shard(shard).map_or((None, 0), |entry| (entry.owner, entry.epoch.0)));
        Aggregator { salt: shard.salt(), shard: shard.0, node, epoch, recent_clicks }
    };
    let last = campaign.and_then(|campaign| state.budget.last_decisions(campaign).first().copied());
    Ok(Json(AdActors {
        ad_id: ad.written(),
        aggregators: shards.into_iter().zip(recent).map(aggregator).collect(),
        recent_s: OwnShard::RECENT.as_secs(),
        budget: BudgetActor {
            campaign_id: given.map(|given| given.written()).or_else(|| Some(state.written(campaign?))),
            group: group.id().0,
            leader: group.leader(),
            node: state.node,
            reason: last.map(|last| last.reason.to_owned()),
            since: last.map(|last| format_time(last.since_ms)),
        },
    }))
}

async fn clicked_campaign(state: &ApiState, ad: AdId) -> Result<Option<CampaignId>, Problem> {
    let windows = Vec::from_iter(state.groups.iter().flat_map(|group| newest_windows(group)));
    let find = move || windows.iter().rev().find_map(|window| Some(window.cells_of_ad(ad).next()?.0.campaign_id));
    state.heavy_reads.run(find).await
}

fn clicks_in(blocks: &[CellBlock], ad: AdId) -> Option<u64> {
    let mut clicks = 0;
    for block in blocks {
        for window in block.unpack_windows().ok()? {
            let own = window.deltas().filter(|cell| cell.key.id.ad_id == ad);
            clicks += own.map(|cell| cell.counts.clicks + cell.counts.invalid_clicks).sum::<u64>();
        }
    }
    Some(clicks)
}

#[cfg(test)]
mod tests {
    use clicktally_proto::counts::cell_counts::{CellId, Counts};
    use clicktally_proto::counts::window_cells::WindowCells;

    use super::*;

    #[test]
    fn recent_clicks_are_those_of_the_ad_in_all_campaigns_with_the_invalid_ones() {
        let mut window = WindowCells::default();
        for (campaign, ad, clicks) in [(1, 7, 2), (1, 8, 10), (2, 7, 100)] {
            window.push(CellId::plain(campaign, ad), Counts { clicks, invalid_clicks: 1, ..Counts::default() });
        }
        let blocks = vec![CellBlock::pack_compactly(&[window]); 2];
        assert_eq!([7, 8, 9].map(|ad| clicks_in(&blocks, ad)), [208, 22, 0].map(Some));
    }
}
