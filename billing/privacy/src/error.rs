//! What can go wrong with a request or an export.

use clicktally_archive::ArchiveError;
use clicktally_archive_file::FileError;
use clicktally_database::DatabaseError;
use clicktally_proto::click_log::LogError;
use clicktally_proto::next_move::{Failure, NextMove};
use thiserror::Error;

#[derive(Debug, Error)]
pub enum PrivacyError {
    // The wrapped errors decide their own [`NextMove`].
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error(transparent)]
    Log(#[from] LogError),

    // Halt.
    #[error("the archive's file {file} cannot be used: {source}; restore it from a copy of the archive")]
    DamagedFile { file: String, source: Box<dyn std::error::Error + Send + Sync> },
}

impl From<FileError> for PrivacyError {
    fn from(error: FileError) -> PrivacyError {
        PrivacyError::Archive(error.into())
    }
}

impl Failure for PrivacyError {
    fn next_move(&self) -> NextMove {
        match self {
            PrivacyError::Archive(error) => error.next_move(),
            PrivacyError::Database(error) => error.next_move(),
            PrivacyError::Log(error) => error.next_move(),
            PrivacyError::DamagedFile { .. } => NextMove::Halt,
        }
    }
}
