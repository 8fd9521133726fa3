//! The run as JUnit XML, which most build servers show as tests: one case for each invariant and each fault.
//! Recovery goals fail no run, so they are in the output of the suite and are no cases.
//!
//! <https://github.com/testmoapp/junitxml> describes the elements and attributes that such servers read.

use crate::figures::{duration, since_start, utc};
use crate::markup::markup;
use crate::outcome::Tally;
use crate::percentiles::Percentiles;
use crate::record::{FaultOutcome, FaultRecord, Finding, RunRecord, Verdict};

/// How a case ended: the element, a message in one line, and the details.
enum End {
    Passed(String),
    Failed { message: String, details: String },
    Skipped(String),
}

struct Case {
    class: &'static str,
    name: String,
    time_ms: u64,
    end: End,
}

/// A whole document.
pub fn junit(record: &RunRecord) -> String {
    let faults = record.faults.iter().map(|fault| of_fault(record, fault));
    let cases: Vec<Case> = record.verdicts.iter().map(of_verdict).chain(faults).chain(of_run(record)).collect();
    let number = |is: fn(&End) -> bool| cases.iter().filter(|case| is(&case.end)).count();
    let (failures, skipped) =
        (number(|end| matches!(end, End::Failed { .. })), number(|end| matches!(end, End::Skipped(_))));
    let time = seconds(record.end_ms.saturating_sub(record.start_ms));

    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    for element in ["testsuites", "testsuite"] {
        markup!(out, "<{} name=\"chaos {}\" tests=\"{}\"", element, record.suite, cases.len());
        markup!(out, " failures=\"{}\" errors=\"0\" skipped=\"{}\" time=\"{}\"", failures, skipped, time);
        // A time without a zone, as such servers expect it; it is UTC.
        let timestamp = utc(record.start_ms).trim_end_matches(" UTC").replace(' ', "T");
        markup!(out, " timestamp=\"{}\">\n", timestamp);
    }
    out.push_str("<properties>\n");
    let properties = [
        ("seed", record.seed.to_string()),
        ("version", record.version.clone()),
        ("replay", record.replay_command.clone()),
    ];
    for (name, value) in properties {
        markup!(out, "<property name=\"{}\" value=\"{}\"/>\n", name, value);
    }
    out.push_str("</properties>\n");
    cases.iter().for_each(|case| write(&mut out, case));
    write_goals(&mut out, record);
    out.push_str("</testsuite>\n</testsuites>\n");
    out
}

fn of_verdict(verdict: &Verdict) -> Case {
    let number = verdict.invariant.map(|number| format!("CT-{number}: ")).unwrap_or_default();
    let end = match &verdict.finding {
        Finding::Held { compared } => End::Passed(compared.clone()),
        Finding::Broken { details } => {
            End::Failed { message: details.first().cloned().unwrap_or_default(), details: details.join("\n") }
        }
        Finding::NotChecked { reason } => End::Skipped(reason.clone()),
    };
    Case { class: "invariants", name: format!("{number}{}", verdict.title), time_ms: 0, end }
}

/// The time of its beginning keeps the names of two equal faults apart.
fn of_fault(record: &RunRecord, fault: &FaultRecord) -> Case {
    let at = |began_ms: u64| format!(", at {}", since_start(began_ms.saturating_sub(record.start_ms)));
    let (at, time_ms, end) = match &fault.outcome {
        FaultOutcome::Recovered { began_ms, healed_ms, recovered_after_ms, .. } => {
            let said = format!("recovered after {}", duration(*recovered_after_ms));
            let lasted_ms = healed_ms.saturating_sub(*began_ms).saturating_add(fault.outcome.after_healing_ms());
            (at(*began_ms), lasted_ms, End::Passed(said))
        }
        FaultOutcome::NotRecovered { began_ms, details, .. } => {
            let message = "the cluster did not recover".to_owned();
            let details = format!("{details}\nWhat to do: docs/runbooks/{}", fault.runbook);
            (at(*began_ms), record.end_ms.saturating_sub(*began_ms), End::Failed { message, details })
        }
        FaultOutcome::Skipped { reason } => (String::new(), 0, End::Skipped(reason.clone())),
    };
    Case { class: "faults", name: format!("{}, {}{at}", fault.kind, fault.target), time_ms, end }
}

/// What concerns the run as a whole.
fn of_run(record: &RunRecord) -> impl Iterator<Item = Case> {
    let case = |name: &str, end| Case { class: "run", name: name.to_owned(), time_ms: 0, end };
    let failed = |message: String| End::Failed { details: message.clone(), message };
    let whole = match &record.stopped_early {
        Some(reason) => failed(reason.clone()),
        None => End::Passed("every fault of the schedule had its turn".to_owned()),
    };
    let tally = Tally::of(record);
    let answers = match tally.wrong_answers {
        0 => End::Passed(String::new()),
        wrong => failed(format!("{wrong} answers were wrong")),
    };
    [case("the run reached its end", whole), case("no budget answer was wrong", answers)].into_iter()
}

fn write(out: &mut String, case: &Case) {
    let time = seconds(case.time_ms);
    markup!(out, "<testcase classname=\"{}\" name=\"{}\" time=\"{}\">", case.class, case.name, time);
    match &case.end {
        End::Passed(said) if said.is_empty() => {}
        End::Passed(said) => markup!(out, "<system-out>{}</system-out>", said),
        End::Failed { message, details } => markup!(out, "<failure message=\"{}\">{}</failure>", message, details),
        End::Skipped(reason) => markup!(out, "<skipped message=\"{}\"/>", reason),
    }
    out.push_str("</testcase>\n");
}

fn write_goals(out: &mut String, record: &RunRecord) {
    out.push_str("<system-out>");
    for goal in &record.recovery_goals {
        for comparison in Percentiles::of(&goal.measured_ms).iter().flat_map(|times| times.against(goal)) {
            let measured = duration(comparison.measured_ms);
            markup!(
                out,
                "{}: {} against a goal of {}, {}\n",
                goal.name,
                measured,
                comparison.goal(),
                comparison.verdict()
            );
        }
    }
    out.push_str("</system-out>\n");
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}
