//! What the bill will charge each campaign, so that a budget shows one figure with it.
//!
//! **spent = the bills of the days that were handed over + the stream's account of the open days + what came late since
//! those bills.** A day belongs to the stream until its windows are final and a run has billed it. Only
//! `Command::HandOver` then changes its amount. The accounts share definitions with the batch, but no code.

mod account;
mod days;
mod history;
mod walk;

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::identity::ids::CampaignId;

pub(crate) use self::account::{Account, Unitemised};
pub use self::days::Coverage;
pub(crate) use self::days::Days;
pub(crate) use self::history::{InForce, Terms};
use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

/// Author recorded for an automatic pause. A campaign is paused if the correction of its old overdelivery would
/// otherwise restart it unexpectedly.
pub const HELD_BY: &str = "upgrade";

const DAYS: Field<Option<Days>> = Field { tag: Tag::Days, before: || None };

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Accounts {
    /// `None` before the first hand-over. Budgets follow [`crate::level_9`] until then.
    pub(crate) days: Option<Days>,
    /// From the first hand-over on, every campaign has an account.
    by_campaign: BTreeMap<CampaignId, Arc<Account>>,
}

impl Accounts {
    pub(crate) fn all(&self) -> &BTreeMap<CampaignId, Arc<Account>> {
        &self.by_campaign
    }

    pub(crate) fn get(&self, campaign: CampaignId) -> Option<&Account> {
        self.by_campaign.get(&campaign).map(Arc::as_ref)
    }

    pub(crate) fn get_mut(&mut self, campaign: CampaignId) -> Option<&mut Account> {
        self.by_campaign.get_mut(&campaign).map(Arc::make_mut)
    }

    /// Returns whether the campaign is new.
    pub(crate) fn insert(&mut self, campaign: CampaignId, account: Arc<Account>) -> bool {
        self.by_campaign.insert(campaign, account).is_none()
    }

    /// Forgets all offsets, because those of an adopted topic begin at 0.
    pub(crate) fn begin_log(&mut self) {
        self.days.iter_mut().for_each(Days::begin_log);
        self.by_campaign.values_mut().for_each(|account| Arc::make_mut(account).history.begin_log());
    }

    pub(crate) fn check(&self, campaigns: impl Iterator<Item = CampaignId>) -> Result<(), BrokenInvariant> {
        let is_whole = self.by_campaign.keys().copied().eq(campaigns.filter(|_| self.days.is_some()));
        require(is_whole, "each campaign has an account once days are handed over", || format!("{:?}", self.days))?;
        self.by_campaign.iter().try_for_each(|(campaign, account)| {
            require(account.is_sound(), "an account is bounded and in order", || format!("{campaign}: {account:?}"))
        })
    }

    /// Writes only the days to the snapshot head. The accounts have chunks of their own.
    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        head.put_if_set(&DAYS, &self.days)
    }

    pub(crate) fn take(head: &mut HeadReader) -> Result<Accounts, HeadError> {
        Ok(Accounts { days: head.take_if_set(&DAYS)?, by_campaign: BTreeMap::new() })
    }
}

#[cfg(test)]
mod tests;
