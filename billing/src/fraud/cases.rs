//! Meets each click with its finding and its archived verdicts, and makes the verdicts that change something.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use clicktally_database::Day;
use clicktally_fraud::evidence::of_evidence;
use clicktally_fraud::finding::Finding;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use clicktally_fraud::sighting::Sighting;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click_log::{OutRecord, VERDICTS};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use foldhash::fast::FixedState;
use prost::Message;

use super::day_files::{ArchivedClick, ArchivedVerdict, NamedClick, Visitor};
use super::findings_file::FindingsFile;
use super::outcome::Outcome;
use super::ruling::{Captured, Case, Found, NIGHTLY_JUDGE, RESCORE_JUDGE, Ruling};
use super::search::{denial, evidence_today, is_of_lists};
use crate::error::BillingError;

/// For each generation and shard, the offset below which a final run has billed the clicks.
pub(super) type BilledOffsets = BTreeMap<(u32, u32), u64>;

/// The findings and verdicts of one part of the click ids.
#[derive(Default)]
pub(super) struct Known {
    /// Which of how many.
    part: (u64, u64),
    /// By shard and click id.
    found: HashMap<(u32, u64), Found, FixedState>,
    /// Only the click itself shows which of them are about it.
    verdicts: HashMap<NamedClick, Case, FixedState>,
    verdicts_seen: u64,
}

impl Known {
    pub(super) fn of_findings(part: (u64, u64), findings: &mut FindingsFile) -> Result<Known, BillingError> {
        let mut known = Known { part, ..Known::default() };
        findings.read(|shard, click_id, found| {
            if known.is_in_part(click_id) {
                known.found.insert((shard, click_id), found);
            }
        })?;
        Ok(known)
    }

    fn is_in_part(&self, click_id: u64) -> bool {
        // Another seed than the table's, or the ids of a part would crowd some of its buckets.
        foldhash::quality::FixedState::with_seed(1).hash_one(click_id) % self.part.1 == self.part.0
    }
}

impl Visitor for Known {
    fn see_verdict(&mut self, verdict: &ArchivedVerdict<'_>) {
        self.verdicts_seen += 1;
        if self.is_in_part(verdict.click.click_id) {
            self.verdicts.entry(verdict.click).or_default().note(verdict, self.verdicts_seen);
        }
    }
}

/// What all rulings of a review go by.
pub(super) struct Policy {
    pub(super) day: Day,
    pub(super) mode: Mode,
    pub(super) may_clear: bool,
    pub(super) is_rescore: bool,
    pub(super) lists: Arc<Lists>,
    pub(super) billed: BilledOffsets,
    /// Only offsets of this generation are positions in the raw log.
    pub(super) log_generation: u32,
    pub(super) now_ms: UnixMillis,
}

impl Policy {
    fn captured(&self, click: &Sighting<'_>) -> Captured {
        let is_invalid_with = |evidence| is_invalid(evidence, click.user_agent.as_bytes());
        if !is_invalid_with(click.evidence) {
            return Captured::Valid;
        }
        let reason = of_evidence(click.evidence).unwrap_or(Reason::Robot);
        let is_still_invalid = is_invalid_with(evidence_today(click, self.is_rescore.then_some(&*self.lists)));
        if is_still_invalid { Captured::Invalid(reason) } else { Captured::Delisted(reason) }
    }

    fn verdict(&self, click: &ArchivedClick<'_>, found: Option<Found>, decided_at_ms: UnixMillis) -> Verdict {
        let Sighting { click_id, campaign_id, event_time_ms, shard, offset, .. } = click.sighting;
        let judge = if self.is_rescore { RESCORE_JUDGE } else { NIGHTLY_JUDGE };
        let verdict = match found {
            Some(Found { reason, is_candidate }) => {
                Finding { click_id, campaign_id, event_time_ms, shard, offset, decided_at_ms, reason, is_candidate }
                    .verdict(self.mode, VerdictTier::Nightly, judge)
            }
            None => Verdict {
                click_id,
                campaign_id,
                event_time_ms,
                decided_at_ms,
                traffic: TrafficClass::Valid.into(),
                tier: VerdictTier::Nightly.into(),
                judge: judge.to_owned(),
                ..Verdict::default()
            },
        };
        let offset = (click.log_generation == self.log_generation).then_some(offset);
        Verdict { shard: Some(shard), offset, ..verdict }
    }
}

/// Rules on the clicks of one part in some shards.
pub(super) struct Cases {
    policy: Arc<Policy>,
    known: Arc<Known>,
    /// The shard that is read, and its click ids so far. All copies of a click are in one shard.
    shard: Option<u32>,
    ruled: HashSet<u64, FixedState>,
    pub(super) unwritten: Vec<OutRecord>,
    pub(super) outcome: Outcome,
}

impl Cases {
    pub(super) fn new(policy: Arc<Policy>, known: Arc<Known>, outcome: Outcome) -> Cases {
        Cases { policy, known, shard: None, ruled: HashSet::default(), unwritten: Vec::new(), outcome }
    }
}

impl Visitor for Cases {
    fn see_click(&mut self, click: &ArchivedClick<'_>) {
        let (sighting, policy, known) = (&click.sighting, &*self.policy, &*self.known);
        if self.shard.replace(sighting.shard) != Some(sighting.shard) {
            self.ruled.clear();
        }
        if !known.is_in_part(sighting.click_id) || !self.ruled.insert(sighting.click_id) {
            return;
        }
        let mut case = Case::default();
        case.found = known.found.get(&(sighting.shard, sighting.click_id)).copied();
        if !(policy.day.start_ms()..policy.day.end_ms()).contains(&sighting.event_time_ms) {
            return;
        }
        click.names().iter().filter_map(|name| known.verdicts.get(name)).for_each(|named| case.add_verdicts(named));
        // The rules leave lists and tokens to capture, which may have had other lists, or have only observed.
        let unproven = click.sighting.suspected.filter(|reason| !is_of_lists(*reason));
        if let Some(reason) = unproven.or_else(|| denial(sighting, &policy.lists)) {
            case.found = Some(Found { reason, is_candidate: false });
        }
        case.is_marked |= click.sighting.suspected.is_some();
        let captured = policy.captured(sighting);
        let billed_to = policy.billed.get(&(click.log_generation, sighting.shard));
        let is_billed = billed_to.is_some_and(|end| sighting.offset < *end);
        // An erasure may have removed what the click was found by.
        let is_anonymous = sighting.user_id.is_empty() && sighting.ip_address.is_empty();
        let may_clear = policy.may_clear && !is_anonymous;
        let ruling = if is_billed { Ruling::Keep } else { case.rule(captured, policy.mode, may_clear) };
        self.outcome.count(sighting, case.mark(captured, ruling));
        let found = match ruling {
            Ruling::Keep => return,
            Ruling::Mark(found) | Ruling::Invalid(found) => Some(found),
            Ruling::Valid => None,
        };
        self.outcome.change(click, ruling);
        let value = policy.verdict(click, found, case.next_decision_ms(policy.now_ms)).encode_to_vec();
        // All verdicts on a click are in one partition, in their order.
        let key = sighting.click_id.to_be_bytes().to_vec();
        self.unwritten.push(OutRecord { topic: VERDICTS, partition: None, key, value });
    }
}
