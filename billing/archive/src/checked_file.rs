//! A Parquet file that is read by ranges, so that only the wanted columns are fetched. Each range is compared with the
//! file's seal. The raw files of release 0.2 have no seal, so only a read of the whole file checks them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use clicktally_archive_file::seal::Seal;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

use crate::error::ArchiveError;
use crate::store::ArchiveStore;

/// The number of final bytes that must be read to learn the length of a file's tail.
pub(crate) const END_BYTES: u64 = 8;

pub(crate) struct CheckedFile {
    store: ArchiveStore,
    name: String,
    bytes: u64,
    seal: Option<Seal>,
}

impl CheckedFile {
    /// Reads the seal and the footer. One request suffices if they lie within the last `tail_bytes`.
    ///
    /// # Errors
    /// `FileDamaged`; `Store`.
    pub(crate) async fn open(
        store: &ArchiveStore,
        name: &str,
        bytes: u64,
        tail_bytes: u64,
    ) -> Result<CheckedFile, ArchiveError> {
        let mut file = CheckedFile { store: store.clone(), name: name.to_owned(), bytes, seal: None };
        let mut tail = file.tail(tail_bytes).await?;
        let needed = Seal::tail_bytes(&tail, bytes).ok_or_else(|| file.damaged())?;
        if needed > tail.len() as u64 {
            tail = file.tail(needed).await?;
        }
        if Seal::is_in(&tail) {
            file.seal = Some(Seal::in_tail(&tail).ok_or_else(|| file.damaged())?);
        }
        Ok(file)
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.seal.is_some()
    }

    /// # Errors
    /// `FileDamaged`; `Store`.
    pub(crate) async fn read(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, ArchiveError> {
        let Some(seal) = &self.seal else { return self.fetch(ranges).await };
        let blocks = ranges.iter().map(|range| seal.blocks_around(range));
        let mut fetched = self.fetch(&Vec::from_iter(blocks.filter(|blocks| !blocks.is_empty()))).await?.into_iter();
        let checked = |range| {
            let blocks = if seal.blocks_around(range).is_empty() { Bytes::new() } else { fetched.next()? };
            seal.checked(range, &blocks)
        };
        ranges.iter().map(checked).collect::<Option<_>>().ok_or_else(|| self.damaged())
    }

    async fn tail(&self, bytes: u64) -> Result<Bytes, ArchiveError> {
        let range = self.bytes.saturating_sub(bytes)..self.bytes;
        let tail = self.fetch(std::slice::from_ref(&range)).await?.pop();
        tail.filter(|tail| tail.len() as u64 == range.end - range.start).ok_or_else(|| self.damaged())
    }

    async fn fetch(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, ArchiveError> {
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        match self.store.get_ranges(&self.name, ranges).await {
            Err(error) if self.store.is_cut_short(&self.name, self.bytes, &error).await => Err(self.damaged()),
            fetched => Ok(fetched?),
        }
    }

    fn damaged(&self) -> ArchiveError {
        ArchiveError::FileDamaged { file: self.name.clone() }
    }
}

impl AsyncFileReader for CheckedFile {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, ParquetError>> {
        self.get_byte_ranges(vec![range]).map_ok(|mut one| one.remove(0)).boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>, ParquetError>> {
        async move { self.read(&ranges).await.map_err(|error| ParquetError::External(error.into())) }.boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>, ParquetError>> {
        async move {
            let (bytes, damaged) = (self.bytes, self.damaged());
            match ParquetMetaDataReader::new().with_arrow_reader_options(options).load_and_finish(self, bytes).await {
                Err(error @ ParquetError::External(_)) => Err(error),
                loaded => loaded.map(Arc::new).map_err(|_| ParquetError::External(damaged.into())),
            }
        }
        .boxed()
    }
}
