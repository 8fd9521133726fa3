//! Which campaign an ad had at the time of a click. Every way in asks [`AdHistory::former_campaign`].
//!
//! A click's id includes its campaign. So the campaign must follow from the click's own time, or a retry after a move
//! would be another click.

use std::collections::BTreeSet;

use crate::command::AdMove;
use crate::event_time::{DAY_MS, UnixMillis};
use crate::fault::is_broken;
use crate::identity::ids::{AdId, CampaignId};

/// The most handovers that one group keeps. A handover is never dropped, because a tracker may be used for ever.
pub const HANDOVERS_MAX: usize = 100_000;
/// The most moves within an advertiser that one group keeps, in all and of one ad.
pub const MOVES_MAX: usize = 100_000;
pub const MOVES_OF_AD_MAX: usize = 1_000;
/// Capture takes a retry for seven days, so no younger move is forgotten.
pub const MOVES_KEPT_DAYS: u64 = 8;

/// When a link or a tracker was made, as far as it says so.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Made {
    At(UnixMillis),
    #[default]
    Unknown,
}

impl Made {
    /// For a click that came through no link.
    pub const WITHOUT_LINK: Made = Made::At(UnixMillis::MAX);
}

/// The link may have been made for either advertiser, so neither pays for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownPayer;

/// The campaigns that ads have left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdHistory {
    /// Moves to another advertiser. Links do not follow them.
    pub handovers: BTreeSet<AdMove>,
    /// Moves within one advertiser. If one is forgotten, an older click gets a later campaign of the same advertiser.
    pub moves: BTreeSet<AdMove>,
}

fn since(moves: &BTreeSet<AdMove>, ad_id: AdId, at_ms: UnixMillis) -> impl DoubleEndedIterator<Item = AdMove> {
    moves.range(AdMove { ad_id, at_ms, from: 0 }..=AdMove { ad_id, at_ms: u64::MAX, from: u64::MAX }).copied()
}

impl AdHistory {
    /// In the order of their times.
    pub fn handovers_of(&self, ad: AdId) -> impl DoubleEndedIterator<Item = AdMove> {
        since(&self.handovers, ad, 0)
    }

    /// In the order of their times.
    pub fn moves_of(&self, ad: AdId) -> impl DoubleEndedIterator<Item = AdMove> {
        since(&self.moves, ad, 0)
    }

    /// The campaign of a click that names only its ad. `None`: the campaign that the ad has now.
    ///
    /// A link follows its ad within the advertiser for which it was made. After a handover it counts for the campaign
    /// that the ad has left.
    ///
    /// # Errors
    /// See [`UnknownPayer`].
    pub fn former_campaign(
        &self,
        ad: AdId,
        time_ms: UnixMillis,
        made: Made,
    ) -> Result<Option<CampaignId>, UnknownPayer> {
        let time_ms = if is_broken("campaign-of-today") { UnixMillis::MAX } else { time_ms };
        let owned_ms = match made {
            Made::At(made_ms) => made_ms.min(time_ms),
            Made::Unknown if self.handovers_of(ad).next().is_some() => return Err(UnknownPayer),
            Made::Unknown => time_ms,
        };
        let (handover, moved) = (since(&self.handovers, ad, owned_ms).next(), since(&self.moves, ad, time_ms).next());
        Ok(handover.into_iter().chain(moved).min().map(|next| next.from))
    }

    /// Whether these certainly fit the bounds, so that nothing is refused or forgotten.
    pub fn has_room(&self, handovers: &[AdMove], moves: &[AdMove]) -> bool {
        self.handovers.len() + handovers.len() <= HANDOVERS_MAX
            && self.moves.len() + moves.len() <= MOVES_MAX
            && moves.iter().all(|moved| self.moves_of(moved.ad_id).count() + moves.len() <= MOVES_OF_AD_MAX)
    }

    /// Adds moves, and forgets the old ones if a bound is exceeded. Returns whether the bounds hold then.
    pub fn add_moves(&mut self, new: &[AdMove]) -> bool {
        let fits = |history: &AdHistory| {
            history.moves.len() <= MOVES_MAX
                && new
                    .chunk_by(|one, next| one.ad_id == next.ad_id)
                    .all(|of_ad| history.moves_of(of_ad[0].ad_id).nth(MOVES_OF_AD_MAX).is_none())
        };
        self.moves.extend(new);
        if let Some(newest_ms) = new.iter().map(|moved| moved.at_ms).max()
            && !fits(self)
        {
            self.moves.retain(|moved| moved.at_ms >= newest_ms.saturating_sub(MOVES_KEPT_DAYS * DAY_MS));
            return fits(self);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left(ad_id: AdId, at_ms: UnixMillis, from: CampaignId) -> AdMove {
        AdMove { ad_id, at_ms, from }
    }

    /// Ad 7 is in the campaigns 1 and 2 of one advertiser, then in 3 and 4 of another.
    fn history() -> AdHistory {
        AdHistory {
            handovers: [left(6, 900, 9), left(7, 200, 2), left(8, 900, 9)].into(),
            moves: [left(7, 100, 1), left(7, 300, 3)].into(),
        }
    }

    #[test]
    fn a_click_counts_for_the_campaign_that_its_ad_had_when_it_happened() {
        let at = |time_ms| history().former_campaign(7, time_ms, Made::WITHOUT_LINK).unwrap();
        assert_eq!(
            [0, 100, 101, 200, 201, 300, 301].map(at),
            [Some(1), Some(1), Some(2), Some(2), Some(3), Some(3), None]
        );
    }

    #[test]
    fn a_link_follows_its_ad_only_within_the_advertiser_for_which_it_was_made() {
        let at = |(made_ms, time_ms)| history().former_campaign(7, time_ms, Made::At(made_ms)).unwrap();
        let clicks = [(0, 50), (0, 150), (0, 250), (0, 350), (201, 250), (201, 350)];
        assert_eq!(clicks.map(at), [Some(1), Some(2), Some(2), Some(2), Some(3), None]);
        assert_eq!([7, 5].map(|ad| history().former_campaign(ad, 350, Made::Unknown)), [Err(UnknownPayer), Ok(None)]);
    }

    #[test]
    fn only_moves_that_no_retry_can_need_give_way_to_new_ones() {
        let mut history = AdHistory::default();
        assert!(history.add_moves(&Vec::from_iter((0..MOVES_OF_AD_MAX as u64).map(|at_ms| left(7, at_ms, 1)))));
        assert!(!history.clone().add_moves(&[left(7, MOVES_KEPT_DAYS * DAY_MS, 1)]));
        assert!(history.add_moves(&[left(7, MOVES_KEPT_DAYS * DAY_MS + 1, 1)]));
        assert_eq!(history.moves_of(7).next(), Some(left(7, 1, 1)));
        assert!(!history.add_moves(&Vec::from_iter((10..10 + MOVES_MAX as u64).map(|ad| left(ad, DAY_MS, 1)))));
    }
}
