//! The valid clicks of a run as touches. The scan that bills them finds them, so duplicates and verdicts count alike.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive_file::scan::{Allowed, ArchivedText, IdentityPart, ShardScan};
use clicktally_archive_file::touches::Touch;
use clicktally_archive_file::{CopyRules, FileError};
use clicktally_database::billing::ManifestFile;
use clicktally_database::{Database, Day};
use clicktally_proto::identity::shard_key::ShardId;

use super::clicks_sql::by_shard;
use super::day_verdicts::DayVerdicts;
use super::options::BatchOptions;
use super::texts::ArrivedTexts;
use super::verdicts::RunFiles;
use crate::error::BillingError;
use crate::off_thread::off_thread;

pub(crate) struct TouchScan {
    store: ArchiveStore,
    clicks: Vec<ManifestFile>,
    verdicts: Arc<DayVerdicts>,
    /// By campaign. Clicks of other campaigns are left out.
    advertisers: Arc<BTreeMap<u64, u64>>,
    allowed: Allowed,
    /// What is left to scan; the last one is next.
    parts: Vec<(ShardId, IdentityPart)>,
}

impl TouchScan {
    pub(crate) async fn start(
        store: &ArchiveStore,
        day: Day,
        files: Vec<ManifestFile>,
        advertisers: BTreeMap<u64, u64>,
        options: &BatchOptions,
    ) -> Result<TouchScan, BillingError> {
        let files = RunFiles::of(files);
        let verdicts = files.read_verdicts(store, options).await?;
        let allowed = Allowed {
            span: day.start_ms()..day.end_ms(),
            copies: CopyRules { max_ahead_ms: options.max_ahead_ms, ..CopyRules::default() },
            verdicts: Arc::default(),
            // The other half is for the touches.
            memory_bytes_max: options.memory_bytes_max / 2,
        };
        let parts = by_shard(&files.clicks).map(|(shard, _)| (shard, IdentityPart::default())).collect();
        let (store, advertisers) = (store.clone(), Arc::new(advertisers));
        Ok(TouchScan { store, clicks: files.clicks, verdicts, advertisers, allowed, parts })
    }

    /// The touches of the next shard, or of a part of it. `None`: all are scanned.
    pub(crate) async fn next_part(&mut self, database: &Database) -> Result<Option<Vec<Touch>>, BillingError> {
        while let Some((shard, part)) = self.parts.pop() {
            let (touches, texts) = match self.scan(shard, part).await {
                Err(BillingError::ArchiveFile(full @ FileError::MemoryFull { .. })) => {
                    // The first half is next, because only that one finds the shard's texts.
                    let [first, second] = part.halves().ok_or(full)?;
                    self.parts.extend([(shard, second), (shard, first)]);
                    continue;
                }
                scanned => scanned?,
            };
            let known = self.allowed.copies.texts_without_id.len();
            for (id, text) in ArrivedTexts::of(texts)?.without_id(database).await? {
                self.allowed.copies.texts_without_id.insert((id.cast_unsigned(), text));
            }
            if self.allowed.copies.texts_without_id.len() == known {
                return Ok(Some(touches));
            }
            self.parts.push((shard, part));
        }
        Ok(None)
    }

    async fn scan(&self, shard: ShardId, part: IdentityPart) -> Result<(Vec<Touch>, Vec<ArchivedText>), BillingError> {
        let files: Vec<ManifestFile> = self.clicks.iter().filter(|file| file.shard == shard).cloned().collect();
        let rows: u64 = files.iter().map(|file| file.rows).sum();
        let rows = usize::try_from(rows).map_err(|_| BillingError::Overflow("rows"))?;
        let verdicts = Arc::new(self.verdicts.of_shard(shard, part).await?);
        let allowed = Allowed { verdicts, ..self.allowed.clone() };
        let mut scan = ShardScan::of_touches(allowed, (part, rows))?;
        for file in files {
            let content = self.store.read_verified(&file).await?;
            scan = off_thread(move || {
                scan.add_file(&content)?;
                Ok(scan)
            })
            .await?;
        }
        let advertisers = Arc::clone(&self.advertisers);
        off_thread(move || Ok(scan.into_touches(&advertisers))).await
    }
}
