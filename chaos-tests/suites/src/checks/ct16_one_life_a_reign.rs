//! CT-16: a restarted node never resumes leadership in the same term. A reign is a term and a node: openraft orders
//! leaders by both, so a term may see several leaders, each stronger than the one before. A restarted node must win
//! another election, or it would lead with a log that it has lost.

use std::collections::BTreeMap;

use super::{Invariant, Violation};

/// The reigns of one group: (term, node) → life.
#[derive(Debug, Default)]
pub struct Reigns {
    lives: BTreeMap<(u64, u64), u64>,
}

impl Reigns {
    /// A node claims to lead. `life` identifies one run of its process.
    pub fn observe(&mut self, term: u64, node: u64, life: u64) -> Option<Violation> {
        let first = *self.lives.entry((term, node)).or_insert(life);
        let detail = format!("node {node} leads term {term} in its life {life}, as it did in its life {first}");
        (first != life).then_some(Violation { invariant: Invariant::OneLifeAReign, detail })
    }
}
