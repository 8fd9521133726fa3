//! What the ad servers of all hosts hold of their budgets, by the answers that they got. It knows no replica.

use std::collections::BTreeMap;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::lease::LeaseToken;
use clicktally_proto::money::Micros;

use crate::edition::{Edition, Story};
use crate::random::Stream;

/// In this many of a thousand clusters, ad servers lease.
const LEASING: u64 = 500;

pub(super) struct LeaseBook {
    /// For all choices of the ad servers.
    pub(super) random: Stream,
    /// The leases that were granted, and that no ad server has begun to settle.
    held: BTreeMap<LeaseToken, Micros>,
}

/// Whether its ad server may still spend it at this true time.
pub(super) fn lives(lease: &LeaseToken, now_ms: UnixMillis) -> bool {
    now_ms < lease.id.ends_s * 1_000
}

impl LeaseBook {
    /// `None`: no ad server leases in this story.
    pub(super) fn draw(story: Story) -> Option<LeaseBook> {
        let mut random = story.seed.stream("lease holders");
        let is_leasing = story.edition >= Edition::LEASE_HOLDERS && random.permille(LEASING);
        is_leasing.then(|| LeaseBook { random, held: BTreeMap::new() })
    }

    pub(super) fn hold(&mut self, lease: LeaseToken, amount_micros: Micros) {
        self.held.insert(lease, amount_micros);
    }

    pub(super) fn give_up(&mut self, lease: &LeaseToken) {
        self.held.remove(lease);
    }

    /// What all ad servers may spend for a campaign at this true time.
    pub(super) fn held_micros(&self, campaign_id: CampaignId, now_ms: UnixMillis) -> Micros {
        let held = self.held.iter().filter(|(lease, _)| lease.campaign_id == campaign_id && lives(lease, now_ms));
        held.map(|(_, amount_micros)| amount_micros).sum()
    }
}
