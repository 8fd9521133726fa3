//! In-memory state that this node's shards of one group share. No I/O.

use std::sync::Arc;

use super::ad_table::AdTables;
use super::group_texts::GroupTexts;

#[derive(Debug, Default)]
pub struct GroupMemory {
    pub texts: Arc<GroupTexts>,
    pub ads: Arc<AdTables>,
    /// Held by the shard that sends string ids to the group. The other shards wait for it, because their counts may
    /// need the same string ids.
    pub sending_texts: tokio::sync::Mutex<()>,
}
