//! A click as the rules see it, and its subject.

use clicktally_proto::charge::Charge;
pub use clicktally_proto::click::publisher::publisher_of;
use clicktally_proto::click::shared_id::is_placeholder;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use twox_hash::XxHash64;

use crate::reason::Reason;

/// Subjects are divided into so many slices. Tables and their bounds are per slice, so a verdict does not depend on
/// which slices share a scorer or a thread.
pub const SLICES: u16 = 16;

/// A borrowed click. A string that the click lacks is empty.
#[derive(Clone, Copy, Default)]
pub struct Sighting<'a> {
    pub click_id: u64,
    pub event_time_ms: UnixMillis,
    pub ingest_time_ms: UnixMillis,
    pub campaign_id: u64,
    pub ad_id: u64,
    pub shard: u32,
    /// The offset of the click's record in the raw log.
    pub offset: u64,
    /// No rule reads it. A finding carries it.
    pub charge: Option<Charge>,
    pub evidence: u32,
    /// What capture found while it only observed.
    pub suspected: Option<Reason>,
    /// What capture left in place of the address, or 0: see [`crate::sender`].
    pub sender_tag: u64,
    pub source: &'a str,
    pub publisher: &'a str,
    pub user_id: &'a str,
    pub ip_address: &'a str,
    pub user_agent: &'a str,
    pub country: &'a str,
}

impl Sighting<'_> {
    /// The hash of the user id, or else of the address with the agent. User ids of different sources are different
    /// users. A sender tag stands for an address with its agent. A click with none of these is its own subject.
    pub fn subject(&self) -> u64 {
        match (if self.has_user() { self.user_id } else { "" }, self.ip_address) {
            ("", "") if self.sender_tag != 0 && !is_broken("refusal-hides-flood") => {
                XxHash64::oneshot(3, &self.sender_tag.to_le_bytes())
            }
            ("", "") => XxHash64::oneshot(0, &self.click_id.to_le_bytes()),
            ("", address) => hash(hash(1, address), self.user_agent),
            (user, _) => hash(hash(2, self.source), user),
        }
    }

    /// False also for a placeholder that many people share, such as the zeros of a device that refuses tracking.
    pub fn has_user(&self) -> bool {
        !is_placeholder(self.user_id.as_bytes())
    }
}

pub(crate) fn slice_of(subject: u64) -> u16 {
    (subject >> (u64::BITS - SLICES.ilog2())) as u16
}

pub(crate) fn hash(seed: u64, text: &str) -> u64 {
    XxHash64::oneshot(seed, text.as_bytes())
}

pub(crate) fn fingerprint(click_id: u64, campaign_id: u64) -> u64 {
    XxHash64::oneshot(campaign_id, &click_id.to_le_bytes())
}
