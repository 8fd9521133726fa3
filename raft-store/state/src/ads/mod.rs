//! The ads of the catalogue, each with its campaign. A click that names no campaign gets it from here before it is
//! written to Kafka, so a later change never moves the click.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use clicktally_proto::ad_history::{AdHistory, HANDOVERS_MAX, MOVES_KEPT_DAYS, MOVES_MAX, MOVES_OF_AD_MAX};
use clicktally_proto::command::{AdEntry, AdMove, Rejection};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use serde::{Deserialize, Serialize};

use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

/// Number of ads. The ads themselves are in snapshot chunks of their own.
const ADS: Field<u64> = Field { tag: Tag::Ads, before: u64::default };
const HANDOVERS: Field<BTreeSet<AdMove>> = Field { tag: Tag::Handovers, before: BTreeSet::new };
const MOVES: Field<BTreeSet<AdMove>> = Field { tag: Tag::AdMoves, before: BTreeSet::new };

/// Maximum number of ads in one group. Each takes about 50 bytes.
pub const ADS_MAX: u64 = 10_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ad {
    pub campaign_id: CampaignId,
    /// Index of the Raft entry that last set the ad.
    pub revision: u64,
}

/// The ads whose ids have the same last byte. A change after a snapshot copies one part, not all ads.
type Part = BTreeMap<AdId, Ad>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ads {
    parts: BTreeMap<u8, Arc<Part>>,
    /// Number of ads, as stored in the snapshot head.
    count: u64,
    /// The highest revision of an ad. A snapshot does not store it.
    newest_revision: u64,
    /// Past moves of ads between campaigns and advertisers. The history grows only when an ad gets a new revision.
    pub(crate) history: Arc<AdHistory>,
}

impl Ads {
    pub(crate) fn get(&self, ad: AdId) -> Option<Ad> {
        self.parts.get(&(ad as u8))?.get(&ad).copied()
    }

    /// Returns up to `count` ads with ids above `after`, in order of id.
    pub(crate) fn some(&self, after: AdId, count: usize) -> Vec<(AdId, Ad)> {
        let beyond = (Bound::Excluded(after), Bound::Unbounded);
        let of_part = |part: &Arc<Part>| part.range(beyond).take(count).map(|(id, ad)| (*id, *ad)).collect::<Vec<_>>();
        let mut found: Vec<(AdId, Ad)> = self.parts.values().flat_map(of_part).collect();
        found.sort_unstable_by_key(|(id, _)| *id);
        found.truncate(count);
        found
    }

    /// All ads, in snapshot order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (AdId, Ad)> {
        self.parts.values().flat_map(|part| part.iter()).map(|(id, ad)| (*id, *ad))
    }

    /// The parts from this number on, in order.
    pub(crate) fn parts_from(&self, first: u8) -> impl Iterator<Item = (u8, &BTreeMap<AdId, Ad>)> {
        self.parts.range(first..).map(|(number, part)| (*number, &**part))
    }

    pub(crate) fn newest_revision(&self) -> u64 {
        self.newest_revision
    }

    /// The ads that differ from their state in `before`. Parts that both share are not read.
    pub(crate) fn since(&self, before: &Ads) -> Vec<(AdId, Ad)> {
        let parts = self.parts.iter().filter(|(byte, part)| before.parts.get(byte) != Some(part));
        let ads = parts.flat_map(|(_, part)| part.iter()).map(|(id, ad)| (*id, *ad));
        ads.filter(|(id, ad)| before.get(*id) != Some(*ad)).collect()
    }

    /// Sets all entries atomically: a rejection changes no ad.
    pub(crate) fn set(
        &mut self,
        revision: u64,
        entries: &[AdEntry],
        handovers: &[AdMove],
        moves: &[AdMove],
    ) -> Result<(), Rejection> {
        let mut new = 0;
        for AdEntry { ad_id, expected_revision, .. } in entries {
            let revision_now = self.get(*ad_id).map_or(0, |ad| ad.revision);
            if expected_revision.is_some_and(|expected| expected != revision_now) {
                return Err(Rejection::AdMoved(revision_now));
            }
            new += u64::from(revision_now == 0);
        }
        if self.count + new > ADS_MAX {
            return Err(Rejection::Limit(format!("{ADS_MAX} ads in one group; configure more groups")));
        }
        if self.history.has_room(handovers, moves) {
            // Extend the history in place. A restore sets each ad separately, and a copy per ad would be too slow.
            if !handovers.is_empty() || !moves.is_empty() {
                let history = Arc::make_mut(&mut self.history);
                history.handovers.extend(handovers);
                history.moves.extend(moves);
            }
        } else {
            let mut history = AdHistory::clone(&self.history);
            history.handovers.extend(handovers);
            if history.handovers.len() > HANDOVERS_MAX {
                let limit = format!("{HANDOVERS_MAX} moves of ads to other advertisers in one group; use a new ad id");
                return Err(Rejection::Limit(limit));
            }
            if !history.add_moves(moves) {
                return Err(Rejection::Limit(format!(
                    "{MOVES_OF_AD_MAX} moves of one ad, or {MOVES_MAX} of all ads in one group, within {MOVES_KEPT_DAYS} \
                     days; send campaign_id with the clicks instead"
                )));
            }
            self.history = Arc::new(history);
        }
        for AdEntry { ad_id, campaign_id, .. } in entries {
            self.count += u64::from(self.restore(*ad_id, Ad { campaign_id: *campaign_id, revision }));
        }
        Ok(())
    }

    /// Inserts an ad, and returns whether it is new. It leaves `count` unchanged, because a snapshot's head already
    /// includes the ad.
    pub(crate) fn restore(&mut self, id: AdId, ad: Ad) -> bool {
        self.newest_revision = self.newest_revision.max(ad.revision);
        Arc::make_mut(self.parts.entry(id as u8).or_default()).insert(id, ad).is_none()
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        let found = self.all().count() as u64;
        require(found == self.count, "the number of ads is that of a recount", || format!("{found}, {}", self.count))?;
        let is_whole = self.all().all(|(id, ad)| id != 0 && ad.campaign_id != 0 && ad.revision != 0);
        require(is_whole, "each ad has a campaign and the entry that set it", || "some ad has not".to_owned())
    }

    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let Ads { parts: _, count, newest_revision: _, history } = self;
        head.put_if_set(&HANDOVERS, &history.handovers)?;
        head.put_if_set(&MOVES, &history.moves)?;
        head.put(&ADS, count)
    }

    /// Reads the count and the history from the snapshot head. The ads follow in chunks.
    pub(crate) fn take(head: &mut HeadReader) -> Result<Ads, HeadError> {
        let history =
            Arc::new(AdHistory { handovers: head.take_if_set(&HANDOVERS)?, moves: head.take_if_set(&MOVES)? });
        Ok(Ads { parts: BTreeMap::new(), count: head.take(&ADS)?, newest_revision: 0, history })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::assert_breaks;

    fn entry(ad_id: AdId, campaign_id: CampaignId, expected_revision: Option<u64>) -> AdEntry {
        AdEntry { ad_id, campaign_id, expected_revision }
    }

    #[test]
    fn a_stale_edit_changes_nothing_and_pages_are_in_order() {
        let mut ads = Ads::default();
        ads.set(3, &[entry(700, 1, Some(0)), entry(5, 1, None), entry(256, 2, None)], &[], &[]).unwrap();
        assert_eq!(ads.set(4, &[entry(5, 9, None), entry(700, 9, Some(0))], &[], &[]), Err(Rejection::AdMoved(3)));
        assert_eq!(ads.get(5), Some(Ad { campaign_id: 1, revision: 3 }));
        ads.set(5, &[entry(5, 9, Some(3)), entry(5, 8, None)], &[], &[]).unwrap();
        assert_eq!(ads.get(5), Some(Ad { campaign_id: 8, revision: 5 }));
        let ids = |after, count| ads.some(after, count).into_iter().map(|(id, _)| id).collect::<Vec<_>>();
        assert_eq!((ids(0, 2), ids(256, 2)), (vec![5, 256], vec![700]));
        ads.check().unwrap();
    }

    #[test]
    fn handovers_have_a_bound_that_a_retry_does_not_meet() {
        let left = |at_ms| AdMove { ad_id: 5, at_ms, from: 1 };
        let mut ads = Ads::default();
        ads.set(3, &[entry(5, 2, None)], &Vec::from_iter((0..HANDOVERS_MAX as u64).map(left)), &[]).unwrap();
        ads.set(4, &[entry(5, 2, None)], &[left(7)], &[]).unwrap();
        assert!(matches!(ads.set(5, &[entry(5, 3, None)], &[left(u64::MAX)], &[]), Err(Rejection::Limit(_))));
        assert_eq!(ads.get(5), Some(Ad { campaign_id: 2, revision: 4 }));
    }

    #[test]
    fn each_rule_is_broken_once() {
        assert_breaks(Ads { count: 1, ..Ads::default() }.check(), "the number of ads is that of a recount");
        let mut homeless = Ads { count: 1, ..Ads::default() };
        homeless.restore(5, Ad { campaign_id: 0, revision: 1 });
        assert_breaks(homeless.check(), "each ad has a campaign and the entry that set it");
    }
}
