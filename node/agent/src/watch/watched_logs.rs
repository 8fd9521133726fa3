//! The parts of all watched logs: found, opened, read in turn, and closed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use clicktally_foreign_logs::log_reader::LogRules;
use clicktally_proto::event_time::UnixMillis;

use super::batch::Batch;
use super::listing::{LONG_QUIET_MIN, ListedFile, Listing, QUIET_MIN, candidates, list, may_name};
use super::open_part::{LastLine, OpenPart, PartEnd};
use super::positions::{LogPart, NO_INODE, Positions};
use super::recogniser::{Recogniser, ScanPass};
use super::totals::WatchTotals;

/// How long the file of an unfinished part is searched for. Between two steps of a rotation it may have another name.
const MISSING_MAX: Duration = Duration::from_secs(5);
/// Files that are open at once. A process may commonly have 1,024, and a compressed file takes two.
const OPEN_MAX: usize = 256;

/// What is watched, and how its lines are read.
pub(super) struct Watched {
    pub(super) patterns: Vec<String>,
    /// Part of the identity of every line that names none.
    pub(super) watcher: String,
    pub(super) rules: LogRules,
    pub(super) is_once: bool,
}

impl Watched {
    /// `None` for a part that only an earlier start of the watcher followed.
    fn pattern_of(&self, part: &LogPart) -> Option<&String> {
        let mut patterns = self.patterns.iter();
        patterns
            .find(|pattern| part.pattern.as_ref().map_or_else(|| may_name(pattern, &part.log), |own| own == *pattern))
    }
}

pub(super) struct WatchedLogs {
    watched: Watched,
    recogniser: Recogniser,
    /// The older part of a log comes first.
    open: Vec<OpenPart>,
    /// A file with new lines waits for room among the open ones.
    is_crowded: bool,
    /// Patterns without a file, each with the reason.
    absent: BTreeMap<String, String>,
    /// Unfinished parts without a file, since when.
    missing: BTreeMap<String, Duration>,
    /// Their logs and patterns, with the inodes that they had.
    sought: BTreeMap<(PathBuf, String), BTreeSet<u64>>,
    /// Bytes of truncated parts that were seen and not read.
    unread_bytes: BTreeMap<String, u64>,
    /// Parts that cannot be read. A compressed one has its size here, and is tried again when that changes.
    faulty: BTreeMap<String, Option<u64>>,
    /// Parts that were closed before a last line without a line end, each with the size of its file.
    unfinished: BTreeMap<String, u64>,
}

impl WatchedLogs {
    pub(super) fn new(watched: Watched, positions: Positions) -> WatchedLogs {
        WatchedLogs {
            recogniser: Recogniser::new(watched.watcher.clone(), watched.is_once, positions),
            watched,
            open: Vec::new(),
            is_crowded: false,
            absent: BTreeMap::new(),
            missing: BTreeMap::new(),
            sought: BTreeMap::new(),
            unread_bytes: BTreeMap::new(),
            faulty: BTreeMap::new(),
            unfinished: BTreeMap::new(),
        }
    }

    /// Finds out which files the logs have now, and opens those that have something new. Call it only when everything
    /// that was taken is acknowledged. `now` is monotonic. New parts are recorded before this returns: a restart finds
    /// them also under other names.
    ///
    /// # Errors
    /// The positions cannot be written, or have too many parts.
    pub(super) fn look(&mut self, now: Duration, now_ms: UnixMillis, totals: &mut WatchTotals) -> anyhow::Result<()> {
        let Listing { files, absent } =
            list(&self.watched.patterns, |pattern| self.recogniser.positions.knows_pattern(pattern));
        for (pattern, reason) in absent.iter().filter(|(pattern, _)| !self.absent.contains_key(*pattern)) {
            tracing::warn!("cannot read {pattern}: {reason}");
        }
        self.absent = absent;
        let open = self.open.iter().map(|part| (part.id.clone(), part.is_deleted())).collect();
        let mut look = ScanPass { now, files: BTreeMap::new(), open, totals };
        self.recognise(files, &mut look)?;
        self.give_up_missing(&mut look);
        self.note_seen(&look, now_ms);
        self.open_files(&look, now_ms);
        self.let_go(&look, now_ms);
        self.count(&mut look);
        let recogniser = &mut self.recogniser;
        let has_new = std::mem::take(&mut recogniser.has_new);
        let has_other_patterns = recogniser.positions.set_patterns(&self.watched.patterns);
        if has_other_patterns {
            let unfinished = recogniser.positions.parts().values().filter(|part| !part.is_whole);
            let left = unfinished.filter(|part| self.watched.pattern_of(part).is_none()).count();
            if left > 0 {
                tracing::warn!("{left} files that an earlier start followed are not named now, and are not read");
            }
        }
        if has_new || has_other_patterns {
            recogniser.positions.save()?;
        }
        Ok(())
    }

    fn recognise(&mut self, listed: Vec<ListedFile>, look: &mut ScanPass<'_>) -> anyhow::Result<()> {
        // The copy that was found first may be an old one, while the newest is still waited for.
        if !self.recogniser.is_waiting() {
            self.sought.clear();
        }
        self.recogniser.begin_look();
        let open: BTreeMap<(u64, u64), &String> = self.open.iter().map(|part| (part.state.key(), &part.id)).collect();
        let mut taken: BTreeSet<(u64, u64)> = open.keys().copied().collect();
        let mut closed = Vec::new();
        for file in listed {
            taken.insert(file.state.key());
            match open.get(&file.state.key()) {
                // An open part notices a truncation itself.
                Some(id) => _ = look.files.insert((*id).clone(), file),
                None if self.recogniser.positions.is_own_file(&file.path) => {}
                None => closed.push(file),
            }
        }
        let mut unknown = self.recogniser.find_known(closed, look);
        for (id, part) in self.recogniser.positions.parts() {
            if !part.is_whole
                && !look.can_read(id)
                && let Some(pattern) = self.watched.pattern_of(part)
            {
                self.sought.entry((part.log.clone(), pattern.clone())).or_default().insert(part.inode);
            }
        }
        for ((log, pattern), inodes) in &self.sought {
            let mut others = candidates(log, pattern, inodes);
            others.retain(|file| taken.insert(file.state.key()));
            unknown.extend(self.recogniser.find_known(others, look));
        }
        self.recogniser.take_in(unknown, look)
    }

    /// Gives up parts that have had no file for long.
    fn give_up_missing(&mut self, look: &mut ScanPass<'_>) {
        let is_waiting = self.recogniser.is_waiting();
        let positions = &mut self.recogniser.positions;
        let missing = positions.parts().iter().filter(|(id, part)| !part.is_whole && !look.can_read(id));
        let missing = missing.filter(|(_, part)| self.watched.pattern_of(part).is_some());
        self.missing = missing.map(|(id, _)| (id.clone(), self.missing.get(id).copied().unwrap_or(look.now))).collect();
        self.unread_bytes.retain(|id, _| self.missing.contains_key(id));
        for (id, _) in self.missing.iter().filter(|(_, since)| !is_waiting && look.now - **since >= MISSING_MAX) {
            let has_copy = positions.has_copy_of_truncated(id, self.unread_bytes.get(id).copied().unwrap_or(0));
            let Some(part) = positions.part_mut(id) else { continue };
            part.is_whole = true;
            let (log, offset, unread_bytes) = (part.log.display(), part.place.offset, self.unread_bytes.get(id));
            // A truncated part that was read to its end lacks nothing that we know of.
            if unread_bytes != Some(&0) && !has_copy {
                look.totals.lost_parts += 1;
                look.totals.lost_bytes += unread_bytes.copied().unwrap_or(0);
                tracing::error!(
                    "a part of {log} is gone: no file in its folder or one folder below has its content, plain or \
                     compressed by gzip or zstd; it was read up to byte {offset}"
                );
            }
        }
    }

    /// Notes which parts have a file and which are finished, and forgets those that are no longer needed.
    fn note_seen(&mut self, look: &ScanPass<'_>, now_ms: UnixMillis) {
        let is_waiting = self.recogniser.is_waiting();
        let Recogniser { positions, superseded, .. } = &mut self.recogniser;
        for id in look.files.keys().chain(look.open.keys()) {
            let Some(part) = positions.part_mut(id) else { continue };
            part.seen_ms = now_ms;
            let is_read = |file: &ListedFile| file.state.size == part.place.offset && file.is_over(now_ms);
            if !part.is_compressed && look.files.get(id).is_some_and(is_read) {
                part.finish();
            }
        }
        if !is_waiting {
            superseded.retain(|id| {
                if !look.can_read(id) {
                    positions.remove(id);
                }
                look.can_read(id)
            });
            positions.forget_old(now_ms, |part| self.watched.pattern_of(part).is_some());
        }
    }

    /// Opens the files that have something new, and those that may get it: a file that is open can still be read after
    /// it was deleted.
    fn open_files(&mut self, look: &ScanPass<'_>, now_ms: UnixMillis) {
        let mut files: Vec<_> = look.files.iter().filter(|(id, _)| !look.open.contains_key(*id)).collect();
        files.sort_by_key(|(_, file)| file.state.modified);
        self.is_crowded = false;
        for (id, file) in files {
            let size = file.state.size;
            let is_faulty = self.faulty.get(id).is_some_and(|tried| tried.is_none_or(|tried| tried == size));
            let Some(part) = self.recogniser.positions.part_mut(id) else { continue };
            let has_more = part.has_more(size);
            let is_held = !part.is_whole && self.open.len() < OPEN_MAX / 2;
            if is_faulty || self.unfinished.get(id) == Some(&size) || !(has_more || is_held) {
                continue;
            }
            if self.open.len() >= OPEN_MAX {
                self.is_crowded = true;
                continue;
            }
            self.faulty.remove(id);
            self.unfinished.remove(id);
            match OpenPart::open(id, part, file, &self.watched.rules) {
                Ok(Some(mut open)) => {
                    part.marks.note(open.place(), open.window());
                    if self.watched.is_once && !part.is_compressed {
                        open.last_line = last_line_of_one_run(file, now_ms);
                    }
                    self.open.push(open);
                }
                Ok(None) => {
                    part.inode = NO_INODE;
                    self.missing.insert(id.clone(), look.now);
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::error!("cannot read {}: {error}", file.path.display());
                    self.faulty.insert(id.clone(), part.is_compressed.then_some(size));
                }
            }
        }
    }

    /// Lets quiet parts end that will not grow, and makes room for those that wait.
    fn let_go(&mut self, look: &ScanPass<'_>, now_ms: UnixMillis) {
        for part in &mut self.open {
            let is_over = match look.files.get(&part.id) {
                Some(file) => file.is_over(now_ms),
                // A file that waits may be its replacement.
                None if self.recogniser.is_waiting() => false,
                None => part.is_deleted() || part.is_quiet(look.now, LONG_QUIET_MIN),
            };
            if is_over && part.is_quiet(look.now, QUIET_MIN) {
                part.last_line = LastLine::Take;
                // The rest of its last line is in the file that has replaced it.
                if self.recogniser.superseded.contains(&part.id) {
                    part.end = Some(PartEnd::Closed);
                }
            } else if self.is_crowded && part.is_quiet(look.now, Duration::ZERO) {
                part.close();
            }
        }
    }

    fn count(&mut self, look: &mut ScanPass<'_>) {
        self.unfinished.retain(|id, _| look.files.contains_key(id));
        let is_stalled = |part: &&OpenPart| part.last_pending_byte().is_some() && part.is_quiet(look.now, QUIET_MIN);
        let stalled = self.open.iter().filter(is_stalled).count();
        look.totals.unfinished_lines = (self.unfinished.len() + stalled) as u64;
        look.totals.unreadable_parts = (self.faulty.len() + self.recogniser.unreadable_files()) as u64;
        look.totals.missing_logs = self.absent.len() as u64;
    }

    /// Takes the next rows. Logs take turns, so that a long one delays no other.
    pub(super) fn fill(&mut self, batch: &mut Batch, now: Duration) {
        let mut filled_by = None;
        for part in &mut self.open {
            part.take_rows(batch, now);
            if batch.is_full() {
                filled_by = Some(part.log.clone());
                break;
            }
        }
        if let Some(log) = filled_by {
            self.open.sort_by_key(|part| part.log == log);
        }
    }

    /// Notes that everything that was taken is durable, in the cluster or beside its log. True if a part has ended,
    /// which the next look has to account for.
    pub(super) fn acknowledge(&mut self, totals: &mut WatchTotals) -> bool {
        for part in &self.open {
            let Some(known) = self.recogniser.positions.part_mut(&part.id) else { continue };
            if known.place != part.place() {
                known.place = part.place();
                known.newest_click_ms = part.newest_click_ms;
                known.marks.note(part.place(), part.window());
                known.is_whole = self.recogniser.superseded.contains(&part.id);
            }
            let compressed_bytes = known.is_compressed.then_some(part.state.size);
            match &part.end {
                None | Some(PartEnd::Closed) => {}
                Some(PartEnd::Read) => {
                    known.finish();
                    known.compressed_bytes = compressed_bytes;
                }
                Some(PartEnd::Unfinished) => {
                    self.unfinished.insert(part.id.clone(), part.read_bytes());
                    tracing::warn!("line {} of {} has no line end, and is not sent", part.place().line, part.log);
                }
                Some(PartEnd::Replaced { unread_bytes }) => {
                    totals.truncated += 1;
                    known.inode = NO_INODE;
                    self.unread_bytes.insert(part.id.clone(), *unread_bytes);
                    tracing::warn!("{} was truncated in place; looking for a copy of its last lines", part.log);
                }
                Some(PartEnd::Faulty(fault)) => {
                    self.faulty.insert(part.id.clone(), compressed_bytes);
                    tracing::error!(
                        "a file of {} cannot be read from line {} on: {fault}",
                        part.log,
                        part.place().line
                    );
                }
            }
        }
        let before = self.open.len();
        self.open.retain(|part| part.end.is_none());
        self.open.len() < before
    }

    /// True if no part is searched for, and no file waits.
    pub(super) fn is_complete(&self) -> bool {
        self.missing.is_empty() && !self.is_crowded && !self.recogniser.is_waiting()
    }

    /// # Errors
    /// The positions cannot be written.
    pub(super) fn save(&self) -> anyhow::Result<()> {
        self.recogniser.positions.save()
    }
}

/// `--once` cannot wait for a line end. The longer the file has been quiet, the likelier its last line is complete.
fn last_line_of_one_run(file: &ListedFile, now_ms: UnixMillis) -> LastLine {
    match (file.is_over(now_ms), file.is_older_than(QUIET_MIN, now_ms)) {
        (true, _) => LastLine::Take,
        (false, true) => LastLine::TakeIfValid,
        (false, false) => LastLine::TakeIfClosed,
    }
}
