//! Replaces what recent imports will cost campaigns. The amounts are absolute, so none is added twice.

use std::collections::BTreeMap;

use clicktally_proto::command::{BILLED_LATE_PER_COMMAND_MAX, ImportedSpend, Outcome, Rejection};
use clicktally_proto::identity::ids::CampaignId;

use crate::group_state::GroupState;

impl GroupState {
    /// The imported spend for the next command: the entries of `spends`, which covers all groups, that differ from what
    /// this group's campaigns hold.
    pub fn imported_changes(&self, spends: &BTreeMap<CampaignId, ImportedSpend>) -> Vec<(CampaignId, ImportedSpend)> {
        let held = &self.billed_late.imported;
        let ended = held.keys().filter(|id| !spends.contains_key(id)).map(|id| (*id, ImportedSpend::default()));
        let changed = spends.iter().filter(|(id, spend)| self.campaign(**id).is_some() && held.get(id) != Some(spend));
        ended.chain(changed.map(|(id, spend)| (*id, spend.clone()))).take(BILLED_LATE_PER_COMMAND_MAX).collect()
    }

    pub(super) fn set_imported(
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
            self.bill_again(campaign_id);
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::CampaignTerms;
    use clicktally_proto::delivery::{Delivery, LocalDay, LocalTime};
    use clicktally_proto::event_time::{DAY_MS, Minute};
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    #[test]
    fn imported_clicks_use_up_both_budgets_beside_those_of_the_stream_until_the_bill_has_them() {
        let (mut state, noon_ms) = (GroupState::new(GroupId(0)), 5 * DAY_MS + DAY_MS / 2);
        let delivery = Delivery { daily_budget_micros: Some(10), ..Delivery::always(LocalTime::utc()) };
        state.agree(1, CampaignTerms::plain(7, 1, 100), Some(delivery)).unwrap();
        state.keep_accounts(2, 0, None);
        let left = |state: &GroupState| {
            (100 - state.spent_micros(state.campaign(7).unwrap()), state.delivered(7).unwrap().left_on_day_of(noon_ms))
        };
        let spends =
            BTreeMap::from([7, 8].map(|id| (id, ImportedSpend { open_micros: 6, local_days: vec![(LocalDay(5), 6)] })));
        state.set_imported(3, 0, state.imported_changes(&spends)).unwrap();
        assert_eq!((left(&state), state.imported_changes(&spends)), ((94, Some(4)), vec![]));
        state.charge(7, Minute::of(noon_ms), 3, 3, &state.counted_before());
        assert_eq!(left(&state), (91, Some(1)));
        let ended = state.imported_changes(&BTreeMap::new());
        assert_eq!(state.set_imported(4, 0, ended.clone()), Err(Rejection::RevisionMoved(3)));
        state.set_imported(5, 3, ended).unwrap();
        assert_eq!(left(&state), (97, Some(7)));
        state.check().unwrap();
    }
}
