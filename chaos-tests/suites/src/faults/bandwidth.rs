//! Connections between nodes are narrow, as on a link that a backup fills.

use std::num::NonZeroU32;

use crate::own_cluster::OwnCluster;
use crate::peer_links::LinkQuality;

const BYTES_PER_S: u32 = 500_000;

pub(super) fn inject(own: &mut OwnCluster) {
    own.links.set_everywhere(LinkQuality { bytes_per_s: NonZeroU32::new(BYTES_PER_S), ..LinkQuality::default() });
}
