//! Regions: each one's range of worker ids, and the heartbeats that tell the primary how complete a secondary is.
//!
//! A secondary writes a heartbeat into each partition of its raw topic. The mirror keeps the order of a partition. So
//! the primary has read every earlier click of that partition when it reads the heartbeat. Each heartbeat also names an
//! earlier one. If the primary has not read that one, the mirror has skipped records.

use prost::Message;
use serde::{Deserialize, Serialize};

use crate::account::LateCharge;
use crate::event_time::{Minute, UnixMillis};
use crate::fault::is_broken;
use crate::identity::ids::{CampaignId, WORKERS_MAX};
use crate::varint;

pub const REGION_NUMBER_MAX: u8 = 7;
/// The worker ids of one region.
pub const REGION_WORKERS: u16 = WORKERS_MAX / (REGION_NUMBER_MAX as u16 + 1);
/// The regions that a group remembers, including those that it no longer waits for.
pub const REGIONS_MAX: usize = 16;
pub const SETTINGS_BYTES_MAX: usize = 1_024;
const NAME_BYTES_MAX: usize = 32;
const GAPS_MAX: usize = 16;
/// The field of a `ClickBatch` that holds a heartbeat.
pub(crate) const HEARTBEAT_FIELD: u32 = 102;

/// Names appear in metrics, terminals and the settings of the mirror, and need no quoting there.
pub fn is_region_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}

/// Maps a worker id that a cluster has leased into the range of its region. Two leases may map to one id, so the later
/// holder must check that, and lease again.
pub fn worker_in_region(number: u8, leased: u16) -> u16 {
    assert!(number <= REGION_NUMBER_MAX, "region {number} has no worker ids");
    let first = if is_broken("region-workers-shared") { 0 } else { u16::from(number) * REGION_WORKERS };
    first + leased % REGION_WORKERS
}

/// `RegionHeartbeat` of `schema/click.proto`. All times are those of the secondary's log.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Heartbeat {
    #[prost(string, tag = "1")]
    pub region: String,
    #[prost(uint32, tag = "2")]
    pub number: u32,
    #[prost(uint32, tag = "3")]
    pub groups: u32,
    /// What the primary compares with its own settings. No secrets.
    #[prost(string, tag = "4")]
    pub settings: String,
    /// Derived from the id of the secondary's raw topic. It changes if the secondary is built again.
    #[prost(fixed64, tag = "5")]
    pub topic: u64,
    /// A time before this heartbeat was written.
    #[prost(uint64, tag = "6")]
    pub written_ms: UnixMillis,
    /// The `written_ms` of a heartbeat that precedes this one in its partition. 0: the writer knows none.
    #[prost(uint64, tag = "7")]
    pub previous_ms: UnixMillis,
    /// Every click that the region accepted before this time precedes the heartbeat. A spool holds it back.
    #[prost(uint64, tag = "8")]
    pub complete_to_ms: UnixMillis,
    /// The clicks that the region itself has read from this partition.
    #[prost(uint64, tag = "9")]
    pub clicks: u64,
}

impl Heartbeat {
    pub fn to_record(&self) -> Vec<u8> {
        let mut record = Vec::new();
        prost::encoding::message::encode(HEARTBEAT_FIELD, self, &mut record);
        record
    }

    /// `None` unless the record is one valid heartbeat and nothing else.
    #[cold]
    pub fn of_record(record: &[u8]) -> Option<Heartbeat> {
        let mut at = 0;
        let (tag, length) = (varint::read(record, &mut at)?, varint::read(record, &mut at)?);
        let message = record.get(at..)?;
        if tag != (u64::from(HEARTBEAT_FIELD) << 3 | 2) || length != message.len() as u64 {
            return None;
        }
        Heartbeat::decode(message).ok().filter(Heartbeat::is_valid)
    }

    pub fn is_valid(&self) -> bool {
        is_region_name(&self.region) && self.settings.len() <= SETTINGS_BYTES_MAX
    }
}

/// Heartbeats of one region and partition between which the mirror has skipped nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatRun {
    /// The `previous_ms` and `written_ms` of the first heartbeat.
    pub previous_ms: UnixMillis,
    pub first_ms: UnixMillis,
    /// When the newest heartbeat arrived in the log of its reader.
    pub arrived_ms: UnixMillis,
    pub newest: Heartbeat,
}

impl HeartbeatRun {
    pub fn begin(mut heartbeat: Heartbeat, arrived_ms: UnixMillis) -> HeartbeatRun {
        // A region whose clock is ahead must not seem complete after its mirror has stopped.
        heartbeat.complete_to_ms = heartbeat.complete_to_ms.min(arrived_ms);
        HeartbeatRun {
            previous_ms: heartbeat.previous_ms,
            first_ms: heartbeat.written_ms,
            arrived_ms,
            newest: heartbeat,
        }
    }

    /// Whether nothing is missing between this run and a heartbeat of that topic and time.
    pub fn follows(&self, topic: u64, written_ms: UnixMillis) -> bool {
        self.previous_ms <= written_ms && (self.newest.topic == topic || written_ms == 0)
    }
}

/// Valid clicks whose window was final when they arrived. They may include duplicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateClicks {
    pub campaign_id: CampaignId,
    pub minute: Minute,
    pub clicks: u64,
}

impl LateClicks {
    /// Those that a region may have owed. A group of level 9 charges only these, or it would spend that money again
    /// after a cut. `late` must be in order.
    pub fn owed(late: &[LateCharge], owed_from_ms: Option<UnixMillis>) -> Vec<LateClicks> {
        let minutes = late.chunk_by(|one, next| (one.campaign_id, one.minute) == (next.campaign_id, next.minute));
        let owed = minutes.filter(|late| owed_from_ms.is_some_and(|from_ms| late[0].minute.end_ms() > from_ms));
        let clicks = |late: &[LateCharge]| late.iter().map(|late| late.clicks).sum();
        owed.map(|late| LateClicks { campaign_id: late[0].campaign_id, minute: late[0].minute, clicks: clicks(late) })
            .collect()
    }

    /// The same clicks at the campaign's price, at this offset or later.
    pub fn charge(self, offset: u64) -> LateCharge {
        let LateClicks { campaign_id, minute, clicks } = self;
        LateCharge { campaign_id, minute, ad_id: 0, signed_price: None, clicks, offset }
    }
}

/// The mirror has skipped records. Clicks that the region accepted in `[from_ms, to_ms]` may be missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gap {
    /// 0: since the region began.
    pub from_ms: UnixMillis,
    pub to_ms: UnixMillis,
    pub noticed_ms: UnixMillis,
}

impl Gap {
    /// Keeps `gaps` in order, and merges those that overlap. The oldest two are merged to make room.
    pub fn add_to(self, gaps: &mut Vec<Gap>) {
        let widen = |gap: &mut Gap, later: Gap| {
            (gap.to_ms, gap.noticed_ms) = (gap.to_ms.max(later.to_ms), gap.noticed_ms.max(later.noticed_ms));
        };
        gaps.push(self);
        gaps.sort_unstable();
        gaps.dedup_by(|later, gap| {
            let overlaps = later.from_ms <= gap.to_ms;
            if overlaps {
                widen(gap, *later);
            }
            overlaps
        });
        if gaps.len() > GAPS_MAX {
            let second = gaps.remove(1);
            widen(&mut gaps[0], second);
        }
    }
}

/// What a group or a cluster knows about a region.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegionProgress {
    pub name: String,
    /// Some node lists it in `[region] secondaries`.
    pub is_expected: bool,
    /// Every click that the region accepted before this time is read, except those of `gaps`. 0 while some partition
    /// has had no heartbeat.
    pub complete_to_ms: UnixMillis,
    /// When the newest heartbeat arrived in this cluster's log. 0: none has.
    pub arrived_ms: UnixMillis,
    /// These three are those of the newest heartbeat.
    pub number: u32,
    pub groups: u32,
    pub settings: String,
    /// The clicks that the region itself had read when it wrote the heartbeats that are read here.
    pub clicks: u64,
    /// Oldest first.
    pub gaps: Vec<Gap>,
}

impl RegionProgress {
    pub fn lag_ms(&self, now_ms: UnixMillis) -> u64 {
        now_ms.saturating_sub(self.complete_to_ms)
    }

    /// Combines what all groups know, in the order of names. A group that does not know a region holds it at 0.
    pub fn of_groups(groups: &[Vec<RegionProgress>]) -> Vec<RegionProgress> {
        let mut parts: Vec<&RegionProgress> = groups.iter().flatten().collect();
        parts.sort_by(|one, other| (&one.name, one.arrived_ms).cmp(&(&other.name, other.arrived_ms)));
        let combine = |parts: &[&RegionProgress]| {
            let mut all = parts[parts.len() - 1].clone();
            for part in &parts[..parts.len() - 1] {
                all.is_expected |= part.is_expected;
                all.complete_to_ms = all.complete_to_ms.min(part.complete_to_ms);
                all.clicks = all.clicks.saturating_add(part.clicks);
                part.gaps.iter().for_each(|gap| gap.add_to(&mut all.gaps));
            }
            if parts.len() < groups.len() {
                all.complete_to_ms = 0;
            }
            all
        };
        parts.chunk_by(|one, next| one.name == next.name).map(combine).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_regions_share_a_worker_id() {
        let range = |number| (0..WORKERS_MAX).map(|leased| worker_in_region(number, leased)).collect::<BTreeSet<_>>();
        let all: Vec<u16> = (0..=REGION_NUMBER_MAX).flat_map(range).collect();
        assert_eq!(all, (0..WORKERS_MAX).collect::<Vec<_>>());
    }

    #[test]
    fn gaps_are_merged_and_never_forgotten() {
        let gap = |from_ms, to_ms| Gap { from_ms, to_ms, noticed_ms: to_ms };
        let mut gaps = Vec::new();
        [gap(50, 60), gap(10, 20), gap(15, 30)].into_iter().for_each(|gap| gap.add_to(&mut gaps));
        assert_eq!(gaps, [gap(10, 30), gap(50, 60)]);
        (1..=15).for_each(|n| gap(n * 100, n * 100 + 1).add_to(&mut gaps));
        assert_eq!((gaps.len(), gaps[0], gaps[1]), (GAPS_MAX, gap(10, 60), gap(100, 101)));
    }

    #[test]
    fn a_region_is_as_complete_as_its_slowest_group() {
        let part = |name: &str, complete_to_ms| {
            let name = name.to_owned();
            RegionProgress { name, complete_to_ms, arrived_ms: complete_to_ms, clicks: 2, ..RegionProgress::default() }
        };
        let all = RegionProgress::of_groups(&[vec![part("ap", 9), part("us", 7)], vec![part("us", 5)]]);
        let seen: Vec<_> = all.iter().map(|all| (&*all.name, all.complete_to_ms, all.arrived_ms, all.clicks)).collect();
        assert_eq!(seen, [("ap", 0, 9, 2), ("us", 5, 7, 4)]);
    }
}
