//! The parts that an installation on one machine stores, and whether each is still its own.
//!
//! Each folder among them has a stamp: the installation's id, and a number that grows while it runs. The data folder
//! gets each number last, so a part with a lower one is an older copy. An installation without stamps adopts its parts.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clicktally_archive::STAMP_FILE;
use clicktally_node::backup;
use clicktally_node::config::Config;
use clicktally_runtime::whole_file;
use nix::unistd::geteuid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    installation: u64,
    number: u64,
}

impl Stamp {
    /// `None` for a missing or damaged file. Its content is there twice, so that damage does not look like another stamp.
    fn read(folder: &Path) -> Option<Stamp> {
        let text = std::fs::read_to_string(folder.join(STAMP_FILE)).ok()?;
        let (first, second) = text.trim_end().split_once('\n').filter(|(first, second)| first == second)?;
        let (installation, number) = (first.split_once(' ')?.0, second.split_once(' ')?.1);
        Some(Stamp { installation: installation.parse().ok()?, number: number.parse().ok()? })
    }

    fn write(self, folder: &Path) -> std::io::Result<()> {
        let line = format!("{} {}\n", self.installation, self.number);
        whole_file::replace(&folder.join(STAMP_FILE), line.repeat(2).as_bytes(), whole_file::PUBLIC)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Part {
    name: &'static str,
    pub(super) path: PathBuf,
    /// The file without which the part is lost. For a key, that is its own file.
    core: PathBuf,
}

#[derive(Debug, Clone)]
pub(super) struct Fault {
    pub(super) part: Part,
    what: &'static str,
}

pub(super) const POSTGRES_CORE: &str = "postgres/cluster/PG_VERSION";
pub(super) const KAFKA_CORE: &str = "kafka/log/meta.properties";
const OTHER_INSTALLATION: &str = "is that of another installation";
const ARCHIVE: &str = "the archive";
const OTHER_OWNER: &str = "belongs to another user";

impl Fault {
    /// Whether a restore helps. Otherwise the part is sound, and only `chown` does.
    pub(super) fn is_loss(&self) -> bool {
        self.what != OTHER_OWNER
    }

    pub(super) fn is_foreign_archive(&self) -> bool {
        (self.part.name, self.what) == (ARCHIVE, OTHER_INSTALLATION)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Part { name, path, .. } = &self.part;
        let remedy =
            if self.is_loss() { "put the newest one back, or restore it" } else { "give it back with `chown -R`" };
        write!(f, "{name}, {}, {}: {remedy}", path.display(), self.what)
    }
}

pub(super) struct Parts {
    folder: PathBuf,
    folders: Vec<Part>,
    keys: Vec<Part>,
}

fn has_content(file: &Path) -> bool {
    file.metadata().is_ok_and(|file| file.len() > 0)
}

impl Parts {
    /// `config` is the node's.
    pub(super) fn of(folder: &Path, config: &Config) -> Parts {
        let part = |name, path: PathBuf, core: &str| Part { name, core: path.join(core), path };
        let mut folders = vec![
            part("the database", folder.join("postgres/cluster"), "PG_VERSION"),
            part("Kafka's log", folder.join("kafka/log"), "meta.properties"),
            part("the Raft log", config.raft_folder(), "identity"),
        ];
        folders.extend(backup::local(&config.archive.location).map(|path| part(ARCHIVE, path.into(), "archive-id")));
        let key = |(name, file): (&'static str, &String)| Part { name, path: file.into(), core: file.into() };
        let keys = [
            ("the access file", &config.access.file),
            ("the keys of trackers", &config.capture.link_keys),
            ("the key of proofs", &config.invoices.key_file),
        ];
        Parts { folder: folder.to_owned(), folders, keys: keys.map(key).into() }
    }

    /// Whether a start has made all parts. A node writes these files only when it has its Kafka and its database.
    pub(super) fn are_made(folder: &Path) -> bool {
        [STAMP_FILE, "node-1/cluster-id", "archive/archive-id"].iter().any(|sign| folder.join(sign).exists())
    }

    pub(super) fn faults(&self) -> Vec<Fault> {
        let own = Stamp::read(&self.folder);
        let is_foreign =
            |path: &Path| !geteuid().is_root() && path.metadata().is_ok_and(|found| found.uid() != geteuid().as_raw());
        let of_folder = |part: &Part| match own.zip(Stamp::read(&part.path)) {
            _ if part
                .path
                .ancestors()
                .take(2)
                .chain([&*part.core])
                .any(|path| path.starts_with(&self.folder) && is_foreign(path)) =>
            {
                Some(OTHER_OWNER)
            }
            // A first start may have ended just before the archive got its id. A node notices a lost one too.
            _ if part.name == ARCHIVE && !self.folder.join(STAMP_FILE).exists() => None,
            _ if !has_content(&part.core) => Some("is missing or empty"),
            Some((own, found)) if found.installation != own.installation => Some(OTHER_INSTALLATION),
            Some((own, found)) if found.number < own.number => Some("is an older copy"),
            _ => None,
        };
        let of_key = |part: &Part| match std::fs::read(&part.path) {
            Ok(content) if !content.is_empty() => None,
            Err(_) if is_foreign(&part.path) => Some(OTHER_OWNER),
            _ => Some("is missing or empty"),
        };
        let faults = self.folders.iter().map(|part| (part, of_folder(part)));
        let faults = faults.chain(self.keys.iter().map(|part| (part, of_key(part))));
        faults.filter_map(|(part, what)| Some(Fault { part: part.clone(), what: what? })).collect()
    }

    /// Before the first stamp, a folder may not be made yet. Keys do not count, because a running node keeps those it has.
    pub(super) fn has_lost_a_folder(&self) -> bool {
        let is_of_folder = |fault: &Fault| self.folders.iter().any(|part| part.path == fault.part.path);
        Stamp::read(&self.folder).is_some() && self.faults().iter().any(|fault| fault.is_loss() && is_of_folder(fault))
    }

    /// Gives all parts the next stamp. It does nothing while one is not made yet, or has a fault, which would be forgotten.
    pub(super) fn stamp(&self) -> std::io::Result<()> {
        if !self.folders.iter().all(|part| has_content(&part.core)) || !self.faults().is_empty() {
            return Ok(());
        }
        #[allow(clippy::disallowed_methods)] // Two installations must differ.
        let first = || Stamp { installation: rand::random(), number: 0 };
        let own = Stamp::read(&self.folder).unwrap_or_else(first);
        let next = Stamp { number: own.number + 1, ..own };
        self.folders.iter().try_for_each(|part| next.write(&part.path))?;
        next.write(&self.folder)
    }

    /// The parts as they are become the installation's.
    pub(super) fn adopt(&self) -> std::io::Result<()> {
        whole_file::replace(&self.folder.join(STAMP_FILE), b"", whole_file::PUBLIC)?;
        self.stamp()
    }
}

/// Renames a file or folder to `NAME.lost`, in place of an earlier one. Returns that path, unless there was nothing.
pub(super) fn set_aside(path: &Path) -> std::io::Result<Option<PathBuf>> {
    let aside = path.with_added_extension("lost");
    if !path.exists() {
        return Ok(None);
    }
    if aside.is_dir() {
        std::fs::remove_dir_all(&aside)?;
    }
    std::fs::rename(path, &aside).map(|()| Some(aside))
}
