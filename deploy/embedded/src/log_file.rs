//! The file that takes the output of a child, within a bound.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A full file gets the ending `.1`, and replaces the previous file of that name.
pub struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    bytes_max: u64,
}

impl LogFile {
    /// Appends to the file at `path`, which is full at `bytes_max`.
    pub fn open(path: &Path, bytes_max: u64) -> io::Result<LogFile> {
        let file = File::options().create(true).append(true).open(path)?;
        Ok(LogFile { path: path.to_owned(), bytes: file.metadata()?.len(), file, bytes_max })
    }

    /// Writes the line whole, into a new file if the current file is full.
    pub fn add(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes >= self.bytes_max {
            // An operator may have deleted the file to make room.
            let _ = std::fs::rename(&self.path, self.path.with_added_extension("1"));
            *self = LogFile::open(&self.path, self.bytes_max)?;
        }
        self.bytes += line.len() as u64;
        self.file.write_all(line)
    }
}
