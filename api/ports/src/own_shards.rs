//! What only the owner of a shard knows about it.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::identity::shard_key::ShardId;

/// The shards that this node owns.
pub trait OwnShards: Send + Sync {
    fn shards(&self) -> BTreeMap<ShardId, OwnShard>;

    /// The cells that the shard has committed within [`OwnShard::RECENT`]. `None`: this node has not kept all of them.
    fn recent_cells(&self, shard: ShardId, now: Duration) -> Option<Vec<CellBlock>>;
}

impl OwnShard {
    pub const RECENT: Duration = Duration::from_secs(10);
}

/// A shard that this node owns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnShard {
    /// How long the shard committed nothing when it moved here; `None` if it had no owner before.
    pub move_pause: Option<Duration>,
}
