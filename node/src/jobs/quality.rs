//! Adds this node's findings about its sources to PostgreSQL, and shows the cluster's data quality as gauges.
//!
//! *Reads* the node's tally. *Writes* `reports.source_minute`, `reports.source_quality`, `reports.link_doubt` and gauges.
//! *Promises*: no click is added twice, and capture never waits for PostgreSQL.
//! *On restart* the findings of the last interval are lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::quality::findings::Measure;
use clicktally_api::quality::ratios::{Quality, live_span};
use clicktally_api::quality::tally::QualityTally;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_database::quality::{QualityBatch, QualityCount, add_quality, expire_quality, quality_counts};
use clicktally_database::{Database, DatabaseError};
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::ids::NodeId;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use prometheus::{GaugeVec, Opts};

const PART: Part = Part::Job { name: "data quality", consequence: "the ratios of sources are old; counting continues" };
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// Only the busiest sources get series.
const SOURCES_MAX: u32 = 100;

const RECEIVED_GAUGE: usize = 5;
const CAUSE_GAUGE: usize = 6;

/// The first five are in the order of [`Measure::ALL`].
static GAUGES: LazyLock<[GaugeVec; 7]> = LazyLock::new(|| {
    let gauge = |name: &str, help: &str, labels: &[&str]| {
        registered(GaugeVec::new(Opts::new(name, help), labels).expect(FIXED))
    };
    let by_source = |name: &str, help: &str| gauge(name, help, &["source"]);
    [
        by_source("clicktally_quality_completeness_ratio", "Share of recent clicks with every required field"),
        by_source("clicktally_quality_validity_ratio", "Share of recent clicks that were accepted"),
        by_source("clicktally_quality_timeliness_ratio", "Share of recent clicks dated within 5 minutes of arrival"),
        by_source("clicktally_quality_duplicates_ratio", "Share of recent clicks that repeat another"),
        by_source("clicktally_quality_identity_ratio", "Share of recent clicks whose user id is not a placeholder"),
        by_source("clicktally_quality_received_clicks", "Accepted and refused clicks of the last five minutes"),
        gauge(
            "clicktally_quality_cause_clicks",
            "Recent clicks that fail a ratio for its most common cause",
            &["source", "measure", "cause"],
        ),
    ]
});

/// The index of a gauge, and the values of its labels.
type Series = (usize, Vec<String>);

/// The gauges of data quality, with the series that exist. A process has one.
pub struct QualityGauges(BTreeSet<Series>);

impl QualityGauges {
    /// Every gauge of a ratio has a series from now on, also before PostgreSQL is reachable.
    pub fn register() -> QualityGauges {
        let mut gauges = QualityGauges(BTreeSet::new());
        gauges.show(&[]);
        gauges
    }

    /// Removes the series of sources and causes that have ended, so that their alerts end too.
    pub fn show(&mut self, counts: &[QualityCount]) {
        let sources = counts.chunk_by(|one, next| one.source == next.source);
        let sources = sources.map(|own| (own[0].source.as_str(), Quality::of(own)));
        let mut values: BTreeMap<Series, f64> = BTreeMap::new();
        for (source, quality) in [(ANONYMOUS, Quality::of(&[]))].into_iter().chain(sources) {
            values.insert((RECEIVED_GAUGE, vec![source.to_owned()]), quality.received_clicks as f64);
            for (index, ratio) in quality.ratios().into_iter().enumerate() {
                values.insert((index, vec![source.to_owned()]), ratio.ratio);
                if let Some(cause) = &ratio.cause {
                    let labels = [source, Measure::ALL[index].as_str(), cause.as_str()].map(str::to_owned);
                    values.insert((CAUSE_GAUGE, labels.into()), ratio.causes[cause] as f64);
                }
            }
        }
        for ((index, labels), value) in &values {
            GAUGES[*index].with_label_values(&borrowed(labels)).set(*value);
        }
        for (index, labels) in self.0.iter().filter(|series| !values.contains_key(*series)) {
            let _absent = GAUGES[*index].remove_label_values(&borrowed(labels));
        }
        self.0 = values.into_keys().collect();
    }
}

fn borrowed(labels: &[String]) -> Vec<&str> {
    labels.iter().map(String::as_str).collect()
}

pub(super) struct DataQuality {
    database: Database,
    node: NodeId,
    clock: Arc<dyn Clock>,
    tally: Arc<QualityTally>,
    gauges: QualityGauges,
    /// The batch that PostgreSQL has not acknowledged yet.
    pending: Option<QualityBatch>,
    /// Sequence number of the pending batch. It begins at the job's start time, so a restart repeats no number.
    number: u64,
    /// Monotonic.
    next_expiry: Duration,
}

impl DataQuality {
    pub(super) fn new(
        database: Database,
        node: NodeId,
        clock: Arc<dyn Clock>,
        tally: Arc<QualityTally>,
        gauges: QualityGauges,
    ) -> DataQuality {
        let (number, next_expiry) = (clock.now_ms(), clock.monotonic() + EXPIRY_INTERVAL);
        DataQuality { database, node, clock, tally, gauges, pending: None, number, next_expiry }
    }

    async fn write(&mut self) -> Result<(), DatabaseError> {
        let batch = self.pending.get_or_insert_with(|| {
            let (batch, dropped_clicks) = self.tally.take();
            if dropped_clicks > 0 {
                tracing::warn!(dropped_clicks, "PostgreSQL was unreachable for long: data quality lacks some clicks");
            }
            batch
        });
        if *batch != QualityBatch::default() {
            add_quality(&self.database, self.node, self.number, batch).await?;
        }
        (self.pending, self.number) = (None, self.number + 1);
        Ok(())
    }
}

#[async_trait]
impl Job for DataQuality {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        self.write().await.map_err(JobError::retry)?;
        let counts = quality_counts(&self.database, live_span(self.clock.now_ms()), None, SOURCES_MAX).await;
        self.gauges.show(&counts.map_err(JobError::retry)?);
        if self.clock.monotonic() >= self.next_expiry {
            expire_quality(&self.database).await.map_err(JobError::retry)?;
            self.next_expiry = self.clock.monotonic() + EXPIRY_INTERVAL;
        }
        Ok(Progress::Done)
    }
}
