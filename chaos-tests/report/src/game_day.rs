//! A game day: an operator meets each fault on purpose, and practises its runbook.
//!
//! [`GameDay`] decides what is said and what is done next. The caller prints the text, carries out the task, and tells
//! what came of it. For each fault the order is:
//!
//! 1. explain the fault, what should be seen, and where; wait until the operator is ready;
//! 2. inject it, and ask what the operator sees;
//! 3. undo it, and compare the answer with what was expected.

use std::fmt::Write;

use crate::fault_kind::FaultKind;
use crate::figures::duration;

/// A line that leaves a fault out.
const SKIP: &str = "s";
/// A line that ends the game day.
const QUIT: &str = "q";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedFault {
    pub kind: FaultKind,
    /// Such as `node 2`.
    pub target: String,
}

/// What came of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    /// The operator's line, without its end.
    Line(String),
    Injected,
    /// The fault is not in force.
    CannotInject(String),
    Recovered {
        after_ms: u64,
    },
    NotRecovered(String),
}

/// What the caller does after it has printed the text. A number is the place of a fault in the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    /// Wait for a line of the operator.
    Ask,
    Inject(usize),
    /// Undo the fault, and wait until the cluster has recovered.
    Undo(usize),
    End,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub text: String,
    pub task: Task,
}

/// What the operator saw during a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Note {
    fault: usize,
    saw: String,
    recovery: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Explained,
    Injecting,
    Questioned,
    Undoing,
    Ended,
}

#[derive(Debug)]
pub struct GameDay {
    plan: Vec<PlannedFault>,
    /// The fault in turn.
    at: usize,
    phase: Phase,
    notes: Vec<Note>,
}

impl GameDay {
    /// Returns the first step as well.
    pub fn begin(plan: Vec<PlannedFault>) -> (GameDay, Step) {
        let mut day = GameDay { plan, at: 0, phase: Phase::Ended, notes: Vec::new() };
        let step = day.explain("");
        (day, step)
    }

    /// Decides what follows. A fact that does not answer the last task changes nothing, and is `None`.
    pub fn next(&mut self, fact: Fact) -> Option<Step> {
        let at = self.at;
        let kind = self.plan.get(at)?.kind;
        match (self.phase, fact) {
            (Phase::Explained, Fact::Line(line)) => Some(match line.trim() {
                QUIT => self.end("You have ended the game day."),
                SKIP => self.go_on("Left out."),
                _ => self.enter(Phase::Injecting, Task::Inject(at), "The fault begins.".to_owned()),
            }),
            (Phase::Injecting, Fact::Injected) => {
                Some(self.enter(Phase::Questioned, Task::Ask, format!("It is in force. {}", kind.question())))
            }
            (Phase::Injecting, Fact::CannotInject(reason)) => {
                Some(self.go_on(&format!("It cannot be injected: {reason}")))
            }
            (Phase::Questioned, Fact::Line(saw)) => {
                self.notes.push(Note { fault: at, saw: saw.trim().to_owned(), recovery: "not known".to_owned() });
                let text = format!("Expected was: {}\nThe fault is undone now.", kind.expected_symptom());
                Some(self.enter(Phase::Undoing, Task::Undo(at), text))
            }
            (Phase::Undoing, Fact::Recovered { after_ms }) => {
                Some(self.note_recovery(format!("recovered after {}", duration(after_ms))))
            }
            (Phase::Undoing, Fact::NotRecovered(details)) => {
                Some(self.note_recovery(format!("did not recover: {details}")))
            }
            _ => None,
        }
    }

    /// What was learnt, as Markdown, for the team's notes.
    pub fn notes(&self) -> String {
        let mut text = "# Game day\n".to_owned();
        for note in &self.notes {
            let PlannedFault { kind, target } = &self.plan[note.fault];
            let saw = if note.saw.is_empty() { "nothing was noted" } else { &note.saw };
            // Writing to a string cannot fail.
            let _ = write!(
                text,
                "\n## {}, {target}\n\n* Question: {}\n* Seen: {saw}\n* Expected: {}\n* The cluster {}.\n* Runbook: docs/runbooks/{}\n",
                kind.name(),
                kind.question(),
                kind.expected_symptom(),
                note.recovery,
                kind.runbook(),
            );
        }
        text
    }

    fn enter(&mut self, phase: Phase, task: Task, text: String) -> Step {
        self.phase = phase;
        Step { text, task }
    }

    /// Explains the fault in turn. `before` says what came of the last one.
    fn explain(&mut self, before: &str) -> Step {
        let Some(PlannedFault { kind, target }) = self.plan.get(self.at) else {
            return self.end(before);
        };
        let text = format!(
            "{before}{}Fault {} of {}: {}, {target}\n{}\nYou should see: {}\nThe runbook is docs/runbooks/{}\n\
             Press Enter to begin, {SKIP} to leave it out, {QUIT} to end.",
            if before.is_empty() { "" } else { "\n\n" },
            self.at + 1,
            self.plan.len(),
            kind.name(),
            kind.does(),
            kind.expected_symptom(),
            kind.runbook(),
        );
        self.enter(Phase::Explained, Task::Ask, text)
    }

    fn go_on(&mut self, before: &str) -> Step {
        self.at += 1;
        self.explain(before)
    }

    fn note_recovery(&mut self, recovery: String) -> Step {
        let text = format!("The cluster {recovery}.");
        if let Some(note) = self.notes.last_mut() {
            note.recovery = recovery;
        }
        self.go_on(&text)
    }

    fn end(&mut self, before: &str) -> Step {
        let faults = self.notes.len();
        let space = if before.is_empty() { "" } else { " " };
        self.enter(
            Phase::Ended,
            Task::End,
            format!("{before}{space}The game day is over: {faults} of {} faults.", self.plan.len()),
        )
    }
}
