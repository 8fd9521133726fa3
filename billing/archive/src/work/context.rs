//! What a running task reads and writes through. Every call blocks.

use object_store::ObjectStoreExt;
use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use clicktally_archive_file::FileError;
use clicktally_archive_file::records::{Borders, Outputs, Records, Take, each_in_piece};
use clicktally_database::billing::ManifestFile;
use clicktally_fraud_marks::lists::Lists;
use clicktally_proto::fault;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::job::{Job, Piece, Receipt, TaskName, decode, encode};
use super::objects::{READS_AT_ONCE, RECEIPT, bytes_of, object_of, requests};
use super::thread_time::ThreadTime;
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, require_hash, sha256_of};

/// The records of one key may take so much memory, however little is configured.
const KEY_BYTES_MIN: usize = 64 << 20;
/// Outputs are written when they have so many bytes at least.
const OBJECT_BYTES_MIN: usize = 1 << 20;
/// A file is read ahead while the files in flight have fewer bytes.
const READ_AHEAD_BYTES: u64 = 16 << 20;

/// Ranges that are so close are read in one request.
const RANGE_GAP_BYTES: u64 = 4 << 10;

type Done = Result<(), ArchiveError>;

/// The newest prepared input of each index, with its checksum.
pub(super) type NewestShared = parking_lot::Mutex<BTreeMap<usize, (u64, Arc<dyn Any + Send + Sync>)>>;

pub struct Context<'a> {
    pub store: &'a ArchiveStore,
    /// The shared lists that the task has asked for.
    pub lists: Arc<Lists>,
    pub outputs: Outputs,
    pub borders: Borders,
    /// The name of the job, or of its by-product.
    pub(super) name: String,
    job: &'a Job,
    receipt: Receipt,
    is_abandoned: &'a AtomicBool,
    newest_shared: &'a NewestShared,
}

impl<'a> Context<'a> {
    /// Runs the job unless it has a receipt, and writes the receipt last.
    pub(super) fn run(
        run_task: impl FnOnce(&[u8], &mut Context<'_>) -> Result<Vec<u8>, ArchiveError>,
        job: &Job,
        store: &ArchiveStore,
        lists: Arc<Lists>,
        is_abandoned: &AtomicBool,
        newest_shared: &NewestShared,
    ) -> Done {
        match &job.marker {
            Some(marker) if Handle::current().block_on(store.read_if_present(marker))?.is_none() => {
                return Err(store.other_archive(format!("it lacks {marker}, which the coordinator has just written")));
            }
            Some(_) => {}
            None => Handle::current().block_on(store.require_identity())?,
        }
        // An executor may have finished it, and failed before it could say so.
        if Handle::current().block_on(store.receipt(&job.name))?.is_some() {
            return Ok(());
        }
        let (outputs, borders, receipt) = Default::default();
        let name = job.name.clone();
        let mut context = Context { store, lists, outputs, borders, name, job, receipt, is_abandoned, newest_shared };
        let thread_time = ThreadTime::of_this_thread();
        let cpu_micros = || thread_time.as_ref().map_or(0, ThreadTime::nanos) / 1_000;
        let cpu_before = cpu_micros();
        context.receipt.output = run_task(&job.task, &mut context)?;
        context.write_outputs()?;
        context.receipt.cpu_micros = cpu_micros().saturating_sub(cpu_before);
        fault::point(&format!("task.{}", job.stage));
        context.put(&format!("{}{RECEIPT}", job.name), encode(&context.receipt)?)
    }

    /// A context for the outputs of a by-product. `None`: that task is finished already.
    ///
    /// # Errors
    /// `Store`.
    pub fn by_product(&self, TaskName(name): &TaskName) -> Result<Option<Context<'a>>, ArchiveError> {
        let is_due = self.block_on(self.store.receipt(name))?.is_none();
        let (lists, outputs, borders, receipt) = Default::default();
        Ok(is_due.then(|| Context { name: name.clone(), lists, outputs, borders, receipt, ..*self }))
    }

    /// Writes the receipt of a by-product. It names the files that this task has read, so that an erasure finds it.
    ///
    /// # Errors
    /// `Store`; `Folder`.
    pub fn finish(&mut self, mut by_product: Context<'_>, output: &impl Serialize) -> Done {
        by_product.write_outputs()?;
        let receipt = Receipt { files: self.receipt.files.clone(), output: encode(output)?, ..by_product.receipt };
        self.receipt.bytes_written += receipt.bytes_written;
        self.put(&format!("{}{RECEIPT}", by_product.name), encode(&receipt)?)
    }

    pub fn memory_bytes_max(&self) -> usize {
        self.job.memory_bytes_max
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        Handle::current().block_on(future)
    }

    pub fn input(&self, input: usize) -> &'a [Piece] {
        &self.job.inputs[input]
    }

    /// Hands over whole files in their order, each compared with its hash.
    ///
    /// # Errors
    /// `Store`; `FileChanged`; that of `see`.
    pub fn each_file(
        &mut self,
        files: &[ManifestFile],
        see: &mut dyn FnMut(&mut Context<'a>, &ManifestFile, Bytes) -> Done,
    ) -> Done {
        let mut reads = VecDeque::new();
        for (index, file) in files.iter().enumerate() {
            while let Some(next) = files.get(index + reads.len()).filter(|_| reads.len() < READS_AT_ONCE)
                && files[index..][..reads.len()].iter().skip(1).map(|file| file.bytes).sum::<u64>() < READ_AHEAD_BYTES
            {
                let (store, name) = (self.store.clone(), next.file.clone());
                reads.push_back(tokio::spawn(async move { store.read(&name).await }));
            }
            let content = self.block_on(reads.pop_front().expect("this file is being read"))??;
            require_hash(file, sha256_of(&content))?;
            self.receipt.files.push(file.file.clone());
            self.receipt.bytes_read += content.len() as u64;
            see(self, file, content)?;
        }
        Ok(())
    }

    fn each_request(&mut self, input: usize, see: &mut dyn FnMut(&[u8])) -> Done {
        self.try_each_request(input, &mut |_, pieces| {
            see(pieces);
            Ok(())
        })
    }

    fn try_each_request(&mut self, input: usize, see: &mut dyn FnMut(&mut Context<'a>, &[u8]) -> Done) -> Done {
        // A piece with one busy key may be as large as the outputs of a task.
        let mut bytes_in_flight = 0;
        let (mut unread, mut reads) = (requests(self.input(input), READ_AHEAD_BYTES / 2), VecDeque::new());
        self.receipt.bytes_read += bytes_of(self.input(input));
        loop {
            while reads.len() < READS_AT_ONCE
                && bytes_in_flight < READ_AHEAD_BYTES
                && let Some(request) = unread.next()
            {
                match self.store.read_local(request) {
                    Some(content) => see(self, &content?)?,
                    None => {
                        bytes_in_flight += bytes_of(request);
                        reads.push_back(tokio::spawn(self.store.clone().read_request(request.to_vec())));
                    }
                }
            }
            let Some(read) = reads.pop_front() else { return Ok(()) };
            let content = self.block_on(read)??;
            bytes_in_flight -= content.len() as u64;
            see(self, &content)?;
        }
    }

    /// Hands over each key and its fields, piece by piece.
    ///
    /// # Errors
    /// `WorkLost`; `Store`.
    pub fn each_record(&mut self, input: usize, see: &mut dyn FnMut(u64, Take<'_>)) -> Done {
        self.each_request(input, &mut |pieces| each_in_piece(pieces).for_each(|(key, fields)| see(key, fields)))
    }

    /// As [`Context::each_record`], for a task that writes while it reads.
    ///
    /// # Errors
    /// `WorkLost`; `Store`; that of `see`.
    pub fn try_each_record(
        &mut self,
        input: usize,
        see: &mut dyn FnMut(&mut Context<'a>, u64, Take<'_>) -> Done,
    ) -> Done {
        self.try_each_request(input, &mut |context, pieces| {
            each_in_piece(pieces).try_for_each(|(key, fields)| see(context, key, fields))
        })
    }

    /// Whether [`Context::load`] takes these inputs. Otherwise they have one key.
    pub fn fits(&self, inputs: &[usize]) -> bool {
        self.bytes_of(inputs) <= self.memory_bytes_max().max(KEY_BYTES_MIN) / 2
    }

    fn bytes_of(&self, inputs: &[usize]) -> usize {
        inputs.iter().flat_map(|input| self.input(*input)).map(|piece| piece.extent.planned_bytes() as usize).sum()
    }

    /// All records of some inputs.
    ///
    /// # Errors
    /// `WorkLost`; `Store`; `MemoryFull`.
    pub fn load(&mut self, inputs: &[usize]) -> Result<Records, ArchiveError> {
        let bytes = self.bytes_of(inputs);
        if !self.fits(inputs) {
            return Err(
                FileError::MemoryFull { needed_bytes: 2 * bytes, allowed_bytes: self.memory_bytes_max() }.into()
            );
        }
        let pieces = inputs.iter().flat_map(|input| self.input(*input));
        let mut records = Records::with_room(bytes, pieces.map(|piece| piece.extent.records as usize).sum());
        for input in inputs {
            self.each_request(*input, &mut |pieces| records.add_piece(pieces))?;
        }
        Ok(records)
    }

    /// What `prepare` makes of an input of [`super::Work::share`]. A worker keeps the newest one for its next tasks.
    ///
    /// # Errors
    /// `WorkLost`; `Store`.
    pub fn shared<T: DeserializeOwned, P: Any + Send + Sync>(
        &mut self,
        input: usize,
        prepare: fn(T) -> P,
    ) -> Result<Arc<P>, ArchiveError> {
        let (checksum, mut newest) = (self.input(input)[0].extent.checksum, self.newest_shared.lock());
        let known =
            newest.remove(&input).filter(|(of, _)| *of == checksum).and_then(|(_, prepared)| prepared.downcast().ok());
        let prepared: Arc<P> = match known {
            Some(prepared) => prepared,
            None => {
                let mut value = None;
                self.each_record(input, &mut |_, fields| value = Some(decode(fields.0)))?;
                Arc::new(prepare(value.expect("a shared value is one record")?))
            }
        };
        newest.insert(input, (checksum, Arc::<P>::clone(&prepared)));
        Ok(prepared)
    }

    /// A task whose outputs may outgrow its memory calls this now and then.
    ///
    /// # Errors
    /// `Store`; `Folder`.
    pub fn write_if_full(&mut self) -> Done {
        let is_full = self.outputs.memory_bytes() > (self.memory_bytes_max() / 3).max(OBJECT_BYTES_MIN);
        if is_full { self.write_outputs() } else { Ok(()) }
    }

    fn write_outputs(&mut self) -> Done {
        let (content, ending, pieces) = object_of(std::mem::take(&mut self.outputs.0), &self.borders);
        if !pieces.is_empty() {
            let object = self.own_name(&ending);
            self.receipt.bytes_written += content.len() as u64;
            self.put(&object, content)?;
            self.receipt.objects.push((object, pieces));
        }
        Ok(())
    }

    fn put(&self, name: &str, content: Vec<u8>) -> Done {
        self.require_awaited(name)?;
        self.store.put_work(name, content)
    }

    /// A name that is deleted with the task's objects.
    pub fn own_name(&self, ending: &str) -> String {
        format!("{}.{ending}", self.name)
    }

    /// Writes a file durably, also outside `work/`.
    ///
    /// # Errors
    /// `Store`; `Folder`.
    pub fn put_file(&self, name: &str, content: Vec<u8>) -> Done {
        self.require_awaited(name)?;
        self.block_on(self.store.put(name, content))
    }

    /// Reads a file that has no row in the manifest.
    ///
    /// # Errors
    /// `Store`.
    pub fn read_file(&mut self, name: &str) -> Result<Option<Bytes>, ArchiveError> {
        let content = self.block_on(self.store.read_if_present(name))?;
        self.receipt.bytes_read += content.as_ref().map_or(0, Bytes::len) as u64;
        Ok(content)
    }

    /// Parts of such a file. One that reaches beyond its end is cut. `None`: the file is gone, or too short.
    ///
    /// # Errors
    /// `Store`.
    pub fn read_ranges(&mut self, name: &str, ranges: &[Range<usize>]) -> Result<Option<Vec<Bytes>>, ArchiveError> {
        let (objects, path) = (self.store.objects(), self.store.path(name));
        let ranges = Vec::from_iter(ranges.iter().map(|range| range.start as u64..range.end as u64));
        let end = ranges.iter().map(|range| range.end).max().unwrap_or(0);
        let read = |range| objects.get_range(&path, range);
        match self.block_on(object_store::coalesce_ranges(&ranges, read, RANGE_GAP_BYTES)) {
            Ok(parts) => {
                self.receipt.bytes_read += parts.iter().map(|part| part.len() as u64).sum::<u64>();
                Ok(Some(parts))
            }
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) if self.block_on(self.store.is_cut_short(name, end, &error)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// A run that has ended no longer holds off an erasure, so its tasks write nothing more.
    fn require_awaited(&self, name: &str) -> Done {
        if self.is_abandoned.load(Ordering::Relaxed) {
            return Err(ArchiveError::WorkLost { object: name.to_owned() });
        }
        Ok(())
    }
}
