//! Finds the part that each listed file has, and adds a part for a file that has none.
//!
//! Each file has a part of its own. An inode only suggests which one: the content decides.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use clicktally_foreign_logs::log_place::LogPlace;

use super::comparison::{begins_alike, opens_alike};
use super::content::{Beginning, Content};
use super::head::Head;
use super::listing::{FileState, ListedFile};
use super::log_names::Role;
use super::marks::Marks;
use super::opening::part_id;
use super::origin::{DIFFERS, Known, Origin, Relatives, origin_of_trimmed};
use super::part_rule::{Decision, Facts, decide};
use super::positions::{LogPart, NO_INODE, Positions, run_id_of};
use super::totals::WatchTotals;

/// A file that has not changed for so long is no copy in progress.
const STEADY_MIN: Duration = Duration::from_secs(1);
/// How long a file that keeps changing is waited for: one that may be a live log, and a copy under a rotation's name.
const WAIT_MAX: Duration = Duration::from_secs(5);
const COPY_WAIT_MAX: Duration = Duration::from_secs(10 * 60);

const TWIN: &str = "begins with the line that the rotated file repeats. It is taken for a new file: if it is a copy, its \
                    lines are counted again";
const REPLACED: &str = "was replaced by a file with other lines, and no rotated file has the previous ones. Clicks \
                        older than the newest one read are set aside";
const UNSURE: &str = "may be a rotated file or another log, and is not read: name it too if its clicks are to count";

/// What one look at the logs has found so far.
pub(super) struct ScanPass<'a> {
    /// By the monotonic clock.
    pub(super) now: Duration,
    /// By the id of their part.
    pub(super) files: BTreeMap<String, ListedFile>,
    /// The parts that are open, and whether their file is deleted.
    pub(super) open: BTreeMap<String, bool>,
    pub(super) totals: &'a mut WatchTotals,
}

impl ScanPass<'_> {
    fn has_file(&self, id: &str) -> bool {
        self.files.contains_key(id) || self.open.get(id) == Some(&false)
    }

    pub(super) fn can_read(&self, id: &str) -> bool {
        self.files.contains_key(id) || self.open.contains_key(id)
    }

    fn doubt(&mut self, file: &ListedFile, doubt: &str) {
        self.totals.doubts += 1;
        tracing::warn!("{} {doubt}", file.path.display());
    }
}

#[derive(Debug, Clone, Copy)]
struct Waiting {
    state: FileState,
    changed_at: Duration,
    since: Duration,
}

/// What a look leaves for the next one.
#[derive(Default)]
struct Memory {
    /// Files that need no examination until they change, each with its part if it has one.
    settled: BTreeMap<PathBuf, (FileState, Option<String>)>,
    waiting: BTreeMap<(u64, u64), Waiting>,
    unreadable: BTreeSet<PathBuf>,
}

pub(super) struct Recogniser {
    /// Part of the identity of every line that names none.
    watcher: String,
    /// Nobody waits for the rest of a file's first line.
    is_once: bool,
    pub(super) positions: Positions,
    /// Parts without a file, whose content another part has.
    pub(super) superseded: BTreeSet<String>,
    /// There are parts that a restart would not know.
    pub(super) has_new: bool,
    previous: Memory,
    present: Memory,
    /// Files of which [`UNSURE`] was reported.
    unsure: BTreeSet<PathBuf>,
}

impl Recogniser {
    pub(super) fn new(watcher: String, is_once: bool, positions: Positions) -> Recogniser {
        Recogniser {
            watcher,
            is_once,
            positions,
            superseded: BTreeSet::new(),
            has_new: false,
            previous: Memory::default(),
            present: Memory::default(),
            unsure: BTreeSet::new(),
        }
    }

    pub(super) fn begin_look(&mut self) {
        self.previous = std::mem::take(&mut self.present);
    }

    /// True if a file is not decided yet.
    pub(super) fn is_waiting(&self) -> bool {
        !self.present.waiting.is_empty()
    }

    pub(super) fn unreadable_files(&self) -> usize {
        self.present.unreadable.len()
    }

    /// Adds the files of known parts to the look, and returns the others.
    pub(super) fn find_known(
        &mut self,
        files: Vec<ListedFile>,
        look: &mut ScanPass<'_>,
    ) -> Vec<(ListedFile, Beginning)> {
        let mut unknown = Vec::new();
        for file in files {
            let is_own =
                |id: &String| self.positions.parts().get(id).is_some_and(|part| part.inode == file.state.inode);
            match self.previous.settled.get(&file.path) {
                Some((state, id)) if *state == file.state && id.as_ref().is_none_or(is_own) => {
                    let id = id.clone();
                    self.settle(file, id, look);
                }
                _ => match Beginning::of(&file).and_then(|found| Ok((self.own_part(&file, &found, look)?, found))) {
                    Ok((Some(id), _)) => self.settle(file, Some(id), look),
                    Ok((None, beginning)) => unknown.push((file, beginning)),
                    Err(error) => self.note_unreadable(&file, &error),
                },
            }
        }
        unknown
    }

    /// The part that was read from this very file, if the file still has its content.
    fn own_part(
        &mut self,
        file: &ListedFile,
        beginning: &Beginning,
        look: &mut ScanPass<'_>,
    ) -> io::Result<Option<String>> {
        let was_file = |(id, part): &(&String, &LogPart)| {
            part.inode == file.state.inode
                && part.created.zip(file.state.created).is_none_or(|(then, now)| then == now)
                && !look.can_read(id)
                && (file.role != Role::Other || !part.is_whole)
                && (file.role != Role::Named || !part.is_history)
        };
        let mut ids: Vec<(bool, String)> =
            self.positions.parts().iter().filter(was_file).map(|(id, part)| (part.is_whole, id.clone())).collect();
        ids.sort();
        for (_, id) in ids {
            let Some(part) = self.positions.part_mut(&id) else { continue };
            let is_from_release = part.opening.is_none() && part.marks.is_empty();
            if !begins_alike(part, beginning) || !still_holds(part, file, beginning)? {
                // A previous release recorded no time of creation, and a later file may have the same inode.
                let is_later = part.created.is_none() && file.state.created > Some(Duration::from_millis(part.seen_ms));
                if file.role == Role::Named && !part.is_whole && !is_later {
                    look.totals.truncated += 1;
                    tracing::warn!(
                        "{} was truncated in place; looking for a copy of its last lines",
                        part.log.display()
                    );
                }
                part.inode = NO_INODE;
                continue;
            }
            // A previous release followed the log of another server as if it were a rotation.
            part.is_history |=
                is_from_release && part.is_whole && file.role == Role::Numbered && !beginning.is_compressed;
            part.opening = part.opening.take().or_else(|| beginning.opening());
            (part.created, part.is_compressed) = (file.state.created, beginning.is_compressed);
            part.was_named |= file.role == Role::Named;
            (part.log, part.pattern) = (file.log.clone(), Some(file.pattern.clone()));
            return Ok(Some(id));
        }
        Ok(None)
    }

    /// Decides on the files that [`Recogniser::find_known`] returned.
    ///
    /// # Errors
    /// There are too many parts.
    pub(super) fn take_in(
        &mut self,
        mut unknown: Vec<(ListedFile, Beginning)>,
        look: &mut ScanPass<'_>,
    ) -> anyhow::Result<()> {
        // What is left of a log's previous file comes before the file that has its name now.
        unknown.sort_by_key(|(file, _)| (file.role == Role::Named, file.state.modified));
        for (file, beginning) in unknown {
            let can_grow = file.role == Role::Named && !self.is_once;
            if beginning.is_empty || (can_grow && !beginning.is_opening_complete) {
                self.settle(file, None, look);
                continue;
            }
            let (decision, origin) = match self.examine(&file, &beginning, look) {
                Ok(examined) => examined,
                Err(error) => {
                    self.note_unreadable(&file, &error);
                    continue;
                }
            };
            match decision {
                Decision::Wait => {
                    self.present.waiting.insert(file.state.key(), self.waiting(&file, look.now));
                }
                Decision::Ignore | Decision::Unsure => {
                    if decision == Decision::Unsure && self.unsure.insert(file.path.clone()) {
                        look.doubt(&file, UNSURE);
                    }
                    self.settle(file, None, look);
                }
                Decision::History | Decision::Resume | Decision::New | Decision::Twin => {
                    let id = self.add_part(&file, &beginning, decision, origin, look)?;
                    self.settle(file, Some(id), look);
                }
            }
        }
        Ok(())
    }

    fn examine(
        &self,
        file: &ListedFile,
        beginning: &Beginning,
        look: &ScanPass<'_>,
    ) -> io::Result<(Decision, Option<Origin>)> {
        let mut known = Vec::new();
        for (id, part) in self.positions.parts() {
            if part.log == file.log || begins_alike(part, beginning) {
                let role = look.files.get(id).map(|file| file.role);
                known.push(Known { id, part, has_file: look.has_file(id), role });
            }
        }
        let related: Vec<Known<'_>> = known.iter().copied().filter(|known| known.is_related(beginning)).collect();
        let Waiting { changed_at, since, .. } = self.waiting(file, look.now);
        let wait_max = if related.is_empty() || file.role == Role::Named { WAIT_MAX } else { COPY_WAIT_MAX };
        let is_steady = look.now - changed_at >= STEADY_MIN || look.now - since >= wait_max;
        // Each comparison decompresses it from its beginning.
        if beginning.is_compressed && !related.is_empty() && !is_steady {
            return Ok((Decision::Wait, None));
        }
        let relatives = Relatives::compare(file, related)?;
        let is_gone = |known: &Known<'_>| known.part.log == file.log && !known.has_file && !known.part.is_whole;
        let is_history = |known: &Known<'_>| known.part.is_history && opens_alike(known.part, beginning);
        let decision = decide(Facts {
            role: file.role,
            relative: relatives.relative(),
            is_history: file.is_history
                || self.positions.is_before_upgrade(file.state.modified_ms())
                || known.iter().any(is_history),
            is_steady,
            may_be_unfinished: beginning.is_compressed
                || !beginning.is_opening_complete
                || (file.role == Role::Named && known.iter().any(is_gone)),
            is_numbering_proven: known.iter().any(|known| known.role == Some(Role::Numbered) && !known.part.is_history),
        });
        let origin = match decision {
            Decision::Resume => relatives.origin(file, beginning)?,
            Decision::New if file.role == Role::Named => origin_of_trimmed(file, &known)?,
            _ => None,
        };
        Ok((decision, origin))
    }

    fn add_part(
        &mut self,
        file: &ListedFile,
        beginning: &Beginning,
        decision: Decision,
        origin: Option<Origin>,
        look: &mut ScanPass<'_>,
    ) -> anyhow::Result<String> {
        let is_history = decision == Decision::History;
        let mut part = LogPart {
            log: file.log.clone(),
            pattern: Some(file.pattern.clone()),
            inode: file.state.inode,
            created: file.state.created,
            head: Head::of(&beginning.head),
            opening: beginning.opening(),
            place: LogPlace { offset: if is_history { file.state.size } else { 0 }, ..LogPlace::START },
            marks: Marks::default(),
            is_whole: is_history,
            is_history,
            was_named: file.role == Role::Named,
            is_compressed: beginning.is_compressed,
            compressed_bytes: None,
            newest_click_ms: 0,
            replaces_until_ms: 0,
            seen_ms: 0,
        };
        let parts = self.positions.parts();
        let id_of = |attempt: u32| part_id(&self.watcher, &beginning.opening_hash, attempt);
        let replaces = |(id, is_deleted): (&String, &bool)| {
            *is_deleted && parts.get(id).is_some_and(|part| part.log == file.path && !part.is_whole)
        };
        let (run_id, doubt) = match &origin {
            Some(origin) => (run_id_of(&origin.id).to_owned(), origin.doubt),
            None if decision == Decision::Twin => {
                let is_free = |run_id: &String| parts.keys().all(|id| run_id_of(id) != run_id);
                ((1..u32::MAX).map(id_of).find(is_free).unwrap_or_default(), Some(TWIN))
            }
            None => (id_of(0), look.open.iter().any(replaces).then_some(REPLACED)),
        };
        if let Some(doubt) = doubt {
            look.doubt(file, doubt);
        }
        if let Some(earlier) = origin.as_ref().and_then(|origin| parts.get(&origin.id)) {
            (part.newest_click_ms, part.replaces_until_ms) = (earlier.newest_click_ms, earlier.replaces_until_ms);
        }
        let is_rewritten = |(id, earlier): &(&String, &LogPart)| {
            let is_gone = earlier.log == file.log && !earlier.is_whole && !look.has_file(id);
            // A truncated file goes on with new lines, which a server's workers may write out of order.
            let has_same_lines = origin.as_ref().map_or(earlier.inode != NO_INODE, |_| doubt == Some(DIFFERS));
            file.role == Role::Named && is_gone && has_same_lines
        };
        for (_, earlier) in parts.iter().filter(is_rewritten) {
            // A click that is dated ahead must not hold back new ones.
            part.replaces_until_ms = part.replaces_until_ms.max(earlier.newest_click_ms.min(earlier.seen_ms));
        }
        if let Some(origin) = origin {
            (part.place, part.marks) = (origin.place, origin.marks);
            for id in origin.supersedes {
                if let Some(superseded) = self.positions.part_mut(&id) {
                    superseded.is_whole = true;
                }
                self.superseded.insert(id);
            }
        }
        self.has_new = true;
        self.positions.add(&run_id, part)
    }

    fn waiting(&self, file: &ListedFile, now: Duration) -> Waiting {
        match self.previous.waiting.get(&file.state.key()) {
            Some(waiting) if waiting.state == file.state => *waiting,
            waiting => {
                Waiting { state: file.state, changed_at: now, since: waiting.map_or(now, |waiting| waiting.since) }
            }
        }
    }

    fn settle(&mut self, file: ListedFile, id: Option<String>, look: &mut ScanPass<'_>) {
        self.present.settled.insert(file.path.clone(), (file.state, id.clone()));
        if let Some(id) = id {
            look.files.insert(id, file);
        }
    }

    /// It is reported once, and tried at each look.
    fn note_unreadable(&mut self, file: &ListedFile, error: &io::Error) {
        if error.kind() == ErrorKind::NotFound || file.role == Role::Other {
            return;
        }
        if !self.previous.unreadable.contains(&file.path) {
            tracing::error!("cannot read {}: {error}", file.path.display());
        }
        self.present.unreadable.insert(file.path.clone());
    }
}

/// True if the file has the part's window at its place. A compressed file is checked only when it is read on.
fn still_holds(part: &mut LogPart, file: &ListedFile, beginning: &Beginning) -> io::Result<bool> {
    if part.is_history || beginning.is_compressed {
        return Ok(true);
    }
    let mut content = Content::open(file)?;
    let holds = content.skip_to(part.place.offset)? && part.marks.fits(part.place, content.window(part.place.offset));
    if holds {
        part.marks.note(part.place, content.window(part.place.offset));
    }
    Ok(holds)
}
