//! The regions that a group waits for, and how far each shard has read the clicks of each region.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::{SALTS, ShardId};
use clicktally_proto::region::{Gap, HeartbeatRun, REGIONS_MAX, RegionProgress};
use serde::{Deserialize, Serialize};

use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

const REGIONS: Field<Regions> = Field { tag: Tag::Regions, before: Regions::default };

/// The newest heartbeat of a region that a shard has read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    topic: u64,
    written_ms: UnixMillis,
    complete_to_ms: UnixMillis,
    clicks: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Heard {
    /// The region's newest heartbeat in each shard, ordered by salt.
    marks: [Mark; SALTS as usize],
    gaps: Vec<Gap>,
    /// The fields from here on are those of the heartbeat that arrived last.
    arrived_ms: UnixMillis,
    number: u32,
    groups: u32,
    settings: String,
}

impl Heard {
    fn complete_to_ms(&self) -> UnixMillis {
        self.marks.iter().map(|mark| mark.complete_to_ms).min().unwrap_or(0)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Regions {
    /// The regions that each node expects. The lists are kept apart, so that a node that starts with a shorter list
    /// cannot make budgets ignore a region.
    listed: BTreeMap<NodeId, BTreeSet<String>>,
    heard: BTreeMap<String, Heard>,
}

impl Regions {
    pub(crate) fn listed_by(&self, node: NodeId) -> BTreeSet<String> {
        self.listed.get(&node).cloned().unwrap_or_default()
    }

    /// The regions that any node expects. A name repeats if several nodes list it.
    pub(crate) fn expected(&self) -> impl Iterator<Item = &String> {
        self.listed.values().flatten()
    }

    fn is_expected(&self, name: &str) -> bool {
        self.listed.values().any(|names| names.contains(name))
    }

    /// Returns whether anything changed.
    pub(crate) fn list(&mut self, node: NodeId, names: BTreeSet<String>) -> bool {
        let has_changed = self.listed.remove(&node).unwrap_or_default() != names;
        if !names.is_empty() {
            self.listed.insert(node, names);
        }
        has_changed
    }

    /// Records a run of heartbeats. A run that is repeated, or that the mirror has sent again, changes nothing.
    pub(crate) fn note(&mut self, shard: ShardId, run: &HeartbeatRun) {
        let newest = &run.newest;
        if !newest.is_valid() || !self.make_room_for(&newest.region) {
            return;
        }
        let heard = self.heard.entry(newest.region.clone()).or_default();
        let mark = &mut heard.marks[usize::from(shard.salt())];
        if newest.written_ms <= mark.written_ms {
            return;
        }
        if !run.follows(mark.topic, mark.written_ms) && !is_broken("region-gap-unnoticed") {
            let from_ms = mark.complete_to_ms;
            Gap { from_ms, to_ms: run.first_ms.max(from_ms), noticed_ms: run.arrived_ms }.add_to(&mut heard.gaps);
        }
        let complete_to_ms = mark.complete_to_ms.max(newest.complete_to_ms);
        *mark = Mark { topic: newest.topic, written_ms: newest.written_ms, complete_to_ms, clicks: newest.clicks };
        if run.arrived_ms >= heard.arrived_ms {
            (heard.arrived_ms, heard.number, heard.groups) = (run.arrived_ms, newest.number, newest.groups);
            heard.settings.clone_from(&newest.settings);
        }
    }

    /// A full group forgets the unexpected region that has been silent longest.
    fn make_room_for(&mut self, name: &str) -> bool {
        if self.heard.len() < REGIONS_MAX || self.heard.contains_key(name) {
            return true;
        }
        let unexpected = self.heard.iter().filter(|(name, _)| !self.is_expected(name));
        let silent = unexpected.min_by_key(|(_, heard)| heard.arrived_ms).map(|(name, _)| name.clone());
        silent.is_some_and(|silent| self.heard.remove(&silent).is_some())
    }

    /// Lowers all times to `now_ms`, because a heartbeat from the future would make all later heartbeats look like
    /// repeats.
    pub(crate) fn rewind(&mut self, now_ms: UnixMillis) {
        for heard in self.heard.values_mut() {
            heard.arrived_ms = heard.arrived_ms.min(now_ms);
            for mark in &mut heard.marks {
                mark.written_ms = mark.written_ms.min(now_ms);
                mark.complete_to_ms = mark.complete_to_ms.min(now_ms);
            }
        }
    }

    /// Resets the regions' progress for a new topic. The clicks of the previous topic may be lost, so the mirror must
    /// deliver them again.
    pub(crate) fn begin_log(&mut self) {
        self.heard.values_mut().for_each(|heard| heard.marks.fill(Mark::default()));
    }

    pub(crate) fn complete_to_ms(&self) -> Option<UnixMillis> {
        self.expected().map(|name| self.heard.get(name).map_or(0, Heard::complete_to_ms)).min()
    }

    pub(crate) fn complete_in_shard_ms(&self, shard: ShardId) -> Option<UnixMillis> {
        let of_shard = |heard: &Heard| heard.marks[usize::from(shard.salt())].complete_to_ms;
        self.expected().map(|name| self.heard.get(name).map_or(0, of_shard)).min()
    }

    pub(crate) fn written_ms(&self, name: &str, shard: ShardId) -> UnixMillis {
        self.heard.get(name).map_or(0, |heard| heard.marks[usize::from(shard.salt())].written_ms)
    }

    pub(crate) fn progress(&self) -> Vec<RegionProgress> {
        let names: BTreeSet<&String> = self.expected().chain(self.heard.keys()).collect();
        let progress = |name: &String| {
            let heard = self.heard.get(name).cloned().unwrap_or_default();
            RegionProgress {
                name: name.clone(),
                is_expected: self.is_expected(name),
                complete_to_ms: heard.complete_to_ms(),
                arrived_ms: heard.arrived_ms,
                number: heard.number,
                groups: heard.groups,
                settings: heard.settings,
                clicks: heard.marks.iter().map(|mark| mark.clicks).fold(0, u64::saturating_add),
                gaps: heard.gaps,
            }
        };
        names.into_iter().map(progress).collect()
    }

    pub(crate) fn check(&self, is_registered: impl Fn(NodeId) -> bool) -> Result<(), BrokenInvariant> {
        let are_registered = self.listed.keys().copied().all(is_registered);
        require(are_registered, "only registered nodes list regions", || format!("{:?}", self.listed))?;
        require(self.heard.len() <= REGIONS_MAX, "a group remembers at most REGIONS_MAX regions", || {
            format!("{:?}", self.heard.keys())
        })
    }

    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        head.put_if_set(&REGIONS, self)
    }

    pub(crate) fn take(head: &mut HeadReader) -> Result<Regions, HeadError> {
        head.take_if_set(&REGIONS)
    }
}
