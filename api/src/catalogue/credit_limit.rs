//! What an advertiser may come to owe, and whether a higher budget fits its credit limit. Pure.
//!
//! The limit bounds the budgets of its campaigns in the limit's currency, with its adjustments, less what it has paid
//! or deposited. The campaigns are in different Raft groups, and a proposal that timed out may commit later. So a raise is reserved before it is proposed,
//! and counts for as long as its campaign has the revision that it replaces. After that the campaign shows the raise,
//! or Raft rejects it.

use std::collections::BTreeMap;

use clicktally_database::catalog::credit_limit::{BookedCredit, Raise};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

/// 100 %, in basis points.
const WHOLE: i128 = 10_000;

/// Each invoice rounds its tax, so a deposit may pay for a little less than its credit was. Below one unit of the
/// currency, that is not reported as exceeded credit.
const ROUNDING_MICROS: Micros = 1_000_000;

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
    pub(super) booked: BookedCredit,
    /// The tax that its next invoice would add, in hundredths of a percent. A deposit must pay that too.
    pub(super) tax_basis_points: u32,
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

    /// By how much its budgets and charges exceed its credit: an operator has set them, or a payment was undone.
    pub(super) fn exceeded_micros(&self) -> Micros {
        Some(self.left_micros(&self.open_raises()).saturating_neg())
            .filter(|micros| *micros >= ROUNDING_MICROS)
            .unwrap_or(0)
    }

    /// The part of the deposits, with tax, that neither budgets nor charges need.
    pub(super) fn free_deposit_micros(&self) -> Micros {
        let needed_micros = self.net_deposit_micros().saturating_sub(self.left_micros(&self.open_raises())).max(0);
        let with_tax = (i128::from(needed_micros) * self.gross_basis_points() + WHOLE - 1) / WHOLE;
        (self.booked.deposit_micros - Micros::try_from(with_tax).unwrap_or(Micros::MAX)).max(0)
    }

    /// The account in which only spend, leases and charges need money, and no budget does.
    pub(super) fn without_budgets(mut self) -> CreditAccount {
        self.campaigns.values_mut().for_each(|campaign| campaign.budget_micros = None);
        self
    }

    /// By how much the credit would be exceeded after this much of a credit note, without tax, is paid out. `None`: the
    /// payout takes nothing that budgets or charges need.
    pub(super) fn exceeded_after_payout(mut self, net_micros: Micros) -> Option<Micros> {
        let before_micros = self.exceeded_micros();
        self.booked.paid_micros = self.booked.paid_micros.saturating_sub(net_micros);
        Some(self.exceeded_micros()).filter(|after_micros| *after_micros > before_micros)
    }

    fn net_deposit_micros(&self) -> Micros {
        let net = i128::from(self.booked.deposit_micros) * WHOLE / self.gross_basis_points();
        Micros::try_from(net).expect("an amount without tax is at most the amount")
    }

    fn gross_basis_points(&self) -> i128 {
        WHOLE + i128::from(self.tax_basis_points)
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
        // A payment for campaigns that this cluster does not have gives no credit. Money that came in advance keeps its
        // credit when an invoice uses it, also if verdicts then take clicks of that invoice back.
        let BookedCredit { paid_micros, prepaid_micros, charged_micros, granted_micros, .. } = self.booked;
        let paid_micros = paid_micros.min(used_micros.saturating_add(charged_micros).max(prepaid_micros));
        let credit = [paid_micros, self.net_deposit_micros(), granted_micros, -charged_micros];
        credit.into_iter().fold(self.limit_micros, Micros::saturating_add).saturating_sub(committed_micros)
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
        let booked = BookedCredit { paid_micros, ..BookedCredit::default() };
        CreditAccount { limit_micros: 1_000, booked, tax_basis_points: 1_900, campaigns, raises: BTreeMap::new() }
    }

    #[test]
    fn a_deposit_gives_credit_once_without_its_tax_and_only_what_no_budget_needs_is_free() {
        let prepaid = |[paid_micros, deposit_micros, charged_micros, granted_micros]: [Micros; 4], budget, used| {
            let booked = BookedCredit {
                paid_micros,
                prepaid_micros: paid_micros,
                deposit_micros,
                charged_micros,
                granted_micros,
            };
            let account = CreditAccount { limit_micros: 0, booked, ..account(0, &[(Some(budget), used)]) };
            [account.available_micros(), account.exceeded_micros(), account.free_deposit_micros()]
        };
        assert_eq!(prepaid([0, 1_190, 0, 0], 0, 0), [1_000, 0, 1_190]);
        assert_eq!(prepaid([0, 1_190, 0, 0], 600, 300), [400, 0, 476]);
        assert_eq!(prepaid([300, 833, 0, 0], 600, 300), [400, 0, 476], "an invoice has used 357 of it");
        assert_eq!(prepaid([0, 1_190, 100, 0], 600, 300), [300, 0, 357], "a fee");
        assert_eq!(prepaid([400, 714, 100, 0], 600, 300), [300, 0, 357], "the fee is invoiced too");
        assert_eq!(prepaid([400, 714, 100, 100], 600, 300), [400, 0, 476], "goodwill");
        assert_eq!(prepaid([300, 833, 0, 0], 600, 200), [400, 0, 476], "verdicts take invoiced clicks back");
        assert_eq!(prepaid([0, 0, 0, 0], 6_000_000, 300), [0, 6_000_000, 0], "the deposit is undone");
        assert_eq!(prepaid([300, 832, 0, 0], 1_000, 300), [0, 0, 0], "tax was rounded up");
    }

    #[test]
    fn without_a_limit_a_refund_leaves_what_is_spent_and_unpaid() {
        let free = |paid_micros| {
            let booked = BookedCredit { paid_micros, deposit_micros: 1_190, ..BookedCredit::default() };
            let account = CreditAccount { limit_micros: 0, booked, ..account(0, &[(Some(9_000), 300)]) };
            account.without_budgets().free_deposit_micros()
        };
        assert_eq!([0, 100, 300].map(free), [833, 952, 1_190]);
    }

    #[test]
    fn a_credit_note_is_paid_out_only_as_far_as_no_budget_needs_it() {
        const UNIT: Micros = 1_000_000;
        let exceeded = |units: Micros| {
            let booked = BookedCredit { granted_micros: 50 * UNIT, ..BookedCredit::default() };
            let account = CreditAccount { limit_micros: 0, booked, ..account(0, &[(Some(30 * UNIT), 0)]) };
            account.exceeded_after_payout(units * UNIT)
        };
        assert_eq!([20, 21, 50].map(exceeded), [None, Some(UNIT), Some(30 * UNIT)]);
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
