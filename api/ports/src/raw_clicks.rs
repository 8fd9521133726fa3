//! Clicks one by one, for questions that go by more than the counts know.

use std::collections::BTreeMap;

use clicktally_proto::click::click_rule::RawQuestion;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdId;

/// The chosen clicks of each ad that has any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawCounts {
    pub clicks: BTreeMap<AdId, u64>,
    /// Every click that arrived before this was looked at.
    pub as_of_ms: UnixMillis,
}

#[async_trait::async_trait]
pub trait RawClicks: Send + Sync {
    /// Takes seconds, because it reads every click of the range.
    ///
    /// # Errors
    /// Why there is no answer, for people.
    async fn count(&self, question: RawQuestion) -> Result<RawCounts, String>;
}
