//! How far a run is, and what each stage has cost.

use clicktally_database::billing::{SickExecutor, StageReport};
use clicktally_proto::fault;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Stages in the order in which they first began, each with the begin of its running step.
#[derive(Debug, Default)]
pub struct Progress(Mutex<Vec<(StageReport, Option<Instant>)>>);

impl Progress {
    /// Goes on from the stages of earlier work.
    pub fn after(stages: Vec<StageReport>) -> Progress {
        Progress(Mutex::new(stages.into_iter().map(|stage| (stage, None)).collect()))
    }

    pub fn stages(&self) -> Vec<StageReport> {
        let report = |(stage, began): &(StageReport, Option<Instant>)| StageReport {
            elapsed_ms: stage.elapsed_ms + began.map_or(0, elapsed_ms),
            is_running: began.is_some(),
            ..stage.clone()
        };
        self.0.lock().iter().map(report).collect()
    }

    /// The stage runs until the step is dropped.
    pub fn step(&self, stage: &str, tasks: u64) -> Step<'_> {
        let mut stages = self.0.lock();
        let index = stages.iter().position(|(known, _)| known.stage == stage).unwrap_or(stages.len());
        if index == stages.len() {
            stages.push((StageReport { stage: stage.to_owned(), ..StageReport::default() }, None));
        }
        stages[index].0.tasks += tasks;
        stages[index].1.get_or_insert_with(Instant::now);
        Step { progress: self, index }
    }
}

fn elapsed_ms(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

#[derive(Debug)]
pub struct Step<'a> {
    progress: &'a Progress,
    index: usize,
}

impl Step<'_> {
    pub fn finish_task(&self) {
        self.update(|stage| stage.done_tasks = stage.tasks.min(stage.done_tasks + 1));
    }

    /// As [`Step::finish_task`], for a task that has written its receipt.
    pub fn finish_job(&self) {
        self.finish_task();
        self.update(|stage| fault::point(&format!("stage.{}", stage.stage)));
    }

    /// Only the first stage that it fails names an executor.
    pub fn note_sick_executor(&self, address: String, fault: String) {
        let mut stages = self.progress.0.lock();
        if stages.iter().flat_map(|(stage, _)| &stage.sick_executors).all(|sick| sick.address != address) {
            tracing::warn!(address, fault, "this executor is sick, and is left out");
            stages[self.index].0.sick_executors.push(SickExecutor { address, fault });
        }
    }

    /// Earlier stages may have named it only because it had not started yet.
    pub fn note_joined_executor(&self, address: &str) {
        for (stage, _) in self.progress.0.lock().iter_mut() {
            stage.sick_executors.retain(|sick| sick.address != address);
        }
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut StageReport)) {
        change(&mut self.progress.0.lock()[self.index].0);
    }
}

impl Drop for Step<'_> {
    fn drop(&mut self) {
        let (stage, began) = &mut self.progress.0.lock()[self.index];
        stage.elapsed_ms += began.take().map_or(0, elapsed_ms);
    }
}
