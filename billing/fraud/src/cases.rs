//! Meets each click with its finding and its archived verdicts, and makes the verdicts that change something.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive_file::rows::{ArchivedClick, ArchivedVerdict, Logged};
use clicktally_archive_file::{FirstCopies, Verdicts};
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

use crate::day_files::Visitor;
use crate::erased::Erased;
use crate::findings_file::{FindingsFile, FoundClick};
use crate::outcome::Outcome;
use crate::ruling::{Captured, Case, Found, Grounds, NIGHTLY_JUDGE, RESCORE_JUDGE, Ruling};
use crate::search::{denial, evidence_today, is_of_lists};

/// For each generation and shard, the offset below which a run has billed the clicks.
pub(crate) type BilledOffsets = BTreeMap<(u32, u32), u64>;

fn is_among(billed: &BilledOffsets, click: &Logged<ArchivedClick<'_>>) -> bool {
    billed.get(&(click.place.generation, click.place.partition.0.into())).is_some_and(|end| click.place.offset < *end)
}

/// What keeps an erasure from changing the rulings of earlier reviews.
#[derive(Default)]
pub(crate) struct Precedent {
    pub(crate) erased: Erased,
    /// The erased clicks that have a verdict.
    pub(crate) marked: Erased,
    /// The clicks of the newest run, which may be a draft. A review has judged them before it.
    pub(crate) reviewed: BilledOffsets,
    /// The clicks of the first final run. They may have convicted a later click without getting a verdict.
    pub(crate) first_billed: Option<BilledOffsets>,
}

/// The findings and verdicts of one part of the click ids.
#[derive(Default)]
pub(crate) struct Known {
    /// Which of how many.
    part: (u64, u64),
    found: HashMap<FoundClick, Found, FixedState>,
    verdicts: Verdicts<Grounds>,
}

impl Known {
    pub(crate) fn of_findings(part: (u64, u64), findings: &FindingsFile) -> Result<Known, ArchiveError> {
        let mut known = Known::of_part(part);
        findings.read(|click, found| {
            if known.is_in_part(click.click_id) {
                known.found.insert(click, found);
            }
        })?;
        Ok(known)
    }

    pub(crate) fn of_part(part: (u64, u64)) -> Known {
        Known { part, ..Known::default() }
    }

    /// Without a finding.
    pub(crate) fn case_of(&self, click: &Logged<ArchivedClick<'_>>) -> Case {
        Case::of(&self.verdicts, click.value.click_id, click.value.campaign_id, click.place.partition)
    }

    fn is_in_part(&self, click_id: u64) -> bool {
        // Another seed than the table's, or the ids of a part would crowd some of its buckets.
        foldhash::quality::FixedState::with_seed(1).hash_one(click_id) % self.part.1 == self.part.0
    }
}

impl Visitor for Known {
    fn see_verdict(&mut self, verdict: &ArchivedVerdict<'_>) {
        if self.is_in_part(verdict.ranked.click_id) {
            self.verdicts.note_with(verdict.ranked, Grounds::of(verdict));
        }
    }
}

/// What all rulings of a review go by.
pub(crate) struct Policy {
    pub(crate) day: Day,
    pub(crate) mode: Mode,
    pub(crate) may_clear: bool,
    pub(crate) is_rescore: bool,
    pub(crate) lists: Arc<Lists>,
    /// The clicks of the newest final run.
    pub(crate) billed: BilledOffsets,
    pub(crate) precedent: Precedent,
    /// Only offsets of this generation are positions in the raw log.
    pub(crate) log_generation: u32,
    pub(crate) now_ms: UnixMillis,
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

    /// Whether the ruling might be another one if no click had been erased since an earlier review.
    fn may_follow_from_erasure(
        &self,
        sighting: &Sighting<'_>,
        click: &Logged<ArchivedClick<'_>>,
        case: &Case,
        ruling: Ruling,
    ) -> bool {
        let Precedent { erased, marked, reviewed, first_billed } = &self.precedent;
        match ruling {
            Ruling::Keep => false,
            Ruling::Valid => {
                let is_late = first_billed.as_ref().is_some_and(|billed| !is_among(billed, click));
                let witnesses = if is_late { erased } else { marked };
                case.reason().is_some_and(|reason| witnesses.may_have_convicted(sighting, reason))
            }
            Ruling::Mark(found) | Ruling::Invalid(found) => {
                let was_acquitted = !case.is_marked && (self.is_rescore || is_among(reviewed, click));
                was_acquitted && erased.may_have_acquitted(sighting, found.reason)
            }
        }
    }

    fn verdict(
        &self,
        click: &Sighting<'_>,
        generation: u32,
        found: Option<Found>,
        decided_at_ms: UnixMillis,
    ) -> Verdict {
        let Sighting { click_id, campaign_id, event_time_ms, shard, offset, .. } = *click;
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
        let offset = (generation == self.log_generation).then_some(offset);
        Verdict { shard: Some(shard), offset, ..verdict }
    }
}

/// Rules on the clicks of one part in some shards.
pub(crate) struct Cases {
    policy: Arc<Policy>,
    known: Arc<Known>,
    first_copies: FirstCopies,
    pub(crate) unwritten: Vec<OutRecord>,
    pub(crate) outcome: Outcome,
}

impl Cases {
    pub(crate) fn new(policy: Arc<Policy>, known: Arc<Known>, outcome: Outcome) -> Cases {
        Cases { policy, known, first_copies: FirstCopies::default(), unwritten: Vec::new(), outcome }
    }
}

impl Visitor for Cases {
    fn admits(&mut self, copy: &Logged<ArchivedClick<'_>>) -> bool {
        let day = self.policy.day;
        self.known.is_in_part(copy.value.click_id)
            && self.first_copies.admit(copy)
            && (day.start_ms()..day.end_ms()).contains(&copy.value.event_time_ms)
    }

    fn see_click(&mut self, sighting: &Sighting<'_>, click: &Logged<ArchivedClick<'_>>) {
        let (policy, known) = (&*self.policy, &*self.known);
        let Sighting { click_id, campaign_id, shard, .. } = *sighting;
        let mut case = known.case_of(click);
        // A model would judge an erased click by the fields that it lacks.
        let found = known.found.get(&FoundClick { click_id, campaign_id, shard });
        case.found = found.copied().filter(|_| !click.value.is_erased);
        // The rules leave lists and tokens to capture, which may have had other lists, or have only observed.
        let unproven = sighting.suspected.filter(|reason| !is_of_lists(*reason));
        if let Some(reason) = unproven.or_else(|| denial(sighting, &policy.lists)) {
            case.found = Some(Found { reason, is_candidate: false });
        }
        case.is_marked |= sighting.suspected.is_some();
        let captured = policy.captured(sighting);
        let is_billed = is_among(&policy.billed, click);
        // An erasure may have removed what the click was found by.
        let is_anonymous = sighting.user_id.is_empty() && sighting.ip_address.is_empty();
        let may_clear = policy.may_clear && !is_anonymous;
        let mut ruling = if is_billed { Ruling::Keep } else { case.rule(captured, policy.mode, may_clear) };
        if policy.may_follow_from_erasure(sighting, click, &case, ruling) {
            self.outcome.withheld_clicks += 1;
            case.found = None;
            ruling = Ruling::Keep;
        }
        self.outcome.count(sighting, case.mark(captured, ruling));
        let found = match ruling {
            Ruling::Keep => return,
            Ruling::Mark(found) | Ruling::Invalid(found) => Some(found),
            Ruling::Valid => None,
        };
        self.outcome.change(click, ruling);
        let value = policy
            .verdict(sighting, click.place.generation, found, case.next_decision_ms(policy.now_ms))
            .encode_to_vec();
        // All verdicts on a click are in one partition, in their order.
        let key = sighting.click_id.to_be_bytes().to_vec();
        self.unwritten.push(OutRecord { topic: VERDICTS, partition: None, key, value });
    }
}
