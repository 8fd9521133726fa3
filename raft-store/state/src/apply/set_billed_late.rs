//! Replaces what campaigns are billed for late and imported clicks, and what nightly verdicts give back to them. The
//! amounts are absolute, so none is added twice.

use std::collections::BTreeMap;

use clicktally_proto::command::{BILLED_LATE_PER_COMMAND_MAX, NightlyCredit, Outcome, Rejection};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::judged_clicks::JudgedClick;
use clicktally_proto::money::{Currency, Micros};

use crate::accounts::ClickPlace;
use crate::billed_late::AppliedCredit;
use crate::credits::Change;
use crate::group_state::GroupState;

impl GroupState {
    /// The billed-late amounts for the next command: the entries of `totals`, which covers all groups, that differ from
    /// what this group's campaigns hold.
    pub fn billed_late_changes(&self, totals: &BTreeMap<(CampaignId, Currency), Micros>) -> Vec<(CampaignId, Micros)> {
        self.changes(totals, |campaign_id| self.billed_late.micros(campaign_id))
    }

    /// As [`GroupState::billed_late_changes`], for the credits of the same command.
    pub fn nightly_credit_changes(
        &self,
        totals: &BTreeMap<(CampaignId, Currency), NightlyCredit>,
    ) -> Vec<(CampaignId, NightlyCredit)> {
        self.changes(totals, |campaign_id| self.billed_late.credit(campaign_id).billed)
    }

    /// Returns the totals that differ from the `held` values. They fill at most half a command, because amounts and
    /// credits share one.
    fn changes<T: Copy + Default + PartialEq>(
        &self,
        totals: &BTreeMap<(CampaignId, Currency), T>,
        held: impl Fn(CampaignId) -> T,
    ) -> Vec<(CampaignId, T)> {
        let wanted = self.campaigns().iter().map(|(&campaign_id, campaign)| {
            (campaign_id, totals.get(&(campaign_id, campaign.terms.currency)).copied().unwrap_or_default())
        });
        let changed = wanted.filter(|&(campaign_id, total)| held(campaign_id) != total);
        changed.take(BILLED_LATE_PER_COMMAND_MAX / 2).collect()
    }

    /// Validates a command that copies figures from the bills: its size, its expected revision, and that its campaigns
    /// exist.
    pub(super) fn check_billed(&self, expected_revision: u64, campaigns: Vec<CampaignId>) -> Result<(), Rejection> {
        if !(1..=BILLED_LATE_PER_COMMAND_MAX).contains(&campaigns.len()) {
            return Err(Rejection::Limit(format!("1 to {BILLED_LATE_PER_COMMAND_MAX} amounts at once")));
        }
        if expected_revision != self.billed_late.revision() && !is_broken("billed-late-unfenced") {
            return Err(Rejection::RevisionMoved(self.billed_late.revision()));
        }
        let unknown = campaigns.into_iter().find(|campaign_id| self.catalogue.get(*campaign_id).is_none());
        unknown.map_or(Ok(()), |campaign_id| Err(Rejection::UnknownCampaign(campaign_id)))
    }

    pub(super) fn set_billed_late(
        &mut self,
        index: u64,
        expected_revision: u64,
        amounts: &[(CampaignId, Micros)],
        credits: &[(CampaignId, NightlyCredit)],
    ) -> Result<Outcome, Rejection> {
        let campaigns = amounts.iter().map(|(id, _)| *id).chain(credits.iter().map(|(id, _)| *id));
        self.check_billed(expected_revision, campaigns.collect())?;
        if amounts.iter().any(|(_, micros)| *micros < 0) {
            return Err(Rejection::NegativeAmount);
        }
        self.billed_late.set_revision(index);
        for &(campaign_id, micros) in amounts {
            let kept_micros = if is_broken("billed-late-added") { self.billed_late.micros(campaign_id) } else { 0 };
            self.billed_late.set(campaign_id, micros.saturating_add(kept_micros));
            self.bill_again(campaign_id);
        }
        for &(campaign_id, billed) in credits {
            self.apply_credit(campaign_id, AppliedCredit { billed, clicks: billed.clicks, micros: billed.micros });
            self.bill_again(campaign_id);
        }
        Ok(Outcome::Done)
    }

    /// Changes the spend for a verdict from the verdict topic. The group does not know which clicks a nightly credit
    /// covers. So it assumes that the credit covers this click, and lowers the credit by the click's price. The verdict
    /// makes its day due for billing again, and that run sets the exact credit.
    pub(super) fn credit_click(&mut self, click: &JudgedClick, change: Change) {
        let JudgedClick { campaign_id, minute, shard, offset, .. } = *click;
        let mut credit = self.billed_late.credit(campaign_id);
        if let Change::GiveBack(charge) = change
            && minute < credit.billed.before
            && !is_broken("nightly-credit-repeated")
        {
            credit.clicks = credit.clicks.saturating_sub(1);
            credit.micros = credit.micros.saturating_sub(charge.micros);
            self.apply_credit(campaign_id, credit);
        }
        self.catalogue.credit(campaign_id, minute, change);
        // A rescore may have charged this click again already.
        if credit.micros < 0 {
            self.apply_credit(campaign_id, credit);
        }
        self.change_account(campaign_id, |account, _| {
            account.correct(ClickPlace { minute, shard, offset }, change.micros())
        });
    }

    /// Applies a nightly credit within two limits. It credits at most the campaign's spend. A negative credit charges
    /// at most what verdicts from the topic have credited.
    fn apply_credit(&mut self, campaign_id: CampaignId, credit: AppliedCredit) {
        let applied_micros = self.billed_late.credit(campaign_id).micros;
        let wanted_micros = credit.micros.max(self.credits.given_back(campaign_id).micros.saturating_neg());
        let more_micros = self.catalogue.credit_total(campaign_id, wanted_micros.saturating_sub(applied_micros));
        let micros = applied_micros.saturating_add(more_micros);
        self.billed_late.set_credit(campaign_id, AppliedCredit { micros, ..credit });
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::CampaignTerms;
    use clicktally_proto::event_time::Minute;
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_proto::lease::DrawLease;

    use super::*;

    #[test]
    fn a_budget_follows_the_newest_total_up_and_down_and_no_repeat_or_older_reading_changes_it() {
        let mut state = GroupState::new(GroupId(0));
        state.set_campaign(1, CampaignTerms::plain(7, 10, 100)).unwrap();
        state.catalogue.spend(7, Minute(1), 1, 10);
        let spent = |state: &GroupState| state.spent_micros(state.campaign(7).unwrap());
        // Campaign 8 is of another group.
        let totals = BTreeMap::from([((7, Currency::USD), 60), ((8, Currency::USD), 5)]);
        let changes = state.billed_late_changes(&totals);
        assert_eq!(state.set_billed_late(2, 0, &changes, &[]), Ok(Outcome::Done));
        assert!(state.billed_late_changes(&totals).is_empty());
        for stale in [(7, 60), (7, 20)] {
            assert_eq!(state.set_billed_late(3, 0, &[stale], &[]), Err(Rejection::RevisionMoved(2)));
        }
        assert_eq!(state.set_billed_late(3, 2, &[(7, 1), (8, 1)], &[]), Err(Rejection::UnknownCampaign(8)));
        assert_eq!(state.set_billed_late(3, 2, &[(7, -1)], &[]), Err(Rejection::NegativeAmount));
        assert_eq!((spent(&state), state.campaign(7).unwrap().spend_micros), (70, 10));
        let draw = DrawLease { campaign_id: 7, amount_micros: 31, life_ms: 1_000, key: 1, secret: 9, log_now_ms: 0 };
        assert_eq!(state.draw_lease(4, draw), Err(Rejection::BudgetShort { available_micros: 30 }));

        let changes = state.billed_late_changes(&BTreeMap::new());
        state.set_billed_late(5, 2, &changes, &[]).unwrap();
        assert_eq!(spent(&state), 10);
        state.check().unwrap();
    }
}
