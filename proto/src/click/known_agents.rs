//! What a thread has found out about recent user agents. A few hundred agents make nearly all clicks, and looking one
//! up is many times cheaper than reading it again.

/// Beyond this many, all are forgotten. The frequent ones are soon back.
const AGENTS_MAX: usize = 4_096;
const AGENT_BYTES_MAX: usize = 512;

#[derive(Debug, Default)]
pub struct KnownAgents<T>(foldhash::HashMap<Box<[u8]>, T>);

impl<T: Copy> KnownAgents<T> {
    /// `find_out` must depend on the agent alone.
    pub fn of(&mut self, user_agent: &[u8], find_out: impl FnOnce() -> T) -> T {
        if let Some(&known) = self.0.get(user_agent) {
            return known;
        }
        if self.0.len() == AGENTS_MAX {
            self.0.clear();
        }
        let found = find_out();
        if user_agent.len() <= AGENT_BYTES_MAX {
            self.0.insert(user_agent.into(), found);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_agent_displaces_another_until_the_table_is_full() {
        let mut known = KnownAgents::default();
        for round in 0..2 {
            for agent in 0..AGENTS_MAX {
                assert_eq!(known.of(&agent.to_le_bytes(), || (agent, round)), (agent, 0));
            }
        }
        known.of(b"one more", || (0, 0));
        known.of(&[0; AGENT_BYTES_MAX + 1], || (0, 0));
        assert_eq!(known.0.len(), 1);
    }
}
