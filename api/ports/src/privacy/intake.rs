//! Takes erasures and opt-outs.

use clicktally_privacy::Subject;
use clicktally_privacy::request::{Request, RequestKind};
use serde::Serialize;
use utoipa::ToSchema;

/// What an erasure would touch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct ErasureCount {
    /// Different subjects.
    pub subjects: u64,
    /// Their stored clicks, with duplicates.
    pub clicks: u64,
    /// All stored clicks.
    pub clicks_read: u64,
    /// The clicks of the subject that has most.
    pub largest_subject_clicks: u64,
    /// Their clicks, conversions, verdicts and malformed records, with duplicates.
    pub matched_records: u64,
    /// How many subjects match no record.
    pub unmatched_subjects: u64,
    /// Their positions among the different subjects, from 1: first the user ids, then the addresses.
    pub unmatched: Vec<u32>,
}

#[derive(Debug)]
pub enum IntakeError {
    /// The request is wrong; the reason is for its caller.
    Refused(String),
    Unavailable(Box<dyn std::error::Error + Send + Sync>),
}

#[async_trait::async_trait]
pub trait PrivacyIntake: Send + Sync {
    /// Reads the whole archive, and changes nothing.
    async fn count(&self, subjects: &[Subject]) -> Result<ErasureCount, IntakeError>;

    /// Returns once the request is durable. `is_forced`: a subject may match a large share of all clicks.
    async fn submit(&self, kind: RequestKind, subjects: &[Subject], is_forced: bool) -> Result<Request, IntakeError>;
}
