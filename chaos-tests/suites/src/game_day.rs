//! `clicktally chaos game-day`: an operator meets the faults of a suite one by one, and practises their runbooks.
//!
//! [`GameDay`] decides what is said and done. This carries it out on a cluster of its own, while clicks arrive.

use std::path::Path;

use anyhow::Context;
use clicktally_agent::terminal::say;
use clicktally_chaos_report::game_day::{Fact, GameDay, PlannedFault as NamedFault, Task};
use clicktally_chaos_report::{FaultKind, FaultOutcome};
use clicktally_runtime::stop_signal::until_stopped;
use futures::FutureExt;
use tokio::sync::mpsc::{Receiver, channel};

use crate::faults::Stage;
use crate::run::Ground;
use crate::schedule::{self, PlannedFault};
use crate::suite::Suite;
use crate::timeline::Timeline;
use crate::traffic::{RATE, Traffic};

/// Ends the game day once no more lines come, and at Ctrl-C or SIGTERM.
const NO_MORE_LINES: &str = "q";
/// Lines that the operator may type ahead.
const LINES_AHEAD_MAX: usize = 16;

/// Writes what was learnt into the file `notes`.
///
/// # Errors
/// Fails if there is no cluster, or if the notes cannot be written.
pub async fn hold(suite: &'static Suite, seed: u64, notes: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(!suite.has_two_regions(), "a game day has one region: practise on `clicktally up --regions 2`");
    let Ground { own, target: load, first, audit } = Ground::own(suite, None, &say).await?;
    let mut stage = Stage { own, traffic: Traffic::start(load, first, seed, RATE)?, audit };
    say(&look_around(&stage)?);
    let planned = each_once(suite, seed);
    let named = |fault: &PlannedFault| NamedFault { kind: fault.kind, target: fault.kind.target().name().to_owned() };
    let (mut day, mut step) = GameDay::begin(planned.iter().map(named).collect());
    let mut timeline = Timeline { stage: &mut stage, tell: &|_| {} };
    let mut lines = operators_lines();
    let mut going_on = None;
    // It listens between the prompts too, so a signal during a fault ends the day at the next prompt.
    let mut stopped = until_stopped().fuse();
    loop {
        say(&format!("\n{}", step.text));
        let fact = match step.task {
            Task::Ask => {
                let line = tokio::select! {
                    line = lines.recv() => line,
                    Ok(()) = &mut stopped => None,
                };
                if line.is_none() {
                    lines.close();
                }
                Fact::Line(line.unwrap_or_else(|| NO_MORE_LINES.to_owned()))
            }
            Task::Inject(place) => match timeline.begin_alone(planned[place]).await {
                Ok(begun) => {
                    going_on = Some(begun);
                    Fact::Injected
                }
                Err(reason) => Fact::CannotInject(reason),
            },
            Task::Undo(_) => {
                let begun = going_on.take().context("no fault is going on")?;
                match timeline.end_alone(begun).await {
                    FaultOutcome::Recovered { recovered_after_ms, .. } => {
                        Fact::Recovered { after_ms: recovered_after_ms }
                    }
                    FaultOutcome::NotRecovered { details, .. } | FaultOutcome::Skipped { reason: details } => {
                        Fact::NotRecovered(details)
                    }
                }
            }
            Task::End => break,
        };
        step = day.next(fact).context("the game day expected another answer")?;
    }
    std::fs::write(notes, day.notes()).with_context(|| format!("cannot write {}", notes.display()))?;
    say(&format!("Your notes are in {}", notes.display()));
    let Stage { own, traffic, .. } = stage;
    traffic.end().await.context("ending the load")?;
    if let Some(own) = own {
        own.stop().await?;
    }
    Ok(())
}

/// A thread of its own reads them: the process can end while it waits for one.
fn operators_lines() -> Receiver<String> {
    let (said, lines) = channel(LINES_AHEAD_MAX);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if said.blocking_send(line).is_err() {
                return;
            }
        }
    });
    lines
}

/// Each fault of the suite once, in the order in which a run of this seed has them first.
pub fn each_once(suite: &'static Suite, seed: u64) -> Vec<PlannedFault> {
    let mut met: Vec<FaultKind> = Vec::new();
    let mut planned = schedule::plan(suite, seed, suite.length_s * 1_000);
    planned.retain(|fault| {
        let is_new = !met.contains(&fault.kind);
        met.push(fault.kind);
        is_new
    });
    planned
}

/// Where the operator sees what a fault does.
fn look_around(stage: &Stage) -> anyhow::Result<String> {
    let nodes = &stage.own.as_ref().context("a game day has a cluster of its own")?.cluster.nodes;
    let urls: Vec<&str> = nodes.iter().map(|node| node.url.as_str()).collect();
    let first = urls.first().context("there is no node")?;
    Ok(format!(
        "Clicks arrive now. Open the page of a node: {}\nIn another terminal: clicktally cluster --url {first} status",
        urls.join(", ")
    ))
}
