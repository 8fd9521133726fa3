//! The clicks of a day as records.

use std::sync::Arc;

use clicktally_archive_file::CopyRules;
use clicktally_archive_file::scan::{CLICKS, SetAside, TEXTS, day_number};
use clicktally_database::Day;
use clicktally_database::billing::ManifestFile;

use super::chunks::label_of_day;
use super::pack::{Copies, Pack};
use crate::error::ArchiveError;
use crate::manifest::order;
use crate::work::{Dataset, Planned, Work, pieces_of};

/// `clicks` and `copies` have [`clicktally_archive_file::scan::PackedClick`]s.
#[derive(Debug)]
pub struct PackedDay {
    day: Day,
    files: Vec<ManifestFile>,
    has_kept_texts: bool,
    pub rules: CopyRules,
    pub set_aside: SetAside,
    /// The copies of clicks whose event time is on this day.
    pub clicks: Dataset,
    /// The copies whose event time is on another day, and that share an id with a copy in `clicks`.
    pub copies: Dataset,
    /// The string ids of each campaign and of its ads, under the campaign's first key. A record has the number 0, the id
    /// and the string. Readers skip those in `rules.texts_without_id`.
    pub names: Dataset,
}

impl Work {
    /// Packs the day's clicks. `files` are click files in manifest order. With `keeps_texts`, new string ids are added
    /// to the catalogue.
    ///
    /// # Errors
    /// `Database`; as [`Work::run`].
    #[clicktally_proto::boxed]
    pub async fn packed(
        &self,
        day: Day,
        files: &[ManifestFile],
        keeps_texts: bool,
    ) -> Result<Arc<PackedDay>, ArchiveError> {
        let is_it = |packed: &Arc<PackedDay>| {
            packed.day == day && packed.files == files && (packed.has_kept_texts || !keeps_texts)
        };
        if let Some(packed) = self.packed.lock().clone().and_then(|packed| packed.downcast().ok()).filter(is_it) {
            return Ok(packed);
        }
        let mut rules = self.options.copy_rules();
        // Two texts collide on an id only once in 2^62 pairs. So pack the clicks first, and pack them again only after
        // a collision.
        let (tasks, names) = loop {
            let pack = |files| Pack { files, rules: rules.clone() };
            let tasks = self
                .read_files_for(files, pack, &|(kind, of)| kind != CLICKS || of == day_number(day.start_ms()))
                .await?;
            let names = self.names(day, pieces_of(&tasks, (TEXTS, 0)), keeps_texts).await?;
            if names.without_id == rules.texts_without_id {
                break (tasks, names.by_campaign);
            }
            rules.texts_without_id = names.without_id;
        };
        let (label, mut set_aside) = (label_of_day(CLICKS, day), SetAside::default());
        tasks.iter().for_each(|task| set_aside += task.output.set_aside);
        let has_other_days = tasks.iter().any(|task| task.output.days.iter().any(|other| *other != label.1));
        let packed = Arc::new(PackedDay {
            day,
            files: files.to_vec(),
            has_kept_texts: keeps_texts,
            set_aside,
            clicks: pieces_of(&tasks, label),
            copies: if has_other_days { self.copies(day, files, &rules).await? } else { Vec::new() },
            names,
            rules,
        });
        *self.packed.lock() = Some(Arc::<PackedDay>::clone(&packed));
        Ok(packed)
    }

    /// Packs the clicks of other days that share an id with this day's clicks. Late clicks spread a day over the next
    /// week's files, and the other clicks in those files do not affect the day.
    async fn copies(&self, day: Day, files: &[ManifestFile], rules: &CopyRules) -> Result<Dataset, ArchiveError> {
        let mut shared = self.shared_ids(day, "within", files, files).await?;
        let task = |file: &ManifestFile| {
            let (inputs, (shard, generation, offset)) = (vec![shared.remove(&order(file))?], order(file));
            let task = Copies { file: file.clone(), rules: rules.clone(), day_number: day_number(day.start_ms()) };
            Some(Planned { task, inputs, day, place: format!("{shard}-{generation}-{offset}") })
        };
        Ok(pieces_of(&self.run(files.iter().filter_map(task).collect()).await?, (CLICKS, 0)))
    }
}
