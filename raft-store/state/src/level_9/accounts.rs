//! The accounts of level 9. Each works out how much of a campaign's gross spend the bill gives away.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::identity::ids::CampaignId;
use serde::{Deserialize, Serialize};

use super::account::Account;
use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

const OPENING: Field<Option<Opening>> = Field { tag: Tag::Accounts, before: || None };

/// When a group began to keep accounts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Opening {
    pub(crate) index: u64,
    /// UTC day of the opening. The accounts lack that day's earlier clicks.
    pub(crate) day: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Accounts {
    /// `None`: budgets count the gross spend, as in builds without accounts.
    pub(crate) opening: Option<Opening>,
    /// A campaign gets its account with its first click or bill after the opening.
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
    pub(crate) fn restore(&mut self, campaign: CampaignId, account: Arc<Account>) -> bool {
        self.by_campaign.insert(campaign, account).is_none()
    }

    pub(crate) fn clear(&mut self) {
        self.by_campaign.clear();
    }

    pub(crate) fn check(&self, exists: impl Fn(CampaignId) -> bool) -> Result<(), BrokenInvariant> {
        self.by_campaign.iter().try_for_each(|(campaign, account)| {
            let told = || format!("campaign {campaign}: {account:?}");
            require(exists(*campaign) && self.opening.is_some(), "an account is that of a campaign", told)?;
            require(account.is_sound(), "an account is bounded, and gives away at most what is charged", told)
        })
    }

    /// Writes only the opening to the snapshot head. The accounts have chunks of their own.
    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        head.put_if_set(&OPENING, &self.opening)
    }

    pub(crate) fn take(head: &mut HeadReader) -> Result<Accounts, HeadError> {
        Ok(Accounts { opening: head.take_if_set(&OPENING)?, by_campaign: BTreeMap::new() })
    }
}
