//! Verdicts that a group has read before their clicks arrived. Pure.
//!
//! The leader looks for these clicks among new records until their windows are final. It proposes what it
//! finds before any newer verdict, so the verdicts on a click keep their order. A verdict that is proposed twice changes
//! nothing. So none of this is replicated: a new leader reads the recent verdicts again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clicktally_proto::command::Command;
use clicktally_proto::event_time::{Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::judged_clicks::JUDGED_PER_COMMAND_MAX;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use clicktally_state::group_state::GroupState;

use super::verdict_batch::{GroupVerdicts, VerdictBatch, VerdictScope, rules_of};

/// Maximum number of waiting verdicts, chosen so that they fit into one command.
const WAITING_MAX: usize = JUDGED_PER_COMMAND_MAX;

#[derive(Debug)]
struct Waiting {
    verdict: Verdict,
    /// Ingest time up to which the click was searched for without success.
    searched_to_ms: UnixMillis,
}

#[derive(Debug, Default)]
pub(super) struct EarlyVerdicts {
    /// The waiting verdicts, by click id, partition and offset.
    waiting: BTreeMap<(u64, u16, u64), Waiting>,
    /// Number of verdicts that were dropped at the limit since this counter was last reset.
    pub(super) left_out: u64,
}

/// The ingest time before which no verdict can still be waiting for its click.
pub(super) fn waiting_since_ms(state: &GroupState) -> UnixMillis {
    let rules = rules_of(state);
    state.complete_to_ms().saturating_sub(rules.allowed_lateness_ms + rules.max_ahead_ms + WINDOW_MS)
}

impl EarlyVerdicts {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn keep(&mut self, partition: u16, offset: u64, verdict: &Verdict, searched_to_ms: UnixMillis) {
        let click = verdict.click_id;
        // Keep a scorer's verdict of "valid" only if it follows another verdict. Otherwise it changes no budget, and
        // scorers may send one for every click.
        let is_plain = verdict.traffic() == TrafficClass::Valid && verdict.tier() == VerdictTier::Scoring;
        if is_plain && self.waiting.range((click, 0, 0)..(click, partition, offset)).next().is_none() {
            return;
        }
        if self.waiting.len() >= WAITING_MAX {
            self.left_out += 1;
            return;
        }
        let verdict = Verdict { reason: String::new(), judge: String::new(), offset: None, ..*verdict };
        self.waiting.insert((click, partition, offset), Waiting { verdict, searched_to_ms });
    }

    /// Takes verdicts that the group read under an earlier leader, unless their clicks are judged or too late.
    pub(super) fn recall(&mut self, batch: &VerdictBatch, state: &GroupState) {
        let open_from = rules_of(state).final_before(state.complete_to_ms());
        for (offset, verdict) in &batch.verdicts {
            // A verdict that names a position was written after its click.
            if verdict.position().is_none()
                && VerdictScope::of(state).takes(verdict)
                && Minute::of(verdict.event_time_ms) >= open_from
                && state.judged_minute(ClickId(verdict.click_id)).is_none()
            {
                self.keep(batch.partition, *offset, verdict, 0);
            }
        }
    }

    /// Drops the verdicts whose clicks another group has judged. A verdict without a campaign waits in every group,
    /// though its click reaches only one.
    pub(super) fn forget_judged_by(&mut self, other: &GroupState) {
        self.waiting.retain(|(click, ..), _| other.judged_minute(ClickId(*click)).is_none());
    }

    /// Adds the clicks of the waiting verdicts to the searches.
    pub(super) fn want(&self, taken: &mut GroupVerdicts) {
        self.waiting.values().for_each(|waiting| taken.want_from(&waiting.verdict, waiting.searched_to_ms));
    }

    /// The command for the waiting verdicts whose clicks were found, to be proposed before the batches. `None` if no
    /// click was found.
    pub(super) fn judged(&self, taken: &GroupVerdicts, state: &GroupState) -> Option<Command> {
        let command = taken.judged_again(self.waiting.values().map(|waiting| &waiting.verdict), state);
        command.judged().is_some_and(|judged| !judged.clicks.is_empty()).then_some(command)
    }

    /// Keeps the verdicts, both waiting ones and new ones from the batches, whose clicks may still arrive. Call it once
    /// [`EarlyVerdicts::judged`] is committed. `open` holds the minutes that could get a click when the searches began.
    pub(super) fn settle(&mut self, taken: &GroupVerdicts, batches: &[VerdictBatch], open: &RangeInclusive<Minute>) {
        let searched_to_ms = |verdict: &Verdict| {
            let search = taken.search_of(verdict).filter(|search| search.is_wanted(verdict))?;
            open.contains(&Minute::of(verdict.event_time_ms)).then(|| search.reached_ms())
        };
        self.waiting.retain(|_, waiting| {
            let reached_ms = searched_to_ms(&waiting.verdict);
            waiting.searched_to_ms = waiting.searched_to_ms.max(reached_ms.unwrap_or(0));
            reached_ms.is_some()
        });
        for batch in batches {
            for (offset, verdict) in &batch.verdicts {
                if let Some(reached_ms) = searched_to_ms(verdict) {
                    self.keep(batch.partition, *offset, verdict, reached_ms);
                }
            }
        }
    }
}

/// The minutes of which the group may still count a click. A verdict that is dated further ahead would wait for ever.
pub(super) fn open_minutes(state: &GroupState, now_ms: UnixMillis) -> RangeInclusive<Minute> {
    let rules = rules_of(state);
    rules.final_before(state.complete_to_ms())..=Minute::of(rules.newest_ms(now_ms))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::click_log::LogRecord;
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    const NOW_MS: UnixMillis = 1_800_000_000_000;

    fn click() -> Click {
        let click_id = ClickId::foreign("shop", 7, "e").0;
        Click { click_id, campaign_id: 7, ad_id: 9, event_time_ms: NOW_MS, ..Click::default() }
    }

    /// Scores of the click.
    fn batch(findings: &[TrafficClass]) -> VerdictBatch {
        let verdict = |traffic: &TrafficClass| Verdict {
            click_id: click().click_id,
            event_time_ms: NOW_MS,
            traffic: (*traffic).into(),
            tier: VerdictTier::Scoring.into(),
            ..Verdict::default()
        };
        let verdicts = (0..).zip(findings.iter().map(verdict)).collect();
        VerdictBatch { partition: 1, from: 0, to: findings.len() as u64, verdicts }
    }

    /// One turn of a leader. Returns whether each early verdict that it proposes calls the click valid.
    fn turn(early: &mut EarlyVerdicts, batches: &[VerdictBatch], has_arrived: bool, open_from: Minute) -> Vec<bool> {
        let state = GroupState::new(GroupId(0));
        let mut taken = GroupVerdicts::of(&state, None, batches);
        early.want(&mut taken);
        for search in taken.searches_mut().filter(|_| has_arrived) {
            search.take(LogRecord { offset: 3, arrival_ms: NOW_MS + 5_000, value: &encode_record(&[click()]) });
        }
        let command = early.judged(&taken, &state);
        early.settle(&taken, batches, &(open_from..=Minute(u32::MAX)));
        let Some(judged) = command.as_ref().and_then(Command::judged) else { return Vec::new() };
        assert_eq!(judged.from, judged.to);
        judged.clicks.iter().map(|click| click.is_valid).collect()
    }

    #[test]
    fn verdicts_that_overtake_their_click_are_proposed_in_order_and_once_when_it_comes() {
        use TrafficClass::{GeneralInvalid, Valid};
        let (mut early, open) = (EarlyVerdicts::default(), Minute::of(NOW_MS));
        assert!(turn(&mut early, &[batch(&[Valid, GeneralInvalid, Valid])], false, open).is_empty());
        assert!(turn(&mut early, &[], false, open).is_empty());
        assert_eq!(turn(&mut early, &[], true, open), [false, true]);
        assert!(early.is_empty());
    }

    #[test]
    fn a_new_leader_waits_for_the_click_until_its_window_is_final() {
        let (mut early, minute) = (EarlyVerdicts::default(), Minute::of(NOW_MS));
        early.recall(&batch(&[TrafficClass::SophisticatedInvalid]), &GroupState::new(GroupId(0)));
        turn(&mut early, &[], false, minute);
        assert!(!early.is_empty());
        turn(&mut early, &[], false, Minute(minute.0 + 1));
        assert!(early.is_empty());
    }
}
