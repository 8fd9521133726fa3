//! What an advertiser may come to owe, and whether a higher budget fits its credit limit. Pure.
//!
//! The limit bounds the budgets of its campaigns in the limit's currency, less what it has paid. The campaigns are in
//! different Raft groups, and a proposal that timed out may commit later. So a raise is reserved before it is proposed,
//! and counts for as long as its campaign has the revision that it replaces. After that the campaign shows the raise,
//! or Raft rejects it.

use std::collections::BTreeMap;

use clicktally_database::catalog::credit_limit::Raise;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

/// Where the money of one campaign is.
#[derive(Debug, Clone, Copy)]
pub(super) struct CampaignSpend {
    /// The budget in force, if the spend may include overdelivery from before an upgrade. Otherwise it has no bound.
    pub(super) spend_max_micros: Micros,
    /// As the stream counts it.
    pub(super) spent_micros: Micros,
    /// By final days, with late and imported clicks that the stream may lack.
    pub(super) billed_micros: Micros,
    pub(super) leased_micros: Micros,
}

impl CampaignSpend {
    /// Spent and leased. Overdelivery is left out: it is never billed, so no payment would give its credit back.
    pub(super) fn used_micros(self) -> Micros {
        self.billed_micros.max(self.spent_micros.min(self.spend_max_micros)).saturating_add(self.leased_micros)
    }
}

/// What one campaign may cost.
#[derive(Debug, Clone, Copy)]
pub(super) struct Commitment {
    pub(super) revision: u64,
    /// The largest of its current and planned budgets. `None`: it is archived.
    pub(super) budget_micros: Option<Micros>,
    /// See [`CampaignSpend::used_micros`].
    pub(super) used_micros: Micros,
}

#[derive(Debug, Clone)]
pub(super) struct CreditAccount {
    pub(super) limit_micros: Micros,
    /// Without tax.
    pub(super) paid_micros: Micros,
    pub(super) campaigns: BTreeMap<CampaignId, Commitment>,
    /// They were read before the campaigns, so each committed raise is in one of both.
    pub(super) raises: BTreeMap<CampaignId, Raise>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RaiseDecision {
    /// Store these instead of the raises that were read, and then propose the edit.
    Reserve(BTreeMap<CampaignId, Raise>),
    /// The campaign has another revision now.
    Outdated,
    /// `pending`: another campaign whose raise is reserved and not committed.
    Beyond { excess_micros: Micros, pending: Option<CampaignId> },
}

impl CreditAccount {
    /// By how much the advertiser may raise its budgets together.
    pub(super) fn available_micros(&self) -> Micros {
        self.left_micros(&self.open_raises()).max(0)
    }

    pub(super) fn decide(&self, campaign: CampaignId, raise: Raise) -> RaiseDecision {
        if self.campaigns.get(&campaign).is_none_or(|now| now.revision != raise.replaces) {
            return RaiseDecision::Outdated;
        }
        let mut raises = self.open_raises();
        // Of two raises that replace one revision, Raft commits at most one.
        let rival = raises.insert(campaign, raise);
        let left_micros = self.left_micros(&raises);
        if left_micros < 0 {
            let pending = raises.into_keys().find(|other| *other != campaign);
            return RaiseDecision::Beyond { excess_micros: left_micros.saturating_neg(), pending };
        }
        raises.extend(rival.filter(|rival| rival.budget_micros > raise.budget_micros).map(|rival| (campaign, rival)));
        RaiseDecision::Reserve(raises)
    }

    fn open_raises(&self) -> BTreeMap<CampaignId, Raise> {
        let mut raises = self.raises.clone();
        raises.retain(|campaign, raise| {
            let now = self.campaigns.get(campaign);
            now.is_some_and(|now| now.revision == raise.replaces && now.budget_micros.is_some())
        });
        raises
    }

    /// Below zero beyond the limit.
    fn left_micros(&self, raises: &BTreeMap<CampaignId, Raise>) -> Micros {
        let (mut committed_micros, mut used_micros): (Micros, Micros) = (0, 0);
        for (id, campaign) in &self.campaigns {
            let budget_micros = campaign.budget_micros.max(raises.get(id).map(|raise| raise.budget_micros));
            committed_micros = committed_micros.saturating_add(budget_micros.unwrap_or(0).max(campaign.used_micros));
            used_micros = used_micros.saturating_add(campaign.used_micros);
        }
        // A payment for campaigns that this cluster does not have gives no credit.
        self.limit_micros.saturating_add(self.paid_micros.min(used_micros)).saturating_sub(committed_micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A limit of 1,000, and campaigns from 1 on at revision 5, each with its budget and what it has used.
    fn account(paid_micros: Micros, campaigns: &[(Option<Micros>, Micros)]) -> CreditAccount {
        let campaigns = campaigns.iter().map(|&(budget_micros, used_micros)| Commitment {
            revision: 5,
            budget_micros,
            used_micros,
        });
        let campaigns = (1..).zip(campaigns).collect();
        CreditAccount { limit_micros: 1_000, paid_micros, campaigns, raises: BTreeMap::new() }
    }

    #[test]
    fn budgets_and_spend_take_credit_and_payments_give_it_back() {
        let campaigns = [(Some(300), 100), (Some(100), 150), (None, 50)];
        assert_eq!([0, 120, 9_000].map(|paid| account(paid, &campaigns).available_micros()), [500, 620, 800]);
        assert_eq!(account(0, &[(Some(2_000), 0)]).available_micros(), 0);
    }

    #[test]
    fn overdelivery_takes_no_credit() {
        let used = |spent_micros, billed_micros, leased_micros| {
            CampaignSpend { spend_max_micros: 100, spent_micros, billed_micros, leased_micros }.used_micros()
        };
        assert_eq!([used(60, 40, 5), used(150, 40, 5), used(150, 120, 5)], [65, 105, 125]);
        assert_eq!(account(100, &[(Some(100), used(150, 100, 0))]).available_micros(), 1_000);
    }

    #[test]
    fn a_reserved_raise_counts_until_its_campaign_has_another_revision() {
        let raise = |budget_micros| Raise { replaces: 5, budget_micros };
        let reserve = |campaign, budget_micros| RaiseDecision::Reserve([(campaign, raise(budget_micros))].into());
        let mut account = account(0, &[(Some(100), 0), (Some(100), 0)]);
        assert_eq!(account.decide(1, raise(900)), reserve(1, 900));
        assert_eq!(account.decide(1, raise(901)), RaiseDecision::Beyond { excess_micros: 1, pending: None });

        account.raises.insert(1, raise(900));
        assert_eq!(account.decide(2, raise(900)), RaiseDecision::Beyond { excess_micros: 800, pending: Some(1) });
        assert_eq!(account.decide(1, raise(200)), reserve(1, 900), "the higher raise may still commit");

        account.campaigns.get_mut(&1).unwrap().revision = 6;
        assert_eq!(account.decide(2, raise(900)), reserve(2, 900));
        assert_eq!(account.decide(1, raise(200)), RaiseDecision::Outdated);
    }
}
