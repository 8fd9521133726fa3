//! Bills the lines of an account in their order, as the next run of each day will. Pure.

use std::collections::BTreeMap;

use clicktally_proto::account::{Amounts, Line, LineTerms, Run, utc_day};
use clicktally_proto::delivery::{LocalDay, LocalTime};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

pub(super) type Rank = (u32, UnixMillis, Option<LocalDay>);

/// Where the clicks of a line are known from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// A bill that charges so much for them.
    Bill(Micros),
    OnTime,
    /// They are late or imported.
    Late,
}

pub(super) type Part<'a> = (&'a Line, Source);

/// How the billing of a line has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LineEnd {
    pub(super) rank: Rank,
    /// What further clicks of the line may cost.
    pub(super) left_micros: Micros,
    /// The run with the first click that did not fit.
    pub(super) closed_at: Option<Run>,
}

/// What is billed for days of which an account has no lines.
#[derive(Debug, Clone, Copy)]
pub(super) struct Earlier {
    pub(super) billed_micros: Micros,
    /// Those days are before this one.
    pub(super) first_day: u32,
    /// The total budget in force now.
    pub(super) budget_micros: Micros,
}

#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// What each day adds to its bill. Days that have only a bill are left out.
    pub(super) days: Vec<(u32, Amounts)>,
    /// One for each line of those days.
    pub(super) ends: Vec<LineEnd>,
    /// Whether the last end is that of the last line of all.
    pub(super) is_open_ended: bool,
    /// What is billed under terms without a daily budget, by the first minute of each run.
    pub(super) undated: Vec<(Minute, Micros, Source)>,
    /// One run of a bill may span its day. This is what the stream has charged by minute on one billed day, less the
    /// runs of that bill.
    redated: Vec<(Minute, Micros)>,
    local_days: BTreeMap<LocalDay, Micros>,
    billed_micros: Micros,
}

fn sum(amounts: impl Iterator<Item = Micros>) -> Micros {
    amounts.fold(0, Micros::saturating_add)
}

fn bills<'a>(parts: &'a [Part<'a>]) -> impl Iterator<Item = (&'a Line, Micros)> {
    parts
        .iter()
        .filter_map(|(line, source)| if let Source::Bill(micros) = source { Some((*line, *micros)) } else { None })
}

/// What a bill charges for each run of a line without a daily budget.
fn undated_runs((line, micros): (&Line, Micros)) -> impl Iterator<Item = (Minute, Micros)> {
    line.runs.iter().filter(move |_| line.terms.daily.is_none()).scan(micros, |left_micros, run| {
        let paid_micros = run.micros.min(*left_micros);
        *left_micros -= paid_micros;
        Some((run.minute, paid_micros))
    })
}

impl Walk {
    /// `parts`: in the order of [`Line::rank`]. `undated`: what a billed day has charged by minute.
    pub(super) fn of(parts: &[Part<'_>], earlier: Earlier, undated: &[(Minute, Micros)]) -> Walk {
        let known_day = undated.first().map(|(minute, _)| utc_day(*minute));
        let billed = bills(parts).filter(|(line, _)| Some(line.day) == known_day).flat_map(undated_runs);
        let redated = billed.map(|(minute, micros)| (minute, -micros)).chain(undated.iter().copied()).collect();
        let (mut walk, mut later) = (Walk { redated, ..Walk::default() }, parts);
        for of_day in parts.chunk_by(|(one, _), (next, _)| one.day == next.day) {
            later = &later[of_day.len()..];
            walk.is_open_ended = bills(of_day).count() < of_day.len();
            if !walk.is_open_ended {
                bills(of_day).for_each(|(line, micros)| walk.add(line.terms, micros));
                let runs = bills(of_day).flat_map(undated_runs);
                walk.undated.extend(runs.map(|(minute, micros)| (minute, micros, Source::Bill(micros))));
                continue;
            }
            let mut amounts =
                Amounts { billed_micros: -sum(bills(of_day).map(|(_, micros)| micros)), ..Amounts::default() };
            for of_line in of_day.chunk_by(|(one, _), (next, _)| one.rank() == next.rank()) {
                amounts = amounts + walk.bill_line(of_line, walk.left_micros(of_line, earlier, later));
            }
            walk.days.push((of_day[0].0.day, amounts));
        }
        walk
    }

    /// The spend of a local day in this zone.
    pub(crate) fn spent_on_micros(&self, day: LocalDay, zone: &LocalTime) -> Micros {
        self.spent_micros(day, zone.begins(day), zone.begins(day.next()))
    }

    fn spent_micros(&self, day: LocalDay, midnight: Minute, end: Minute) -> Micros {
        let undated = self.undated.iter().filter(|(minute, ..)| (midnight..end).contains(minute));
        let redated_micros = self.redated_from(midnight).saturating_sub(self.redated_from(end));
        let undated_micros = sum(undated.map(|(_, micros, _)| *micros)).saturating_add(redated_micros).max(0);
        let undated_micros = if is_broken("first-day-forgotten") { 0 } else { undated_micros };
        undated_micros.saturating_add(self.local_days.get(&day).copied().unwrap_or(0))
    }

    /// How much of the bill's earlier runs is at least for clicks from this minute on. The bill may lack clicks that
    /// the stream has charged, and those count as the latest.
    fn redated_from(&self, first: Minute) -> Micros {
        let from = |first| sum(self.redated.iter().filter(|(minute, _)| *minute >= first).map(|(_, micros)| *micros));
        from(first).saturating_sub(from(Minute(0)).max(0)).max(0)
    }

    fn add(&mut self, terms: LineTerms, micros: Micros) {
        self.billed_micros = self.billed_micros.saturating_add(micros);
        if let Some(daily) = terms.daily {
            let of_day = self.local_days.entry(daily.day).or_default();
            *of_day = of_day.saturating_add(micros);
        }
    }

    /// What the budgets have left for a line. It takes nothing from what the `later` days have billed.
    fn left_micros(&self, of_line: &[Part<'_>], earlier: Earlier, later: &[Part<'_>]) -> Micros {
        let Line { day, terms, .. } = *of_line[0].0;
        // The earlier bills may be of days after an old late click. Then only the largest budget is sure to hold both.
        let is_among_earlier = day < earlier.first_day && of_line.iter().all(|(_, source)| *source == Source::Late);
        let shared_micros = terms.budget_micros.max(if is_among_earlier { earlier.budget_micros } else { 0 });
        let mut billed_micros = earlier.billed_micros.saturating_add(self.billed_micros);
        let mut left_micros =
            terms.budget_micros.saturating_sub(self.billed_micros).min(shared_micros.saturating_sub(billed_micros));
        for (line, micros) in bills(later).filter(|(_, micros)| *micros > 0 && !is_broken("tail-displaces-bill")) {
            billed_micros = billed_micros.saturating_add(micros);
            left_micros = left_micros.min(line.terms.budget_micros.saturating_sub(billed_micros));
        }
        let is_late = of_line.iter().any(|(_, source)| *source == Source::Late);
        if let Some(daily) = terms.daily.filter(|_| !(is_late && is_broken("late-beyond-daily-budget"))) {
            // Terms without a daily budget count against it only if they came before it.
            let end = Minute(Minute::of(terms.from_ms).0.saturating_add(1)).max(daily.midnight);
            let mut spent_micros = self.spent_micros(daily.day, daily.midnight, end);
            left_micros = left_micros.min(daily.budget_micros.saturating_sub(spent_micros));
            for (line, micros) in bills(later).filter(|(_, micros)| *micros > 0) {
                let Some(own) = line.terms.daily.filter(|own| own.day == daily.day) else { continue };
                spent_micros = spent_micros.saturating_add(micros);
                left_micros = left_micros.min(own.budget_micros.saturating_sub(spent_micros));
            }
        }
        if is_broken("free-clicks-spent") { Micros::MAX } else { left_micros.max(0) }
    }

    /// Bills the clicks of one line, which may be known from several sources.
    fn bill_line(&mut self, of_line: &[Part<'_>], mut left_micros: Micros) -> Amounts {
        let (first, mut amounts, mut closed_at) = (of_line[0].0, Amounts::default(), None);
        let mut runs =
            Vec::from_iter(of_line.iter().flat_map(|(line, source)| line.runs.iter().map(|run| (run, *source))));
        runs.sort_by_key(|(run, source)| (run.rank(), *source == Source::Late));
        for (run, source) in runs {
            let step_micros = if run.is_mixed { 1 } else { run.price_micros };
            let micros = if run.micros <= left_micros { run.micros } else { left_micros - left_micros % step_micros };
            left_micros -= micros;
            amounts.billed_micros = amounts.billed_micros.saturating_add(micros);
            if source == Source::Late {
                amounts.late_micros = amounts.late_micros.saturating_add(micros);
            }
            if first.terms.daily.is_none() {
                self.undated.push((run.minute, micros, source));
            }
            if micros < run.micros {
                closed_at = Some(*run);
                break;
            }
        }
        let unbilled = of_line.iter().filter(|(_, source)| !matches!(source, Source::Bill(_)));
        amounts.gross_micros = sum(unbilled.map(|(line, _)| line.gross_micros()));
        self.add(first.terms, amounts.billed_micros);
        self.ends.push(LineEnd { rank: first.rank(), left_micros, closed_at });
        amounts
    }
}
