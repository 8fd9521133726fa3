//! The gate of a command that writes clicks without a node. It takes from a configuration what a node knows itself.

use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::identity::shard_key::Partitioner;

use crate::arrival::Arrival;
use crate::batch::Batch;
use crate::gate::Gate;
use crate::origin::Origin;
use crate::signatures::Signatures;

pub struct LocalGate {
    pub gate: Gate,
    pub source: String,
    pub keys: Box<dyn Signatures>,
    pub partitioner: Partitioner,
    /// One for each group.
    pub rules: Vec<EventTimeRules>,
    /// How old a click may be.
    pub behind_max_ms: u64,
}

impl LocalGate {
    pub fn batch(&self, origin: Origin, now_ms: UnixMillis) -> Batch<'_> {
        let LocalGate { partitioner, behind_max_ms, .. } = *self;
        Batch::new(
            origin,
            &self.source,
            Arrival { now_ms, partitioner, rules: &self.rules, behind_max_ms },
            &*self.keys,
        )
    }
}
