//! What the archive keeps. Each stream has a topic, files, offsets and archivers of its own.

use serde::{Deserialize, Serialize};

use crate::error::DatabaseError;
use crate::locks::AdvisoryLock;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ArchivedStream {
    /// The raw log. Its partitions are the shards.
    Clicks,
    /// Conversions and their retractions. Billing never reads them.
    Conversions,
    /// Verdicts on whether clicks are valid.
    Verdicts,
}

impl ArchivedStream {
    pub const ALL: [ArchivedStream; 3] =
        [ArchivedStream::Clicks, ArchivedStream::Conversions, ArchivedStream::Verdicts];

    /// The value of the column `stream`. The values sort like the enum.
    pub fn as_str(self) -> &'static str {
        match self {
            ArchivedStream::Clicks => "clicks",
            ArchivedStream::Conversions => "conversions",
            ArchivedStream::Verdicts => "verdicts",
        }
    }

    /// The advisory lock that an archiver of this stream must hold.
    pub fn lock(self) -> AdvisoryLock {
        match self {
            ArchivedStream::Clicks => AdvisoryLock::Archiver,
            ArchivedStream::Conversions => AdvisoryLock::ConversionArchiver,
            ArchivedStream::Verdicts => AdvisoryLock::VerdictArchiver,
        }
    }

    pub(crate) fn from_text(text: &str) -> Result<ArchivedStream, DatabaseError> {
        ArchivedStream::ALL
            .into_iter()
            .find(|stream| stream.as_str() == text)
            .ok_or(DatabaseError::OutOfRange("stream"))
    }
}
