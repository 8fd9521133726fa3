//! The coordinator's side: it runs stages, and reads what they wrote.

use crate::report_files::ReportFiles;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use clicktally_archive_file::records::{Borders, Label, Records};
use clicktally_database::billing::archive_identity::draw_archive_id;
use clicktally_database::billing::{TermsTimeline, backdatings};
use clicktally_database::catalog::terms_since;
use clicktally_database::reports::ReportStore;
use clicktally_database::{Database, Day, LockSession};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::job::{Dataset, Job, Piece, Receipt, TaskHash, TaskName, encode};
use super::objects::{READS_AT_ONCE, day_of, object_of, requests, task_name};
use super::options::ReadOptions;
use super::progress::Step;
use super::sweep::{sweep_kept, sweep_transient};
use super::task::{Finished, Planned, Stage, Task};
use super::worker::Worker;
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;

/// The coordinator expands each answer into rows for PostgreSQL, so its requests are smaller than those of tasks.
const REQUEST_BYTES: u64 = 2 << 20;

/// Selects the datasets that the coordinator holds in its memory.
pub type Wanted<'a> = &'a (dyn Fn(Label) -> bool + Sync);

/// While it is open, no file of the archive and no object of a task is deleted.
pub struct Work {
    pub database: Database,
    pub reports: ReportStore,
    pub store: ArchiveStore,
    pub options: ReadOptions,
    pub worker: Worker,
    /// The packed day that the stages share.
    pub(crate) packed: parking_lot::Mutex<Option<Arc<dyn Any + Send + Sync>>>,
    /// The newest search for repeats, which the review and the bill share.
    pub(crate) repeats: parking_lot::Mutex<Option<Arc<dyn Any + Send + Sync>>>,
    /// The newest reading of the terms, with its first day.
    terms: parking_lot::Mutex<Option<(Day, Arc<TermsTimeline>)>>,
    /// Shows executors that they share this archive.
    marker: tokio::sync::OnceCell<String>,
    /// The days that occur in the names of the objects that this work has written.
    days: parking_lot::Mutex<BTreeSet<String>>,
    lease: tokio::sync::Mutex<LockSession>,
}

impl Work {
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn open(database: &Database, store: &ArchiveStore, options: ReadOptions) -> Result<Work, ArchiveError> {
        Ok(Work {
            lease: database.hold_work().await?.into(),
            worker: Worker::new(store.clone(), options.shards_at_once, None),
            database: database.clone(),
            reports: ReportFiles::beside(database, store).placing(options.placement),
            store: store.clone(),
            options,
            packed: Default::default(),
            repeats: Default::default(),
            terms: Default::default(),
            marker: Default::default(),
            days: Default::default(),
        })
    }

    /// Deletes the objects that are not kept, unless other work is open. Work that has failed is only dropped, so that
    /// its next attempt finds the finished tasks.
    #[clicktally_proto::boxed]
    pub async fn close(self) {
        self.sweep(true, true).await;
    }

    /// As [`Work::close`], where more work follows. It does not look through the kept objects.
    #[clicktally_proto::boxed]
    pub async fn close_part(self) {
        self.sweep(true, false).await;
    }

    /// Ends the lease.
    async fn sweep(&self, sweeps_transient: bool, sweeps_kept: bool) {
        let (mut lease, days) = (self.lease.lock().await, self.days.lock().clone());
        let swept = async {
            let is_alone = lease.try_own_work().await?;
            if is_alone && sweeps_transient {
                sweep_transient(&self.store, &days).await?;
            }
            if is_alone && sweeps_kept {
                sweep_kept(&self.store, self.options.kept_days).await?;
            }
            Ok::<(), ArchiveError>(lease.unlock_all().await?)
        };
        if let Err(error) = swept.await {
            tracing::warn!(%error, "objects under work/ in the archive are not deleted yet; the next run tries again");
        }
    }

    /// Runs those of the tasks that have no receipt. Returns all in their order.
    ///
    /// # Errors
    /// `NoRoom`; those of the tasks and of the executors.
    pub async fn run<T: Task>(&self, tasks: Vec<Planned<T>>) -> Result<Vec<Finished<T::Output>>, ArchiveError> {
        self.run_for(tasks, &|_| true).await
    }

    /// As [`Work::run`], and returns only some of their datasets.
    ///
    /// # Errors
    /// As [`Work::run`].
    pub async fn run_for<T: Task>(
        &self,
        tasks: Vec<Planned<T>>,
        wanted: Wanted<'_>,
    ) -> Result<Vec<Finished<T::Output>>, ArchiveError> {
        let room_bytes = tasks.iter().map(|planned| planned.task.room_bytes()).collect();
        let marker = match tasks.first().filter(|_| self.options.executors.is_some()) {
            Some(first) => Some(self.marker.get_or_try_init(|| self.write_marker(first.day)).await?),
            None => None,
        };
        let job = |planned| Job::of(planned, marker.cloned(), self.options.memory_bytes_max).map(Arc::new);
        let jobs = tasks.into_iter().map(job).collect::<Result<_, _>>()?;
        let receipts = self.run_jobs(Stage::of::<T>(), jobs, room_bytes, wanted).await?;
        receipts.into_iter().map(|receipt| Finished::of(&receipt)).collect()
    }

    /// It is deleted with the day's other objects.
    #[clicktally_proto::boxed]
    async fn write_marker(&self, day: Day) -> Result<String, ArchiveError> {
        let unique = draw_archive_id(&mut *self.lease.lock().await).await?;
        let name = task_name(false, day, "marker", "0", TaskHash::of(unique.as_bytes()));
        self.store.put(&name, Vec::new()).await?;
        Ok(name)
    }

    /// The terms that the days from this one on can need. All stages of the work go by one reading of them.
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn terms_since(&self, day: Day) -> Result<Arc<TermsTimeline>, ArchiveError> {
        if let Some((_, terms)) = self.terms.lock().clone().filter(|(since, _)| *since == day) {
            return Ok(terms);
        }
        let terms = Arc::new(TermsTimeline::new(terms_since(&self.database, day).await?));
        *self.terms.lock() = Some((day, Arc::clone(&terms)));
        Ok(terms)
    }

    /// Whether a campaign has got first terms since that reading, which are dated back into this day. Later stages then go
    /// by them. No other change of terms concerns a day that is over.
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn takes_backdated_terms(&self, day: Day) -> Result<bool, ArchiveError> {
        let mut unknown = backdatings(&self.database).await?;
        for terms in self.terms_since(day).await?.all() {
            unknown.remove(&terms.campaign_id);
        }
        if unknown.is_empty() {
            return Ok(false);
        }
        *self.terms.lock() = None;
        let terms = self.terms_since(day).await?;
        Ok(terms.all().iter().any(|new| unknown.contains_key(&new.campaign_id) && new.effective_from_ms < day.end_ms()))
    }

    /// Looks for by-products, and runs nothing.
    ///
    /// # Errors
    /// `Store`.
    pub async fn find<O: DeserializeOwned>(
        &self,
        names: &[TaskName],
        wanted: Wanted<'_>,
    ) -> Result<Vec<Option<Finished<O>>>, ArchiveError> {
        let names = Vec::from_iter(names.iter().map(|name| name.0.as_str()));
        let receipts = self.receipts(names, wanted).await?;
        receipts.into_iter().map(|receipt| receipt.as_ref().map(Finished::of).transpose()).collect()
    }

    #[clicktally_proto::boxed]
    async fn run_jobs(
        &self,
        stage: Stage,
        jobs: Vec<Arc<Job>>,
        room_bytes: Vec<u64>,
        wanted: &(dyn Fn(Label) -> bool + Sync),
    ) -> Result<Vec<Receipt>, ArchiveError> {
        if jobs.is_empty() {
            return Ok(Vec::new());
        }
        self.days.lock().extend(jobs.iter().map(|job| day_of(&job.name).to_owned()));
        jobs.iter().for_each(|job| self.store.traffic().add_work("tasks", &job.name, job.task.len() as u64));
        let step = self.options.progress.step(stage.name, jobs.len() as u64);
        let mut receipts = self.receipts(names_of(&jobs), wanted).await?;
        let due = Vec::from_iter((0..jobs.len()).filter(|index| receipts[*index].is_none()));
        let reused = (jobs.len() - due.len()) as u64;
        step.update(|stage| {
            (stage.reused_tasks, stage.done_tasks) = (stage.reused_tasks + reused, stage.done_tasks + reused)
        });
        if let Err(no_room) = self.store.require_room(due.iter().map(|index| room_bytes[*index]).sum()) {
            // The operator may have lowered the days that are kept.
            self.sweep(false, true).await;
            *self.lease.lock().await = self.database.hold_work().await?;
            return Err(no_room);
        }
        let due_jobs = Vec::from_iter(due.iter().map(|index| Arc::clone(&jobs[*index])));
        if let Err(error) = self.dispatch(stage, due_jobs.clone(), &step).await {
            return Err(self.store.after_error(error).await);
        }
        let (mut cpu_micros, written) = (0, self.receipts(names_of(&due_jobs), wanted).await?);
        for (index, receipt) in due.into_iter().zip(written) {
            let detail = || format!("an executor has finished {}, which is not found here", jobs[index].name);
            let receipt = receipt.ok_or_else(|| self.store.other_archive(detail()))?;
            cpu_micros += receipt.cpu_micros;
            step.update(|stage| {
                stage.bytes_read += receipt.bytes_read;
                stage.bytes_written += receipt.bytes_written;
            });
            receipts[index] = Some(Receipt { is_new: true, ..receipt });
        }
        step.update(|stage| stage.cpu_ms += cpu_micros / 1_000);
        Ok(receipts.into_iter().flatten().collect())
    }

    async fn receipts(&self, names: Vec<&str>, wanted: Wanted<'_>) -> Result<Vec<Option<Receipt>>, ArchiveError> {
        let narrowed = |receipt: Option<Receipt>| Some(receipt?.narrowed(wanted));
        let reads = Vec::from_iter(names.into_iter().map(|name| self.store.receipt(name).map_ok(narrowed)));
        stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await
    }

    async fn dispatch(&self, stage: Stage, mut jobs: Vec<Arc<Job>>, step: &Step<'_>) -> Result<(), ArchiveError> {
        if let Some(executors) = self.options.executors.as_ref().filter(|_| !jobs.is_empty()) {
            jobs = executors.run(jobs, step).await?;
        }
        let runs =
            Vec::from_iter(jobs.into_iter().map(|job| self.worker.run(stage, job).map_ok(|()| step.finish_job())));
        stream::iter(runs).buffer_unordered(self.options.shards_at_once.get()).try_collect().await
    }

    /// Stores records that the coordinator has made, as input of tasks.
    ///
    /// # Errors
    /// `Store`; `Folder`.
    #[clicktally_proto::boxed]
    pub async fn upload(&self, day: Day, records: Records) -> Result<Dataset, ArchiveError> {
        self.store.require_identity().await?;
        self.days.lock().insert(day.to_string());
        let store = self.store.clone();
        off_thread(move || {
            let (content, ending, pieces) = object_of(BTreeMap::from([((0, 0), records)]), &Borders::default());
            let object: Arc<str> = task_name(false, day, "upload", "0", TaskHash::of(ending.as_bytes())).into();
            if !pieces.is_empty() {
                store.put_work(&object, content)?;
            }
            Ok(pieces.into_iter().map(|(_, extent)| Piece { object: Arc::clone(&object), extent }).collect())
        })
        .await
    }

    /// Whether it is time to upload these records.
    pub fn is_full(&self, records: &Records) -> bool {
        records.memory_bytes() > self.part_bytes_max(4) as usize
    }

    /// An input with one value, for many tasks: see [`super::Context::shared`].
    ///
    /// # Errors
    /// As [`Work::upload`].
    pub async fn share(&self, day: Day, value: &(impl Serialize + Sync)) -> Result<Dataset, ArchiveError> {
        let (mut records, value) = (Records::default(), encode(value)?);
        records.push(0, |fields| fields.extend_from_slice(&value));
        self.upload(day, records).await
    }

    /// The content of the pieces, in their order. Each item has whole pieces.
    pub fn read<'a>(&'a self, pieces: &[Piece]) -> BoxStream<'a, Result<Bytes, ArchiveError>> {
        let requests = Vec::from_iter(requests(pieces, REQUEST_BYTES).map(<[Piece]>::to_vec));
        let read = stream::iter(requests).map(|request| self.store.clone().read_request(request));
        read.buffered(READS_AT_ONCE).or_else(|error| async { Err(self.store.after_error(error).await) }).boxed()
    }
}

fn names_of(jobs: &[Arc<Job>]) -> Vec<&str> {
    jobs.iter().map(|job| job.name.as_str()).collect()
}
