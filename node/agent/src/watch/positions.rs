//! How far each part of each log was read, in a file that survives a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clicktally_foreign_logs::log_place::LogPlace;
use clicktally_proto::event_time::UnixMillis;
use clicktally_runtime::whole_file::{self, folder_of};
use serde::{Deserialize, Serialize};

use super::head::Head;

/// The format of the file. A watcher refuses a file of another one.
const FORMAT: u32 = 1;

/// How long a part is remembered after its last file has disappeared. A rotation renames files while they are listed.
const REMEMBERED_MS: u64 = 24 * 60 * 60_000;

/// Parts that are remembered at most. Each has a line in the file, which is written once a second.
pub const PARTS_MAX: usize = 10_000;

/// What a log was from one rotation to the next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPart {
    /// The path that the log has while it is written.
    pub log: PathBuf,
    pub inode: u64,
    pub head: Head,
    /// Everything before it was sent or set aside.
    pub place: LogPlace,
    /// True once it was read to its end and can no longer grow, because it was compressed or deleted.
    pub is_whole: bool,
    /// When a file of it was last seen.
    pub seen_ms: UnixMillis,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Content {
    format: u32,
    /// What the watcher was asked to follow. Parts that are found under them later are new; older ones are history.
    patterns: BTreeSet<String>,
    /// By their identity.
    parts: BTreeMap<String, LogPart>,
}

/// The positions, and the right to change them: two watchers with one file would undo each other's work.
#[derive(Debug)]
pub struct Positions {
    path: PathBuf,
    content: Content,
    _lock: File,
}

impl Positions {
    /// # Errors
    /// Another watcher uses the file, or the file cannot be read or written.
    pub fn open(path: &Path) -> anyhow::Result<Positions> {
        let lock_path = lock_of(path);
        let cannot = || format!("cannot write {}: name another file by --positions", lock_path.display());
        let lock = File::create(&lock_path).with_context(cannot)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                bail!("another watcher uses {}: give each its own file by --positions", path.display())
            }
            Err(TryLockError::Error(error)) => return Err(error).with_context(cannot),
        }
        let content = match std::fs::read(path) {
            Ok(bytes) => read(&bytes).with_context(|| path.display().to_string())?,
            Err(error) if error.kind() == ErrorKind::NotFound => Content { format: FORMAT, ..Content::default() },
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        Ok(Positions { path: path.to_owned(), content, _lock: lock })
    }

    /// Replaces the file as a whole. The new one is durable when this returns.
    ///
    /// # Errors
    /// The old file is still there then.
    pub fn save(&self) -> anyhow::Result<()> {
        let content = serde_json::to_vec_pretty(&self.content)?;
        whole_file::replace(&self.path, &content, whole_file::PUBLIC)
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// True for the files that the positions are kept in.
    pub fn is_own_file(&self, path: &Path) -> bool {
        let is_same = |own: &Path| folder_of(path) == folder_of(own) && path.file_name() == own.file_name();
        is_same(&self.path) || is_same(&lock_of(&self.path)) || is_same(&whole_file::unfinished(&self.path))
    }

    pub fn knows_pattern(&self, pattern: &str) -> bool {
        self.content.patterns.contains(pattern)
    }

    /// Replaces the remembered patterns. True if that has changed something.
    pub fn set_patterns(&mut self, patterns: &[String]) -> bool {
        let patterns = patterns.iter().cloned().collect();
        let is_new = self.content.patterns != patterns;
        self.content.patterns = patterns;
        is_new
    }

    pub fn parts(&self) -> &BTreeMap<String, LogPart> {
        &self.content.parts
    }

    pub fn part_mut(&mut self, id: &str) -> Option<&mut LogPart> {
        self.content.parts.get_mut(id)
    }

    /// # Errors
    /// There are [`PARTS_MAX`] parts already.
    pub fn add(&mut self, id: String, part: LogPart) -> anyhow::Result<()> {
        ensure!(
            self.content.parts.len() < PARTS_MAX,
            "the logs have more than {PARTS_MAX} files: follow fewer of them, or delete old ones"
        );
        self.content.parts.insert(id, part);
        Ok(())
    }

    /// Drops the parts that were read as a whole and whose files have been gone for a day.
    pub fn forget_old(&mut self, now_ms: UnixMillis) {
        self.content.parts.retain(|_, part| !part.is_whole || part.seen_ms.saturating_add(REMEMBERED_MS) > now_ms);
    }
}

fn read(bytes: &[u8]) -> anyhow::Result<Content> {
    let content: Content = serde_json::from_slice(bytes)
        .context("the file does not hold positions: restore it, or delete it to read all logs from their beginning")?;
    ensure!(content.format == FORMAT, "the file has format {}, and this program reads {FORMAT}", content.format);
    Ok(content)
}

fn lock_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(seen_ms: u64, is_whole: bool) -> LogPart {
        let place = LogPlace { offset: 12, line: 2, is_inside_line: false };
        LogPart { log: "access.log".into(), inode: 7, head: Head::of(b"one\n"), place, is_whole, seen_ms }
    }

    #[test]
    fn positions_are_read_back_and_a_damaged_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("positions");
        let mut positions = Positions::open(&path).unwrap();
        assert!(positions.set_patterns(&["access.log".to_owned()]));
        positions.add("a".to_owned(), part(1, false)).unwrap();
        positions.save().unwrap();
        let error = Positions::open(&path).unwrap_err().to_string();
        assert!(error.contains("--positions"), "two watchers cannot share a file: {error}");
        drop(positions);
        let mut positions = Positions::open(&path).unwrap();
        assert!(positions.knows_pattern("access.log") && !positions.set_patterns(&["access.log".to_owned()]));
        assert_eq!(positions.parts()["a"], part(1, false));
        drop(positions);
        for damaged in ["", "{}", r#"{"format": 2, "patterns": [], "parts": {}}"#] {
            std::fs::write(&path, damaged).unwrap();
            assert!(Positions::open(&path).is_err(), "{damaged}");
        }
    }

    #[test]
    fn a_part_is_forgotten_a_day_after_its_file_unless_it_is_unfinished() {
        let folder = tempfile::tempdir().unwrap();
        let mut positions = Positions::open(&folder.path().join("positions")).unwrap();
        for (id, seen_ms, is_whole) in [("old", 1, true), ("unfinished", 1, false), ("new", REMEMBERED_MS, true)] {
            positions.add(id.to_owned(), part(seen_ms, is_whole)).unwrap();
        }
        positions.forget_old(REMEMBERED_MS + 1);
        assert_eq!(positions.parts().keys().collect::<Vec<_>>(), ["new", "unfinished"]);
    }
}
