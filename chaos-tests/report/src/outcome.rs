//! The one judgement of a run. The first sentence of the report and the exit code follow from it.

use crate::figures::counted;
use crate::percentiles::Percentiles;
use crate::record::{FaultOutcome, Finding, RunRecord};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Every checked invariant held, and the cluster recovered from every fault.
    Held,
    /// An invariant is broken, the cluster did not recover, or a budget answer was wrong.
    Broken,
    /// Nothing is known to be broken, but the run stopped early or checked nothing.
    Incomplete,
}

impl Outcome {
    /// For `clicktally chaos`.
    pub fn exit_code(self) -> u8 {
        match self {
            Outcome::Held => 0,
            Outcome::Broken => 1,
            Outcome::Incomplete => 2,
        }
    }
}

/// What a run found, in numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    pub held: u64,
    pub broken: u64,
    pub not_checked: u64,
    pub recovered: u64,
    pub not_recovered: u64,
    pub skipped: u64,
    /// Wrong answers to budget checks.
    pub wrong_answers: u64,
    /// Recovery goals that were missed. They do not decide the outcome, because times depend on the machine.
    pub missed_goals: u64,
    pub is_stopped_early: bool,
}

impl Tally {
    pub fn of(record: &RunRecord) -> Tally {
        let mut tally = Tally { is_stopped_early: record.stopped_early.is_some(), ..Tally::default() };
        for verdict in &record.verdicts {
            match verdict.finding {
                Finding::Held { .. } => tally.held += 1,
                Finding::Broken { .. } => tally.broken += 1,
                Finding::NotChecked { .. } => tally.not_checked += 1,
            }
        }
        for fault in &record.faults {
            match fault.outcome {
                FaultOutcome::Recovered { .. } => tally.recovered += 1,
                FaultOutcome::NotRecovered { .. } => tally.not_recovered += 1,
                FaultOutcome::Skipped { .. } => tally.skipped += 1,
            }
        }
        tally.wrong_answers = record.samples.iter().map(|sample| sample.answers.wrong).max().unwrap_or_default();
        for goal in &record.recovery_goals {
            tally.missed_goals += u64::from(Percentiles::of(&goal.measured_ms).is_some_and(|times| !times.meet(goal)));
        }
        tally
    }

    pub fn outcome(&self) -> Outcome {
        if self.broken > 0 || self.not_recovered > 0 || self.wrong_answers > 0 {
            Outcome::Broken
        } else if self.is_stopped_early || self.held == 0 {
            Outcome::Incomplete
        } else {
            Outcome::Held
        }
    }

    /// Faults that were injected.
    pub fn injected(&self) -> u64 {
        self.recovered + self.not_recovered
    }

    /// The verdict for a reader who reads nothing else.
    pub fn sentence(&self) -> String {
        let checks = self.held + self.broken;
        let invariant = if self.not_checked == 0 { "invariant" } else { "checked invariant" };
        match self.outcome() {
            Outcome::Held if self.injected() == 0 => {
                format!("{} held. No fault was injected.", all(checks, invariant))
            }
            Outcome::Held => {
                format!("{} held through {}.", all(checks, invariant), counted(self.injected(), "fault"))
            }
            Outcome::Broken => joined(&self.complaints()),
            Outcome::Incomplete if self.held == 0 => "Nothing was checked, so this run proves nothing.".to_owned(),
            Outcome::Incomplete => {
                format!("The run stopped early. {} held until then.", all(checks, "checked invariant"))
            }
        }
    }

    /// Each kind of contradiction, as a clause.
    fn complaints(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        if self.broken > 0 {
            let is = if self.broken == 1 { "is" } else { "are" };
            complaints.push(format!(
                "{} of {} {is} broken",
                self.broken,
                counted(self.held + self.broken, "invariant")
            ));
        }
        if self.not_recovered > 0 {
            let faults = counted(self.injected(), "fault");
            complaints.push(format!("the cluster did not recover from {} of {faults}", self.not_recovered));
        }
        if self.wrong_answers > 0 {
            let was = if self.wrong_answers == 1 { "was" } else { "were" };
            complaints.push(format!("{} {was} wrong", counted(self.wrong_answers, "budget answer")));
        }
        complaints
    }
}

/// Clauses as one sentence: `A, b, and c.`
fn joined(clauses: &[String]) -> String {
    let sentence = match clauses {
        [] => return String::new(),
        [only] => only.clone(),
        [first, second] => format!("{first}, and {second}"),
        [most @ .., last] => format!("{}, and {last}", most.join(", ")),
    };
    let mut characters = sentence.chars();
    characters.next().map(|first| first.to_uppercase().chain(characters).collect::<String>() + ".").unwrap_or_default()
}

fn all(number: u64, singular: &str) -> String {
    if number == 1 { format!("The only {singular}") } else { format!("All {}", counted(number, singular)) }
}
