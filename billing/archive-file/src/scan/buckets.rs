//! Items divided by a hash. What is done with one bucket at a time stays in the processor's cache.

/// A table over so many items takes some hundred kilobytes.
const ITEMS_PER_BUCKET: usize = 4_096;
/// Each bucket that is written to holds a line of the cache.
const BUCKETS_MAX: usize = 2_048;
const _: () = assert!(BUCKETS_MAX.is_power_of_two(), "the first bits of a hash name its bucket");

#[derive(Debug, Default)]
pub(super) struct Buckets<T> {
    /// How many bits of a hash are not used.
    shift: u32,
    all: Vec<Vec<T>>,
}

impl<T> Buckets<T> {
    /// Empties it, and makes room for about so many items. This comes before the first one.
    pub(super) fn begin(&mut self, items: usize) {
        let buckets = (items / ITEMS_PER_BUCKET).next_power_of_two().clamp(2, BUCKETS_MAX);
        self.shift = u64::BITS - buckets.ilog2();
        if self.all.len() != buckets {
            self.all.clear();
            self.all.resize_with(buckets, Vec::new);
        }
        for bucket in &mut self.all {
            bucket.clear();
            // Hashes spread evenly, but not quite.
            bucket.reserve_exact(items / buckets + items / buckets / 8);
        }
    }

    pub(super) fn push(&mut self, hash: u64, item: T) {
        let bucket = usize::try_from(hash >> self.shift).unwrap_or(usize::MAX);
        self.all[bucket].push(item);
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = &[T]> {
        self.all.iter().map(Vec::as_slice)
    }
}
