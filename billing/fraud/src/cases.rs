//! Meets each click with its finding and its archived verdicts, and rules on it.

use clicktally_fraud::review::rank;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::{Take, click_id_of};
use clicktally_archive_file::rows::Place;
use clicktally_archive_file::scan::PackedClick;
use clicktally_fraud::settings::Mode;
use serde::{Deserialize, Serialize};

use crate::erased::Erased;
use crate::outcome::RateCounts;
use crate::ruled::Ruled;
use crate::ruling::{Case, Found, Ruling};
use crate::sight::{CaseFacts, identity_of};
use crate::verdicts::load_verdicts;

/// The records with their index, the table of verdicts, and the rulings.
pub(crate) const MEMORY_FACTOR: u64 = 5;
// The inputs, in the order of `Reviewer::review`.
const CASES: usize = 0;
const OTHER_COPIES: usize = 1;
const VERDICTS: usize = 2;
const FINDINGS: usize = 3;
const PRECEDENT: usize = 4;
/// Each record is a [`Ruled`].
pub(crate) const RULINGS: (u8, u64) = (0, 0);
pub(crate) const RATES: (u8, u64) = (1, 0);

/// For each generation and shard, the offset below which a run has billed the clicks.
pub(crate) type BilledOffsets = BTreeMap<(u32, u32), u64>;

fn is_among(billed: &BilledOffsets, place: Place) -> bool {
    billed.get(&(place.generation, place.partition.0.into())).is_some_and(|end| place.offset < *end)
}

/// What keeps an erasure from changing the rulings of earlier reviews.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Precedent {
    pub(crate) erased: Erased,
    /// The erased clicks that have a verdict.
    pub(crate) marked: Erased,
    /// The clicks of the newest run, which may be a draft. A review has judged them before it.
    pub(crate) reviewed: BilledOffsets,
    /// The clicks of the first final run. They may have convicted a later click without getting a verdict.
    pub(crate) first_billed: Option<BilledOffsets>,
}

/// What all rulings of a review go by.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) mode: Mode,
    pub(crate) may_clear: bool,
    pub(crate) is_rescore: bool,
    /// The clicks of the newest final run.
    pub(crate) billed: BilledOffsets,
}

impl Rule {
    /// Whether the ruling might be another one if no click had been erased since an earlier review.
    fn may_follow_from_erasure(
        &self,
        precedent: &Precedent,
        facts: &CaseFacts<'_>,
        case: &Case,
        ruling: Ruling,
    ) -> bool {
        let Precedent { erased, marked, reviewed, first_billed } = precedent;
        match ruling {
            Ruling::Keep => false,
            Ruling::Valid => {
                let is_late = first_billed.as_ref().is_some_and(|billed| !is_among(billed, facts.place));
                let witnesses = if is_late { erased } else { marked };
                case.reason().is_some_and(|reason| witnesses.may_have_convicted(facts.click, reason))
            }
            Ruling::Mark(found) | Ruling::Invalid(found) => {
                let was_acquitted = !case.is_marked && (self.is_rescore || is_among(reviewed, facts.place));
                was_acquitted && erased.may_have_acquitted(facts.click, found.reason)
            }
        }
    }

    /// Completes the case. `None`: the ruling is withheld.
    fn rule(&self, precedent: &Precedent, facts: &CaseFacts<'_>, case: &mut Case) -> Option<Ruling> {
        let as_found = |reason| Found { reason, is_candidate: false };
        // A model would judge an erased click by the fields that it lacks.
        case.found = facts.unproven.map(as_found).or(case.found.filter(|_| !facts.is_erased));
        case.is_marked |= facts.is_suspected;
        if is_among(&self.billed, facts.place) {
            // It may not have been judged again.
            case.found = case.found.or(case.marked_for.map(as_found));
            return Some(Ruling::Keep);
        }
        // An erasure may have removed what the click was found by.
        let ruling = case.rule(facts.captured, self.mode, self.may_clear && !facts.is_anonymous);
        let is_withheld = self.may_follow_from_erasure(precedent, facts, case, ruling);
        case.found = case.found.filter(|_| !is_withheld);
        (!is_withheld).then_some(ruling)
    }
}

/// Leaves the cases that are the first copy of their click. `others`: its copies on other days.
fn keep_first_copies<'a>(cases: &mut Vec<CaseFacts<'_>>, others: impl Iterator<Item = PackedClick<'a>>) {
    let mut all = Vec::from_iter(others.map(|copy| (identity_of(copy.source, copy.event_id), copy.place)));
    if all.len() + cases.len() > 1 {
        all.extend(cases.iter().map(|case| (case.identity, case.place)));
        all.sort_unstable();
        all.dedup_by_key(|(identity, place)| (*identity, place.partition));
        let firsts = BTreeSet::from_iter(all);
        cases.retain(|case| firsts.contains(&(case.identity, case.place)));
    }
}

impl Task for Rule {
    const STAGE: &'static str = "rule";
    const IS_KEPT: bool = false;
    /// The distinct clicks, and those whose ruling is withheld.
    type Output = (u64, u64);

    fn run(self, context: &mut Context<'_>) -> Result<(u64, u64), ArchiveError> {
        let (precedent, verdicts) =
            (context.shared(PRECEDENT, identity::<Precedent>)?, load_verdicts(context, VERDICTS)?);
        let mut inputs = [context.load(&[CASES])?, context.load(&[OTHER_COPIES])?, context.load(&[FINDINGS])?];
        let [mut cases, mut others, mut findings] = inputs.each_mut().map(|input| input.sorted());
        let (mut rates, mut of_id, mut clicks, mut withheld_clicks) = (RateCounts::default(), Vec::new(), 0, 0);
        while let Some(key) = cases.key() {
            of_id.clear();
            of_id.extend(cases.take_key(key).map(|mut fields| CaseFacts::take(&mut fields)));
            keep_first_copies(&mut of_id, others.take_key(key).map(|fields| PackedClick::take(key, fields)));
            let finding =
                |mut fields: Take<'_>| ((fields.number(), fields.narrow::<u16>()), Found::of_number(fields.narrow()));
            let mut found = Vec::from_iter(findings.take_key(key).map(finding));
            found.sort_by_key(|(_, found)| found.map(|found| rank(found.reason)));
            for facts in &of_id {
                let (campaign_id, shard) = (facts.click.campaign_id, facts.place.partition);
                let mut case = Case::of(&verdicts, click_id_of(key), campaign_id, shard);
                case.found =
                    found.iter().find(|(click, _)| *click == (campaign_id, shard.0)).and_then(|(_, found)| *found);
                let ruling = self.rule(&precedent, facts, &mut case);
                clicks += 1;
                withheld_clicks += u64::from(ruling.is_none());
                rates.count(facts.click, case.mark(facts.captured, ruling.unwrap_or(Ruling::Keep)));
                let found = match ruling {
                    None | Some(Ruling::Keep) => continue,
                    Some(Ruling::Mark(found) | Ruling::Invalid(found)) => Some(found),
                    Some(Ruling::Valid) => None,
                };
                Ruled::of(click_id_of(key), facts, found, case.next_decision_ms(0)).push(context.outputs.of(RULINGS));
            }
        }
        rates.write(context.outputs.of(RATES));
        Ok((clicks, withheld_clicks))
    }
}
