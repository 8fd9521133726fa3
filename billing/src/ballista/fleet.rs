//! The executors of one command or one night, and what becomes of a stage that they cannot finish.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Executors, Job, Step};
use tokio::sync::Mutex;

use super::connection::ExecutorTls;
use super::plan::TaskFailure;
use super::scheduler::{Scheduler, StageEnd};

pub struct Fleet {
    addresses: Vec<String>,
    tls: Option<ExecutorTls>,
    is_required: bool,
    /// It starts with the first stage, and runs one stage at a time.
    scheduler: Mutex<Option<Scheduler>>,
}

impl Fleet {
    /// Each address is `HOST:PORT`. Without `tls`, connections are not encrypted. Unless `is_required`, the coordinator
    /// runs the tasks that no executor can.
    pub fn new(addresses: Vec<String>, tls: Option<ExecutorTls>, is_required: bool) -> Fleet {
        Fleet { addresses, tls, is_required, scheduler: Mutex::default() }
    }
}

#[async_trait]
impl Executors for Fleet {
    async fn run(&self, jobs: Vec<Arc<Job>>, step: &Step<'_>) -> Result<Vec<Arc<Job>>, ArchiveError> {
        // The scheduler is put back only if none of its tasks is running. An error or a cancelled run thus ends them.
        let mut idle = self.scheduler.lock().await;
        let scheduler = match idle.take() {
            Some(scheduler) => scheduler,
            None => Scheduler::start(&self.addresses, self.tls.as_ref()).await.map_err(ArchiveError::Scheduler)?,
        };
        scheduler.roster.send_modify(|roster| roster.begin_stage());
        let is_submitted = scheduler.roster.borrow().has_executor();
        let end = match is_submitted {
            true => scheduler.run(&jobs, &|| step.finish_job()).await.map_err(ArchiveError::Scheduler)?,
            false => StageEnd::Deserted,
        };
        let (finished, failure, faults) = {
            let roster = scheduler.roster.borrow();
            (roster.finished.clone(), roster.failure.clone(), roster.faults())
        };
        let unfinished = jobs.iter().enumerate().filter(|(index, _)| !finished.contains(index));
        let unfinished = Vec::from_iter(unfinished.map(|(_, job)| Arc::clone(job)));
        let is_finished = matches!(end, StageEnd::Finished);
        let error = match (end, failure) {
            _ if unfinished.is_empty() || !self.is_required => None,
            (_, Some((_, TaskFailure::OtherLists))) => None,
            // The executors that have failed may all be healthy, so none is named as sick.
            (_, Some((address, failure))) => return Err(failure.into_error(&jobs[0].stage, &address)),
            (StageEnd::GivenUp(reason), None) => Some(ArchiveError::Scheduler(reason.into())),
            (_, None) => {
                let reasons = Vec::from_iter(faults.iter().map(|(address, fault)| format!("{address}: {fault}")));
                Some(ArchiveError::NoExecutor(reasons.join("; ")))
            }
        };
        faults.into_iter().for_each(|(address, fault)| step.note_sick_executor(address, fault));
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
