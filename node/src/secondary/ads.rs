//! Copies the primary's catalogue of ads into a secondary's groups. Each group's leader copies that group.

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
    for CopiedAd { ad_id, campaign_id, handovers } in page.ads {
        let id_of = |text: String| TextId::of(text).map_err(JobError::halt);
        let left = handovers.into_iter().map(|(at_ms, from)| Ok((at_ms, id_of(from)?)));
        ads.push(NewAd {
            ad: id_of(ad_id)?,
            campaign: id_of(campaign_id)?,
            left: left.collect::<Result<_, JobError>>()?,
            expected_revision: None,
        });
    }
    ads.retain(|new| {
        group.read(|state| {
            state.ad(new.ad.id).is_none_or(|ad| ad.campaign_id != new.campaign.id)
                || state.handovers().of(new.ad.id).count() < new.left.len()
        })
    });
    if !ads.is_empty() {
        set_in_group(group, &ads).await.map_err(|problem| JobError::retry(problem.detail))?;
    }
    *cursor = page.next_ads.unwrap_or(*cursor);
    Ok(is_full)
}
