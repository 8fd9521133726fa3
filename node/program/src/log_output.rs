//! The log output of this program: its format, its filter, and no warning twice within a minute.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::sync::Mutex;
use std::time::Duration;

use clap::ValueEnum;
use clicktally_proto::clock::{Clock, SystemClock};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

const REPEAT_AFTER: Duration = Duration::from_secs(60);
const REMEMBERED_MAX: usize = 4_096;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    Text,
    /// One object for each line.
    Json,
}

/// `default`: the filter, unless `CLICKTALLY_LOG` has one.
pub(crate) fn start(format: LogFormat, default: &str) {
    let filter = EnvFilter::try_from_env("CLICKTALLY_LOG").unwrap_or_else(|_| EnvFilter::new(default));
    // `up` waits for the line that says that a node is ready, whatever else is logged.
    let filter = match "clicktally_program::cli=info".parse() {
        Ok(always) => filter.add_directive(always),
        Err(_) => filter,
    };
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = match format {
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
        // In a file, the codes of colours would hide `shard=3` from a search. At a terminal, NO_COLOR decides.
        LogFormat::Text if std::io::stderr().is_terminal() => lines.boxed(),
        LogFormat::Text => lines.with_ansi(false).boxed(),
    };
    tracing_subscriber::registry().with(lines).with(filter).with(Repeats::default()).init();
}

/// The layer that drops a repeated warning.
///
/// A loop that retries warns of each attempt, and openraft reports each call to a dead peer.
#[derive(Default)]
pub struct Repeats {
    logged_at: Mutex<BTreeMap<String, Duration>>,
}

impl Repeats {
    /// Whether the line is to be logged at this monotonic time. If so, it is remembered.
    pub fn is_due(&self, line: String, now: Duration) -> bool {
        let Ok(mut logged_at) = self.logged_at.lock() else { return true };
        if logged_at.get(&line).is_some_and(|at| now < *at + REPEAT_AFTER) {
            return false;
        }
        if logged_at.len() >= REMEMBERED_MAX {
            logged_at.clear();
        }
        logged_at.insert(line, now);
        true
    }
}

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        // Our own errors report changes of state, so each one counts.
        let is_raft = metadata.target().starts_with("openraft");
        if *metadata.level() != Level::WARN && !(is_raft && *metadata.level() == Level::ERROR) {
            return true;
        }
        // The name is the place in the code. The fields of openraft differ in every line.
        let mut line = metadata.name().to_owned();
        if !is_raft {
            event.record(&mut |_: &tracing::field::Field, value: &dyn std::fmt::Debug| line += &format!(" {value:?}"));
        }
        self.is_due(line, SystemClock.monotonic())
    }
}
