//! A file that is read where it is, so that only the columns that are asked for are fetched.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use clicktally_database::billing::ManifestFile;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

use crate::store::ArchiveStore;

pub(super) struct StoredFile {
    store: ArchiveStore,
    name: String,
    bytes: u64,
}

impl StoredFile {
    pub(super) fn new(store: &ArchiveStore, file: &ManifestFile) -> StoredFile {
        StoredFile { store: store.clone(), name: file.file.clone(), bytes: file.bytes }
    }
}

fn unread(error: object_store::Error) -> ParquetError {
    ParquetError::External(Box::new(error))
}

impl AsyncFileReader for StoredFile {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        self.get_byte_ranges(vec![range]).map_ok(|mut one| one.remove(0)).boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        async move { self.store.get_ranges(&self.name, &ranges).await.map_err(unread) }.boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        async move {
            let bytes = self.bytes;
            let metadata = ParquetMetaDataReader::new().with_arrow_reader_options(options);
            Ok(Arc::new(metadata.load_and_finish(self, bytes).await?))
        }
        .boxed()
    }
}
