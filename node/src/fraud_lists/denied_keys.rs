//! Collects the keys of the deny lists in bounded memory. Many keys are sorted into a temporary file, where one read
//! confirms a hit of the Bloom filter.

use std::fs::File;
use std::io::{BufWriter, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::Context;
use clicktally_fraud::lists::{ActorKey, Actors, BloomFilter, ExactKeys};

/// 16 MB of keys.
pub(super) const KEYS_IN_MEMORY_MAX: usize = 1_000_000;
const KEY_BYTES: usize = size_of::<ActorKey>();
const PAGE_KEYS: usize = 256;
/// Each part is sorted alone, in memory.
const PARTS: usize = 128;

const _: () = assert!(
    BloomFilter::bytes_for(100_000_000) + 100_000_000 / PAGE_KEYS * KEY_BYTES <= 200_000_000,
    "100 million keys take at most 200 MB"
);

pub(super) struct DeniedKeys<'a> {
    folder: &'a Path,
    in_memory_max: usize,
    held: Vec<ActorKey>,
    /// By the first bits of the key; empty while all keys are held.
    parts: Vec<BufWriter<File>>,
    count: usize,
}

impl DeniedKeys<'_> {
    pub(super) fn new(folder: &Path, in_memory_max: usize) -> DeniedKeys<'_> {
        DeniedKeys { folder, in_memory_max, held: Vec::new(), parts: Vec::new(), count: 0 }
    }

    pub(super) fn push(&mut self, key: ActorKey) -> anyhow::Result<()> {
        self.held.push(key);
        self.count += 1;
        if self.held.len() > self.in_memory_max {
            self.spill().with_context(|| no_room(self.folder))?;
        }
        Ok(())
    }

    pub(super) fn finish(self) -> anyhow::Result<Actors> {
        if self.parts.is_empty() {
            return Ok(self.held.into_iter().collect());
        }
        let folder = self.folder;
        self.sort().with_context(|| no_room(folder))
    }

    fn spill(&mut self) -> std::io::Result<()> {
        while self.parts.len() < PARTS {
            self.parts.push(BufWriter::new(tempfile::tempfile_in(self.folder)?));
        }
        for key in std::mem::take(&mut self.held) {
            self.parts[usize::from(key.0[0]) * PARTS / 256].write_all(&key.0)?;
        }
        Ok(())
    }

    fn sort(mut self) -> std::io::Result<Actors> {
        self.spill()?;
        let (mut filter, mut sorted) = (BloomFilter::new(self.count), tempfile::tempfile_in(self.folder)?);
        let mut page_starts = Vec::with_capacity(self.count.div_ceil(PAGE_KEYS));
        let mut written = 0_usize;
        for part in self.parts {
            let (mut part, mut bytes) = (part.into_inner()?, Vec::new());
            part.rewind()?;
            part.read_to_end(&mut bytes)?;
            let (keys, _) = bytes.as_chunks_mut::<KEY_BYTES>();
            keys.sort_unstable();
            for key in keys.iter().copied().map(ActorKey) {
                filter.insert(key);
                page_starts.extend(written.is_multiple_of(PAGE_KEYS).then_some(key));
                written += 1;
            }
            sorted.write_all(&bytes)?;
        }
        Ok(Actors::new(filter, Box::new(KeyFile { sorted, page_starts, count: written })))
    }
}

fn no_room(folder: &Path) -> String {
    format!("cannot write the keys of the deny lists to {}, which needs {KEY_BYTES} bytes for each", folder.display())
}

struct KeyFile {
    sorted: File,
    page_starts: Vec<ActorKey>,
    count: usize,
}

impl ExactKeys for KeyFile {
    fn confirms(&self, key: ActorKey) -> bool {
        let Some(page) = self.page_starts.partition_point(|start| *start <= key).checked_sub(1) else { return false };
        let first = page * PAGE_KEYS;
        let mut bytes = vec![0; PAGE_KEYS.min(self.count - first) * KEY_BYTES];
        if let Err(error) = self.sorted.read_exact_at(&mut bytes, (first * KEY_BYTES) as u64) {
            tracing::error!(%error, "cannot read the deny list's keys, so a click passes: check the disk and restart");
            return false;
        }
        bytes.as_chunks::<KEY_BYTES>().0.binary_search(&key.0).is_ok()
    }
}
