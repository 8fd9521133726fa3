//! Copies the primary's catalogue of ads into a secondary's groups. Each group's leader copies that group.

use std::collections::BTreeMap;

use clicktally_api::catalogue::ads::{ITEMS_MAX, NewAd, set_in_group};
use clicktally_api::regions::region_sync::{AdCursor, CopiedAd, SyncQuestion};
use clicktally_proto::identity::id_text::TextId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::job::JobError;

use super::primary::PrimaryClient;

/// Copies one page, and moves the cursor past it. Returns whether more may follow.
pub(super) async fn copy_page(primary: &PrimaryClient, group: &Group, cursor: &mut AdCursor) -> Result<bool, JobError> {
    if !group.is_leader() {
        return Ok(false);
    }
    let page = primary.sync(&SyncQuestion { ads_after: Some(*cursor), ..SyncQuestion::default() }).await?;
    // The next leader may have copied a later change meanwhile.
    if !group.is_leader() {
        return Ok(false);
    }
    let is_full = page.ads.len() >= ITEMS_MAX;
    let mut ads = Vec::new();
    let id_of = |text: String| TextId::of(text).map_err(JobError::halt);
    let left = |campaigns: BTreeMap<u64, String>| -> Result<Vec<(u64, TextId)>, JobError> {
        campaigns.into_iter().map(|(at_ms, from)| Ok((at_ms, id_of(from)?))).collect()
    };
    for CopiedAd { ad_id, campaign_id, handovers, moves } in page.ads {
        let (ad, campaign) = (id_of(ad_id)?, id_of(campaign_id)?);
        ads.push(NewAd { ad, campaign, handovers: left(handovers)?, moves: left(moves)?, expected_revision: None });
    }
    ads.retain(|new| {
        group.read(|state| {
            let last_move_ms = state.ad_history().moves_of(new.ad.id).next_back().map(|moved| moved.at_ms);
            state.ad(new.ad.id).is_none_or(|ad| ad.campaign_id != new.campaign.id)
                || state.ad_history().handovers_of(new.ad.id).count() < new.handovers.len()
                || last_move_ms < new.moves.last().map(|(at_ms, _)| *at_ms)
        })
    });
    if !ads.is_empty() {
        set_in_group(group, &ads).await.map_err(|problem| JobError::retry(problem.detail))?;
    }
    *cursor = page.next_ads.unwrap_or(*cursor);
    Ok(is_full)
}
