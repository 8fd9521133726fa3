//! A part of all click ids. Copies of a click are in the same part, because they have the same id.

use crate::records::spread_key;

/// The ids whose key begins with certain bits. The default is all ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IdentityPart {
    bits: u32,
    prefix: u64,
}

/// Limits how often a part is halved, because each half reads all verdicts again.
const BITS_MAX: u32 = 12;

impl IdentityPart {
    pub fn holds(self, click_id: u64) -> bool {
        self.bits == 0 || spread_key(click_id) >> (u64::BITS - self.bits) == self.prefix
    }

    /// Splits the part in two. `None` at the limit, which is reached only if one click has very many verdicts.
    pub fn halves(self) -> Option<[IdentityPart; 2]> {
        let bits = self.bits + 1;
        (bits <= BITS_MAX).then(|| [0, 1].map(|last| IdentityPart { bits, prefix: (self.prefix << 1) | last }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_is_in_one_half_and_the_halves_are_about_equal() {
        let mut parts = vec![IdentityPart::default()];
        for _ in 0..3 {
            parts = parts.into_iter().flat_map(|part| part.halves().unwrap()).collect();
        }
        // As minted ids: the time, a worker, and a sequence.
        let ids = || (0..8_000_u64).map(|n| ((1_000_000 + n / 10) << 22) | (5 << 12) | (n % 10));
        for part in &parts {
            let held = ids().filter(|id| part.holds(*id)).count();
            assert!((800..1_200).contains(&held), "{part:?} holds {held}");
        }
        assert!(ids().all(|id| parts.iter().filter(|part| part.holds(id)).count() == 1));
    }
}
