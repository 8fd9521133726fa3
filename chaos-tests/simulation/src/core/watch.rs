//! Watches a run and calls the checks: the cheap ones at every entry.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::command::{AdoptLog, Command, Outcome, SkipOffsets};
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::region::LateClicks;
use clicktally_state::group_state::GroupState;
use clicktally_state::shards::ShardEntry;

use super::event::Proposal;
use crate::click_oracle::{ClickOracle, CommittedWatermark};
use crate::recount::ad_minute;
use crate::sim_log::SimLog;
use clicktally_chaos::checks::ct2_offset_chain::{AppliedChain, OffsetChain};
use clicktally_chaos::checks::ct4_revisions_rise::RevisionsRise;
use clicktally_chaos::checks::ct13_watermark_honest::{self, WatermarkClaim};
use clicktally_chaos::checks::ct22_terms_held::TermsHeld;
use clicktally_chaos::checks::ct28_leases_fit::LeasesFit;
use clicktally_chaos::checks::ct29_days_charged::DaysCharged;
use clicktally_chaos::checks::ct31_credited_once::CreditedOnce;
use clicktally_chaos::checks::{Invariant, Violation, ct14_liveness, ct27_ids_have_texts};
use clicktally_chaos::cluster_client::{OutcomesView, ShardView};

/// After so many entries, and after each that lets windows go, every cell is looked at.
const TEXTLESS_EVERY: u64 = 16;

/// The state before an entry was applied.
#[derive(Debug)]
pub(super) struct Before {
    group_watermark_ms: UnixMillis,
    published_revision: u64,
    shard: Option<(ShardId, ShardEntry)>,
    /// The topic that the group counts, and how far; only if another one is to be adopted.
    log: Option<(Option<LogId>, BTreeMap<ShardId, u64>)>,
}

#[derive(Debug)]
pub(super) struct Watch {
    rules: EventTimeRules,
    pub(super) oracle: ClickOracle,
    applied: AppliedChain,
    chain: OffsetChain,
    revisions: RevisionsRise,
    terms: TermsHeld,
    leases: LeasesFit,
    days: DaysCharged,
    pub(super) credits: CreditedOnce,
    textless_looks: u64,
    /// Shards with a committed proof that their owner did not know of.
    pub(super) proven_by_another: BTreeSet<ShardId>,
    pub(super) halted: BTreeMap<ShardId, String>,
    pub(super) positive_answers: u64,
    /// The late clicks of regions that budgets of level 9 have paid for.
    pub(super) paid_late: Vec<LateClicks>,
    violations: Vec<Violation>,
}

impl Watch {
    pub(super) fn new(partitioner: Partitioner, rules: EventTimeRules) -> Watch {
        Watch {
            rules,
            oracle: ClickOracle::new(partitioner, rules),
            applied: AppliedChain::default(),
            chain: OffsetChain::default(),
            revisions: RevisionsRise::default(),
            terms: TermsHeld::default(),
            leases: LeasesFit::default(),
            days: DaysCharged::default(),
            credits: CreditedOnce::default(),
            textless_looks: 0,
            proven_by_another: BTreeSet::new(),
            halted: BTreeMap::new(),
            positive_answers: 0,
            paid_late: Vec::new(),
            violations: Vec::new(),
        }
    }

    pub(super) fn found(&mut self, violations: impl IntoIterator<Item = Violation>) {
        self.violations.extend(violations);
    }

    pub(super) fn has_violations(&self) -> bool {
        !self.violations.is_empty()
    }

    pub(super) fn first_violation(&self) -> Option<&Violation> {
        self.violations.first()
    }

    pub(super) fn sent(&mut self, ids: &[u64], is_acknowledged: bool) {
        self.oracle.sent(ids, is_acknowledged);
    }

    pub(super) fn read_on(&mut self, log: &SimLog, shard: ShardId) {
        self.oracle.read_on(log, shard);
    }

    pub(super) fn before(&self, state: &GroupState, command: &Command) -> Before {
        let shard = match command {
            Command::AssignShard(assignment) => Some(assignment.shard),
            Command::SkipOffsets(skip) => Some(skip.shard),
            _ => command.checkpoint().map(|checkpoint| checkpoint.shard),
        };
        let shard = shard.and_then(|shard| Some((shard, state.shard(shard)?.clone())));
        let offsets = || state.shards().iter().map(|(shard, entry)| (*shard, entry.committed_offset)).collect();
        let log = matches!(command, Command::AdoptLog(_)).then(|| (state.log_id(), offsets()));
        let published_revision = state.published_revision();
        Before { group_watermark_ms: state.watermark_ms(), published_revision, shard, log }
    }

    pub(super) fn committed(&mut self, state: &GroupState, before: Before, proposal: &Proposal, outcome: &Outcome) {
        self.found(ct13_watermark_honest::check_monotone("group", before.group_watermark_ms, state.watermark_ms()));
        let forgotten = self.terms.committed(state, &proposal.command, outcome);
        self.found(forgotten);
        let unfit = self.leases.committed(state, &proposal.command, outcome);
        self.found(unfit);
        let (credited, miscredited) = self.credits.committed(state, &proposal.command, outcome);
        self.found(miscredited);
        let mischarged = self.days.committed(state, &proposal.command, outcome, &credited);
        self.found(mischarged);
        if state.published_revision() != before.published_revision || self.textless_looks.is_multiple_of(TEXTLESS_EVERY)
        {
            self.found(ct27_ids_have_texts::check(state));
        }
        self.textless_looks += 1;
        if let (Command::AdoptLog(adoption), Some((counted, offsets)), Outcome::Done) =
            (&proposal.command, before.log, outcome)
        {
            return self.adopted(state, adoption, counted, offsets);
        }
        let Some((shard, entry_before)) = before.shard else { return };
        let Some(entry) = state.shard(shard) else { return };
        self.found(ct13_watermark_honest::check_monotone("shard", entry_before.watermark_ms, entry.watermark_ms));
        let is_assigned = matches!(outcome, Outcome::Assigned { .. });
        if entry.epoch < entry_before.epoch || (is_assigned && entry.epoch == entry_before.epoch) {
            let detail = format!("shard {}: epoch {} after {}", shard.0, entry.epoch.0, entry_before.epoch.0);
            self.found([Violation { invariant: Invariant::OffsetChain, detail }]);
        }
        self.chain.observe_shard(shard.0, &shard_view(shard, entry));
        if *outcome != Outcome::Done {
            return;
        }
        if let Command::LoneCheckpoint(one) = &proposal.command
            && !state.hands_over_days()
        {
            self.paid_late.extend(&one.late);
        }
        if let Command::SkipOffsets(skip) = &proposal.command {
            return self.skipped(skip);
        }
        let Some(checkpoint) = proposal.command.checkpoint() else { return };
        let (epoch, assigned) = (checkpoint.epoch.0, entry_before.epoch.0);
        let broken = self.applied.observe(shard.0, epoch, assigned, checkpoint.from, checkpoint.to);
        self.found(broken);
        self.oracle
            .note_committed(shard, CommittedWatermark { to: checkpoint.to, watermark_ms: checkpoint.watermark_ms });
        self.found(ct13_watermark_honest::check(&WatermarkClaim {
            shard: shard.0,
            to: checkpoint.to,
            before_ms: entry_before.watermark_ms,
            watermark_ms: checkpoint.watermark_ms,
            out_of_orderness_ms: self.rules.out_of_orderness_ms,
            newest_event_ms: self.oracle.newest_event_ms(shard, checkpoint.to),
            complete_before_ms: entry_before.complete_to_ms,
            complete_to_ms: checkpoint.complete_to_ms,
            unread_arrival_ms: self.oracle.arrival_ms(shard, checkpoint.to),
        }));
    }

    /// The operator gave up what lies between the offset that it saw and the one that it named, and nothing else.
    fn skipped(&mut self, skip: &SkipOffsets) {
        let SkipOffsets { shard, to, expected_offset, .. } = *skip;
        let broken = self.applied.skip(shard.0, expected_offset, to);
        self.found(broken);
        self.oracle.skip(shard, expected_offset..to);
        self.halted.remove(&shard);
    }

    /// Every shard begins anew. Only the topic that the operator wanted to replace may be replaced.
    fn adopted(
        &mut self,
        state: &GroupState,
        adoption: &AdoptLog,
        counted: Option<LogId>,
        offsets: BTreeMap<ShardId, u64>,
    ) {
        if counted != Some(adoption.expected) {
            let detail = format!("the topic {} was adopted in place of {counted:?}", adoption.log);
            self.found([Violation { invariant: Invariant::OffsetChain, detail }]);
        }
        for (shard, counted_to) in offsets {
            let epoch = state.shard(shard).map_or(0, |entry| entry.epoch.0);
            self.chain.begin_log(shard.0, epoch);
            self.applied.begin_log(shard.0);
            self.oracle.begin_log(shard, counted_to);
        }
        self.halted.clear();
    }

    pub(super) fn proof_of_an_earlier_life(&mut self, shard: ShardId) {
        self.proven_by_another.insert(shard);
    }

    pub(super) fn halted(&mut self, shard: ShardId, reason: &str) {
        self.halted.entry(shard).or_insert_with(|| reason.to_owned());
    }

    pub(super) fn rows_written<'a>(&mut self, rows: impl Iterator<Item = &'a WindowCount>) {
        self.revisions.observe(rows.map(ad_minute).collect());
        let found = self.revisions.violations().first().cloned();
        self.found(found);
    }

    pub(super) fn restored<'a>(&mut self, rows: impl Iterator<Item = &'a WindowCount>) {
        self.revisions.restored(rows.map(ad_minute).collect());
    }

    /// The checks of the run as a whole.
    pub(super) fn finish_chain(&mut self, unfinished: &[ct14_liveness::Unfinished], waited_ms: u64) {
        let chain = std::mem::take(&mut self.chain);
        self.found(chain.finish());
        self.found(ct14_liveness::check(unfinished, waited_ms));
    }
}

fn shard_view(shard: ShardId, entry: &ShardEntry) -> ShardView {
    ShardView {
        shard: shard.0,
        owner: entry.owner,
        heir: entry.heir,
        epoch: entry.epoch.0,
        committed_offset: entry.committed_offset,
        lag_records: None,
        watermark: String::new(),
        outcomes: OutcomesView::from(&entry.outcomes),
    }
}
