//! Whether a copy of a click counts. The bill, the review for fraud, the list of invalid clicks and a trace all use
//! these rules. The batch's SQL implements them again as a cross-check.

use std::collections::{BTreeSet, HashSet};
use std::hash::BuildHasher;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::limits::ID_MAX;
use foldhash::quality::FixedState;
use serde::{Deserialize, Serialize};

use crate::rows::{ArchivedClick, Logged};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyRole {
    /// The copy that counts.
    First,
    Duplicate,
    /// The copy is in the partition of another shard, which forwards it.
    Misrouted,
    /// The copy is dated too far ahead of its arrival, or the string id of its ad or campaign collides with another.
    Quarantined,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CopyRules {
    /// A click that is dated further ahead of its arrival is not counted.
    pub max_ahead_ms: u64,
    /// Texts whose ids belong to other texts: clicks of these ads and campaigns are not counted.
    pub texts_without_id: BTreeSet<(u64, String)>,
}

/// What [`CopyRules`] need of a copy.
#[derive(Clone, Copy)]
pub(crate) struct CopyFacts<'a> {
    pub(crate) is_in_home_shard: bool,
    pub(crate) event_time_ms: UnixMillis,
    pub(crate) arrival_ms: UnixMillis,
    /// The campaign and the ad, each by its id and its text.
    pub(crate) names: [(u64, &'a str); 2],
}

impl CopyRules {
    /// Returns `Misrouted` or `Quarantined` if the copy is excluded. `None` means that it counts, unless it duplicates
    /// an earlier copy.
    pub fn sets_aside(&self, copy: &Logged<ArchivedClick<'_>>) -> Option<CopyRole> {
        let click = &copy.value;
        self.sets_aside_by(CopyFacts {
            is_in_home_shard: click.home_shard == copy.place.partition,
            event_time_ms: click.event_time_ms,
            arrival_ms: copy.arrival_ms,
            names: [(click.campaign_id, click.campaign_text), (click.ad_id, click.ad_text)],
        })
    }

    #[inline]
    pub(crate) fn sets_aside_by(&self, copy: CopyFacts<'_>) -> Option<CopyRole> {
        if !copy.is_in_home_shard {
            return Some(CopyRole::Misrouted);
        }
        let has_id = |(id, text): (u64, &str)| {
            id <= ID_MAX
                && (self.texts_without_id.is_empty() || !self.texts_without_id.contains(&(id, text.to_owned())))
        };
        let is_usable = copy.event_time_ms <= copy.arrival_ms.saturating_add(self.max_ahead_ms)
            && copy.names.into_iter().all(has_id);
        (!is_usable).then_some(CopyRole::Quarantined)
    }

    /// Decides a copy's role. Copies must come shard by shard, each shard in offset order.
    pub fn role(&self, copy: &Logged<ArchivedClick<'_>>, first_copies: &mut FirstCopies) -> CopyRole {
        let first_or_duplicate = || if first_copies.admit(copy) { CopyRole::First } else { CopyRole::Duplicate };
        self.sets_aside(copy).unwrap_or_else(first_or_duplicate)
    }
}

/// The clicks of one shard that were seen. Records are copies of one click if they have the same click id, source and
/// event id: the click id alone is a hash, which two clicks may share.
#[derive(Debug, Default)]
pub struct FirstCopies {
    shard: ShardId,
    identities: HashSet<u64, FixedState>,
}

impl FirstCopies {
    /// Returns whether this is the first copy of its click. The copy must not be misrouted or quarantined.
    pub fn admit(&mut self, copy: &Logged<ArchivedClick<'_>>) -> bool {
        if std::mem::replace(&mut self.shard, copy.place.partition) != self.shard {
            self.identities.clear();
        }
        let ArchivedClick { click_id, source, event_id, .. } = copy.value;
        self.identities.insert(FixedState::default().hash_one((click_id, source, event_id)))
    }
}

#[cfg(test)]
mod tests {
    use super::CopyRole::{Duplicate, First, Misrouted, Quarantined};
    use super::*;

    #[test]
    fn the_first_usable_copy_of_each_identity_counts() {
        let rules = CopyRules { max_ahead_ms: 100, texts_without_id: BTreeSet::from([(7, "twin".to_owned())]) };
        let click = ArchivedClick { click_id: 1, campaign_id: 7, event_time_ms: 1_000, ..ArchivedClick::default() };
        let copies = [
            (ArchivedClick { home_shard: ShardId(2), ..click }, Misrouted),
            (ArchivedClick { event_time_ms: 1_001, ..click }, Quarantined),
            (ArchivedClick { campaign_text: "twin", ..click }, Quarantined),
            (ArchivedClick { ad_id: ID_MAX + 1, ..click }, Quarantined),
            (click, First),
            (ArchivedClick { campaign_id: 8, ..click }, Duplicate),
            (ArchivedClick { event_id: "colliding", ..click }, First),
        ];
        let mut first_copies = FirstCopies::default();
        for (value, role) in copies {
            assert_eq!(rules.role(&Logged { arrival_ms: 900, value, ..Logged::default() }, &mut first_copies), role);
        }
    }
}
