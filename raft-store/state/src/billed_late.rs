//! What final bills charge each campaign for late and imported clicks, which the stream has not charged.
//!
//! The amounts are a copy of `billing.billed_late_total`. They count against the total budget alone.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

const REVISION: Field<u64> = Field { tag: Tag::BilledLate, before: u64::default };

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BilledLate {
    /// Log index of the entry that last set amounts; 0 before the first.
    revision: u64,
    /// Only amounts above 0.
    amounts: BTreeMap<CampaignId, Micros>,
}

impl BilledLate {
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn micros(&self, campaign: CampaignId) -> Micros {
        self.amounts.get(&campaign).copied().unwrap_or(0)
    }

    pub(crate) fn all(&self) -> &BTreeMap<CampaignId, Micros> {
        &self.amounts
    }

    pub(crate) fn set(&mut self, revision: u64, campaign: CampaignId, micros: Micros) {
        self.revision = revision;
        if micros == 0 {
            self.amounts.remove(&campaign);
        } else {
            self.amounts.insert(campaign, micros);
        }
    }

    /// For the reader of a snapshot. Returns whether the campaign is new.
    pub(crate) fn restore(&mut self, campaign: CampaignId, micros: Micros) -> bool {
        self.amounts.insert(campaign, micros).is_none()
    }

    pub(crate) fn check(&self, exists: impl Fn(CampaignId) -> bool) -> Result<(), BrokenInvariant> {
        for (campaign, micros) in &self.amounts {
            let told = || format!("campaign {campaign}: {micros}");
            require(exists(*campaign), "a campaign that is billed late exists", told)?;
            require(*micros > 0, "an amount that is billed late is above 0", told)?;
        }
        Ok(())
    }

    /// The amounts have chunks of their own.
    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let BilledLate { revision, amounts: _ } = self;
        head.put(&REVISION, revision)
    }

    pub(crate) fn take(head: &mut HeadReader) -> Result<BilledLate, HeadError> {
        Ok(BilledLate { revision: head.take(&REVISION)?, amounts: BTreeMap::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::assert_breaks;

    #[test]
    fn each_rule_is_broken_once() {
        let mut billed = BilledLate::default();
        billed.set(1, 7, -1);
        assert_breaks(billed.check(|_| false), "a campaign that is billed late exists");
        assert_breaks(billed.check(|_| true), "an amount that is billed late is above 0");
    }
}
