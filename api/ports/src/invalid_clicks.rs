//! The invalid clicks of a campaign, one by one.

use clicktally_fraud_marks::listing::{ListPage, ListQuestion};
use clicktally_proto::event_time::UnixMillis;

/// Why there is no page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unlisted {
    /// A range with the same start and this end is small enough. `None`: not even a minute is.
    TooLarge { fitting_to_ms: Option<UnixMillis> },
    /// The cause, for operators.
    Unavailable(String),
}

#[async_trait::async_trait]
pub trait InvalidClicks: Send + Sync {
    /// Knows every click and verdict that was readable in the log when it was called. It may take seconds, and may be
    /// cancelled.
    ///
    /// # Errors
    /// The range has too many clicks or verdicts; or the archive or the log cannot be read.
    async fn page(&self, question: ListQuestion) -> Result<ListPage, Unlisted>;
}
