//! How far the newest nightly run is: the process that runs it tells PostgreSQL, and every node shows it as metrics.

use std::sync::LazyLock;
use std::time::Duration;

use clicktally_archive::work::Progress;
use clicktally_billing::nights::remaining_ms;
use clicktally_database::billing::{NightState, StageReport, newest_nights, note_stages, sick_executors};
use clicktally_database::{Database, DatabaseError};
use clicktally_metrics::{FIXED, clamped, registered};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use prometheus::{IntGauge, IntGaugeVec, Opts};

const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// The end is estimated from the newest of so many runs that has billed a day.
const NIGHTS_COMPARED: u32 = 8;

type Figure = fn(&StageReport) -> u64;

const FIGURES: [(&str, &str, Figure); 6] = [
    (
        "clicktally_billing_stage_tasks",
        "Tasks of each stage of the newest nightly run, as far as they are planned",
        |stage| stage.tasks,
    ),
    ("clicktally_billing_stage_done_tasks", "Finished tasks of each stage of the newest nightly run", |stage| {
        stage.done_tasks
    }),
    (
        "clicktally_billing_stage_elapsed_seconds",
        "For how long each stage of the newest nightly run has run",
        |stage| stage.elapsed_ms / 1_000,
    ),
    (
        "clicktally_billing_stage_cpu_seconds",
        "CPU time of the tasks of each stage of the newest nightly run",
        |stage| stage.cpu_ms / 1_000,
    ),
    (
        "clicktally_billing_stage_read_bytes",
        "What the tasks of each stage of the newest nightly run have read",
        |stage| stage.bytes_read,
    ),
    (
        "clicktally_billing_stage_written_bytes",
        "What the tasks of each stage of the newest nightly run have written",
        |stage| stage.bytes_written,
    ),
];

static STAGES: LazyLock<[(IntGaugeVec, Figure); 6]> = LazyLock::new(|| {
    FIGURES.map(|(name, help, figure)| {
        let options = Opts::new(name, help);
        (registered(IntGaugeVec::new(options, &["stage"]).expect(FIXED)), figure)
    })
});

static EXPECTED_END: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "When the nightly run in progress is expected to end, in Unix time; 0 if there is none, or no estimate";
    registered(IntGauge::new("clicktally_billing_night_expected_end_timestamp_seconds", help).expect(FIXED))
});

static SICK_EXECUTORS: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "1 for each executor whose tasks ran elsewhere in the newest nightly run";
    registered(IntGaugeVec::new(Opts::new("clicktally_billing_executor_sick", help), &["executor"]).expect(FIXED))
});

/// Notes the progress in the row of a night, while the work goes on and when it has ended.
pub async fn noting_stages<T>(
    database: &Database,
    due_at_ms: UnixMillis,
    progress: &Progress,
    clock: &dyn Clock,
    work: impl Future<Output = T>,
) -> T {
    let earlier = newest_nights(database, NIGHTS_COMPARED).await.unwrap_or_default().into_iter();
    let mut billed = earlier.filter(|night| night.state() == NightState::Done && !night.days.is_empty());
    let before = billed.find(|night| night.due_at_ms < due_at_ms).map(|night| night.stages).unwrap_or_default();
    let note = async || {
        let stages = progress.stages();
        let expected_end_ms = remaining_ms(&stages, &before).map(|rest_ms| clock.now_ms().saturating_add(rest_ms));
        if let Err(error) = note_stages(database, due_at_ms, &stages, expected_end_ms).await {
            tracing::warn!(%error, "the progress of the nightly run is not shown");
        }
    };
    let again_and_again = async {
        loop {
            tokio::time::sleep(NOTE_INTERVAL).await;
            note().await;
        }
    };
    let done = tokio::select! {
        done = work => done,
        never = again_and_again => never,
    };
    note().await;
    done
}

pub(super) async fn refresh_metrics(database: &Database) -> Result<(), DatabaseError> {
    let night = newest_nights(database, 1).await?.pop();
    EXPECTED_END.set(clamped(night.as_ref().and_then(|night| night.expected_end_ms).unwrap_or(0) / 1_000));
    SICK_EXECUTORS.reset();
    for sick in night.iter().flat_map(|night| sick_executors(&night.stages)) {
        SICK_EXECUTORS.with_label_values(&[&sick.address]).set(1);
    }
    for (gauge, figure) in &*STAGES {
        gauge.reset();
        for stage in night.iter().flat_map(|night| &night.stages) {
            gauge.with_label_values(&[&stage.stage]).set(clamped(figure(stage)));
        }
    }
    Ok(())
}
