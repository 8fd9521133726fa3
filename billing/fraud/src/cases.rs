//! Joins each click with its finding and its archived verdicts, and decides its ruling.

use clicktally_fraud::erased::Erased;
use clicktally_fraud::review::rank;
use std::collections::BTreeMap;
use std::convert::identity;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::Verdicts;
use clicktally_archive_file::records::{Cursor, Take, click_key};
use clicktally_archive_file::rows::Place;
use clicktally_archive_file::scan::{CountedCopy, each_click_id};
use clicktally_database::Day;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use serde::{Deserialize, Serialize};

use crate::outcome::RateCounts;
use crate::ruled::Ruled;
use crate::ruling::{Case, Found, Ruling};
use crate::sight::CaseFacts;
use crate::verdicts::load_verdicts;

/// A task's memory as a multiple of its input size. It covers the records, their index, the table of verdicts and the
/// rulings.
pub(crate) const MEMORY_FACTOR: u64 = 5;
// The inputs, in the order of `Reviewer::review`.
const CLICKS: usize = 0;
const OTHER_COPIES: usize = 1;
const VERDICTS: usize = 2;
const FINDINGS: usize = 3;
const DENIALS: usize = 4;
const PRECEDENT: usize = 5;
/// The output label of rulings. Each record is a [`Ruled`].
pub(crate) const RULINGS: (u8, u64) = (0, 0);
pub(crate) const RATES: (u8, u64) = (1, 0);

/// For each generation and shard, the offset below which a run has billed the clicks.
pub(crate) type BilledOffsets = BTreeMap<(u32, u32), u64>;

fn is_among(billed: &BilledOffsets, place: Place) -> bool {
    billed.get(&(place.generation, place.partition.0.into())).is_some_and(|end| place.offset < *end)
}

/// The facts that keep an erasure from changing the rulings of earlier reviews.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Precedent {
    pub(crate) erased: Erased,
    /// The erased clicks that have a verdict.
    pub(crate) marked: Erased,
    /// The clicks of the newest billing run, which may be a draft. They were reviewed before that run.
    pub(crate) reviewed: BilledOffsets,
    /// The clicks of the first final run. They may have been evidence against a later click without getting a verdict
    /// themselves.
    pub(crate) first_billed: Option<BilledOffsets>,
}

/// The task that rules on clicks, with the settings that all rulings of a review share.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) day: Day,
    pub(crate) mode: Mode,
    pub(crate) may_clear: bool,
    pub(crate) is_rescore: bool,
    /// The clicks of the newest final run.
    pub(crate) billed: BilledOffsets,
}

impl Rule {
    /// Whether the ruling might differ if no click had been erased since an earlier review.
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

    /// Completes the case and decides its ruling. `None` if the ruling is withheld, because an erasure may have caused
    /// it.
    fn rule(&self, precedent: &Precedent, facts: &CaseFacts<'_>, case: &mut Case) -> Option<Ruling> {
        let as_found = |reason| Found { reason, is_candidate: false };
        // Ignore the finding for an erased click, because a model would judge it by its missing fields.
        case.found = facts.unproven.map(as_found).or(case.found.filter(|_| !facts.is_erased));
        case.is_marked |= facts.is_suspected;
        if is_among(&self.billed, facts.place) {
            // A billed click may not have been judged in this review, so fall back to the reason of its archived mark.
            case.found = case.found.or(case.marked_for.map(as_found));
            return Some(Ruling::Keep);
        }
        let may_clear = self.may_clear && (!facts.is_anonymous || case.clears_anonymous(facts.is_erased));
        let ruling = case.rule(facts.captured, self.mode, may_clear);
        let is_withheld = self.may_follow_from_erasure(precedent, facts, case, ruling);
        case.found = case.found.filter(|_| !is_withheld);
        (!is_withheld).then_some(ruling)
    }
}

/// The findings of rules and models, and the denials of lists. Clicks must be looked up in key order.
struct Suspicions<'a> {
    findings: Cursor<'a>,
    denials: Cursor<'a>,
}

impl Suspicions<'_> {
    fn found(&mut self, key: u64, campaign_id: u64, place: Place) -> Option<Found> {
        let of_click = |mut fields: Take<'_>| {
            let is_it = fields.number() == campaign_id && fields.narrow::<u16>() == place.partition.0;
            is_it.then(|| Found::of_number(fields.narrow()))?
        };
        self.findings.seek(key).filter_map(of_click).min_by_key(|found| rank(found.reason))
    }

    fn denial(&mut self, key: u64, place: Place) -> Option<Reason> {
        let of_copy = |mut fields: Take<'_>| (Place::take(&mut fields) == place).then(|| fields.narrow());
        self.denials.seek(key).find_map(of_copy).and_then(Reason::of_number)
    }
}

impl Task for Rule {
    const STAGE: &'static str = "rule";
    const IS_KEPT: bool = false;
    /// The number of distinct clicks, and the number whose ruling is withheld.
    type Output = (u64, u64);

    fn run(self, context: &mut Context<'_>) -> Result<(u64, u64), ArchiveError> {
        let (precedent, verdicts) =
            (context.shared(PRECEDENT, identity::<Precedent>)?, load_verdicts(context, VERDICTS)?);
        let mut packed = context.load(&[CLICKS, OTHER_COPIES])?;
        let [mut findings, mut denials] = [context.load(&[FINDINGS])?, context.load(&[DENIALS])?];
        let mut suspicions = Suspicions { findings: findings.sorted(), denials: denials.sorted() };
        let span = self.day.start_ms()..self.day.end_ms();
        let (mut rates, mut clicks, mut withheld_clicks) = (RateCounts::default(), 0, 0);
        each_click_id(&mut packed, &Verdicts::default(), &mut |copies| {
            for CountedCopy { click, .. } in
                copies.iter().filter(|copy| copy.is_first() && span.contains(&copy.click.event_time_ms))
            {
                let key = click_key(click.click_id);
                let facts = &CaseFacts::of(click, suspicions.denial(key, click.place), self.is_rescore);
                let mut case = Case::of(&verdicts, click.click_id, click.campaign_id, click.place.partition);
                case.found = suspicions.found(key, click.campaign_id, click.place);
                let ruling = self.rule(&precedent, facts, &mut case);
                clicks += 1;
                withheld_clicks += u64::from(ruling.is_none());
                rates.count(facts.click, case.mark(facts.captured, ruling.unwrap_or(Ruling::Keep)));
                let found = match ruling {
                    None | Some(Ruling::Keep) => continue,
                    Some(Ruling::Mark(found) | Ruling::Invalid(found)) => Some(found),
                    Some(Ruling::Valid) => None,
                };
                Ruled::of(click.click_id, facts, found, case.next_decision_ms(0)).push(context.outputs.of(RULINGS));
            }
        });
        rates.write(context.outputs.of(RATES));
        Ok((clicks, withheld_clicks))
    }
}
