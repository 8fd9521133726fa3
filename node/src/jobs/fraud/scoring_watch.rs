//! Shows on every node how the cluster's scorers do, also on a node that has none.
//!
//! *Reads* the scorers' reports and rates in PostgreSQL. *Writes* gauges, and a halt while slices lack a scorer or are
//! far behind. The node stays ready.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_database::Database;
use clicktally_database::fraud::scorers::{ScoringHealth, recent_source_rates, scoring_health};
use clicktally_fraud::settings::Mode;
use clicktally_fraud::sighting::SLICES;
use clicktally_metrics::{FIXED, clamped, registered};
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_stream::scoring::metrics::METRICS;
use prometheus::{GaugeVec, IntGauge, Opts};

use crate::config::Config;

const PART: Part = Part::Job { name: "scoring", consequence: "invalid clicks stay on budgets; counting continues" };

/// A start or a failover may take so long.
const PATIENCE: Duration = Duration::from_secs(30);
const LAG_MAX_MS: u64 = 120_000;
/// The current minute and the five before it.
const RATE_MINUTES: i32 = 6;
/// A producer in Kafka can name any source, so only the busiest ones get a series.
const SOURCES_MAX: i32 = 100;

const NO_SCORER: &str = "some clicks have no scorer: run a node with `score` in [node] roles that reaches Kafka and \
                         PostgreSQL, or set [fraud] mode = \"off\"; see docs/runbooks/scoring-behind.md";
const BEHIND: &str = "a scorer is more than two minutes behind: see docs/runbooks/scoring-behind.md";

struct Gauges {
    rate: GaugeVec,
    lag_seconds: IntGauge,
    unscored_slices: IntGauge,
}

static GAUGES: LazyLock<Gauges> = LazyLock::new(|| {
    let rate =
        Opts::new("clicktally_fraud_rate", "Share of each source's clicks of the last five minutes that is marked");
    let gauge = |name: &str, help: &str| registered(IntGauge::new(name, help).expect(FIXED));
    Gauges {
        rate: registered(GaugeVec::new(rate, &["source"]).expect(FIXED)),
        lag_seconds: gauge("clicktally_scoring_lag_seconds", "How far the cluster's slowest scorer is behind Kafka"),
        unscored_slices: gauge("clicktally_scoring_unscored_slices", "Slices of the subjects without a living scorer"),
    }
});

/// The sources that have a series also without clicks.
fn sources_of(config: &Config) -> Vec<String> {
    config.sources.iter().map(|source| source.name.clone()).chain([ANONYMOUS.to_owned()]).collect()
}

/// Shows all metrics of scoring before PostgreSQL is reachable.
pub(crate) fn register_metrics(config: &Config) {
    LazyLock::force(&METRICS);
    show_rates(&sources_of(config), Vec::new(), &mut Vec::new());
    GAUGES.unscored_slices.set(if config.fraud.mode() == Mode::Off { 0 } else { SLICES.into() });
}

/// `shown`: the sources that have a series. Those that are neither `fixed` nor in `rates` lose it.
fn show_rates(fixed: &[String], rates: Vec<(String, i64, i64)>, shown: &mut Vec<String>) {
    let mut all: BTreeMap<String, f64> = fixed.iter().map(|source| (source.clone(), 0.0)).collect();
    all.extend(rates.into_iter().map(|(source, marked, clicks)| (source, marked as f64 / clicks.max(1) as f64)));
    for source in shown.iter().filter(|source| !all.contains_key(*source)) {
        let _absent = GAUGES.rate.remove_label_values(&[source.as_str()]);
    }
    for (source, rate) in &all {
        GAUGES.rate.with_label_values(&[source.as_str()]).set(*rate);
    }
    *shown = all.into_keys().collect();
}

pub(crate) struct ScoringWatch {
    database: Database,
    clock: Arc<dyn Clock>,
    sources: Vec<String>,
    shown: Vec<String>,
    /// The monotonic time of the last answer, and its lag.
    last: (Duration, u64),
    troubled_since: Option<Duration>,
}

impl ScoringWatch {
    pub(crate) fn new(config: &Config, database: Database, clock: Arc<dyn Clock>) -> ScoringWatch {
        let last = (clock.monotonic(), 0);
        ScoringWatch { database, clock, sources: sources_of(config), shown: Vec::new(), last, troubled_since: None }
    }
}

#[async_trait]
impl Job for ScoringWatch {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(3), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let health = scoring_health(&self.database).await;
        let now = self.clock.monotonic();
        if let Ok(health) = &health {
            self.last = (now, health.lag_ms);
        }
        // Scorers wait while PostgreSQL is unreachable, so the lag grows then, too.
        GAUGES.lag_seconds.set(clamped(self.last.1 / 1_000 + now.saturating_sub(self.last.0).as_secs()));
        let ScoringHealth { scored_slices, lag_ms } = health.map_err(JobError::retry)?;
        let unscored = u64::from(SLICES).saturating_sub(scored_slices);
        GAUGES.unscored_slices.set(clamped(unscored));
        let rates = recent_source_rates(&self.database, SOURCES_MAX, RATE_MINUTES).await;
        show_rates(&self.sources, rates.map_err(JobError::retry)?, &mut self.shown);
        let trouble = (unscored > 0).then_some(NO_SCORER).or((lag_ms > LAG_MAX_MS).then_some(BEHIND));
        self.troubled_since = trouble.map(|_| self.troubled_since.unwrap_or(now));
        match trouble.zip(self.troubled_since) {
            Some((reason, since)) if now.saturating_sub(since) >= PATIENCE => Err(JobError::halt(reason)),
            _ => Ok(Progress::Done),
        }
    }
}
