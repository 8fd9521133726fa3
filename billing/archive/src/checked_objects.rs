//! The archive's Parquet files as an object store that only reads, and checks each range as [`CheckedFile`] does.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;

use crate::checked_file::{CheckedFile, END_BYTES};
use crate::error::ArchiveError;
use crate::store::ArchiveStore;

const NAME: &str = "archive";
/// Maximum number of cached open files. Each keeps its seal and footer in memory.
const OPEN_FILES_MAX: usize = 64;

struct CheckedObjects {
    store: ArchiveStore,
    open: Mutex<BTreeMap<Path, Arc<(ObjectMeta, CheckedFile)>>>,
}

impl ArchiveStore {
    /// The archive as a read-only, verifying object store for a query engine. Address its files with
    /// [`ArchiveStore::path`].
    pub fn checked_objects(&self) -> Arc<dyn ObjectStore> {
        Arc::new(CheckedObjects { store: self.clone(), open: Mutex::default() })
    }
}

fn failed(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Generic { store: NAME, source: source.into() }
}

fn read_only() -> Error {
    failed("a query only reads")
}

impl CheckedObjects {
    async fn open(&self, path: &Path) -> Result<Arc<(ObjectMeta, CheckedFile)>, ArchiveError> {
        if let Some(file) = self.open.lock().get(path) {
            return Ok(Arc::clone(file));
        }
        let meta = self.store.objects().head(path).await?;
        let file = CheckedFile::open(&self.store, &self.store.name_of(path), meta.size, END_BYTES).await?;
        let (file, mut open) = (Arc::new((meta, file)), self.open.lock());
        if open.len() >= OPEN_FILES_MAX {
            open.clear();
        }
        open.insert(path.clone(), Arc::clone(&file));
        Ok(file)
    }
}

#[async_trait]
impl ObjectStore for CheckedObjects {
    /// A missing or empty file is an error, because DataFusion would take it for one without rows.
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        if options.head {
            return match self.store.objects().get_opts(path, options).await {
                Ok(found) if found.meta.size == 0 => {
                    Err(failed(ArchiveError::FileDamaged { file: self.store.name_of(path) }))
                }
                found => found.map_err(|error| failed(ArchiveError::from(error))),
            };
        }
        let (meta, file) = &*self.open(path).await.map_err(failed)?;
        let range = options.range.map_or(Ok(0..meta.size), |range| range.as_range(meta.size)).map_err(failed)?;
        let content = file.read(std::slice::from_ref(&range)).await.map_err(failed)?;
        let payload = GetResultPayload::Stream(stream::iter(content).map(Ok).boxed());
        Ok(GetResult { payload, meta: meta.clone(), range, attributes: Default::default() })
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.open(path).await.map_err(failed)?.1.read(ranges).await.map_err(failed)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.objects().list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store.objects().list_with_delimiter(prefix).await
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        Err(read_only())
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(read_only())
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        paths.map(|_| Err(read_only())).boxed()
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(read_only())
    }
}

impl fmt::Display for CheckedObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}

impl fmt::Debug for CheckedObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}
