//! What can go wrong with a file, or while its clicks are counted.

use arrow_schema::ArrowError;
use parquet::errors::ParquetError;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum FileError {
    #[error("an archive file cannot be read or written as Parquet: {0}")]
    Parquet(#[from] ParquetError),
    #[error("an archive file's columns do not fit together: {0}")]
    Columns(#[from] ArrowError),
    #[error("an archive file has no column {0} of the known type")]
    Mistyped(&'static str),
    #[error("a merged file's rows differ from its input files, so the inputs are kept: report this defect")]
    MergeDiffers,
    #[error("a file without its personal fields would be billed differently, so it is kept: report this defect")]
    RewriteDiffers,
    #[error("an archive file has other records than its name or its row says")]
    OtherRecords,
    #[error(
        "records that cannot be divided further need {needed_bytes} bytes of memory, and {allowed_bytes} are allowed: \
         raise [billing] memory_mib"
    )]
    MemoryFull { needed_bytes: usize, allowed_bytes: usize },
}
