//! The commands of level 9 that copy figures from the bills. Their amounts are absolute, so none is added twice.

use clicktally_proto::command::{BILLED_LATE_PER_COMMAND_MAX, ImportedSpend, NightlyCredit, Outcome, Rejection};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::judged_clicks::JudgedClick;
use clicktally_proto::money::Micros;

use crate::credits::Change;
use crate::group_state::GroupState;
use crate::level_9::{AppliedCredit, ClickPlace};

impl GroupState {
    /// Validates a command that copies figures from the bills: its size, its expected revision, and that its campaigns
    /// exist.
    pub(crate) fn check_billed(&self, expected_revision: u64, campaigns: Vec<CampaignId>) -> Result<(), Rejection> {
        if !(1..=BILLED_LATE_PER_COMMAND_MAX).contains(&campaigns.len()) {
            return Err(Rejection::Limit(format!("1 to {BILLED_LATE_PER_COMMAND_MAX} amounts at once")));
        }
        if expected_revision != self.billed_late.revision() || self.hands_over_days() {
            return Err(Rejection::RevisionMoved(self.billed_late.revision()));
        }
        let unknown = campaigns.into_iter().find(|campaign_id| self.catalogue.get(*campaign_id).is_none());
        unknown.map_or(Ok(()), |campaign_id| Err(Rejection::UnknownCampaign(campaign_id)))
    }

    pub(crate) fn set_billed_late(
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
            self.billed_late.set(campaign_id, micros);
            self.level_9_bill_again(campaign_id);
        }
        for &(campaign_id, billed) in credits {
            self.apply_credit(campaign_id, AppliedCredit { billed, clicks: billed.clicks, micros: billed.micros });
            self.level_9_bill_again(campaign_id);
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn set_imported(
        &mut self,
        index: u64,
        expected_revision: u64,
        spends: Vec<(CampaignId, ImportedSpend)>,
    ) -> Result<Outcome, Rejection> {
        self.check_billed(expected_revision, spends.iter().map(|(id, _)| *id).collect())?;
        for (_, ImportedSpend { open_micros, local_days }) in &spends {
            if local_days.len() > ImportedSpend::LOCAL_DAYS_MAX {
                return Err(Rejection::Limit(format!("{} local days of imports", ImportedSpend::LOCAL_DAYS_MAX)));
            }
            if *open_micros < 0 || local_days.iter().any(|(_, micros)| *micros < 0) {
                return Err(Rejection::NegativeAmount);
            }
        }
        self.billed_late.set_revision(index);
        for (campaign_id, spend) in spends {
            self.open_account(campaign_id);
            if let Some(delivered) = self.catalogue.delivered_mut(campaign_id) {
                spend.local_days.iter().for_each(|(day, _)| delivered.open_day(*day));
            }
            self.billed_late.imported.remove(&campaign_id);
            self.billed_late.imported.extend((spend != ImportedSpend::default()).then_some((campaign_id, spend)));
            self.level_9_bill_again(campaign_id);
        }
        Ok(Outcome::Done)
    }

    /// Changes the spend for a verdict from the verdict topic. The group does not know which clicks a nightly credit
    /// covers. So it assumes that the credit covers this click, and lowers the credit by the click's price. The verdict
    /// makes its day due for billing again, and that run sets the exact credit.
    pub(crate) fn credit_click(&mut self, click: &JudgedClick, change: Change) {
        let JudgedClick { campaign_id, minute, shard, offset, .. } = *click;
        self.credits.note(campaign_id, change);
        let mut credit = self.billed_late.credit(campaign_id);
        if let Change::GiveBack(charge) = change
            && minute < credit.billed.before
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
