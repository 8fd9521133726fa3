//! Caches which user agents declare a robot. The same agents occur in every file, and classifying one is slow.

use clicktally_proto::click::robots::declares_a_robot;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// Size limit of the cache of user agents. The cache is cleared when it exceeds this.
const KNOWN_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Agents {
    is_robot: HashMap<String, bool, FixedState>,
    bytes: usize,
}

impl Agents {
    pub(super) fn is_robot(&mut self, agent: &str) -> bool {
        if self.bytes > KNOWN_BYTES_MAX {
            *self = Agents::default();
        }
        *self.is_robot.entry_ref(agent).or_insert_with(|| {
            self.bytes += agent.len() + size_of::<(String, bool)>();
            declares_a_robot(agent.as_bytes())
        })
    }
}
