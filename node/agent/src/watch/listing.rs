//! The files that the watched logs consist of at the moment.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context;
use clicktally_proto::event_time::UnixMillis;
use clicktally_runtime::whole_file::folder_of;
use glob::Pattern;

use super::log_names::{Role, log_of, logs_of};
use super::set_aside::is_set_aside;

/// How long a rotated or deleted file may get further lines. Web servers write into it until they are told to open the
/// new one.
pub(super) const QUIET_MIN: Duration = Duration::from_secs(60);
/// The same for a file whose name does not show that it was rotated.
pub(super) const LONG_QUIET_MIN: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListedFile {
    pub(super) path: PathBuf,
    /// The path that its log has while it is written.
    pub(super) log: PathBuf,
    /// The pattern that names it or its log.
    pub(super) pattern: String,
    pub(super) role: Role,
    /// The user gave its very name, and no pattern.
    pub(super) is_literal: bool,
    /// True if no pattern names the file, and it was there before its log was watched.
    pub(super) is_history: bool,
    pub(super) state: FileState,
}

/// A file whose state is the same was not written in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileState {
    /// Since the epoch.
    pub(super) modified: Duration,
    pub(super) device: u64,
    pub(super) inode: u64,
    /// Since the epoch, if the file system records it. It tells a file from an earlier one with the same inode.
    pub(super) created: Option<Duration>,
    pub(super) size: u64,
}

impl FileState {
    pub(super) fn modified_ms(&self) -> UnixMillis {
        self.modified.as_millis().try_into().unwrap_or(UnixMillis::MAX)
    }

    /// The same for all names of a file.
    pub(super) fn key(&self) -> (u64, u64) {
        (self.device, self.inode)
    }
}

impl ListedFile {
    pub(super) fn is_older_than(&self, age: Duration, now_ms: UnixMillis) -> bool {
        Duration::from_millis(now_ms).saturating_sub(self.state.modified) >= age
    }

    /// True if no further line is expected.
    pub(super) fn is_over(&self, now_ms: UnixMillis) -> bool {
        match self.role {
            Role::Named if self.is_literal => false,
            Role::Named | Role::Other => self.is_older_than(LONG_QUIET_MIN, now_ms),
            Role::Rotation | Role::Numbered => self.is_older_than(QUIET_MIN, now_ms),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Listing {
    /// A file with several names is here once.
    pub(super) files: Vec<ListedFile>,
    /// The patterns without a file, each with the reason.
    pub(super) absent: BTreeMap<String, String>,
}

/// The pattern with its whole path, so that a log has one name wherever the watcher is started.
///
/// # Errors
/// It is not a pattern of file names.
pub(super) fn whole_pattern(pattern: &str) -> anyhow::Result<String> {
    let cannot = || format!("'{pattern}' is not a pattern of file names");
    Pattern::new(pattern).with_context(cannot)?;
    Ok(std::path::absolute(pattern).with_context(cannot)?.to_string_lossy().into_owned())
}

/// Lists the files that the patterns name, and the rotations beside them. `patterns`: with whole paths. `is_known`: the
/// pattern was watched before.
pub(super) fn list(patterns: &[String], is_known: impl Fn(&str) -> bool) -> Listing {
    let mut listing = Listing::default();
    let mut files: BTreeMap<(u64, u64), ListedFile> = BTreeMap::new();
    for pattern in patterns {
        let (found, fault) = files_of(pattern, is_known(pattern));
        if found.iter().all(|file| file.role == Role::Numbered) {
            listing.absent.insert(pattern.clone(), fault.unwrap_or_else(|| "there is no such file".to_owned()));
        }
        let rank = |file: &ListedFile| (file.role, file.is_history, !file.is_literal, file.path.clone());
        for file in found {
            if files.get(&file.state.key()).is_none_or(|other| rank(&file) < rank(other)) {
                files.insert(file.state.key(), file);
            }
        }
    }
    let paths: BTreeSet<PathBuf> = files.values().map(|file| file.path.clone()).collect();
    for mut file in files.into_values() {
        if file.role == Role::Named && file.log != file.path && paths.contains(&file.log) {
            file.role = Role::Rotation;
        }
        listing.files.push(file);
    }
    listing
}

/// Also returns what kept it from finding more.
fn files_of(pattern: &str, is_known: bool) -> (Vec<ListedFile>, Option<String>) {
    let path = Path::new(pattern);
    let wanted = path.file_name().unwrap_or_default().to_string_lossy();
    // A name with brackets that exists is a name.
    let wildcard = Pattern::new(&wanted).ok().filter(|_| has_wildcard(&wanted) && !path.exists());
    let is_wanted = |name: &str| wildcard.as_ref().map_or(name == wanted, |wildcard| wildcard.matches(name));
    let mut fault = (path.exists() && !path.is_file()).then(|| "it is not a regular file".to_owned());
    let mut files = Vec::new();
    for folder in folders_of(pattern) {
        let entries = match std::fs::read_dir(&folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                fault = Some("its folder does not exist".to_owned());
                continue;
            }
            Err(error) => {
                fault = Some(format!("cannot list {}: {error}", folder.display()));
                continue;
            }
        };
        for entry in entries.flatten() {
            let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
            let logs = || logs_of(&name).into_iter().filter(|(log, _)| is_wanted(log));
            if is_wanted(&name) {
                let found = file(&path, log_of(&path), pattern, Role::Named);
                files.extend(found.map(|file| ListedFile { is_literal: wildcard.is_none(), ..file }));
            } else if let Some((log, role)) = logs().min_by_key(|(_, role)| *role) {
                let found = file(&path, log_of(&folder.join(log)), pattern, role);
                files.extend(found.map(|file| ListedFile { is_history: !is_known, ..file }));
            }
        }
    }
    (files, fault)
}

fn folders_of(pattern: &str) -> BTreeSet<PathBuf> {
    let folder = folder_of(Path::new(pattern));
    if !has_wildcard(&folder.to_string_lossy()) || folder.exists() {
        return BTreeSet::from([folder.to_owned()]);
    }
    let matching = |pattern: &str| glob::glob(pattern).into_iter().flatten().flatten().collect::<Vec<PathBuf>>();
    let of_files = matching(pattern).into_iter().map(|path| folder_of(&path).to_owned());
    matching(&folder.to_string_lossy()).into_iter().filter(|path| path.is_dir()).chain(of_files).collect()
}

/// The files that may have a missing part of this log: those in its folder or one folder below it that have one of
/// these inodes, or whose name begins as the log's does.
pub(super) fn candidates(log: &Path, pattern: &str, inodes: &BTreeSet<u64>) -> Vec<ListedFile> {
    let paths_in = |folder: &Path| -> Vec<PathBuf> {
        std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    };
    let stem = log.file_stem().unwrap_or_default().as_encoded_bytes();
    let is_alike = |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(stem));
    paths_in(folder_of(log))
        .into_iter()
        .flat_map(|path| if path.is_dir() { paths_in(&path) } else { vec![path] })
        .filter_map(|path| file(&path, log.to_owned(), pattern, Role::Other))
        .filter(|file| inodes.contains(&file.state.inode) || is_alike(&file.path))
        .collect()
}

/// True if the pattern may have named this log. A previous release did not record which pattern did.
pub(super) fn may_name(pattern: &str, log: &Path) -> bool {
    log_of(Path::new(pattern)) == log || (has_wildcard(pattern) && folders_of(pattern).contains(folder_of(log)))
}

pub(super) fn has_wildcard(pattern: &str) -> bool {
    pattern.contains(['*', '?', '['])
}

/// `None` if it is not a file, is no longer there, or has set-aside rows.
fn file(path: &Path, log: PathBuf, pattern: &str, role: Role) -> Option<ListedFile> {
    let found = std::fs::metadata(path).ok().filter(|found| found.is_file() && !is_set_aside(path))?;
    let state = FileState {
        modified: found.modified().ok()?.duration_since(UNIX_EPOCH).unwrap_or_default(),
        device: found.dev(),
        inode: found.ino(),
        created: found.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok()),
        size: found.size(),
    };
    let (path, pattern) = (path.to_owned(), pattern.to_owned());
    Some(ListedFile { path, log, pattern, role, is_literal: false, is_history: false, state })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(folder: &Path, pattern: &str, is_known: bool) -> Vec<(String, bool)> {
        let listed = list(&[folder.join(pattern).display().to_string()], |_| is_known).files;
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
