//! Assigns ads to campaigns.

use clicktally_proto::command::{ADS_PER_COMMAND_MAX, AdEntry, AdMove, Outcome, Rejection};
use clicktally_proto::identity::shard_key::Partitioner;

use crate::group_state::GroupState;

impl GroupState {
    pub(super) fn set_ads(
        &mut self,
        index: u64,
        ads: &[AdEntry],
        handovers: &[AdMove],
        moves: &[AdMove],
    ) -> Result<Outcome, Rejection> {
        if ads.len() > ADS_PER_COMMAND_MAX {
            return Err(Rejection::Limit(format!("{ADS_PER_COMMAND_MAX} ads in one command")));
        }
        if ads.iter().any(|ad| ad.ad_id == 0 || ad.campaign_id == 0) {
            return Err(Rejection::ZeroId);
        }
        let partitioner = Partitioner::new(self.settings.map_or(1, |settings| settings.groups));
        if let Some(foreign) = ads.iter().find(|ad| partitioner.group_of_ad(ad.ad_id) != self.group) {
            return Err(Rejection::ForeignAd(foreign.ad_id));
        }
        self.ads.set(index, ads, handovers, moves)?;
        Ok(Outcome::AdsSet { revision: index })
    }
}
