//! Verdicts that were read from the topic, and what they are for one group. Pure.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use clicktally_proto::charge::Charge;
use clicktally_proto::command::{Command, STATE_BYTES_MAX_DEFAULT};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId, salt};
use clicktally_proto::judged_clicks::{JudgedCell, JudgedClick, JudgedClicks};
use clicktally_proto::signed_price::SignedPrice;
use clicktally_proto::verdict::{TrafficClass, Verdict};
use clicktally_state::group_state::GroupState;
use clicktally_state::id_texts::IdTexts;
use clicktally_state::limits::judged_clicks_max;

use super::click_search::{ClickSearch, FoundClick};

/// The verdicts at offsets `[from, to)` of one partition. Records that are not verdicts are omitted.
#[derive(Debug, Clone, Default)]
pub struct VerdictBatch {
    pub partition: u16,
    pub from: u64,
    pub to: u64,
    /// The verdicts with their offsets.
    pub verdicts: Vec<(u64, Verdict)>,
}

/// The searches for the clicks of one group's verdicts, and the facts needed to build its commands.
#[derive(Debug)]
pub struct GroupVerdicts {
    scope: VerdictScope,
    /// The topic `verdicts`.
    topic: Option<LogId>,
    /// The topic that the group counts.
    raw_topic: Option<LogId>,
    texts: Arc<IdTexts>,
    /// How far each shard has counted.
    committed_offsets: BTreeMap<ShardId, u64>,
    searches: BTreeMap<ShardId, ClickSearch>,
    /// How many judged clicks the group may remember.
    pub judged_max: u64,
}

pub(super) fn rules_of(state: &GroupState) -> EventTimeRules {
    state.settings().map(|settings| settings.event_time).unwrap_or_default()
}

/// Which verdicts one group takes.
#[derive(Debug, Clone, Copy)]
pub(super) struct VerdictScope {
    group: GroupId,
    partitioner: Partitioner,
    rules: EventTimeRules,
    hands_over_days: bool,
}

impl VerdictScope {
    pub(super) fn of(state: &GroupState) -> VerdictScope {
        VerdictScope {
            group: state.group(),
            partitioner: Partitioner::new(state.settings().map_or(1, |settings| settings.groups)),
            rules: rules_of(state),
            hands_over_days: state.hands_over_days(),
        }
    }

    /// Whether the verdict can change a budget of this group. One that names no campaign may be for any group.
    ///
    /// The copy of a nightly verdict counts only if its day was still open, as in a rescore of today. A later verdict
    /// reaches the budget with the bill of its day, which spares the search for the clicks of a whole nightly review.
    pub(super) fn takes(self, verdict: &Verdict) -> bool {
        let is_enforced = !verdict.is_observed() || is_broken("observed-credited");
        let was_open = self.rules.is_day_open(verdict.event_time_ms, verdict.decided_at_ms);
        let is_live = !verdict.is_copy || self.hands_over_days && was_open || is_broken("copy-credited");
        let is_own = verdict.campaign_id == 0 || self.partitioner.group(verdict.campaign_id) == self.group;
        is_enforced && is_live && is_own
    }
}

impl GroupVerdicts {
    /// Prepares the search for the clicks of the group's verdicts that it has not taken yet.
    pub fn of(state: &GroupState, topic: Option<LogId>, batches: &[VerdictBatch]) -> GroupVerdicts {
        let mut taken = GroupVerdicts {
            scope: VerdictScope::of(state),
            topic,
            raw_topic: state.log_id(),
            texts: Arc::new(state.id_texts().clone()),
            committed_offsets: state.shards().iter().map(|(shard, entry)| (*shard, entry.committed_offset)).collect(),
            searches: BTreeMap::new(),
            judged_max: judged_clicks_max(
                state.settings().map_or(STATE_BYTES_MAX_DEFAULT, |settings| settings.state_bytes_max),
            ),
        };
        let oldest = state.credits_from();
        for batch in batches {
            let read_to = state.verdicts_read_to(topic, batch.partition);
            let is_due = |(offset, verdict): &&(u64, Verdict)| {
                let minute = Minute::of(verdict.event_time_ms);
                *offset >= read_to && minute >= oldest && !state.is_handed_over(minute)
            };
            batch.verdicts.iter().filter(is_due).for_each(|(_, verdict)| taken.want_from(verdict, 0));
        }
        taken
    }

    /// See [`ClickSearch::want_from`].
    pub(super) fn want_from(&mut self, verdict: &Verdict, from_ms: UnixMillis) {
        if !self.scope.takes(verdict) {
            return;
        }
        let shard = self.shard_of(verdict);
        let noted = self.noted_click(verdict, shard);
        let VerdictScope { partitioner, rules, hands_over_days, .. } = self.scope;
        let texts = &self.texts;
        let begin = || ClickSearch::new(shard, partitioner, rules, Arc::clone(texts)).with_late_clicks(hands_over_days);
        let search = self.searches.entry(shard).or_insert_with(begin);
        match noted {
            Some(click) => search.take_noted(verdict, click),
            None => search.want_from(verdict, from_ms),
        }
    }

    /// Returns the click from the verdict's note of its charge, if the note can be trusted. It must be made for this
    /// click, and the shard must have counted its offset. The group must also have the topic, the rules and the string
    /// ids that the scorer had. So a click that was quarantined for an id collision is still read, and not credited.
    fn noted_click(&self, verdict: &Verdict, shard: ShardId) -> Option<FoundClick> {
        let note = verdict.charge?;
        let (_, offset) = verdict.position().filter(|(named, _)| *named == u32::from(shard.0))?;
        let (campaign_id, ad_id) = (verdict.campaign_id, note.ad_id);
        let signed_price = SignedPrice::of_micros(note.price_micros);
        let texts = [ad_id, campaign_id].map(|id| self.texts.get(id).unwrap_or_default());
        let dimensions = Dimensions::from_number(note.dimensions)?;
        let charge = Charge::new(ad_id, dimensions, signed_price, texts);
        let agrees =
            verdict.note_of(charge, self.raw_topic, &self.scope.rules) == note || is_broken("charge-note-unchecked");
        let is_counted = self.committed_offsets.get(&shard).is_some_and(|committed| offset < *committed);
        let cell = JudgedCell { ad_id, dimensions, signed_price, is_late: false };
        (agrees && is_counted && campaign_id != 0).then_some(FoundClick { campaign_id, offset, cell })
    }

    fn shard_of(&self, verdict: &Verdict) -> ShardId {
        ShardId::new(self.scope.group, salt(ClickId(verdict.click_id)))
    }

    pub(super) fn search_of(&self, verdict: &Verdict) -> Option<&ClickSearch> {
        self.searches.get(&self.shard_of(verdict)).filter(|_| self.scope.takes(verdict))
    }

    pub fn raw_topic(&self) -> Option<LogId> {
        self.raw_topic
    }

    pub fn searches_mut(&mut self) -> impl Iterator<Item = &mut ClickSearch> {
        self.searches.values_mut()
    }

    /// Builds the command for a batch. Call it once the searches are over.
    ///
    /// Verdicts may name different copies of a click. All get the minute of the first verdict, so that a click is
    /// charged again to the day that was credited. The proposer ensures this, because apply must behave the same in all
    /// builds.
    pub fn judged(&self, batch: &VerdictBatch, state: &GroupState) -> Command {
        let from = state.verdicts_read_to(self.topic, batch.partition);
        let unread = batch.verdicts.iter().filter(|(offset, _)| *offset >= from);
        self.command(unread.map(|(_, verdict)| verdict), batch.partition, from..batch.to, state)
    }

    /// Builds the command for verdicts that the group read before their clicks arrived. It advances no offset.
    pub(super) fn judged_again<'a>(&self, verdicts: impl Iterator<Item = &'a Verdict>, state: &GroupState) -> Command {
        let read_to = state.verdicts_read_to(self.topic, 0);
        self.command(verdicts, 0, read_to..read_to, state)
    }

    fn command<'a>(
        &self,
        verdicts: impl Iterator<Item = &'a Verdict>,
        partition: u16,
        Range { start: from, end: to }: Range<u64>,
        state: &GroupState,
    ) -> Command {
        let (mut clicks, cells): (Vec<_>, Vec<_>) = verdicts.filter_map(|verdict| self.judged_click(verdict)).unzip();
        let mut minutes = BTreeMap::new();
        for JudgedClick { click_id, minute, .. } in clicks.iter_mut().filter(|_| !is_broken("copy-moves-credit")) {
            *minute = *minutes.entry(*click_id).or_insert_with(|| state.judged_minute(*click_id).unwrap_or(*minute));
        }
        let (topic, raw_topic) = (self.topic, self.raw_topic);
        let judged = JudgedClicks { topic, partition, from, to, raw_topic, clicks };
        if state.hands_over_days() {
            return Command::JudgeCells { judged, cells, judged_max: self.judged_max };
        }
        let prices = cells.iter().map(|cell| cell.signed_price).collect();
        Command::JudgeClicks { judged, prices, judged_max: Some(self.judged_max) }
    }

    fn judged_click(&self, verdict: &Verdict) -> Option<(JudgedClick, JudgedCell)> {
        let click_id = ClickId(verdict.click_id);
        let shard = self.shard_of(verdict);
        let found = self.search_of(verdict)?.found(verdict)?;
        let click = JudgedClick {
            click_id,
            campaign_id: found.campaign_id,
            minute: Minute::of(verdict.event_time_ms),
            shard,
            offset: found.offset,
            is_valid: verdict.traffic() == TrafficClass::Valid,
            tier: verdict.tier(),
            decided_at_ms: verdict.decided_at_ms,
        };
        Some((click, found.cell))
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::codec;
    use clicktally_proto::command::{COMMAND_LEVEL, GroupSettings};
    use clicktally_proto::event_time::DAY_MS;

    use super::*;

    #[test]
    fn a_group_reads_no_clicks_for_observed_marks_or_for_campaigns_of_other_groups() {
        let searches = |group, campaign_id, traffic: TrafficClass| {
            let mut state = GroupState::new(GroupId(group));
            let configure = Command::Configure(GroupSettings::new(2, EventTimeRules::default()));
            state.apply(1, &codec::encode(&configure).unwrap(), COMMAND_LEVEL).unwrap();
            let verdict = Verdict { click_id: 5, campaign_id, traffic: traffic.into(), ..Verdict::default() };
            let batch = VerdictBatch { partition: 0, from: 0, to: 1, verdicts: vec![(0, verdict)] };
            GroupVerdicts::of(&state, None, &[batch]).searches.len()
        };
        let own = Partitioner::new(2).group(7).0;
        let of_both = |campaign_id, traffic| [own, 1 - own].map(|group| searches(group, campaign_id, traffic));
        assert_eq!(of_both(7, TrafficClass::GeneralInvalid), [1, 0]);
        assert_eq!(of_both(0, TrafficClass::GeneralInvalid), [1, 1]);
        assert_eq!(of_both(7, TrafficClass::SuspectedGeneral), [0, 0]);
    }

    #[test]
    fn the_copy_of_a_nightly_verdict_is_taken_only_if_its_day_was_open() {
        let scope = VerdictScope::of(&GroupState::new(GroupId(0)));
        let takes = |hands_over_days, decided_at_ms| {
            let copy = Verdict { event_time_ms: DAY_MS, decided_at_ms, is_copy: true, ..Verdict::default() };
            VerdictScope { hands_over_days, ..scope }.takes(&copy)
        };
        let final_ms = 2 * DAY_MS + scope.rules.allowed_lateness_ms;
        assert_eq!([takes(true, final_ms - 1), takes(true, final_ms), takes(false, DAY_MS)], [true, false, false]);
    }

    #[test]
    fn a_note_that_agrees_with_the_group_spares_reading_the_click() {
        let (shard, rules) = (ShardId(salt(ClickId(5))), EventTimeRules::default());
        let signed_price = SignedPrice::of_micros(30_000);
        let dimensions = Dimensions::of([b"", b"US", b"", b""]);
        let noted = |offset, ad_text, topic, rules| {
            let (shard, offset) = (Some(u32::from(shard.0)), Some(offset));
            let verdict = Verdict { click_id: 5, campaign_id: 7, shard, offset, ..Verdict::default() };
            let note = verdict.note_of(Charge::new(9, dimensions, signed_price, [ad_text, ""]), topic, &rules);
            Verdict { charge: Some(note), ..verdict }
        };
        // Returns whether the raw log must be read, and the click without that.
        let take = |verdict: Verdict| {
            let mut taken = GroupVerdicts::of(&GroupState::new(GroupId(0)), None, &[]);
            taken.committed_offsets.insert(shard, 4);
            taken.want_from(&verdict, 0);
            let search = taken.search_of(&verdict).unwrap();
            (search.next_ms().is_some(), search.found(&verdict))
        };
        let cell = JudgedCell { ad_id: 9, dimensions, signed_price, is_late: false };
        let click = FoundClick { campaign_id: 7, offset: 3, cell };
        let mut without_dimensions = noted(3, "", None, rules);
        without_dimensions.charge.as_mut().unwrap().dimensions = 0;
        assert_eq!(take(without_dimensions), (true, None));
        assert_eq!(take(noted(3, "", None, rules)), (false, Some(click)));
        assert_eq!(take(noted(4, "", None, rules)), (true, None), "the shard has not counted it");
        assert_eq!(take(noted(3, "another", None, rules)), (true, None));
        assert_eq!(take(noted(3, "", Some(LogId([1; 16])), rules)), (true, None));
        assert_eq!(take(noted(3, "", None, EventTimeRules { allowed_lateness_ms: 1, ..rules })), (true, None));
        assert_eq!(take(Verdict { campaign_id: 8, ..noted(3, "", None, rules) }), (true, None), "a copied note");
    }
}
