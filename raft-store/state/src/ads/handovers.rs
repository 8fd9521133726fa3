//! The campaigns that ads had before they went to another advertiser. They decide who pays for a link that names only
//! its ad.

use std::collections::BTreeSet;

use clicktally_proto::command::Handover;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use serde::{Deserialize, Serialize};

/// The most handovers that one group keeps. A handover is never dropped, because a tracker may be used for ever.
pub const HANDOVERS_MAX: usize = 100_000;

/// When a link or a tracker was made, as far as it says so.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Made {
    At(UnixMillis),
    #[default]
    Unknown,
}

impl Made {
    /// After every handover.
    pub const NOW: Made = Made::At(UnixMillis::MAX);
}

/// The link may have been made for either advertiser, so neither pays for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownPayer;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handovers(pub BTreeSet<Handover>);

impl Handovers {
    /// In the order of their times.
    pub fn of(&self, ad_id: AdId) -> impl Iterator<Item = Handover> {
        let at = |at_ms, from| Handover { ad_id, at_ms, from };
        self.0.range(at(0, 0)..=at(u64::MAX, u64::MAX)).copied()
    }

    /// The former campaign that pays for a link. `None`: the one that the ad has now does.
    ///
    /// # Errors
    /// See [`UnknownPayer`].
    pub fn payer(&self, ad: AdId, made: Made) -> Result<Option<CampaignId>, UnknownPayer> {
        match made {
            Made::At(made_ms) => Ok(self.of(ad).find(|handover| handover.at_ms >= made_ms).map(|next| next.from)),
            Made::Unknown if self.of(ad).next().is_some() => Err(UnknownPayer),
            Made::Unknown => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_counts_for_the_advertiser_that_had_its_ad_when_it_was_made() {
        let left = |ad_id, at_ms, from| Handover { ad_id, at_ms, from };
        let handovers = Handovers([left(6, 900, 9), left(7, 100, 2), left(7, 200, 1), left(8, 900, 9)].into());
        let payers = [0, 100, 101, 200, 201].map(|made_ms| handovers.payer(7, Made::At(made_ms)));
        assert_eq!(payers, [Some(2), Some(2), Some(1), Some(1), None].map(Ok));
        assert_eq!([7, 5].map(|ad| handovers.payer(ad, Made::Unknown)), [Err(UnknownPayer), Ok(None)]);
    }
}
