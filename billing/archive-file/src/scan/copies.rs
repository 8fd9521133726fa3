//! The records of clicks, and which of them is the first.

use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::signed_price::SignedPrice;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::cells::{CellKey, Counted, Finding};

/// What a click counts as, by the rules at capture or by a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Validity {
    Valid,
    /// Rules and lists say so.
    GeneralInvalid,
    /// An analysis said so.
    SophisticatedInvalid,
}

/// One record of a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Copy {
    pub(super) click_id: u64,
    pub(super) campaign_id: CampaignId,
    pub(super) ad_id: AdId,
    pub(super) event_time_ms: UnixMillis,
    pub(super) dimensions: Dimensions,
    pub(super) terms_revision: i64,
    pub(super) signed_price: Option<SignedPrice>,
    pub(super) validity: Validity,
    /// The validity is that of a verdict.
    pub(super) is_judged: bool,
    /// Whether it counts at all. Otherwise it only tells which copy is first.
    pub(super) is_within: bool,
}

impl Copy {
    fn is_valid(&self) -> bool {
        self.validity == Validity::Valid
    }

    fn key(&self) -> CellKey {
        CellKey {
            campaign_id: self.campaign_id,
            ad_id: self.ad_id,
            minute: Minute::of(self.event_time_ms),
            dimensions: self.dimensions,
            terms_revision: self.terms_revision,
            signed_price: self.signed_price,
        }
    }

    /// What is found of a later copy.
    fn compared_with(&self, first: &Copy) -> Finding {
        let ad = |copy: &Copy| (copy.campaign_id, copy.ad_id);
        let is_elsewhere = (ad(self), Minute::of(self.event_time_ms)) != (ad(first), Minute::of(first.event_time_ms));
        let content = |copy: &Copy| (copy.event_time_ms, copy.is_valid(), copy.signed_price);
        let is_equal = !is_elsewhere && content(self) == content(first);
        match (is_elsewhere && self.is_valid(), is_equal) {
            (true, _) => Finding::StrayedCopy,
            (false, false) => Finding::Conflict,
            (false, true) => Finding::Duplicate,
        }
    }
}

/// Finds the first copies. Reused from one bucket to the next.
#[derive(Debug, Default)]
pub(super) struct FirstCopies {
    places: HashMap<u64, u32, FixedState>,
}

impl FirstCopies {
    /// `copies`: all of some clicks, in log order. Each that counts is taken.
    pub(super) fn find(&mut self, copies: &[Copy], mut take: impl FnMut(Counted)) {
        self.places.clear();
        for (place, copy) in (0_u32..).zip(copies) {
            let first = *self.places.entry(copy.click_id).or_insert(place);
            let finding = match (first == place, copy.validity) {
                (true, Validity::Valid) => Finding::Click,
                (true, Validity::GeneralInvalid) => Finding::GeneralInvalid,
                (true, Validity::SophisticatedInvalid) => Finding::SophisticatedInvalid,
                (false, _) => copy.compared_with(&copies[first as usize]),
            };
            if copy.is_within {
                take(Counted { key: copy.key(), finding, is_judged: copy.is_judged && first == place });
            }
        }
    }
}
