//! The files that the watched logs consist of at the moment.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::log_names::log_of;
use super::set_aside::is_set_aside;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListedFile {
    pub(super) path: PathBuf,
    /// The path that its log has while it is written.
    pub(super) log: PathBuf,
    /// True if no pattern names the file, and it was there before its log was watched.
    pub(super) is_history: bool,
    pub(super) state: FileState,
}

/// A file whose state is the same was not written in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileState {
    /// In nanoseconds since the epoch. First, because files are read in the order in which they were last written.
    pub(super) modified: (i64, i64),
    pub(super) inode: u64,
    pub(super) size: u64,
}

/// The pattern with its whole path, so that a log has one name wherever the watcher is started.
///
/// # Errors
/// It is not a pattern of file names.
pub(super) fn whole_pattern(pattern: &str) -> anyhow::Result<String> {
    let cannot = || format!("'{pattern}' is not a pattern of file names");
    glob::Pattern::new(pattern).with_context(cannot)?;
    Ok(std::path::absolute(pattern).with_context(cannot)?.to_string_lossy().into_owned())
}

/// Lists the files that the patterns name, and the rotated parts beside them, in the order of their last change.
/// `patterns`: with whole paths. `is_known`: the pattern was watched before.
///
/// # Errors
/// A folder cannot be listed.
pub(super) fn list(patterns: &[String], is_known: impl Fn(&str) -> bool) -> anyhow::Result<Vec<ListedFile>> {
    let mut asked = BTreeSet::new();
    // For each log, whether it was watched before.
    let mut logs: BTreeMap<PathBuf, bool> = BTreeMap::new();
    for pattern in patterns {
        let mut paths = named_by(pattern)?;
        asked.extend(paths.iter().cloned());
        paths.push(PathBuf::from(pattern));
        for path in paths {
            *logs.entry(log_of(&path)).or_default() |= is_known(pattern);
        }
    }
    let folders: BTreeSet<&Path> = logs.keys().filter_map(|log| log.parent()).collect();
    let mut files = Vec::new();
    for folder in folders.into_iter().filter(|folder| !has_wildcard(&folder.to_string_lossy())) {
        let cannot = || format!("cannot list {}", folder.display());
        for entry in std::fs::read_dir(folder).with_context(cannot)? {
            let path = entry.with_context(cannot)?.path();
            let log = log_of(&path);
            let Some(is_known) = logs.get(&log) else { continue };
            let is_asked = asked.contains(&path);
            if (is_asked || path != log) && !is_set_aside(&path) {
                files.extend(file(path, log, !is_asked && !is_known));
            }
        }
    }
    files.sort_by_key(|file| file.state.modified);
    Ok(files)
}

/// A name with brackets that exists is a name.
fn named_by(pattern: &str) -> anyhow::Result<Vec<PathBuf>> {
    let path = Path::new(pattern);
    if !has_wildcard(pattern) || path.exists() {
        return Ok(vec![path.to_owned()]);
    }
    glob::glob(pattern)?.collect::<Result<_, _>>().context("cannot list the files of a pattern")
}

pub(super) fn has_wildcard(pattern: &str) -> bool {
    pattern.contains(['*', '?', '['])
}

/// `None` if it is not a file, or no longer there.
fn file(path: PathBuf, log: PathBuf, is_history: bool) -> Option<ListedFile> {
    let found = std::fs::metadata(&path).ok().filter(std::fs::Metadata::is_file)?;
    let state = FileState { modified: (found.mtime(), found.mtime_nsec()), inode: found.ino(), size: found.size() };
    Some(ListedFile { path, log, is_history, state })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(folder: &Path, pattern: &str, is_known: bool) -> Vec<(String, bool)> {
        let listed = list(&[folder.join(pattern).display().to_string()], |_| is_known).unwrap();
        let name = |file: &ListedFile| file.path.file_name().unwrap().to_str().unwrap().to_owned();
        let mut names: Vec<_> = listed.iter().map(|file| (name(file), file.is_history)).collect();
        names.sort();
        names
    }

    #[test]
    fn a_log_is_listed_with_its_rotated_parts_which_are_history_only_at_first() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["access.log", "access.log.1", "access.log.2.gz", "access.log.set-aside.jsonl", "error.log", "x"] {
            std::fs::write(folder.path().join(name), "x").unwrap();
        }
        let expected = |is_history| {
            [("access.log", false), ("access.log.1", is_history), ("access.log.2.gz", is_history)]
                .map(|(name, is_history)| (name.to_owned(), is_history))
        };
        assert_eq!(names(folder.path(), "access.log", false), expected(true));
        assert_eq!(names(folder.path(), "access.log", true), expected(false));
        assert_eq!(names(folder.path(), "access.log*", false), expected(false));
        assert_eq!(names(folder.path(), "*.log", false).len(), 4, "error.log as well");
        assert_eq!(names(folder.path(), "none-*.log", false), []);
        std::fs::create_dir(folder.path().join("access.log.3")).unwrap();
        assert_eq!(names(folder.path(), "access.log", true), expected(false), "a folder is no part");
    }
}
