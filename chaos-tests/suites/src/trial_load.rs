//! The load beside a trial's faults. It goes on until the trial has seen what must happen under load, so no trial
//! guesses how long that takes on the machine at hand.
//!
//! Its clicks are of minutes that are over (`--behind-s`), so that windows fire as soon as their clicks are counted and
//! no trial waits for a minute to end.

use std::sync::Arc;

use anyhow::Context;
use clap::Parser;
use clicktally_agent::load::{LoadOptions, LoadSummary, LoadWatch, run_watched};
use tokio::task::JoinHandle;

use crate::eventually::HANG_MAX;

/// How far event times are behind the wall clock.
const BEHIND_S: u64 = 150;
/// Repeats, disorder, and late, invalid and malformed clicks.
const MIX: &str = "--quiet --ids=number --ads=200 --clicks=12000 --rate=3000 --hot-percent=10 --duplicate-percent=3 \
                   --out-of-order-percent=3 --late-percent=1 --beyond-horizon-percent=0.5 --invalid-percent=2 \
                   --malformed-percent=0.05 --shared-event-percent=1 --http-batch=100";

/// An argument may be given again, to override the usual mix.
#[derive(Parser)]
#[command(args_override_self = true)]
struct LoadArguments {
    #[command(flatten)]
    options: LoadOptions,
}

/// Parses the options of a load as a user would type them, the name of the verb included.
pub fn load_options(arguments: &[String]) -> anyhow::Result<LoadOptions> {
    Ok(LoadArguments::try_parse_from(arguments)?.options)
}

/// Where a load goes, and what its tally has to know of the cluster.
#[derive(Debug, Clone)]
pub struct LoadTarget {
    /// Without one, all clicks go straight into the log.
    pub urls: Vec<String>,
    pub kafka: String,
    pub groups: u16,
    pub allowed_lateness_ms: u64,
    pub out_of_orderness_ms: u64,
}

/// A load under way. Dropping it leaves it running until the runtime ends.
#[derive(Debug)]
pub struct TrialLoad {
    watch: Arc<LoadWatch>,
    task: JoinHandle<anyhow::Result<LoadSummary>>,
}

impl TrialLoad {
    /// Starts a load of the usual mix; `more` is appended to it. It goes on until [`TrialLoad::end`].
    pub fn start(target: &LoadTarget, more: &[&str]) -> anyhow::Result<TrialLoad> {
        let mut arguments = vec!["load".to_owned()];
        arguments.extend(target.urls.iter().map(|url| format!("--url={url}")));
        arguments.push(format!("--kafka={}", target.kafka));
        arguments.push(format!("--groups={}", target.groups));
        // A trial's faults hold batches back for as long as the machine takes to recover.
        arguments.push(format!("--give-up-s={}", HANG_MAX.as_secs()));
        arguments.push(format!("--allowed-lateness-s={}", target.allowed_lateness_ms / 1_000));
        arguments.push(format!("--out-of-orderness-s={}", target.out_of_orderness_ms / 1_000));
        arguments.push(format!("--behind-s={BEHIND_S}"));
        arguments.extend(MIX.split_whitespace().chain(more.iter().copied()).map(str::to_owned));
        let options = load_options(&arguments)?;
        let watch = Arc::new(LoadWatch::held_open());
        let task = tokio::spawn(run_watched(options, Arc::clone(&watch)));
        Ok(TrialLoad { watch, task })
    }

    /// Its counters.
    pub fn watch(&self) -> Arc<LoadWatch> {
        Arc::clone(&self.watch)
    }

    /// Lets the load end, at the earliest after its number of clicks. Returns what it sent, once all of it is
    /// acknowledged.
    pub async fn end(self) -> anyhow::Result<LoadSummary> {
        self.watch.let_end();
        self.task.await.context("the load panicked")?
    }
}
