//! How far each part of each log was read, in a file that survives a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clicktally_foreign_logs::log_place::LogPlace;
use clicktally_proto::event_time::UnixMillis;
use clicktally_runtime::whole_file::{self, folder_of};
use serde::{Deserialize, Serialize};

use super::head::Head;
use super::marks::Marks;

/// The format of the file. A watcher refuses a file of another one.
const FORMAT: u32 = 1;

/// How long a part is remembered after its last file has disappeared. A rotation renames files while they are listed.
const REMEMBERED_MS: u64 = 24 * 60 * 60_000;

/// The same for an unfinished part of a log that is no longer named.
const UNWATCHED_REMEMBERED_MS: u64 = 30 * REMEMBERED_MS;

/// The kernel dates files by a coarse clock.
const FILE_TIME_LAG_MS: u64 = 10;

/// The inode of a part whose file has other content now.
pub const NO_INODE: u64 = 0;

/// How the default names of the file begin.
pub const NAME: &str = ".clicktally-watch";

/// Parts that are remembered at most. Each has an entry in the file, which is written once a second.
pub const PARTS_MAX: usize = 10_000;

/// What a log was from one rotation to the next, as one file has it. Release 94ddde46 wrote no field that has a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPart {
    /// The path that the log has while it is written.
    pub log: PathBuf,
    /// The pattern under which its file was last found.
    #[serde(default)]
    pub pattern: Option<String>,
    pub inode: u64,
    /// When its file was created, since the epoch.
    #[serde(default)]
    pub created: Option<Duration>,
    pub head: Head,
    /// The hash of its opening, once that is complete.
    #[serde(default)]
    pub opening: Option<String>,
    /// Everything before it was sent or set aside.
    pub place: LogPlace,
    #[serde(default)]
    pub marks: Marks,
    /// True once it was read to its end and is not expected to grow. Its file may then disappear.
    pub is_whole: bool,
    /// It was rotated before its log was first watched, and is not read.
    #[serde(default)]
    pub is_history: bool,
    /// Its file once had a name that the user gave.
    #[serde(default)]
    pub was_named: bool,
    #[serde(default)]
    pub is_compressed: bool,
    /// The size of its compressed file when that was read to its end.
    #[serde(default)]
    pub compressed_bytes: Option<u64>,
    /// The latest event time of the clicks that were read.
    #[serde(default)]
    pub newest_click_ms: UnixMillis,
    /// It has replaced a file that was read up to this event time. Its earlier clicks may be that file's, edited.
    #[serde(default)]
    pub replaces_until_ms: UnixMillis,
    /// When a file of it was last seen.
    pub seen_ms: UnixMillis,
}

impl LogPart {
    /// True if its file, at this size, has bytes that are still to be read.
    pub fn has_more(&self, size: u64) -> bool {
        let has_grown = self.compressed_bytes.is_some_and(|bytes| bytes != size);
        !self.is_history && if self.is_compressed { !self.is_whole || has_grown } else { size > self.place.offset }
    }

    pub fn finish(&mut self) {
        self.is_whole = true;
        self.marks.keep_newest_window();
    }
}

/// What the event ids of a part's lines derive from. A copy has that of its original, and a number behind it.
pub fn run_id_of(part_id: &str) -> &str {
    part_id.split_once('-').map_or(part_id, |(run_id, _)| run_id)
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
    /// If a previous release wrote the file: when it last looked at the logs.
    released_look_ms: Option<UnixMillis>,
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
        let is_released = content.parts.values().all(|part| part.pattern.is_none());
        let released_look_ms = content.parts.values().map(|part| part.seen_ms).max().filter(|_| is_released);
        Ok(Positions { path: path.to_owned(), content, released_look_ms, _lock: lock })
    }

    /// Replaces the file as a whole. The new one is durable when this returns.
    ///
    /// # Errors
    /// The old file is still there then.
    pub fn save(&self) -> anyhow::Result<()> {
        let content = serde_json::to_vec(&self.content)?;
        match whole_file::replace(&self.path, &content, whole_file::PUBLIC) {
            // A rotation may move the whole folder away, and make a new one.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                tracing::warn!("cannot write {} until its folder exists again", self.path.display());
                Ok(())
            }
            written => written.with_context(|| format!("cannot write {}", self.path.display())),
        }
    }

    /// True for the files that the positions are kept in.
    pub fn is_own_file(&self, path: &Path) -> bool {
        let is_same = |own: &Path| folder_of(path) == folder_of(own) && path.file_name() == own.file_name();
        let has_default_name = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(NAME));
        has_default_name
            || is_same(&self.path)
            || is_same(&lock_of(&self.path))
            || is_same(&whole_file::unfinished(&self.path))
    }

    /// True for a time before the last look of a previous release. That release did not list every rotation, such as
    /// `ads-443.log.1`, although it had sent the lines under the log's own name.
    pub fn is_before_upgrade(&self, time_ms: UnixMillis) -> bool {
        self.released_look_ms.is_some_and(|look_ms| time_ms.saturating_add(FILE_TIME_LAG_MS) < look_ms)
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

    /// Returns the id of the part.
    ///
    /// # Errors
    /// There are [`PARTS_MAX`] parts already.
    pub fn add(&mut self, run_id: &str, part: LogPart) -> anyhow::Result<String> {
        ensure!(
            self.content.parts.len() < PARTS_MAX,
            "the logs have more than {PARTS_MAX} files: follow fewer of them, or delete old ones"
        );
        let (mut id, mut copies) = (run_id.to_owned(), 0);
        while self.content.parts.contains_key(&id) {
            copies += 1;
            id = format!("{run_id}-{copies}");
        }
        self.content.parts.insert(id.clone(), part);
        Ok(id)
    }

    /// True if the part was truncated, and a copy from before that was read at least as far as the part was seen.
    pub fn has_copy_of_truncated(&self, id: &str, unread_bytes: u64) -> bool {
        let Some(part) = self.content.parts.get(id).filter(|part| part.inode == NO_INODE) else { return false };
        self.content.parts.iter().any(|(copy_id, copy)| {
            run_id_of(copy_id) == run_id_of(id)
                && copy.inode != NO_INODE
                && !copy.is_history
                && copy.place.offset >= part.place.offset + unread_bytes
        })
    }

    pub fn remove(&mut self, id: &str) {
        self.content.parts.remove(id);
    }

    /// Drops the parts that were read as a whole and whose files have been gone for a day, and those that nobody has watched
    /// for a month.
    pub fn forget_old(&mut self, now_ms: UnixMillis, is_watched: impl Fn(&LogPart) -> bool) {
        self.content.parts.retain(|_, part| {
            let unseen_ms = now_ms.saturating_sub(part.seen_ms);
            unseen_ms < REMEMBERED_MS || (!part.is_whole && (unseen_ms < UNWATCHED_REMEMBERED_MS || is_watched(part)))
        });
    }
}

fn read(bytes: &[u8]) -> anyhow::Result<Content> {
    let mut content: Content = serde_json::from_slice(bytes)
        .context("the file does not hold positions: restore it, or delete it to read all logs from their beginning")?;
    ensure!(content.format == FORMAT, "the file has format {}, and this program reads {FORMAT}", content.format);
    // Release 94ddde46 recorded history as a whole part of which no line was counted.
    for part in content.parts.values_mut().filter(|part| part.pattern.is_none()) {
        part.is_history |= part.is_whole && part.place.line == 1 && part.place.offset > 0;
    }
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
        let (head, place) = (Head::of(b"one\n"), LogPlace { offset: 12, line: 2, ..LogPlace::START });
        let part = serde_json::json!({
            "log": "access.log", "inode": 7, "head": head, "place": place, "is_whole": is_whole, "seen_ms": seen_ms,
        });
        serde_json::from_value(part).unwrap()
    }

    #[test]
    fn positions_are_read_back_and_a_damaged_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("positions");
        let mut positions = Positions::open(&path).unwrap();
        assert!(positions.set_patterns(&["access.log".to_owned()]));
        positions.add("a", part(1, false)).unwrap();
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
            positions.add(id, part(seen_ms, is_whole)).unwrap();
        }
        positions.forget_old(REMEMBERED_MS + 1, |_| true);
        assert_eq!(positions.parts().keys().collect::<Vec<_>>(), ["new", "unfinished"]);
    }
}
