//! Collects the keys of the deny lists in bounded memory. Many keys are sorted into a temporary file, where one read
//! confirms a hit of the Bloom filter.

use std::path::Path;

use anyhow::Context;
use clicktally_archive::ArchiveError;
use clicktally_archive::spill::{BlockFile, PageFile};
use clicktally_fraud::lists::{ActorKey, Actors, BloomFilter, ExactKeys};

/// 16 MB of keys.
pub(super) const KEYS_IN_MEMORY_MAX: usize = 1_000_000;
const KEY_BYTES: usize = size_of::<ActorKey>();
const PAGE_KEYS: usize = 256;
/// Each part is sorted alone, in memory.
const PARTS: usize = 128;

const _: () = assert!(
    BloomFilter::bytes_for(100_000_000) + 100_000_000 / PAGE_KEYS * PageFile::<ActorKey>::PAGE_INDEX_BYTES
        <= 200_000_000,
    "100 million keys take at most 200 MB"
);

/// Builds the set of denied actors. Its errors say that the folder has no room.
pub struct DeniedKeys<'a> {
    folder: &'a Path,
    in_memory_max: usize,
    held: Vec<ActorKey>,
    /// By the first bits of the key.
    parts: BlockFile<usize>,
    count: usize,
}

impl DeniedKeys<'_> {
    /// More than `in_memory_max` keys go to nameless files in `folder`.
    pub fn new(folder: &Path, in_memory_max: usize) -> DeniedKeys<'_> {
        DeniedKeys { folder, in_memory_max, held: Vec::new(), parts: BlockFile::in_folder(folder.into()), count: 0 }
    }

    pub fn push(&mut self, key: ActorKey) -> anyhow::Result<()> {
        self.held.push(key);
        self.count += 1;
        if self.held.len() > self.in_memory_max {
            self.spill().with_context(|| no_room(self.folder))?;
        }
        Ok(())
    }

    pub fn finish(self) -> anyhow::Result<Actors> {
        if self.held.len() == self.count {
            return Ok(self.held.into_iter().collect());
        }
        let folder = self.folder;
        self.sort().with_context(|| no_room(folder))
    }

    fn spill(&mut self) -> Result<(), ArchiveError> {
        let mut parts = vec![Vec::new(); PARTS];
        for key in std::mem::take(&mut self.held) {
            parts[usize::from(key.0[0]) * PARTS / 256].extend(key.0);
        }
        parts.iter().enumerate().try_for_each(|(part, keys)| self.parts.add(part, keys))
    }

    fn sort(mut self) -> Result<Actors, ArchiveError> {
        self.spill()?;
        let (mut filter, mut sorted) = (BloomFilter::new(self.count), PageFile::in_folder(self.folder.into()));
        for part in 0..PARTS {
            let mut bytes = self.parts.read(part).collect::<Result<Vec<_>, _>>()?.concat();
            let (keys, _) = bytes.as_chunks_mut::<KEY_BYTES>();
            keys.sort_unstable();
            for page in keys.chunks(PAGE_KEYS) {
                page.iter().for_each(|key| filter.insert(ActorKey(*key)));
                sorted.add(ActorKey(page[page.len() - 1]), page.as_flattened())?;
            }
        }
        Ok(Actors::new(filter, Box::new(KeyFile(sorted))))
    }
}

fn no_room(folder: &Path) -> String {
    format!(
        "cannot write the keys of the deny lists to {}, which needs {} bytes for each",
        folder.display(),
        2 * KEY_BYTES
    )
}

struct KeyFile(PageFile<ActorKey>);

impl ExactKeys for KeyFile {
    fn confirms(&self, key: ActorKey) -> bool {
        let page = self.0.page_of(&key).inspect_err(|error| {
            tracing::error!(%error, "cannot read the deny list's keys, so a click passes: check the disk and restart");
        });
        page.is_ok_and(|page| page.as_chunks::<KEY_BYTES>().0.binary_search(&key.0).is_ok())
    }
}
