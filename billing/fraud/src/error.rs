//! What can go wrong with a review or a model, sorted by the caller's next move.

use clicktally_archive::ArchiveError;
use clicktally_archive_file::FileError;
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::click_log::LogError;
use clicktally_proto::next_move::{Failure, NextMove};
use thiserror::Error;

#[derive(Debug, Error)]
pub enum FraudError {
    // The wrapped errors decide their own [`NextMove`].
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error("verdicts cannot be written: {0}")]
    Log(#[from] LogError),

    // Reject.
    #[error("{found} models have a hash that begins with {named:?}: name one from `clicktally fraud models`")]
    UnknownModel { named: String, found: usize },
    #[error(
        "the model {file} in the archive cannot be used: {detail}; restore the file, or choose another model with \
         `clicktally fraud promote`"
    )]
    BadModel { file: String, detail: String },
    #[error("no model is trained: {0}")]
    NotTrained(#[from] clicktally_fraud::model::ModelError),
    #[error("the lists of [fraud] cannot be used: {0}")]
    BadLists(String),
    #[error("day {day} is not judged again: {reason}")]
    NotRescored { day: Day, reason: &'static str },
    #[error("day {day} is not billed, because its review for fraud failed and [fraud] mode is enforce: {source}")]
    NotReviewed { day: Day, source: Box<FraudError> },
}

impl From<FileError> for FraudError {
    fn from(error: FileError) -> FraudError {
        FraudError::Archive(error.into())
    }
}

impl Failure for FraudError {
    fn next_move(&self) -> NextMove {
        use FraudError as E;
        match self {
            E::Archive(error) => error.next_move(),
            E::Database(error) => error.next_move(),
            E::Log(error) => error.next_move(),
            E::NotReviewed { source, .. } => source.next_move(),
            E::UnknownModel { .. } | E::BadModel { .. } | E::NotTrained(_) | E::BadLists(_) | E::NotRescored { .. } => {
                NextMove::Reject
            }
        }
    }
}
