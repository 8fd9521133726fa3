//! What capture needs of the catalogue, on a node without a replica. It is about a second old.

use std::collections::BTreeMap;

use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{AdId, AdvertiserId, CampaignId};
use clicktally_state::catalogue_changes::CatalogueChanges;
use parking_lot::RwLock;

/// The limits of the groups' catalogues bound it.
#[derive(Debug, Default)]
pub struct CatalogueCopy(RwLock<Copied>);

#[derive(Debug, Default)]
struct Copied {
    owners: BTreeMap<CampaignId, AdvertiserId>,
    ads: BTreeMap<AdId, CampaignId>,
    texts: BTreeMap<CampaignId, String>,
}

impl CatalogueCopy {
    pub fn apply(&self, changes: CatalogueChanges) {
        let mut copied = self.0.write();
        copied.owners.extend(changes.owners);
        copied.ads.extend(changes.ads);
        copied.texts.extend(changes.texts);
    }

    pub(super) fn campaign_of_ad(&self, ad: AdId) -> Option<TextId> {
        let copied = self.0.read();
        let id = *copied.ads.get(&ad)?;
        Some(TextId { id, text: copied.texts.get(&id).cloned().unwrap_or_default() })
    }

    pub(super) fn owner_of(&self, campaign: CampaignId) -> Option<AdvertiserId> {
        self.0.read().owners.get(&campaign).copied()
    }
}
