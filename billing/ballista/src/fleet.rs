//! The executors of one command or one night, and what becomes of a stage that they cannot finish.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Executors, Job, Step};
use clicktally_billing::engines::ExecutorTls;
use tokio::sync::{Mutex, watch};

use super::roster::Roster;
use super::scheduler::{Scheduler, StageEnd};

pub(crate) struct Fleet {
    addresses: Vec<String>,
    tls: Option<ExecutorTls>,
    is_required: bool,
    /// One stage runs at a time.
    state: Mutex<State>,
}

struct State {
    /// It starts with the first stage.
    idle: Option<Scheduler>,
    /// The roster of the newest scheduler. The next scheduler gets a copy, which late reports to this one cannot reach.
    roster: watch::Sender<Roster>,
}

impl Fleet {
    pub(crate) fn new(addresses: Vec<String>, tls: Option<ExecutorTls>, is_required: bool) -> Fleet {
        let state = Mutex::new(State { idle: None, roster: watch::Sender::new(Roster::new(&addresses)) });
        Fleet { addresses, tls, is_required, state }
    }
}

#[async_trait]
impl Executors for Fleet {
    async fn run(&self, jobs: Vec<Arc<Job>>, step: &Step<'_>) -> Result<Vec<Arc<Job>>, ArchiveError> {
        // The scheduler is put back only if none of its tasks is running. An error or a cancelled run thus ends them.
        let State { idle, roster } = &mut *self.state.lock().await;
        let scheduler = match idle.take() {
            Some(scheduler) => scheduler,
            None => {
                let next = roster.borrow().for_next_scheduler();
                *roster = watch::Sender::new(next);
                let started = Scheduler::start(&self.addresses, self.tls.as_ref(), roster.clone());
                started.await.map_err(ArchiveError::Scheduler)?
            }
        };
        roster.send_modify(Roster::begin_stage);
        let is_submitted = roster.borrow().has_executor();
        let end = match is_submitted {
            true => scheduler.run(&jobs, &|| step.finish_job()).await.map_err(ArchiveError::Scheduler)?,
            false => StageEnd::Deserted,
        };
        let is_finished = matches!(end, StageEnd::Finished);
        let given_up = if let StageEnd::GivenUp(reason) = end { Some(reason) } else { None };
        roster.send_modify(|roster| roster.take_joined().iter().for_each(|address| step.note_joined_executor(address)));
        let ended = roster.borrow();
        let unfinished = jobs.iter().enumerate().filter(|(index, _)| !ended.finished.contains(index));
        let unfinished = Vec::from_iter(unfinished.map(|(_, job)| Arc::clone(job)));
        let error =
            unfinished.first().filter(|_| self.is_required).and_then(|job| ended.error_of(&job.stage, given_up));
        let has_failed_everywhere = error.is_some() && ended.failure.is_some();
        drop(ended);
        if has_failed_everywhere {
            roster.send_modify(Roster::forgive_failures);
        } else {
            roster.borrow().faults().into_iter().for_each(|(address, fault)| step.note_sick_executor(address, fault));
        }
        if let Some(error) = error {
            return Err(error);
        }
        *idle = (is_finished || !is_submitted).then_some(scheduler);
        Ok(unfinished)
    }
}

impl fmt::Debug for Fleet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fleet").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}
