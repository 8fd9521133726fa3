//! The verdicts of a day for SQL, divided so that those of one shard are read without the others.
//!
//! Each archive file is read once. A verdict goes to the bucket of the shard that it names. Without a shard it goes to
//! the bucket of its click id's salt, which one shard of each group reads. Buckets that outgrow their memory move to a
//! temporary file.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive::spill::BlockFile;
use clicktally_archive_file::rows::{Fields, Filter, Origin, Rows, Selection};
use clicktally_archive_file::{FileError, IdentityPart, RankedVerdict, Verdicts};
use clicktally_database::billing::ManifestFile;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{SALTS, ShardId, salt};

use super::verdict_index::{VerdictIndex, VerdictPages};
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// The salt of the click ids, and the shard that their verdicts name.
type BucketKey = (u16, Option<u16>);

#[derive(Debug, Default)]
struct Bucket {
    verdicts: usize,
    held: Vec<u8>,
}

/// All verdicts of some files that can change a bill.
#[derive(Debug)]
pub struct DayVerdicts {
    /// A quarter is for the buckets, and half for each table that is made of them.
    memory_bytes_max: usize,
    buckets: BTreeMap<BucketKey, Bucket>,
    held_bytes: usize,
    spilled: BlockFile<BucketKey>,
}

impl DayVerdicts {
    pub(crate) async fn read(
        store: &ArchiveStore,
        files: &[ManifestFile],
        memory_bytes_max: usize,
    ) -> Result<DayVerdicts, BillingError> {
        let mut verdicts =
            DayVerdicts { memory_bytes_max, buckets: BTreeMap::new(), held_bytes: 0, spilled: BlockFile::default() };
        let mut rows_before = 0;
        for file in files {
            let content = store.read_verified(file).await?;
            (verdicts, rows_before) = off_thread(move || {
                for batch in (Selection { filter: Filter::All, fields: Fields::Ranking }).of_file(content)? {
                    let mut rows = Rows::new(Origin::default(), batch?);
                    rows.rows_before = rows_before;
                    rows_before += rows.count() as u64;
                    verdicts.add(&rows)?;
                }
                Ok((verdicts, rows_before))
            })
            .await?;
        }
        Ok(verdicts)
    }

    fn add(&mut self, rows: &Rows) -> Result<(), BillingError> {
        for verdict in rows.verdicts()?.map(|verdict| verdict.value.ranked).filter(RankedVerdict::decides) {
            // No cluster has the last shard, so it takes the numbers beyond it.
            let shard = verdict.shard.map(|shard| u16::try_from(shard).unwrap_or(u16::MAX));
            let bucket = self.buckets.entry((salt(ClickId(verdict.click_id)), shard)).or_default();
            bucket.verdicts += 1;
            verdict.put(&mut bucket.held);
            self.held_bytes += RankedVerdict::BYTES;
        }
        if self.held_bytes > self.memory_bytes_max / 4 {
            for (key, bucket) in self.buckets.iter_mut().filter(|(_, bucket)| !bucket.held.is_empty()) {
                self.spilled.add(*key, &std::mem::take(&mut bucket.held))?;
            }
            self.held_bytes = 0;
        }
        Ok(())
    }

    /// How many verdicts may apply to clicks of these shards.
    pub fn count(&self, shards: &[ShardId]) -> usize {
        keys_of(shards).iter().filter_map(|key| self.buckets.get(key)).map(|bucket| bucket.verdicts).sum()
    }

    /// [`Verdicts::within`] for all of them.
    pub(crate) async fn within(self: &Arc<Self>, span: Range<UnixMillis>) -> Result<u64, BillingError> {
        let this = Arc::clone(self);
        off_thread(move || {
            let mut clicks = 0;
            this.in_parts(&this.buckets.keys().copied().collect(), |_, verdicts| {
                clicks += verdicts.within(&span);
                Ok(())
            })?;
            Ok(clicks)
        })
        .await
    }

    /// The verdicts in force on all clicks of these shards, for look-ups in any order.
    ///
    /// # Errors
    /// `ArchiveFile`; `TemporaryFile`.
    #[clicktally_proto::boxed]
    pub async fn index(self: &Arc<Self>, shards: &[ShardId]) -> Result<VerdictIndex, BillingError> {
        let (this, keys) = (Arc::clone(self), keys_of(shards));
        off_thread(move || match this.in_force(&keys, IdentityPart::default()) {
            Err(BillingError::ArchiveFile(FileError::MemoryFull { .. })) => {
                let mut pages = VerdictPages::default();
                this.in_parts(&keys, |part, verdicts| Ok(pages.add(part, verdicts)?))?;
                Ok(VerdictIndex::OnDisk(pages))
            }
            verdicts => Ok(VerdictIndex::Held(verdicts?)),
        })
        .await
    }

    /// Hands over tables that fit into memory, each for a part of the click ids of one salt.
    fn in_parts(
        &self,
        keys: &BTreeSet<BucketKey>,
        mut take: impl FnMut((u16, IdentityPart), Verdicts) -> Result<(), BillingError>,
    ) -> Result<(), BillingError> {
        for salt in 0..SALTS {
            let keys: BTreeSet<BucketKey> = keys.iter().copied().filter(|key| key.0 == salt).collect();
            let mut parts = vec![IdentityPart::default()];
            while let Some(part) = parts.pop() {
                match self.in_force(&keys, part) {
                    Err(BillingError::ArchiveFile(full @ FileError::MemoryFull { .. })) => {
                        parts.extend(part.halves().ok_or(full)?);
                    }
                    verdicts => take((salt, part), verdicts?)?,
                }
            }
        }
        Ok(())
    }

    fn in_force(&self, keys: &BTreeSet<BucketKey>, part: IdentityPart) -> Result<Verdicts, BillingError> {
        let (mut verdicts, allowed_bytes) = (Verdicts::default(), self.memory_bytes_max / 2);
        self.for_each(keys, |verdict| {
            if part.holds(verdict.click_id) {
                verdicts.note(verdict);
            }
            let needed_bytes = verdicts.memory_bytes();
            if needed_bytes > allowed_bytes {
                return Err(FileError::MemoryFull { needed_bytes, allowed_bytes }.into());
            }
            Ok(())
        })?;
        Ok(verdicts)
    }

    fn for_each(
        &self,
        keys: &BTreeSet<BucketKey>,
        mut take: impl FnMut(RankedVerdict) -> Result<(), BillingError>,
    ) -> Result<(), BillingError> {
        for (key, bucket) in keys.iter().filter_map(|key| self.buckets.get_key_value(key)) {
            for block in self.spilled.read(*key) {
                RankedVerdict::all_in(&block?).try_for_each(&mut take)?;
            }
            RankedVerdict::all_in(&bucket.held).try_for_each(&mut take)?;
        }
        Ok(())
    }
}

fn keys_of(shards: &[ShardId]) -> BTreeSet<BucketKey> {
    shards.iter().flat_map(|shard| [(shard.salt(), Some(shard.0)), (shard.salt(), None)]).collect()
}
