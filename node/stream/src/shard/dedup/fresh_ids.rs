//! The ids that a shard has counted since its last cut, on their way into the checkpoint.

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::Place;

use super::Horizon;

/// Minimum number of ids for packing a minute before the cut, so that out-of-order clicks make no small blocks.
const EARLY_IDS_MIN: usize = 2_000;

#[derive(Debug, Default)]
pub struct FreshIds {
    /// The unpacked ids of a few minutes. The newest minute is nearly always last.
    lists: Vec<(Minute, Vec<Place>)>,
    /// The packed ids of earlier minutes. A shard that catches up passes many minutes, and a packed minted id takes an
    /// eighth of the memory.
    passed: Vec<SeenBlock>,
}

impl FreshIds {
    /// Adds an id. The caller must add each id only once.
    #[inline(always)]
    pub fn push(&mut self, minute: Minute, place: Place) {
        match self.lists.last_mut().filter(|(held, _)| *held == minute) {
            Some((_, places)) => places.push(place),
            None => self.push_to_another_minute(minute, place),
        }
    }

    #[inline(never)]
    fn push_to_another_minute(&mut self, minute: Minute, place: Place) {
        if let Some((_, places)) = self.lists.iter_mut().rev().find(|(held, _)| *held == minute) {
            return places.push(place);
        }
        // The minute just before this one still gets the clicks that are a little out of order.
        let is_passed = |(held, places): &(Minute, Vec<Place>)| held.0 + 1 < minute.0 && places.len() >= EARLY_IDS_MIN;
        let mut places = Vec::new();
        if let Some(at) = self.lists.iter().position(is_passed) {
            let passed;
            (passed, places) = self.lists.remove(at);
            self.passed.push(SeenBlock::pack(passed, &mut places));
            places.clear();
        }
        places.push(place);
        self.lists.push((minute, places));
    }

    /// Packs the ids into blocks; a minute may have several. Blocks of final minutes are left out, because replicas
    /// would drop them at once.
    pub fn into_blocks(self, horizon: &Horizon) -> Vec<SeenBlock> {
        let is_needed = |minute: Minute| !horizon.rules.is_final(minute, horizon.watermark_ms);
        let lists = self.lists.into_iter().filter(|(minute, _)| is_needed(*minute));
        let packed = lists.map(|(minute, mut places)| SeenBlock::pack(minute, &mut places));
        self.passed.into_iter().filter(|block| is_needed(block.minute)).chain(packed).collect()
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::event_time::{EventTimeRules, WINDOW_MS};
    use clicktally_proto::identity::ids::SnowflakeMinter;

    use super::*;

    #[test]
    fn every_id_of_a_minute_that_is_not_final_is_in_a_block_of_that_minute() {
        let (mut fresh, mut minter, mut pushed) = (FreshIds::default(), SnowflakeMinter::new(1), Vec::new());
        // The first minute will be final, and the second gets clicks again after it was packed.
        for (minute, ids) in [(1, EARLY_IDS_MIN), (2, EARLY_IDS_MIN), (3, 5), (4, 5), (2, 5), (3, 5), (5, 5)] {
            for _ in 0..ids {
                // Ids of different shards may share a place, so they are minted far apart.
                let place = Place::of(minter.mint(1_800_000_000_000 + 16 * pushed.len() as u64));
                fresh.push(Minute(minute), place);
                pushed.push((Minute(minute), place));
            }
        }
        let rules = EventTimeRules { allowed_lateness_ms: WINDOW_MS, ..EventTimeRules::default() };
        let blocks = fresh.into_blocks(&Horizon { rules, watermark_ms: Minute(3).start_ms() });
        assert_eq!(blocks.iter().map(|block| block.minute.0).collect::<Vec<_>>(), [2, 3, 4, 2, 5]);
        let of_block = |block: SeenBlock| block.unpack().unwrap().into_iter().map(move |place| (block.minute, place));
        let mut found: Vec<_> = blocks.into_iter().flat_map(of_block).collect();
        found.sort();
        pushed.sort();
        assert_eq!(found, pushed[EARLY_IDS_MIN..]);
    }
}
