//! An archive in a folder that behaves as a bucket, and in which a claim plants faults.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use rand::{Rng, RngExt};

/// Stands for the minutes after which the client of a bucket gives up.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Missing,
    Empty,
    Short,
    FlippedBit,
    Forbidden,
    Unavailable,
    Silent,
}

impl Fault {
    pub(crate) const ALL: [Fault; 7] = [
        Fault::Missing,
        Fault::Empty,
        Fault::Short,
        Fault::FlippedBit,
        Fault::Forbidden,
        Fault::Unavailable,
        Fault::Silent,
    ];

    /// What an object holds while it has this fault.
    fn content(self, sound: &[u8], random: &mut impl Rng) -> Option<Vec<u8>> {
        let (mut content, byte) = (sound.to_vec(), random.random_range(0..sound.len()));
        match self {
            Fault::Missing => return None,
            Fault::Empty => content.clear(),
            Fault::Short => content.truncate(byte),
            Fault::FlippedBit => content[byte] ^= 1 << random.random_range(0..8),
            Fault::Forbidden | Fault::Unavailable | Fault::Silent => {}
        }
        Some(content)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// Reads, writes and lists. A write in parts counts once.
    pub(crate) requests: AtomicU64,
    refused: Mutex<Option<(Fault, BTreeSet<String>)>>,
    /// Each file with its sound content, and with what the fault has left of it.
    damaged: Mutex<Vec<DamagedFile>>,
}

type DamagedFile = (PathBuf, Vec<u8>, Option<Vec<u8>>);

impl Faults {
    pub(crate) fn plant(&self, fault: Fault, folder: &std::path::Path, names: &[String], random: &mut impl Rng) {
        for path in names.iter().map(|name| folder.join(name)) {
            let sound = std::fs::read(&path).unwrap();
            let left = fault.content(&sound, random);
            left.as_ref().map_or_else(|| std::fs::remove_file(&path), |left| std::fs::write(&path, left)).unwrap();
            self.damaged.lock().push((path, sound, left));
        }
        *self.refused.lock() = Some((fault, names.iter().cloned().collect()));
    }

    /// `puts_back`: an operator restores the files that were not written again meanwhile.
    pub(crate) fn end(&self, puts_back: bool) {
        *self.refused.lock() = None;
        for (path, sound, left) in self.damaged.lock().drain(..) {
            if puts_back && std::fs::read(&path).ok() == left {
                std::fs::write(path, sound).unwrap();
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct FaultyStore(pub(crate) Arc<dyn ObjectStore>, pub(crate) Arc<Faults>);

impl FaultyStore {
    fn counted(&self) -> &dyn ObjectStore {
        self.1.requests.fetch_add(1, Ordering::Relaxed);
        &*self.0
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    /// The errors have the variants and the path that the client of a bucket gives them.
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let refused =
            self.1.refused.lock().as_ref().filter(|(_, names)| names.contains(path.as_ref())).map(|(fault, _)| *fault);
        let failed = |why: &str| Error::Generic { store: "S3", source: format!("GET {path}: {why}").into() };
        match refused {
            Some(Fault::Forbidden) => Err(Error::PermissionDenied { path: path.to_string(), source: "403".into() }),
            Some(Fault::Unavailable) => Err(failed("503")),
            Some(Fault::Silent) => {
                tokio::time::sleep(CLIENT_TIMEOUT).await;
                Err(failed("timed out"))
            }
            _ => self.counted().get_opts(path, options).await,
        }
    }

    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.counted().put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.counted().put_multipart_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.counted().delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.counted().list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.counted().list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.counted().copy_opts(from, to, options).await
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with faults", self.0)
    }
}
