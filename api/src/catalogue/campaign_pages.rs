//! Pages of campaigns, read from the local replicas of all groups.

use std::collections::BTreeMap;
use std::ops::Bound;

use clicktally_proto::delivery::CampaignState;
use clicktally_proto::identity::ids::{AdvertiserId, CampaignId};
use clicktally_raft_store::group::Group;
use clicktally_state::group_state::GroupState;

use super::campaign_view::CampaignView;
use super::fields::{PASSED_MAX, PageRequest};
use crate::access::principal::Advertisers;
use crate::request::page::{Limit, cut_page};
use crate::state::ApiState;

/// The campaigns of one page in order of their ids, and the cursor of the next page.
pub(crate) fn page_of(
    state: &ApiState,
    advertisers: &Advertisers,
    only: Option<CampaignState>,
    page: PageRequest,
) -> (Vec<CampaignView>, Option<String>) {
    let mut campaigns: BTreeMap<CampaignId, CampaignView> = BTreeMap::new();
    for group in &state.groups {
        campaigns.extend(some_campaigns(group, advertisers, only, page));
    }
    let mut campaigns: Vec<CampaignView> = campaigns.into_values().collect();
    let next_cursor = cut_page(&mut campaigns, page.limit, |last| last.campaign.terms.campaign_id.to_string());
    (campaigns, next_cursor)
}

/// The zone in which most of an advertiser's first page of campaigns is delivered.
pub(crate) fn usual_time_zone(state: &ApiState, advertiser: AdvertiserId) -> Option<String> {
    let page = PageRequest { after: 0, limit: Limit::STANDARD.max as usize };
    let (campaigns, _) = page_of(state, &Advertisers::only(advertiser), None, page);
    let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
    for delivery in campaigns.iter().filter_map(|campaign| campaign.delivery.as_ref()) {
        *zones.entry(delivery.local_time.zone()).or_default() += 1;
    }
    let usual = zones.into_iter().max_by_key(|(_, campaigns)| *campaigns)?;
    Some(usual.0.to_owned())
}

/// What a page may have of one group.
fn some_campaigns(
    group: &Group,
    advertisers: &Advertisers,
    only: Option<CampaignState>,
    page: PageRequest,
) -> Vec<(CampaignId, CampaignView)> {
    let (mut found, mut after) = (Vec::new(), page.after);
    let mut look_on = |state: &GroupState| {
        let mut passed = 0;
        let beyond = state.campaigns().range((Bound::Excluded(after), Bound::Unbounded));
        for (id, campaign) in beyond.take(PASSED_MAX) {
            (after, passed) = (*id, passed + 1);
            if advertisers.has(campaign.terms.advertiser_id)
                && only.is_none_or(|only| state.campaign_state(*id) == only)
            {
                found.extend(CampaignView::of(state, *id).map(|view| (*id, view)));
            }
            if found.len() == page.items_wanted() {
                return false;
            }
        }
        passed == PASSED_MAX
    };
    while group.read(&mut look_on) {}
    found
}
