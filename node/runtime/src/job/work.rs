//! A job, and how one run of it ends.

use async_trait::async_trait;
use clicktally_proto::next_move::{Failure, NextMove};

use super::plan::Plan;

/// Work that every node repeats for itself.
#[async_trait]
pub trait Job: Send + 'static {
    fn plan(&self) -> Plan;

    /// # Errors
    /// An error that needs an operator halts the job's part until a run succeeds. Any other is logged once.
    async fn run(&mut self) -> Result<Progress, JobError>;
}

/// How a successful run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// All is done, or another node does it.
    Done,
    /// There is more to do at once.
    Behind,
}

/// Why a run ended early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobError {
    pub next_move: NextMove,
    pub reason: String,
}

impl JobError {
    /// An error that may pass by itself.
    pub fn retry(reason: impl ToString) -> JobError {
        JobError { next_move: NextMove::Retry, reason: reason.to_string() }
    }

    /// An error that needs an operator. The reason says what to do.
    pub fn halt(reason: impl ToString) -> JobError {
        JobError { next_move: NextMove::Halt, reason: reason.to_string() }
    }
}

impl<E: Failure> From<E> for JobError {
    fn from(error: E) -> JobError {
        JobError { next_move: error.next_move(), reason: error.to_string() }
    }
}
