//! What final bills charge each campaign for late and imported clicks, which the stream has not charged, and what
//! nightly verdicts give back to it.
//!
//! The amounts are a copy of `billing.billed_late_total`. They count against the total budget alone. Until their days are
//! final, recent imports have amounts of their own, from `billing.imported_spend`, which daily budgets count too.

use std::collections::BTreeMap;

use clicktally_proto::command::{ImportedSpend, NightlyCredit};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

const REVISION: Field<u64> = Field { tag: Tag::BilledLate, before: u64::default };
/// How many campaigns have a nightly credit. A count above 0 rules out the formats that lack their chunks.
const CREDITS: Field<u64> = Field { tag: Tag::NightlyCredits, before: u64::default };
const IMPORTED: Field<BTreeMap<CampaignId, ImportedSpend>> = Field { tag: Tag::ImportedSpend, before: BTreeMap::new };

/// A campaign's nightly credit, and how much is taken off its spend for it now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppliedCredit {
    pub(crate) billed: NightlyCredit,
    pub(crate) clicks: i64,
    pub(crate) micros: Micros,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BilledLate {
    /// Log index of the entry that last set amounts; 0 before the first.
    revision: u64,
    /// Billed-late amount by campaign. Amounts of 0 are not stored.
    amounts: BTreeMap<CampaignId, Micros>,
    credits: BTreeMap<CampaignId, AppliedCredit>,
    /// Spend of recent imports by campaign. Campaigns without such spend are not stored.
    pub(crate) imported: BTreeMap<CampaignId, ImportedSpend>,
}

impl BilledLate {
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn micros(&self, campaign: CampaignId) -> Micros {
        self.amounts.get(&campaign).copied().unwrap_or(0)
    }

    pub(crate) fn imported_micros(&self, campaign: CampaignId) -> Micros {
        self.imported.get(&campaign).map_or(0, |spend| spend.open_micros)
    }

    pub(crate) fn imported_on(&self, campaign: CampaignId, day: LocalDay) -> Micros {
        let mut days = self.imported.get(&campaign).into_iter().flat_map(|spend| &spend.local_days);
        days.find(|(known, _)| *known == day).map_or(0, |(_, micros)| *micros)
    }

    pub(crate) fn all(&self) -> &BTreeMap<CampaignId, Micros> {
        &self.amounts
    }

    pub(crate) fn credits(&self) -> &BTreeMap<CampaignId, AppliedCredit> {
        &self.credits
    }

    pub(crate) fn credit(&self, campaign: CampaignId) -> AppliedCredit {
        self.credits.get(&campaign).copied().unwrap_or_default()
    }

    /// Returns whether the campaign is new.
    pub(crate) fn set_credit(&mut self, campaign: CampaignId, credit: AppliedCredit) -> bool {
        self.credits.insert(campaign, credit).is_none()
    }

    pub(crate) fn set_revision(&mut self, revision: u64) {
        self.revision = revision;
    }

    pub(crate) fn set(&mut self, campaign: CampaignId, micros: Micros) {
        if micros == 0 {
            self.amounts.remove(&campaign);
        } else {
            self.amounts.insert(campaign, micros);
        }
    }

    /// Inserts an amount that was read from a snapshot. Returns whether the campaign is new.
    pub(crate) fn restore(&mut self, campaign: CampaignId, micros: Micros) -> bool {
        self.amounts.insert(campaign, micros).is_none()
    }

    pub(crate) fn check(&self, exists: impl Fn(CampaignId) -> bool) -> Result<(), BrokenInvariant> {
        for (campaign, micros) in &self.amounts {
            let told = || format!("campaign {campaign}: {micros}");
            require(exists(*campaign), "a campaign that is billed late exists", told)?;
            require(*micros > 0, "an amount that is billed late is above 0", told)?;
        }
        let unknown = self.credits.keys().find(|campaign| !exists(**campaign));
        require(unknown.is_none(), "a campaign with a nightly credit exists", || format!("{unknown:?}"))
    }

    /// Writes the snapshot head. The amounts and the credits have chunks of their own.
    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let BilledLate { revision, amounts: _, credits, imported } = self;
        head.put_if_set(&IMPORTED, imported)?;
        head.put(&CREDITS, &(credits.len() as u64))?;
        head.put(&REVISION, revision)
    }

    pub(crate) fn take(head: &mut HeadReader) -> Result<BilledLate, HeadError> {
        head.take(&CREDITS)?;
        Ok(BilledLate {
            revision: head.take(&REVISION)?,
            imported: head.take_if_set(&IMPORTED)?,
            ..BilledLate::default()
        })
    }
}
