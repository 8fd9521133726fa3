//! A campaign as a replica has it, all of it read at once.

use std::sync::Arc;

use axum::http::StatusCode;
use clicktally_proto::command::StateAuthor;
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_state::catalogue::Campaign;
use clicktally_state::group_state::GroupState;

use super::campaign_body::{CampaignOutput, Plan, planned_of};
use super::etag::{Tagged, tagged};
use crate::problem::{Problem, ProblemKind};
use crate::state::ApiState;

pub(crate) struct CampaignView {
    pub(crate) campaign: Arc<Campaign>,
    /// `None`: the campaign is always shown.
    pub(super) delivery: Option<Arc<Delivery>>,
    pub(super) planned: Vec<Plan>,
    pub(crate) state: CampaignState,
    /// Who has stopped the campaign, if that is known.
    pub(super) author: Option<Arc<StateAuthor>>,
    /// After an edit: what it has done to the plans, for the answer's `warnings`.
    pub(super) plan_notes: Vec<String>,
}

impl CampaignView {
    pub(super) fn of(state: &GroupState, campaign_id: CampaignId) -> Option<CampaignView> {
        let campaign = Arc::clone(state.campaign(campaign_id)?);
        let delivery = state.delivered(campaign_id).map(|delivered| Arc::clone(&delivered.delivery));
        Some(CampaignView {
            campaign,
            delivery,
            planned: planned_of(state, campaign_id),
            state: state.campaign_state(campaign_id),
            author: state.state_author(campaign_id).cloned(),
            plan_notes: Vec::new(),
        })
    }

    pub(super) fn look_up(api: &ApiState, campaign_id: CampaignId) -> Option<CampaignView> {
        api.group_of(campaign_id)?.read(|state| CampaignView::of(state, campaign_id))
    }

    pub(super) fn output(&self, api: &ApiState) -> CampaignOutput {
        let (delivery, author) = (self.delivery.as_deref(), self.author.as_deref());
        CampaignOutput::of(&self.campaign, delivery, &self.planned, self.state, author, |id| api.written(id))
    }

    pub(super) fn answer(&self, api: &ApiState, status: StatusCode) -> Tagged<CampaignOutput> {
        tagged(status, self.campaign.revision, self.output(api))
    }
}

pub(crate) fn unknown(campaign_id: &str) -> Problem {
    Problem::new(ProblemKind::NotFound, format!("campaign {campaign_id} does not exist"))
}
