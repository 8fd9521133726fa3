//! The files between an archiver's buffers and the manifest. Some are encoded while others are uploaded or committed.
//!
//! Promises: rows are committed in the order of [`Pipeline::push`], each after its file is durable. An upload begins
//! only after the session has shown that it holds its lock. After an error the pipeline is used up. Dropping it cancels
//! its work, and may leave orphans that no query reads.

use std::collections::VecDeque;
use std::time::Duration;

use clicktally_database::LockSession;
use clicktally_database::billing::NewFile;
use futures::StreamExt;
use futures::future::RemoteHandle;
use futures::stream::FuturesOrdered;

use super::buffer::Segment;
use super::options::ArchiveOptions;
use super::write_file::{Place, Withheld, commit, encode};
use crate::error::ArchiveError;
use crate::metrics::ArchiveMetrics;
use crate::off_thread::spawned;
use crate::store::ArchiveStore;

/// Maximum number of concurrent uploads. At half a second per upload, this allows 16 files a second.
const UPLOADS_MAX: usize = 8;

type Stage<T> = FuturesOrdered<RemoteHandle<Result<T, ArchiveError>>>;

/// A file that has finished a stage.
pub(super) enum Finished {
    Encoded(NewFile, Vec<u8>),
    Uploaded(NewFile),
}

/// The size and age of a file that is not in the manifest yet. The pipeline uses them to limit its memory and to report
/// the age of its oldest record.
struct Uncommitted {
    records: usize,
    record_bytes: usize,
    /// Monotonic time at which its oldest record was read.
    read_at: Duration,
}

pub(super) struct Pipeline {
    place: Place,
    store: ArchiveStore,
    withheld: Withheld,
    metrics: ArchiveMetrics,
    encoders_max: usize,
    record_bytes_max: usize,
    /// Segments that wait for an encoder. A buffer that spans several hours can yield more segments than there are free
    /// encoders.
    waiting: VecDeque<Segment>,
    encoding: Stage<(NewFile, Vec<u8>)>,
    uploading: Stage<NewFile>,
    uncommitted: VecDeque<Uncommitted>,
}

impl Pipeline {
    pub(super) fn new(
        options: &ArchiveOptions,
        log_generation: u32,
        store: ArchiveStore,
        withheld: Withheld,
        metrics: ArchiveMetrics,
    ) -> Pipeline {
        assert!(options.files_at_once > 0, "a pipeline without an encoder writes nothing");
        Pipeline {
            place: Place { stream: options.stream, log_generation, partitioner: options.partitioner },
            store,
            withheld,
            metrics,
            encoders_max: options.files_at_once,
            record_bytes_max: options.buffered_bytes_max / 2,
            waiting: VecDeque::new(),
            encoding: FuturesOrdered::new(),
            uploading: FuturesOrdered::new(),
            uncommitted: VecDeque::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.uncommitted.is_empty()
    }

    /// Whether the pipeline accepts another buffer. An empty pipeline always does.
    pub(super) fn has_room(&self) -> bool {
        let record_bytes: usize = self.uncommitted.iter().map(|file| file.record_bytes).sum();
        self.waiting.len() + self.encoding.len() < self.encoders_max && record_bytes <= self.record_bytes_max
    }

    /// Age of the pipeline's oldest record. Zero if the pipeline is empty.
    pub(super) fn age(&self, now: Duration) -> Duration {
        self.uncommitted.iter().map(|file| now.saturating_sub(file.read_at)).max().unwrap_or_default()
    }

    pub(super) fn push(&mut self, segments: Vec<Segment>, read_at: Duration) {
        for segment in segments {
            let record_bytes = segment.records.iter().map(|record| record.value.len()).sum();
            self.uncommitted.push_back(Uncommitted { records: segment.records.len(), record_bytes, read_at });
            self.waiting.push_back(segment);
        }
    }

    /// Gives waiting segments to the free encoders.
    pub(super) async fn start_encoding(&mut self) -> Result<(), ArchiveError> {
        let starting = self.waiting.len().min(self.encoders_max - self.encoding.len());
        if starting > 0 {
            let collection = self.withheld.now().await?;
            for segment in self.waiting.drain(..starting) {
                self.encoding.push_back(spawned(encode(self.place, collection.clone(), segment)));
            }
        }
        Ok(())
    }

    /// Waits until a file finishes a stage; pass it to [`Pipeline::advance`]. Never returns if no stage has a file.
    /// Cancel-safe.
    pub(super) async fn finished(&mut self) -> Result<Finished, ArchiveError> {
        let may_upload = self.uploading.len() < UPLOADS_MAX;
        tokio::select! {
            biased;
            Some(encoded) = self.encoding.next(), if may_upload => {
                encoded.map(|(new, content)| Finished::Encoded(new, content))
            }
            Some(uploaded) = self.uploading.next() => uploaded.map(Finished::Uploaded),
            else => std::future::pending().await,
        }
    }

    /// Begins the upload of an encoded file, or commits an uploaded one.
    pub(super) async fn advance(&mut self, finished: Finished, session: &mut LockSession) -> Result<(), ArchiveError> {
        match finished {
            Finished::Encoded(new, content) => {
                // A dead session has lost the lock, so another session may already be writing a file with this name.
                session.require_held().await?;
                let store = self.store.clone();
                self.uploading.push_back(spawned(async move {
                    store.put(&new.file, content).await?;
                    Ok::<_, ArchiveError>(new)
                }));
            }
            Finished::Uploaded(new) => {
                commit(session, &new).await?;
                let records = self.uncommitted.pop_front().map_or(0, |file| file.records);
                self.metrics.archived_records.inc_by(records as u64);
                self.metrics.archive_files.inc();
                self.metrics.committed.notify_waiters();
            }
        }
        Ok(())
    }
}
