//! The tasks that turn files of clicks into records.

use std::collections::{BTreeSet, HashSet};

use arrow_array::RecordBatch;
use clicktally_archive_file::CopyRules;
use clicktally_archive_file::records::{Outputs, Records};
use clicktally_archive_file::scan::{CLICKS, ClickPacker, PackedClick, Sender, SetAside, batches_to_pack};
use clicktally_database::billing::ManifestFile;
use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};

use super::chunks::plan_chunk;
use super::ids::{Ids, put_ids};
use crate::error::ArchiveError;
use crate::work::{Context, Task, WORK_BYTES_PER_CLICK};

type See<'a> = &'a mut dyn FnMut(&PackedClick<'_>, &Sender<'_>, &mut Outputs);

/// The task that packs files with [`ClickPacker`], for every day that occurs in them. It also writes the output of the
/// `ids` stage as a by-product.
#[derive(Clone, Serialize, Deserialize)]
pub struct Pack {
    pub files: Vec<ManifestFile>,
    pub rules: CopyRules,
}

#[derive(Serialize, Deserialize)]
pub struct PackSummary {
    pub(super) set_aside: SetAside,
    /// The numbers of the days that have clicks.
    pub(super) days: BTreeSet<u64>,
}

impl Pack {
    pub fn rows(&self) -> u64 {
        self.files.iter().map(|file| file.rows).sum()
    }

    /// Decodes the files for another task, and finishes this task as its by-product. `see` gets each click that is not
    /// set aside, and the other task's outputs.
    ///
    /// # Errors
    /// Any error of the task's context.
    pub fn run_beside(&self, context: &mut Context<'_>, see: See<'_>) -> Result<(), ArchiveError> {
        let mut own = context.by_product(&plan_chunk(self.files.clone(), |_| self.clone()).name()?)?;
        let summary = self.decode(context, &mut |packer, rows, generation, context| {
            let mut unused = Outputs::default();
            let outputs = own.as_mut().map_or(&mut unused, |own| &mut own.outputs);
            packer.add_and_show(rows, generation, outputs, &mut |click, sender| {
                see(click, sender, &mut context.outputs)
            })?;
            own.as_mut().map_or(Ok(()), Context::write_if_full)
        })?;
        own.map_or(Ok(()), |own| context.finish(own, &summary))
    }

    fn decode(
        &self,
        context: &mut Context<'_>,
        pack: &mut impl FnMut(&mut ClickPacker, &RecordBatch, u32, &mut Context<'_>) -> Result<(), ArchiveError>,
    ) -> Result<PackSummary, ArchiveError> {
        let mut packer = ClickPacker::new(self.rules.clone());
        let mut ids = context.by_product(&plan_chunk(self.files.clone(), Ids).name()?)?;
        context.each_file(&self.files, &mut |context, file, content| {
            batches_to_pack(content)?.try_for_each(|rows| {
                let rows = rows?;
                pack(&mut packer, &rows, file.log_generation, context)?;
                ids.as_mut().map_or(Ok(()), |ids| put_ids(rows, file, ids))?;
                context.write_if_full()
            })
        })?;
        ids.map_or(Ok(()), |ids| context.finish(ids, &()))?;
        Ok(PackSummary { set_aside: packer.aside, days: packer.days })
    }
}

impl Task for Pack {
    const STAGE: &'static str = "pack";
    const IS_KEPT: bool = true;
    type Output = PackSummary;

    fn run(self, context: &mut Context<'_>) -> Result<PackSummary, ArchiveError> {
        self.decode(context, &mut |packer, rows, generation, context| {
            Ok(packer.add(rows, generation, &mut context.outputs)?)
        })
    }

    fn room_bytes(&self) -> u64 {
        self.rows() * WORK_BYTES_PER_CLICK
    }
}

/// The task that packs one file's clicks from other days, if their ids are in the task's input.
#[derive(Serialize, Deserialize)]
pub(super) struct Copies {
    pub(super) file: ManifestFile,
    pub(super) rules: CopyRules,
    pub(super) day_number: u64,
}

impl Task for Copies {
    const STAGE: &'static str = "copies";
    const IS_KEPT: bool = true;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let (mut packer, mut keys) = (ClickPacker::new(self.rules), HashSet::with_hasher(FixedState::default()));
        context.each_record(0, &mut |key, _| keys.extend([key]))?;
        context.each_file(&[self.file], &mut |context, file, content| {
            batches_to_pack(content)?.try_for_each(|rows| {
                let mut all = Outputs::default();
                packer.add(&rows?, file.log_generation, &mut all)?;
                all.0.retain(|(kind, day), _| *kind == CLICKS && *day != self.day_number);
                for mut sorted in all.0.values_mut().map(Records::sorted) {
                    while let Some((key, click)) = sorted.key().zip(sorted.next()) {
                        if keys.contains(&key) {
                            context.outputs.of((CLICKS, 0)).push(key, |fields| fields.extend_from_slice(click.0));
                        }
                    }
                }
                context.write_if_full()
            })
        })
    }
}
