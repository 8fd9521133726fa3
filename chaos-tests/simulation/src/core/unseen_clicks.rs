//! Clicks that have happened, and that no reader of the log can see yet.

use clicktally_proto::identity::shard_key::ShardId;

use super::world::World;
use crate::random::Stream;

/// A follower of one partition stops fetching and stays in sync. The next time, it catches up.
pub(super) fn stall_replication(world: &mut World, random: &mut Stream) {
    if world.log.resume_replication() {
        return;
    }
    let shards: Vec<ShardId> = world.log.shards().collect();
    if let Some(&shard) = random.pick(&shards) {
        world.report.fault("replication stalled");
        world.log.stall_replication(shard);
    }
}

/// A capture node cannot write its spool to the log, and announces that. The next time, it can.
pub(super) fn hold_spool(world: &mut World, _: &mut Stream) {
    if world.spooled_since_ms.take().is_none() {
        world.report.fault("spool held");
        world.spooled_since_ms = Some(world.now_ms());
    }
}
