//! The run for a person at a terminal: one table of verdicts, one of recovery times, and the verdict in a sentence.

use comfy_table::{ContentArrangement, Table};

use crate::figures::{counted, duration};
use crate::outcome::Tally;
use crate::percentiles::Percentiles;
use crate::record::{FaultOutcome, Finding, RunRecord};

/// Characters, where the output goes to a file or to another program.
const WIDTH_WITHOUT_TERMINAL: u16 = 140;

/// Contradictions of one invariant. The page has more.
const DETAILS_MAX: usize = 3;

/// Several lines, without a line break at the end. The sentence is the last one, where a terminal shows it.
pub fn summary(record: &RunRecord) -> String {
    let tally = Tally::of(record);
    let mut parts = Vec::new();
    if !record.verdicts.is_empty() {
        parts.push(verdicts(record).to_string());
    }
    if record.recovery_goals.iter().any(|goal| !goal.measured_ms.is_empty()) {
        parts.push(recovery(record).to_string());
    }
    for fault in &record.faults {
        match &fault.outcome {
            FaultOutcome::Recovered { .. } => {}
            FaultOutcome::NotRecovered { details, .. } => parts.push(format!(
                "Did not recover: {}, {}: {details} (docs/runbooks/{})",
                fault.kind, fault.target, fault.runbook
            )),
            FaultOutcome::Skipped { reason } => {
                parts.push(format!("Skipped: {}, {}: {reason}", fault.kind, fault.target));
            }
        }
    }
    if let Some(reason) = &record.stopped_early {
        parts.push(format!("The run stopped early: {reason}"));
    }
    if tally.missed_goals > 0 {
        parts.push(format!("Missed: {}. Times depend on the machine.", counted(tally.missed_goals, "recovery goal")));
    }
    parts.push(format!("Repeat it with: {}", record.replay_command));
    parts.push(tally.sentence());
    parts.join("\n")
}

/// A table as wide as the terminal, or as [`WIDTH_WITHOUT_TERMINAL`].
fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.set_content_arrangement(ContentArrangement::Dynamic).set_header(header);
    if !table.is_tty() {
        table.set_width(WIDTH_WITHOUT_TERMINAL);
    }
    table
}

fn verdicts(record: &RunRecord) -> Table {
    let mut table = table(&["invariant", "", "found"]);
    for verdict in &record.verdicts {
        let number = verdict.invariant.map(|number| format!("CT-{number} ")).unwrap_or_default();
        let (says, found) = match &verdict.finding {
            Finding::Held { compared } => ("held", compared.clone()),
            Finding::NotChecked { reason } => ("not checked", reason.clone()),
            Finding::Broken { details } => ("BROKEN", first_of(details)),
        };
        table.add_row([format!("{number}{}", verdict.title), says.to_owned(), found]);
    }
    table
}

fn first_of(details: &[String]) -> String {
    let mut shown: Vec<String> = details.iter().take(DETAILS_MAX).cloned().collect();
    if let Some(more) = details.len().checked_sub(DETAILS_MAX).filter(|&more| more > 0) {
        shown.push(format!("and {more} more, in the report"));
    }
    shown.join("\n")
}

fn recovery(record: &RunRecord) -> Table {
    let mut table = table(&["recovery", "times", "median", "p99", "goal", ""]);
    for goal in &record.recovery_goals {
        let Some(times) = Percentiles::of(&goal.measured_ms) else { continue };
        table.add_row([
            goal.name.clone(),
            goal.measured_ms.len().to_string(),
            duration(times.median_ms),
            duration(times.p99_ms),
            Vec::from_iter(times.against(goal).map(|comparison| comparison.goal())).join("\n"),
            Vec::from_iter(times.against(goal).map(|comparison| comparison.verdict())).join("\n"),
        ]);
    }
    table
}
