//! The verdicts of a run's files as records, for the review and for the bill.

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Task, Work, pieces_of};
use clicktally_archive_file::Verdicts;
use clicktally_archive_file::rows::{Origin, Rows, Selection};
use clicktally_archive_file::scan::{each_verdict, put_verdict};
use clicktally_database::billing::ManifestFile;
use serde::{Deserialize, Serialize};

use crate::ruling::Grounds;

/// Packs verdicts into records keyed by click id: see [`each_verdict`]. `files` are verdict files in manifest order.
///
/// # Errors
/// As [`Work::run`].
#[clicktally_proto::boxed]
pub async fn packed_verdicts(work: &Work, files: &[ManifestFile]) -> Result<Dataset, ArchiveError> {
    Ok(pieces_of(&work.read_files(files, PackVerdicts).await?, (0, 0)))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PackVerdicts(Vec<ManifestFile>);

impl Task for PackVerdicts {
    const STAGE: &'static str = "verdicts";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        context.each_file(&self.0, &mut |context, file, content| {
            for batch in Selection::ALL.of_file(content)? {
                let origin = Origin { partition: file.shard, generation: file.log_generation, file: None };
                let records = context.outputs.of((0, 0));
                for verdict in Rows::new(origin, batch?).verdicts()? {
                    put_verdict(&verdict.value.ranked, verdict.place, Grounds::of(&verdict.value).number(), records);
                }
                context.write_if_full()?;
            }
            Ok(())
        })
    }
}

/// Loads the verdicts of a task's input, including observed marks.
pub(crate) fn load_verdicts(context: &mut Context<'_>, input: usize) -> Result<Verdicts<Grounds>, ArchiveError> {
    let mut verdicts = Verdicts::default();
    each_verdict(context.load(&[input])?, &mut |verdict, grounds| {
        verdicts.note_with(verdict, Grounds::of_number(grounds))
    });
    Ok(verdicts)
}
