//! The parts of all watched logs: found, opened, read in turn, and closed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use clicktally_foreign_logs::log_place::LogPlace;
use clicktally_foreign_logs::log_reader::{LogFormat, LogRules};
use clicktally_proto::event_time::UnixMillis;

use super::batch::Batch;
use super::head::{Head, part_id, telling_beginning};
use super::listing::{FileState, ListedFile, list};
use super::log_names::is_gzip;
use super::open_part::{OpenPart, PartEnd, beginning_of};
use super::part_rule::{KnownPart, Recognised, recognise};
use super::positions::{LogPart, Positions};
use super::totals::WatchTotals;

/// How long a rotated or deleted part stays open after its last line. Web servers write into it until they are told to
/// open the new one.
const QUIET_MIN: Duration = Duration::from_secs(60);
/// How long the file of an unfinished part is searched for. Between two steps of a rotation it may have another name.
const MISSING_MAX: Duration = Duration::from_secs(5);

/// What is watched, and how its lines are read.
pub(super) struct Watched {
    pub(super) patterns: Vec<String>,
    /// Part of the identity of every line that names none.
    pub(super) watcher: String,
    pub(super) rules: LogRules,
}

pub(super) struct WatchedLogs {
    watched: Watched,
    positions: Positions,
    /// The older part of a log comes first.
    open: Vec<OpenPart>,
    /// Files that need no look until they change, and the part that each one is.
    settled: BTreeMap<PathBuf, (FileState, String)>,
    /// Unfinished parts without a file, since when.
    missing: BTreeMap<String, Duration>,
    /// Bytes of truncated parts that were seen and not read.
    unread_bytes: BTreeMap<String, u64>,
    /// Parts that cannot be read, and files that cannot be opened.
    faulty: BTreeSet<String>,
    unreadable: BTreeSet<PathBuf>,
    /// There are parts that a restart would not know.
    has_new: bool,
}

impl WatchedLogs {
    pub(super) fn new(watched: Watched, positions: Positions) -> WatchedLogs {
        WatchedLogs {
            watched,
            positions,
            open: Vec::new(),
            settled: BTreeMap::new(),
            missing: BTreeMap::new(),
            unread_bytes: BTreeMap::new(),
            faulty: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            has_new: false,
        }
    }

    /// Finds out which files the logs have now, and opens those that have something new. Call it only when everything
    /// that was taken is acknowledged. `now` is monotonic. New parts are recorded before this returns: a restart finds
    /// them also under other names.
    ///
    /// # Errors
    /// A folder cannot be listed, or the positions cannot be written.
    pub(super) fn look(&mut self, now: Duration, now_ms: UnixMillis, totals: &mut WatchTotals) -> anyhow::Result<()> {
        let mut files = list(&self.watched.patterns, |pattern| self.positions.knows_pattern(pattern))?;
        files.retain(|file| !self.positions.is_own_file(&file.path));
        let mut with_file: BTreeSet<String> = self.open.iter().map(|part| part.id.clone()).collect();
        let mut changed = Vec::new();
        let mut settled = std::mem::take(&mut self.settled);
        for file in files {
            match settled.remove(&file.path) {
                Some((state, id)) if state == file.state => {
                    with_file.insert(id.clone());
                    self.settled.insert(file.path, (state, id));
                }
                _ => changed.extend(self.beginning_of(&file).map(|beginning| (file, beginning))),
            }
        }
        // All parts that have kept their inode, before any other file is taken for what is left of one.
        for (file, beginning) in &changed {
            let is_part = |part: &LogPart| part.inode == file.state.inode && part.head.begins(beginning);
            with_file.extend(self.positions.parts().iter().filter(|(_, part)| is_part(part)).map(|(id, _)| id.clone()));
        }
        for (file, beginning) in changed {
            self.take_in(file, &beginning, &mut with_file)?;
        }
        self.search(&with_file, now, totals);
        self.let_go(now);
        for id in with_file {
            if let Some(part) = self.positions.part_mut(&id) {
                part.seen_ms = now_ms;
            }
        }
        self.positions.forget_old(now_ms);
        totals.unreadable_parts = (self.faulty.len() + self.unreadable.len()) as u64;
        if self.positions.set_patterns(&self.watched.patterns) || std::mem::take(&mut self.has_new) {
            self.positions.save()?;
        }
        Ok(())
    }

    /// `None` if the file cannot be read, which is reported once, or is gone again.
    fn beginning_of(&mut self, file: &ListedFile) -> Option<Vec<u8>> {
        match beginning_of(file) {
            Ok(beginning) => {
                self.unreadable.remove(&file.path);
                Some(beginning)
            }
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                if self.unreadable.insert(file.path.clone()) {
                    tracing::error!("cannot read {}: {error}", file.path.display());
                }
                None
            }
        }
    }

    /// Finds the part that a file is, and opens it if it has something new.
    fn take_in(&mut self, file: ListedFile, beginning: &[u8], with_file: &mut BTreeSet<String>) -> anyhow::Result<()> {
        // A log may be reached by two paths, or have moved.
        let may_be = |part: &LogPart| part.log == file.log || part.inode == file.state.inode;
        let parts = self.positions.parts().iter().filter(|(_, part)| may_be(part));
        let (ids, known): (Vec<&String>, Vec<KnownPart<'_>>) = parts
            .map(|(id, part)| (id, KnownPart { inode: part.inode, head: &part.head, has_file: with_file.contains(id) }))
            .unzip();
        let id = match recognise(file.state.inode, beginning, file.path == file.log, &known) {
            Recognised::Part(place) => ids[place].clone(),
            // It is looked at again, because it may be all that is left after a truncation.
            Recognised::CopyOf(_) => return Ok(()),
            Recognised::New => match self.add_part(&file, beginning)? {
                Some(id) => id,
                None => return Ok(()),
            },
        };
        let Some(part) = self.positions.part_mut(&id) else { return Ok(()) };
        let is_gzip = is_gzip(&file.path);
        if !is_gzip && file.state.size < part.place.offset {
            if part.inode != file.state.inode {
                // A copy that is still being written.
                return Ok(());
            }
            // Its last lines were cut off. What follows is new, and so are its line numbers.
            part.place = LogPlace { offset: file.state.size, is_inside_line: false, ..part.place };
        }
        part.inode = file.state.inode;
        with_file.insert(id.clone());
        let has_more = if is_gzip { !part.is_whole } else { file.state.size > part.place.offset };
        if has_more && !self.faulty.contains(&id) && self.open.iter().all(|open| open.id != id) {
            match OpenPart::open(&id, &part.log, &file, part.place, &self.watched.rules) {
                Ok(open) => self.open.push(open),
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
                Err(error) => {
                    tracing::error!("cannot read {}: {error}", file.path.display());
                    self.faulty.insert(id.clone());
                }
            }
        }
        self.settled.insert(file.path, (file.state, id));
        Ok(())
    }

    /// `None` while the file is too short to be told from others.
    fn add_part(&mut self, file: &ListedFile, beginning: &[u8]) -> anyhow::Result<Option<String>> {
        let is_csv = matches!(self.watched.rules.format, LogFormat::Csv(_));
        let Some(telling) = telling_beginning(beginning, if is_csv { 2 } else { 1 }) else { return Ok(None) };
        let id = |attempt| part_id(&self.watched.watcher, file.state.inode, telling, attempt);
        let Some(id) = (0..=u32::MAX).map(id).find(|id| !self.positions.parts().contains_key(id)) else {
            return Ok(None);
        };
        // History has line numbers that we do not know. Lines that follow only need numbers of their own.
        let place =
            if file.is_history { LogPlace { offset: file.state.size, ..LogPlace::START } } else { LogPlace::START };
        let part = LogPart {
            log: file.log.clone(),
            inode: file.state.inode,
            head: Head::of(beginning),
            place,
            is_whole: file.is_history,
            seen_ms: 0,
        };
        self.positions.add(id.clone(), part)?;
        self.has_new = true;
        Ok(Some(id))
    }

    /// Gives up parts that have had no file for long.
    fn search(&mut self, with_file: &BTreeSet<String>, now: Duration, totals: &mut WatchTotals) {
        let is_missing = |id: &String, part: &LogPart| !part.is_whole && !with_file.contains(id);
        let parts = self.positions.parts();
        self.missing.retain(|id, _| parts.get(id).is_some_and(|part| is_missing(id, part)));
        self.unread_bytes.retain(|id, _| self.missing.contains_key(id));
        let missing: Vec<String> =
            parts.iter().filter(|(id, part)| is_missing(id, part)).map(|(id, _)| id.clone()).collect();
        for id in missing {
            if now.saturating_sub(*self.missing.entry(id.clone()).or_insert(now)) < MISSING_MAX {
                continue;
            }
            self.missing.remove(&id);
            let unread_bytes = self.unread_bytes.remove(&id);
            let Some(part) = self.positions.part_mut(&id) else { continue };
            part.is_whole = true;
            // A truncated part that was read to its end lacks nothing that we know of.
            if unread_bytes != Some(0) {
                totals.lost_parts += 1;
                totals.lost_bytes += unread_bytes.unwrap_or(0);
                tracing::error!(
                    "a part of {} is gone, neither renamed nor compressed by gzip in its folder; it was read up to byte {}",
                    part.log.display(),
                    part.place.offset
                );
            }
        }
    }

    /// Lets quiet parts end that will not grow: rotated and deleted ones.
    fn let_go(&mut self, now: Duration) {
        for part in &mut self.open {
            let is_rotated =
                || self.settled.iter().any(|(path, (_, id))| *id == part.id && path.as_os_str() != part.log.as_str());
            if part.is_quiet(now, QUIET_MIN) && (part.is_deleted() || is_rotated()) {
                part.expect_no_more();
            }
        }
    }

    /// Takes the next rows. Logs take turns, so that a long one delays no other.
    pub(super) fn fill(&mut self, batch: &mut Batch, now: Duration) {
        let mut filled_by = None;
        for part in &mut self.open {
            if let Some(known) = self.positions.part_mut(&part.id) {
                part.take_rows(&mut known.head, batch, now);
            }
            if batch.is_full() {
                filled_by = Some(part.log.clone());
                break;
            }
        }
        if let Some(log) = filled_by {
            self.open.sort_by_key(|part| part.log == log);
        }
    }

    /// Notes that everything that was taken is durable, in the cluster or beside its log.
    pub(super) fn acknowledge(&mut self, now: Duration, totals: &mut WatchTotals) {
        for part in &self.open {
            let Some(known) = self.positions.part_mut(&part.id) else { continue };
            known.place = part.place();
            match &part.end {
                None => {}
                Some(PartEnd::Read) => known.is_whole = part.is_gzip() || part.is_deleted(),
                Some(PartEnd::Replaced { unread_bytes }) => {
                    totals.truncated += 1;
                    self.unread_bytes.insert(part.id.clone(), *unread_bytes);
                    self.missing.insert(part.id.clone(), now);
                    self.settled.retain(|_, (_, id)| *id != part.id);
                    tracing::warn!("{} was truncated in place; looking for a copy of its last lines", part.log);
                }
                Some(PartEnd::Faulty(fault)) => {
                    self.faulty.insert(part.id.clone());
                    tracing::error!("{} cannot be read any further, until a restart: {fault}", part.log);
                }
            }
        }
        self.open.retain(|part| part.end.is_none());
    }

    /// True if no part is searched for.
    pub(super) fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// # Errors
    /// The positions cannot be written.
    pub(super) fn save(&self) -> anyhow::Result<()> {
        self.positions.save()
    }
}
