//! Takes the records of many requests, and syncs all that have come during one write together with the next.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_ports::ClickSpool;
use clicktally_proto::click_log::OutRecord;
use clicktally_raft_store::blocking;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::frames;
use crate::segments::Segments;

/// Requests that one write takes. As many may wait for the next.
const GROUP_MAX: usize = 128;

/// The bytes of a request, and where their outcome goes.
type Append = (Vec<u8>, oneshot::Sender<Result<(), String>>);

pub struct Spool {
    segments: Arc<Mutex<Segments>>,
    appends: mpsc::Sender<Append>,
    /// No click in the files is older. `None`: the log keeps up.
    pub(crate) waiting_since: Mutex<Option<Instant>>,
    /// `None`: for ever.
    pub(crate) damaged_kept: Option<Duration>,
}

impl Spool {
    /// Its thread ends when the spool is dropped.
    ///
    /// # Errors
    /// The folder is there and cannot be read.
    pub fn open(folder: &Path, bytes_max: u64) -> io::Result<Spool> {
        let segments = Arc::new(Mutex::new(Segments::open(folder, bytes_max)?));
        let (appends, waiting) = mpsc::channel(GROUP_MAX);
        let written = Arc::clone(&segments);
        std::thread::Builder::new().name("spool".into()).spawn(move || write_groups(waiting, &written))?;
        Ok(Spool { segments, appends, waiting_since: Mutex::default(), damaged_kept: None })
    }

    /// 0 days: for ever. A file whose clicks wait for the log never expires.
    #[must_use]
    pub fn keeping_damaged_files(self, days: u32) -> Spool {
        Spool { damaged_kept: (days > 0).then(|| Duration::from_secs(u64::from(days) * 24 * 60 * 60)), ..self }
    }

    /// How long the oldest click has waited for the log, at most.
    pub fn waited(&self) -> Duration {
        self.waiting_since.lock().map(|since| since.elapsed()).unwrap_or_default()
    }

    /// Whether the log has every acknowledged click.
    #[clicktally_proto::boxed]
    pub async fn is_empty(&self) -> bool {
        self.files(|files| Ok(files.bytes() == 0)).await.unwrap_or(false)
    }

    /// Works on the files, off the threads that answer requests.
    pub(crate) async fn files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Segments) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let segments = Arc::clone(&self.segments);
        blocking::run(move || work(&mut segments.lock())).await.map_err(io::Error::other)?
    }
}

fn write_groups(mut waiting: mpsc::Receiver<Append>, segments: &Mutex<Segments>) {
    let (mut group, mut was_written) = (Vec::new(), true);
    while waiting.blocking_recv_many(&mut group, GROUP_MAX) > 0 {
        let (bytes, requests): (Vec<_>, Vec<_>) = group.drain(..).unzip();
        let outcome = segments.lock().append(&bytes.concat());
        let outcome = outcome.map_err(|error| format!("the spool takes no clicks: {error}"));
        if let (Err(reason), true) = (&outcome, was_written) {
            tracing::warn!(reason, "captures with ack=fast wait for Kafka");
        }
        was_written = outcome.is_ok();
        for request in requests {
            // A client that has left repeats its request.
            let _ = request.send(outcome.clone());
        }
    }
}

#[async_trait]
impl ClickSpool for Spool {
    async fn keep(&self, records: &[OutRecord]) -> Result<(), String> {
        const ENDED: &str = "the thread of the spool has ended: restart this node";
        let bytes = frames::encode(records).map_err(|error| error.to_string())?;
        let (request, outcome) = oneshot::channel();
        self.appends.send((bytes, request)).await.map_err(|_| ENDED)?;
        outcome.await.map_err(|_| ENDED)?
    }

    async fn has_room(&self) -> bool {
        !self.appends.is_closed() && self.files(|files| Ok(files.has_room())).await.unwrap_or(false)
    }
}
