//! Whether a verdict applies to a click, and which of several is in force.

use bytes::{Buf, BufMut};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

/// Number of verdicts in a page, which is about what one lookup reads from disk. The in-memory index takes 32 bytes per
/// page.
const VERDICTS_PER_PAGE: usize = 64;

/// A verdict without its texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RankedVerdict {
    pub click_id: u64,
    pub campaign_id: Option<CampaignId>,
    pub shard: Option<u32>,
    pub event_time_ms: UnixMillis,
    pub traffic: TrafficClass,
    pub tier: VerdictTier,
    pub decided_at_ms: UnixMillis,
    /// Position of the verdict in the topic's order, which breaks ties.
    pub sequence: u64,
}

impl RankedVerdict {
    /// The size of what [`RankedVerdict::put`] writes.
    pub const BYTES: usize = 5 * 8 + 3 * 4 + 1;

    pub fn of(verdict: &Verdict, sequence: u64) -> RankedVerdict {
        RankedVerdict {
            click_id: verdict.click_id,
            campaign_id: Some(verdict.campaign_id).filter(|id| *id != 0),
            shard: verdict.shard,
            event_time_ms: verdict.event_time_ms,
            traffic: verdict.traffic(),
            tier: verdict.tier(),
            decided_at_ms: verdict.decided_at_ms,
            sequence,
        }
    }

    /// Whether the verdict can decide a click's validity. False for an observe-only mark: it changes no money, and
    /// hides no verdict that does.
    pub fn decides(&self) -> bool {
        !self.traffic.is_observed() || is_broken("observed-mark-billed")
    }

    /// The verdict's precedence. Among a click's verdicts, the highest rank counts.
    pub(crate) fn rank(&self) -> ((VerdictTier, UnixMillis), u64) {
        if is_broken("first-verdict-stands") {
            return ((VerdictTier::Unspecified, 0), u64::MAX - self.sequence);
        }
        let is_promoted = self.tier == VerdictTier::Nightly && is_broken("nightly-billed-as-review");
        let tier = if is_promoted { VerdictTier::Review } else { self.tier };
        (Verdict::rank(tier, self.decided_at_ms), self.sequence)
    }

    /// Whether the verdict applies to a click that has its click id. Any campaign or shard that it names must be the
    /// click's.
    pub fn applies_to(&self, campaign_id: CampaignId, shard: ShardId) -> bool {
        (self.campaign_id.is_none_or(|named| named == campaign_id) || is_broken("verdict-bills-other-campaign"))
            && self.shard.is_none_or(|named| named == u32::from(shard.0))
    }

    /// The verdict in force for a click of this campaign and shard. All candidates must have the click's id.
    pub fn in_force(
        candidates: impl Iterator<Item = RankedVerdict>,
        campaign_id: CampaignId,
        shard: ShardId,
    ) -> Option<RankedVerdict> {
        candidates
            .filter(|verdict| verdict.decides() && verdict.applies_to(campaign_id, shard))
            .max_by_key(RankedVerdict::rank)
    }

    /// Appends the verdict in an encoding for temporary files, which may change with every build.
    pub fn put(&self, bytes: &mut Vec<u8>) {
        let campaign_id = self.campaign_id.unwrap_or(0);
        for number in [self.click_id, campaign_id, self.event_time_ms, self.decided_at_ms, self.sequence] {
            bytes.put_u64_le(number);
        }
        bytes.put_u32_le(self.shard.unwrap_or(0));
        bytes.put_u8(self.shard.is_some().into());
        bytes.put_i32_le(self.traffic.into());
        bytes.put_i32_le(self.tier.into());
    }

    /// Cuts verdicts that are sorted by click id into pages for a file. All verdicts with one id are in one page.
    pub fn pages(mut sorted: &[RankedVerdict]) -> impl Iterator<Item = &[RankedVerdict]> {
        std::iter::from_fn(move || {
            let last_id = sorted.get(VERDICTS_PER_PAGE - 1).or(sorted.last())?.click_id;
            sorted.split_off(..sorted.partition_point(|verdict| verdict.click_id <= last_id))
        })
    }

    /// The inverse of [`RankedVerdict::put`], for any number of verdicts.
    pub fn all_in(bytes: &[u8]) -> impl Iterator<Item = RankedVerdict> {
        bytes.chunks(RankedVerdict::BYTES).map(|mut bytes| {
            let [click_id, campaign_id, event_time_ms, decided_at_ms, sequence] = [(); 5].map(|()| bytes.get_u64_le());
            let (shard, has_shard) = (bytes.get_u32_le(), bytes.get_u8() != 0);
            RankedVerdict {
                click_id,
                campaign_id: Some(campaign_id).filter(|id| *id != 0),
                shard: has_shard.then_some(shard),
                event_time_ms,
                traffic: TrafficClass::try_from(bytes.get_i32_le()).unwrap_or(TrafficClass::Unspecified),
                tier: VerdictTier::try_from(bytes.get_i32_le()).unwrap_or(VerdictTier::Unspecified),
                decided_at_ms,
                sequence,
            }
        })
    }
}
