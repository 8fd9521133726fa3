//! What capture needs of the catalogue, on a node without a replica. It is about a second old.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_capture::click_fields::IncomingClick;
use clicktally_proto::ad_history::{AdHistory, Made, UnknownPayer};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{AdId, AdvertiserId, CampaignId};
use clicktally_state::catalogue_changes::CatalogueChanges;
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// How long a click for an unknown ad waits for a newer copy.
const REFRESH_DEADLINE: Duration = Duration::from_millis(500);
/// An older copy shows that the cluster does not answer, so no click waits.
const ANSWERED_WITHIN: Duration = Duration::from_secs(3);

/// The limits of the groups' catalogues bound it.
#[derive(Debug, Default)]
pub struct CatalogueCopy {
    copied: RwLock<Copied>,
    /// When the newest complete copy was asked for.
    asked: watch::Sender<Option<Instant>>,
    wanted: Notify,
}

#[derive(Debug, Default)]
struct Copied {
    owners: BTreeMap<CampaignId, AdvertiserId>,
    ads: BTreeMap<AdId, CampaignId>,
    history: AdHistory,
    texts: BTreeMap<CampaignId, String>,
}

impl CatalogueCopy {
    pub fn apply(&self, changes: CatalogueChanges) {
        let mut copied = self.copied.write();
        copied.owners.extend(changes.owners);
        copied.ads.extend(changes.ads);
        copied.history.handovers.extend(changes.handovers);
        // Each group has kept its own bounds, so the recent moves of all groups may exceed those of one.
        copied.history.add_moves(&changes.moves);
        copied.texts.extend(changes.texts);
    }

    /// Call it once everything that was asked for at that time is applied.
    pub fn note_complete(&self, asked: Instant) {
        self.asked.send_replace(Some(asked));
    }

    /// Ends when a click waits for a newer copy.
    #[clicktally_proto::boxed]
    pub async fn until_wanted(&self) {
        self.wanted.notified().await;
    }

    /// Whether the click would be refused, although its ad may have been created a moment ago.
    pub(crate) fn lacks_ad_of(&self, click: &IncomingClick<'_>) -> bool {
        let ad = click.ad_id.as_deref().filter(|_| click.campaign_id.is_none());
        ad.and_then(|ad| TextId::of(ad).ok()).is_some_and(|ad| !self.copied.read().ads.contains_key(&ad.id))
    }

    /// Waits briefly for a copy that is newer than this call.
    pub(crate) async fn refresh(&self) {
        let (now, mut asked) = (Instant::now(), self.asked.subscribe());
        let is_answered = asked.borrow().is_some_and(|at| at + ANSWERED_WITHIN > now);
        if is_answered {
            self.wanted.notify_one();
            let _ = timeout(REFRESH_DEADLINE, asked.wait_for(|at| *at >= Some(now))).await;
        }
    }

    pub(super) fn campaign_of_click(
        &self,
        ad: AdId,
        time_ms: UnixMillis,
        made: Made,
    ) -> Result<Option<TextId>, UnknownPayer> {
        let copied = self.copied.read();
        let id = copied.history.former_campaign(ad, time_ms, made)?.or(copied.ads.get(&ad).copied());
        Ok(id.map(|id| TextId { id, text: copied.texts.get(&id).cloned().unwrap_or_default() }))
    }

    pub(super) fn owner_of(&self, campaign: CampaignId) -> Option<AdvertiserId> {
        self.copied.read().owners.get(&campaign).copied()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use clicktally_state::catalogue_changes::ChangeCursor;
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_click_for_a_new_ad_waits_for_a_copy_that_is_newer_than_the_click() {
        let copy = CatalogueCopy::default();
        let click = IncomingClick { ad_id: Some("7".into()), ..IncomingClick::default() };
        assert!(copy.lacks_ad_of(&click));
        assert!(copy.refresh().now_or_never().is_some(), "no click waits for a cluster that does not answer");

        let before = Instant::now() - Duration::from_millis(1);
        copy.note_complete(before);
        let mut refresh = pin!(copy.refresh());
        assert!(refresh.as_mut().now_or_never().is_none());
        assert!(copy.until_wanted().now_or_never().is_some());
        copy.note_complete(before);
        assert!(refresh.as_mut().now_or_never().is_none(), "that copy was asked for before the click");

        let (owners, texts, next) = (Vec::new(), BTreeMap::new(), ChangeCursor::default());
        copy.apply(CatalogueChanges { owners, ads: vec![(7, 1)], texts, next, ..Default::default() });
        copy.note_complete(Instant::now());
        assert!(refresh.now_or_never().is_some());
        assert!(!copy.lacks_ad_of(&click));
    }
}
