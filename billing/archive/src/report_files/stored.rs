//! Where the files of copies are, and how much of one is fetched.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use clicktally_database::day_files::{Column, DayFile, DayFiles, Wanted, WrittenFile};
use clicktally_database::{Database, DatabaseError, Day};
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::parquet_rows::{decode, encode};
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, sha256_of};

const FOLDER: &str = "reports";
/// One request for a file of this size costs less than three for its parts.
const WHOLE_BYTES_MAX: i64 = 128 << 10;
/// Enough for the footer of the largest file.
const FOOTER_BYTES: usize = 64 << 10;

/// Gives a [`Database`] the rows that have moved to the archive.
#[derive(Debug)]
pub struct ReportFiles {
    store: OnceCell<ArchiveStore>,
    /// Where the archive is, and whose, unless it is open from the start.
    unopened: Option<(String, Database)>,
    /// A task has a thread of its own, on which it encodes and decodes.
    may_block: bool,
}

impl ReportFiles {
    pub fn attach(database: &Database, store: &ArchiveStore) -> Database {
        let store = OnceCell::from(store.clone());
        database.with_day_files(Arc::new(ReportFiles { store, unopened: None, may_block: false }))
    }

    /// The archive is opened when a cold day is first asked for.
    pub fn attach_at(database: &Database, location: String) -> Database {
        let unopened = Some((location, database.clone()));
        database.with_day_files(Arc::new(ReportFiles { store: OnceCell::new(), unopened, may_block: false }))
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
        day: Day,
        name: String,
        columns: Vec<Column>,
        tuples: Vec<u8>,
    ) -> BoxFuture<'_, Result<WrittenFile, DatabaseError>> {
        Box::pin(async move {
            let hashed = async move { encode(&columns, &tuples).map(|content| (sha256_of(&content), content)) };
            let (sha256, content) = self.compute(hashed.boxed()).await?.map_err(unusable)?;
            let file = format!("{FOLDER}/day={day}/{name}-{}.parquet", &sha256[..16]);
            let (store, bytes) = (self.store().await?, i64::try_from(content.len()).map_err(unusable)?);
            store.put(&file, content.clone()).await.map_err(unusable)?;
            // PostgreSQL deletes its rows on the strength of this file.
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
            let read = self.compute(read_rows(store.clone(), file, wanted).boxed());
            let fault: Box<dyn std::error::Error + Send + Sync> = match read.await? {
                Ok(tuples) => return Ok(tuples),
                Err(ParquetError::External(cause)) => match cause.downcast::<object_store::Error>().map(|cause| *cause)
                {
                    Ok(object_store::Error::NotFound { .. }) => "it is not in the archive".into(),
                    Ok(cause) => return Err(unusable(cause)),
                    Err(cause) => cause,
                },
                Err(error) => error.into(),
            };
            // A folder that is not mounted has lost nothing.
            store.require_identity().await.map_err(unusable)?;
            Err(DatabaseError::DayFileLost { file: name, fault })
        })
    }

    fn list(&self, day: Option<Day>) -> BoxFuture<'_, Result<Vec<String>, DatabaseError>> {
        let folder = day.map_or_else(|| FOLDER.to_owned(), |day| format!("{FOLDER}/day={day}"));
        Box::pin(async move {
            let store = self.store().await?;
            store.require_identity().await.map_err(unusable)?;
            store.files(&folder).await.map_err(unusable)
        })
    }

    fn remove(&self, file: String) -> BoxFuture<'_, Result<(), DatabaseError>> {
        Box::pin(async move { self.store().await?.remove(&file).await.map_err(unusable) })
    }
}

/// A file that is fetched whole is compared with its hash.
async fn read_rows(store: ArchiveStore, file: DayFile, wanted: Wanted) -> Result<Vec<u8>, ParquetError> {
    if file.bytes > WHOLE_BYTES_MAX && wanted != Wanted::default() {
        return decode(Box::new(Ranges { store, file }), wanted).await;
    }
    let content = store.get(&file.file).await.map_err(external)?;
    if sha256_of(&content) != file.sha256 {
        return Err(ParquetError::General("it differs from its hash".to_owned()));
    }
    decode(Box::new(Cursor::new(content)), wanted).await
}

fn external(error: object_store::Error) -> ParquetError {
    ParquetError::External(error.into())
}

struct Ranges {
    store: ArchiveStore,
    file: DayFile,
}

impl AsyncFileReader for Ranges {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, ParquetError>> {
        self.get_byte_ranges(vec![range]).map_ok(|mut one| one.remove(0)).boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>, ParquetError>> {
        Box::pin(async move { self.store.get_ranges(&self.file.file, &ranges).await.map_err(external) })
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>, ParquetError>> {
        let (footer, bytes) = (ParquetMetaDataReader::new().with_prefetch_hint(Some(FOOTER_BYTES)), self.file.bytes);
        footer.load_and_finish(self, bytes.cast_unsigned()).map_ok(Arc::new).boxed()
    }
}
