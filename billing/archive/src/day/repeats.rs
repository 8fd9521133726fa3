//! Finds copies of a day's clicks that claim another day.
//!
//! A run reads the files that have clicks of its day. The first copy of such a click may lie in another file, if its
//! time was changed on the way, and the click would be billed twice. So the ids of earlier files are compared with
//! those of the day, and files that share one are read as well.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use clicktally_database::Day;
use clicktally_database::billing::{ManifestFile, files_arrived};
use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};

use super::chunks::{chunk_rows_max, chunk_tasks, label_of_day};
use super::ids::{IDS, IdRecord, Ids};
use super::pack::Pack;
use crate::error::ArchiveError;
use crate::manifest::{FileOrder, hours_before, is_before, order};
use crate::work::{Context, Dataset, Finished, Part, Planned, Task, Wanted, Work};

/// The coordinator holds the pieces of about this many full tasks at once, some 30 MB. Copies of a click are in one
/// shard, so a larger week is searched a few shards at a time.
const TASKS_PER_TURN: u64 = 4_096;
/// An id takes some 15 bytes as a record, and up to 40 in a table.
const MEMORY_FACTOR: u64 = 4;

/// A search for repeats, and the files that it has found.
struct Searched {
    day: Day,
    files: Vec<ManifestFile>,
    earlier: Vec<ManifestFile>,
    found: BTreeSet<FileOrder>,
}

/// The task that joins a day's click ids with the ids of other days. Returns the files that share an id with the day,
/// and writes the shared keys under each file's index in that list.
#[derive(Serialize, Deserialize)]
pub(super) struct Repeats;

impl Task for Repeats {
    const STAGE: &'static str = "repeats";
    const IS_KEPT: bool = true;
    type Output = Vec<FileOrder>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<FileOrder>, ArchiveError> {
        let ids = context.input(0).iter().map(|piece| piece.extent.records as usize).sum::<usize>();
        // Reserve capacity only if the input fits in memory. A larger input may be many copies of one id, which need
        // only one entry.
        let room = if context.fits(&[0]) { ids } else { 0 };
        let mut of_day = HashSet::with_capacity_and_hasher(room, FixedState::default());
        context.each_record(0, &mut |key, fields| {
            let IdRecord { shard, click_key, .. } = IdRecord::take(key, fields);
            of_day.insert((shard, click_key));
        })?;
        let mut shared: BTreeMap<FileOrder, BTreeSet<u64>> = BTreeMap::new();
        context.each_record(1, &mut |key, fields| {
            let IdRecord { click_key, shard, generation, offset_from } = IdRecord::take(key, fields);
            if of_day.contains(&(shard, click_key)) {
                shared.entry((shard, generation, offset_from)).or_default().insert(click_key);
            }
        })?;
        for (index, keys) in (0..).zip(shared.values()) {
            keys.iter().for_each(|key| context.outputs.of((IDS, index)).push(*key, |_| ()));
        }
        Ok(shared.into_keys().collect())
    }
}

impl Work {
    /// Adds the files that hold an earlier copy of a click of the day. Both `files` and the result are click files in
    /// manifest order.
    ///
    /// # Errors
    /// `Database`; as [`Work::run`].
    #[clicktally_proto::boxed]
    pub async fn with_repeats(
        &self,
        day: Day,
        mut files: Vec<ManifestFile>,
    ) -> Result<Vec<ManifestFile>, ArchiveError> {
        let (within, mut earlier) = (self.options.repeats_within, Vec::new());
        for hours in hours_before(&files, within) {
            earlier.extend(files_arrived(&self.database, hours).await?);
        }
        earlier.retain(|file| is_before(file, &files, within));
        if earlier.is_empty() {
            return Ok(files);
        }
        earlier.sort_by_key(order);
        let known = self.repeats.lock().clone().and_then(|searched| searched.downcast::<Searched>().ok());
        let searched = match known.filter(|known| known.day == day && known.files == files && known.earlier == earlier)
        {
            Some(known) => known,
            None => {
                // The day's files are packed anyway, and that pass writes their ids too.
                self.read_files_for(&files, |files| Pack { files, rules: self.options.copy_rules() }, &|_| false)
                    .await?;
                let found = self.shared_ids(day, "earlier", &files, &earlier).await?.into_keys().collect();
                Arc::new(Searched { day, files: files.clone(), earlier, found })
            }
        };
        files.extend(searched.earlier.iter().filter(|file| searched.found.contains(&order(file))).cloned());
        files.sort_by_key(order);
        *self.repeats.lock() = Some(searched);
        Ok(files)
    }

    async fn ids(&self, files: Vec<ManifestFile>, wanted: Wanted<'_>) -> Result<Dataset, ArchiveError> {
        let tasks = self.run_for(chunk_tasks(&files, self.options.memory_bytes_max, Ids), wanted).await?;
        Ok(tasks.into_iter().flat_map(|task| task.datasets.into_values()).flatten().collect())
    }

    /// For each file in `others`, returns the keys of its clicks from other days whose ids also occur on `day` in
    /// `own`.
    pub(super) async fn shared_ids(
        &self,
        day: Day,
        name: &str,
        own: &[ManifestFile],
        others: &[ManifestFile],
    ) -> Result<BTreeMap<FileOrder, Dataset>, ArchiveError> {
        let label = label_of_day(IDS, day);
        let rows = own.iter().chain(others).map(|file| file.rows).sum::<u64>();
        let turns = (rows / chunk_rows_max(self.options.memory_bytes_max)).div_ceil(TASKS_PER_TURN).next_power_of_two();
        let mut shared: BTreeMap<FileOrder, Dataset> = BTreeMap::new();
        for turn in 0..turns {
            let [own, others] = [own, others].map(|files| {
                Vec::from_iter(files.iter().filter(|file| u64::from(file.shard.0) % turns == turn).cloned())
            });
            let inputs = vec![self.ids(own, &|of| of == label).await?, self.ids(others, &|of| of != label).await?];
            let mut parts = self.parts(day, inputs, MEMORY_FACTOR).await?;
            parts.retain(|part| part.inputs.iter().all(|input| !input.is_empty()));
            let task = |part: Part| {
                let planned = part.with(day, Repeats);
                Planned { place: format!("{name}-{turn}-{}", planned.place), ..planned }
            };
            for Finished { output, datasets, .. } in self.run(parts.into_iter().map(task).collect()).await? {
                for (file, keys) in output.into_iter().zip(datasets.into_values()) {
                    shared.entry(file).or_default().extend(keys);
                }
            }
        }
        Ok(shared)
    }
}
