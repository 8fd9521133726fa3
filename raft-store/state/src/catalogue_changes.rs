//! The part of the catalogue that capture needs, in pages, for a node without a replica.
//!
//! A pass sends everything with a revision above the end of the previous pass. It ends at the oldest state that has
//! answered one of its pages, so any replica may answer any page.

use std::collections::BTreeMap;

use clicktally_proto::command::AdMove;
use clicktally_proto::identity::ids::{AdId, AdvertiserId, CampaignId};
use serde::{Deserialize, Serialize};

use crate::group_state::GroupState;

/// Target number of ads in a page. A page holds whole parts, and ends with the part that reaches this number.
pub const PAGE_ADS: usize = 20_000;

/// Replication position of a copy of one group's catalogue. The default is an empty copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeCursor {
    /// The copy has every change up to this revision.
    since: u64,
    /// An unfinished pass: the revision at which it ends, and its next part of the ads.
    pass: Option<(u64, u8)>,
}

impl ChangeCursor {
    pub fn is_in_pass(self) -> bool {
        self.pass.is_some()
    }
}

/// One page of catalogue changes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CatalogueChanges {
    pub owners: Vec<(CampaignId, AdvertiserId)>,
    pub ads: Vec<(AdId, CampaignId)>,
    /// Handovers of the ads in this page. They are sent separately, because release 0.4.0 must still decode the
    /// page.
    #[serde(skip)]
    pub handovers: Vec<AdMove>,
    #[serde(skip)]
    pub moves: Vec<AdMove>,
    /// The string ids of the campaigns that these ads have, or have left.
    pub texts: BTreeMap<CampaignId, String>,
    pub next: ChangeCursor,
}

impl GroupState {
    /// Whether the catalogue has changed since the cursor. Takes constant time.
    pub fn has_changes_after(&self, cursor: ChangeCursor) -> bool {
        cursor.is_in_pass() || cursor.since != self.newest_change()
    }

    /// Returns the next page after the cursor. It may read every ad and campaign, so call it on a clone of the state.
    pub fn changes_after(&self, cursor: ChangeCursor) -> CatalogueChanges {
        let ChangeCursor { since, pass } = cursor;
        let (end, first_part) = pass.unwrap_or((u64::MAX, 0));
        let end = end.min(self.newest_change());
        let mut page = CatalogueChanges { next: ChangeCursor { since: end, pass: None }, ..Default::default() };
        if pass.is_none() {
            let changed = self.campaigns().iter().filter(|(_, campaign)| campaign.revision > since);
            page.owners = changed.map(|(id, campaign)| (*id, campaign.terms.advertiser_id)).collect();
        }
        for (number, ads) in self.ads.parts_from(first_part) {
            if page.ads.len() >= PAGE_ADS {
                page.next = ChangeCursor { since, pass: Some((end, number)) };
                break;
            }
            page.ads.extend(ads.iter().filter(|(_, ad)| ad.revision > since).map(|(id, ad)| (*id, ad.campaign_id)));
        }
        page.handovers = page.ads.iter().flat_map(|(ad, _)| self.ad_history().handovers_of(*ad)).collect();
        page.moves = page.ads.iter().flat_map(|(ad, _)| self.ad_history().moves_of(*ad)).collect();
        let left = page.handovers.iter().chain(&page.moves).map(|left| left.from);
        for campaign in page.ads.iter().map(|(_, now)| *now).chain(left) {
            if let Some(text) = self.text_of(campaign) {
                page.texts.entry(campaign).or_insert_with(|| text.to_owned());
            }
        }
        page
    }

    fn newest_change(&self) -> u64 {
        self.newest_terms().max(self.ads.newest_revision())
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;
    use crate::ads::Ad;

    #[test]
    fn an_ad_that_changes_behind_a_pass_comes_with_the_next_one() {
        let mut state = GroupState::new(GroupId(0));
        for ad in 1..=30_000 {
            state.ads.restore(ad, Ad { campaign_id: 1, revision: 5 });
        }
        let first = state.changes_after(ChangeCursor::default());
        assert!(first.next.is_in_pass() && first.ads.contains(&(256, 1)));
        state.ads.restore(256, Ad { campaign_id: 2, revision: 9 });
        let second = state.changes_after(first.next);
        assert_eq!(first.ads.len() + second.ads.len(), 30_000);
        assert!(state.has_changes_after(second.next));
        let third = state.changes_after(second.next);
        assert_eq!(third.ads, [(256, 2)]);
        assert!(!state.has_changes_after(third.next));
    }
}
