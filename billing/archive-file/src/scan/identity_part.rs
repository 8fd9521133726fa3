//! A part of all click ids. Copies of a click are in the same part, because they have the same id.

/// The ids whose hash begins with certain bits. The default is all ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IdentityPart {
    bits: u32,
    prefix: u64,
}

/// Odd, and without a pattern in its bits: 2^64 divided by the golden ratio.
const MIXER: u64 = 0x9E37_79B9_7F4A_7C15;
const _: () = assert!(MIXER % 2 == 1, "a product with an odd number loses no bit of the id");

/// Each half reads the files again.
const BITS_MAX: u32 = 12;

impl IdentityPart {
    /// A hash of the id, if this part holds it.
    pub(super) fn hash_of(self, click_id: u64) -> Option<u64> {
        // Ids of one shard share some bits, and minted ids begin with the time. So the bits are mixed first.
        let mixed = (click_id ^ (click_id >> 32)).wrapping_mul(MIXER);
        let is_held = self.bits == 0 || mixed >> (u64::BITS - self.bits) == self.prefix;
        is_held.then_some(mixed << self.bits)
    }

    pub fn holds(self, click_id: u64) -> bool {
        self.hash_of(click_id).is_some()
    }

    /// About how many of so many clicks are in this part.
    pub fn share_of(self, clicks: usize) -> usize {
        clicks.checked_shr(self.bits).unwrap_or(0)
    }

    /// Whether this part is the one that counts what belongs to no click id.
    pub fn is_first(self) -> bool {
        self.prefix == 0
    }

    /// `None`: dividing this part further would not help. Then one click has very many copies.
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
        assert_eq!(parts.iter().filter(|part| part.is_first()).count(), 1);
        // As minted ids: the time, a worker, and a sequence.
        let ids = || (0..8_000_u64).map(|n| ((1_000_000 + n / 10) << 22) | (5 << 12) | (n % 10));
        for part in &parts {
            let held = ids().filter(|id| part.hash_of(*id).is_some()).count();
            assert!((800..1_200).contains(&held), "{part:?} holds {held}");
        }
        assert!(ids().all(|id| parts.iter().filter(|part| part.hash_of(id).is_some()).count() == 1));
    }
}
