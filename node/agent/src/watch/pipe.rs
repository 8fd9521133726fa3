//! A pipe as the log of `--once`. It is copied to a temporary file, whose lines get the ids that they have in any file.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, ensure};
use tempfile::TempDir;

use super::options::WatchOptions;
use crate::foreign_log::Input;

/// If the log is a pipe, copies it and points the options at the copy, which lasts as long as the result.
///
/// # Errors
/// The pipe is to be followed, or cannot be copied.
pub(super) fn copy_pipe(options: &mut WatchOptions) -> anyhow::Result<Option<TempDir>> {
    let is_pipe =
        |name: &&String| *name == "-" || std::fs::metadata(name).is_ok_and(|found| found.file_type().is_fifo());
    let Some(pipe) = options.from.iter().find(is_pipe) else { return Ok(None) };
    ensure!(
        options.once && options.from.len() == 1,
        "{pipe} is a pipe, which cannot be read again after a crash: write it to a file, or name only it and add --once"
    );
    let folder = tempfile::tempdir().context("cannot make a temporary folder: set TMPDIR to another one")?;
    let path = folder.path().join("pipe.log");
    let mut input = Input::open(Path::new(pipe))?;
    let mut copy = || -> anyhow::Result<()> {
        let mut file = File::create(&path)?;
        while let piece @ [_, ..] = input.next_piece()? {
            file.write_all(piece)?;
        }
        // As an old file that a pattern names, it needs no last line end.
        Ok(file.set_modified(UNIX_EPOCH)?)
    };
    copy().with_context(|| format!("cannot copy {pipe} to {}", path.display()))?;
    options.from = vec![folder.path().join("*.log").display().to_string()];
    options.positions = Some(folder.path().join("positions"));
    options.set_aside.get_or_insert_with(|| PathBuf::from("."));
    Ok(Some(folder))
}
