//! The stage that writes a file's successor without personal data, and the step that replaces the file with it.

use std::sync::Arc;

use bytes::Bytes;
use clicktally_archive_file::{ErasedFile, Whose};
use clicktally_database::LockSession;
use clicktally_database::billing::compaction::Successor;
use clicktally_database::billing::rewrites::{RewritableFile, record_rewrite};
use clicktally_database::billing::{ArchivedStream, ManifestFile};
use clicktally_fraud_marks::reason::Reason;
use clicktally_proto::fault;
use clicktally_proto::next_move::NextMove;
use ring::rand::SystemRandom;
use serde::{Deserialize, Serialize};

use super::search::erasure_target;
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::{require_hash, sha256_of};
use crate::work::{Context, Dataset, Planned, Task, Work};
use crate::write::successor_name;

/// The task that rewrites one file. With an input it erases those subjects, and without one it erases everyone.
#[derive(Serialize, Deserialize)]
pub(super) struct Rewrite {
    file: ManifestFile,
    has_subjects: bool,
    /// A random id that keeps an earlier attempt's receipt from being reused. That attempt's successor may already have
    /// been moved out of `work/`.
    attempt: [u8; 16],
}

#[derive(Serialize, Deserialize)]
pub(super) enum Outcome {
    NothingToErase,
    /// The successor was written under `work/`, because executors may not write the files that bills are computed from.
    Written {
        file: String,
        bytes: u64,
        sha256: String,
        clicks: u64,
    },
    /// The file is missing or damaged.
    Failed,
}

pub(super) fn everyone() -> Whose {
    Whose::Everyone { is_code: |reason| Reason::parse(reason).is_some() }
}

fn erased(file: &ManifestFile, content: &Bytes, whose: &Whose) -> Result<Option<ErasedFile>, ArchiveError> {
    let erased = clicktally_archive_file::erase(content, whose)?;
    if erased.is_some() {
        // Verify the original, so that a tampered file does not get a valid hash by being rewritten.
        require_hash(file, sha256_of(content))?;
    }
    Ok(erased)
}

impl Task for Rewrite {
    const STAGE: &'static str = "rewrite";
    const IS_KEPT: bool = false;
    type Output = Outcome;

    fn run(self, context: &mut Context<'_>) -> Result<Outcome, ArchiveError> {
        let subjects = self.has_subjects.then(|| context.shared(0, erasure_target)).transpose()?;
        let whose = subjects.map_or_else(everyone, |target| Whose::Subjects(Arc::clone(&target.subjects)));
        let Some(content) = context.read_file(&self.file.file)? else { return Ok(Outcome::Failed) };
        let ErasedFile { content, clicks } = match erased(&self.file, &content, &whose) {
            Ok(Some(erased)) => erased,
            Ok(None) => return Ok(Outcome::NothingToErase),
            Err(_) => return Ok(Outcome::Failed),
        };
        let (sha256, bytes) = (sha256_of(&content), content.len() as u64);
        let file = context.own_name("successor");
        context.put_file(&file, content.into())?;
        // Read the new file back, because its predecessor is deleted afterwards.
        let found = sha256_of(&context.read_file(&file)?.unwrap_or_default());
        if found != sha256 {
            return Err(ArchiveError::FileChanged { file, expected: sha256, found });
        }
        Ok(Outcome::Written { file, bytes, sha256, clicks })
    }
}

/// What some calls of [`Rewritten::add`] have done.
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    pub(super) files: u64,
    /// The number of click rows erased, including duplicates.
    pub(super) clicks: u64,
    /// The error of the first file that could not be rewritten, and so may still hold personal data.
    pub(super) failure: Option<ArchiveError>,
}

impl Rewritten {
    /// Rewrites `files` and records their successors. `session` must have held the compactor's lock since the files
    /// were listed. `shared` is the task input with the subjects.
    pub(super) async fn add(
        &mut self,
        work: &Work,
        session: &mut LockSession,
        files: &[RewritableFile],
        (whose, shared): (&Whose, Option<&Dataset>),
    ) -> Result<(), ArchiveError> {
        let attempt =
            ring::rand::generate(&SystemRandom::new()).map_err(|_| ArchiveError::Overflow("randomness"))?.expose();
        let planned = |(place, stored): (usize, &RewritableFile)| Planned {
            task: Rewrite { file: stored.file.clone(), has_subjects: shared.is_some(), attempt },
            inputs: Vec::from_iter(shared.cloned()),
            day: stored.file.hour.date_naive().into(),
            place: place.to_string(),
        };
        let finished = work.run(files.iter().enumerate().map(planned).collect()).await?;
        for (RewritableFile { file, is_replaced, is_anonymous: was_anonymous }, task) in files.iter().zip(finished) {
            let is_anonymous = *was_anonymous || shared.is_none();
            match task.output {
                Outcome::NothingToErase if is_anonymous == *was_anonymous => {}
                Outcome::NothingToErase => record_rewrite(session, file, None, true).await?,
                Outcome::Written { file: written, bytes, sha256, clicks } => {
                    let name = successor_name(&file.file, &sha256);
                    // A dead session has lost the lock, so another session may already be writing a file with this
                    // name.
                    session.require_held().await?;
                    work.store.rename(&written, &name).await?;
                    fault::point("erasure.after_upload");
                    let successor = Successor { file: &name, bytes, sha256: &sha256 };
                    record_rewrite(session, file, Some(successor), is_anonymous).await?;
                    fault::point("erasure.after_manifest");
                    self.files += 1;
                    self.clicks += if *is_replaced || file.stream != ArchivedStream::Clicks { 0 } else { clicks };
                }
                Outcome::Failed => {
                    let error = cause_of(work, file, whose).await;
                    if error.next_move() == NextMove::Retry {
                        return Err(error);
                    }
                    tracing::error!(file = file.file, %error, "this file may keep its personal data");
                    self.failure.get_or_insert(error);
                }
            }
        }
        Ok(())
    }
}

/// Repeats a failed rewrite locally to get its typed error, which a task cannot return to the coordinator.
async fn cause_of(work: &Work, file: &ManifestFile, whose: &Whose) -> ArchiveError {
    let (content, own, whose) = (work.store.read(&file.file).await, file.clone(), whose.clone());
    let failed = off_thread(move || erased(&own, &content?, &whose)).await.err();
    failed.unwrap_or_else(|| ArchiveError::WorkLost { object: file.file.clone() })
}
