//! Stores and reads report files in the archive, and decides whether to fetch a file whole or by ranges.

use std::io::Cursor;
use std::sync::Arc;

use bytes::Bytes;
use clicktally_database::day_files::{Column, DayFile, DayFiles, Wanted, WrittenFile};
use clicktally_database::reports::ReportStore;
use clicktally_database::{Database, DatabaseError};
use futures::FutureExt;
use futures::future::BoxFuture;
use parquet::errors::ParquetError;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::parquet_rows::{decode, encode};
use crate::checked_file::CheckedFile;
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, sha256_of};

/// One request for a file of this size costs less than three for its parts.
const WHOLE_BYTES_MAX: i64 = 128 << 10;
/// Enough for the seal and the footer of the largest file, so that one request fetches them.
const TAIL_BYTES: u64 = 64 << 10;

/// The files of a [`ReportStore`].
#[derive(Debug)]
pub struct ReportFiles {
    store: OnceCell<ArchiveStore>,
    /// The archive's location and its database, if the archive is opened on first use.
    unopened: Option<(String, Database)>,
    /// Whether encoding and decoding may block the current thread. True in a task, which has its own thread.
    may_block: bool,
}

impl ReportFiles {
    pub fn beside(database: &Database, store: &ArchiveStore) -> ReportStore {
        let store = OnceCell::from(store.clone());
        ReportStore::new(database, Arc::new(ReportFiles { store, unopened: None, may_block: false }))
    }

    /// The archive is opened when a cold day is first asked for.
    pub fn beside_at(database: &Database, location: String) -> ReportStore {
        let unopened = Some((location, database.clone()));
        ReportStore::new(database, Arc::new(ReportFiles { store: OnceCell::new(), unopened, may_block: false }))
    }

    pub fn in_task(store: &ArchiveStore) -> ReportFiles {
        ReportFiles { store: OnceCell::from(store.clone()), unopened: None, may_block: true }
    }

    /// Awaits work that keeps a processor busy.
    async fn compute<T: Send + 'static>(&self, work: BoxFuture<'static, T>) -> Result<T, DatabaseError> {
        if self.may_block {
            return Ok(work.await);
        }
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || runtime.block_on(work)).await.map_err(unusable)
    }

    async fn store(&self) -> Result<&ArchiveStore, DatabaseError> {
        let open = || {
            let (location, database) = self.unopened.as_ref().expect("an archive that is not open has a location");
            ArchiveStore::open_own(location, database)
        };
        self.store.get_or_try_init(open).await.map_err(unusable)
    }
}

fn unusable(error: impl std::error::Error + Send + Sync + 'static) -> DatabaseError {
    DatabaseError::Archive(error.into())
}

impl DayFiles for ReportFiles {
    fn write(
        &self,
        stem: String,
        columns: Vec<Column>,
        tuples: Vec<u8>,
    ) -> BoxFuture<'_, Result<WrittenFile, DatabaseError>> {
        Box::pin(async move {
            let hashed = async move { encode(&columns, &tuples).map(|content| (sha256_of(&content), content)) };
            let (sha256, content) = self.compute(hashed.boxed()).await?.map_err(unusable)?;
            let file = format!("{stem}-{}.parquet", &sha256[..16]);
            let (store, bytes) = (self.store().await?, i64::try_from(content.len()).map_err(unusable)?);
            store.put(&file, content.clone()).await.map_err(unusable)?;
            // Read the file back, because PostgreSQL deletes its rows once this file is recorded.
            let found = store.read(&file).await.map_err(unusable)?;
            if found != content {
                return Err(unusable(ArchiveError::FileChanged { file, expected: sha256, found: sha256_of(&found) }));
            }
            Ok(WrittenFile { file, bytes, sha256 })
        })
    }

    fn read(&self, file: DayFile, wanted: Wanted) -> BoxFuture<'_, Result<Vec<u8>, DatabaseError>> {
        Box::pin(async move {
            let (store, name) = (self.store().await?, file.file.clone());
            let read = self.compute(read_rows(store.clone(), file, wanted).boxed()).await?;
            unless_lost(store, name, read).await
        })
    }

    fn verify(&self, file: DayFile) -> BoxFuture<'_, Result<(), DatabaseError>> {
        Box::pin(async move {
            let (store, name) = (self.store().await?, file.file.clone());
            let own_store = store.clone();
            let read = self.compute(async move { read_whole(&own_store, &file).await.map(drop) }.boxed()).await?;
            unless_lost(store, name, read).await
        })
    }

    fn list(&self, folder: String) -> BoxFuture<'_, Result<Vec<String>, DatabaseError>> {
        Box::pin(async move {
            let store = self.store().await?;
            store.require_identity().await.map_err(unusable)?;
            store.files(&folder).await.map_err(unusable)
        })
    }

    fn remove(&self, files: Vec<String>) -> BoxFuture<'_, Result<(), DatabaseError>> {
        Box::pin(async move { self.store().await?.remove_all(files).await.map_err(unusable) })
    }
}

/// Classifies a failed read: either the file is lost (missing or damaged), or the store is failing.
async fn unless_lost<T>(store: &ArchiveStore, file: String, read: Result<T, ParquetError>) -> Result<T, DatabaseError> {
    let fault: Box<dyn std::error::Error + Send + Sync> = match read {
        Ok(read) => return Ok(read),
        Err(ParquetError::External(cause)) => match cause.downcast().map(|cause| *cause) {
            Ok(object_store::Error::NotFound { .. }) => "it is not in the archive".into(),
            Ok(cause) => return Err(unusable(ArchiveError::Store(cause))),
            Err(cause) => cause,
        },
        Err(error) => error.into(),
    };
    // Check the archive's id first, so that an unmounted folder is not reported as a lost file.
    store.require_identity().await.map_err(unusable)?;
    Err(DatabaseError::DayFileLost { file, fault })
}

/// Ranges are compared with the file's seal. A file without a valid seal is fetched whole, and compared with its hash.
/// That also tells a damaged file from a failing store.
async fn read_rows(store: ArchiveStore, file: DayFile, wanted: Wanted) -> Result<Vec<u8>, ParquetError> {
    if file.bytes > WHOLE_BYTES_MAX
        && wanted != Wanted::default()
        && let Ok(ranges) = CheckedFile::open(&store, &file.file, file.bytes.cast_unsigned(), TAIL_BYTES).await
        && ranges.is_sealed()
        && let Ok(rows) = decode(Box::new(ranges), wanted.clone()).await
    {
        return Ok(rows);
    }
    decode(Box::new(Cursor::new(read_whole(&store, &file).await?)), wanted).await
}

async fn read_whole(store: &ArchiveStore, file: &DayFile) -> Result<Bytes, ParquetError> {
    let content = store.get(&file.file).await.map_err(external)?;
    if !sha256_of(&content).starts_with(&file.sha256) {
        return Err(ParquetError::General("it differs from its hash".to_owned()));
    }
    Ok(content)
}

fn external(error: object_store::Error) -> ParquetError {
    ParquetError::External(error.into())
}
